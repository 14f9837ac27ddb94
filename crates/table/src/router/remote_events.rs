//! Subscriptions to remote and partitioned tables. Each partition's changes are read from a node that has it.
//!
//! The subscriber's node long-polls for the next batch. Invariants: a partition's changes are delivered in order
//! and at most once. The subscriber receives `Lagged` wherever changes may be missing, for example after a move
//! or an outage. A subscription ends only when the table is dropped or this node stops.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_control::FormatLevel;
use mnemon_platform::ByteQuota;
use mnemon_store::{Cause, KeyEvents, Row, StoreError, row_image};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Destination;
use super::remote::{RemoteSession, Reply, Request};
use crate::error::TableError;
use crate::feed::{self, DEFAULT_QUEUE, Detail, Event, Queued, Subscription};
use crate::local::LocalTable;
use crate::table::Table;

/// How long a replica waits for changes before it returns an empty batch.
const WAIT: Duration = Duration::from_secs(5);
/// A subscriber is considered gone after this long without a request.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// Maximum number of events per batch.
const BATCH_EVENTS: usize = 256;
/// A batch takes no further events once it has this size.
const BATCH_BYTES: usize = 1 << 20;
/// How long to wait for all partitions to be subscribed.
const START_WITHIN: Duration = Duration::from_secs(10);
/// Pause before subscribing to a partition again.
const RESUBSCRIBE_AFTER: Duration = Duration::from_millis(200);

/// The wire form of an event.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum EventImage {
    Row { clock: u64, cause: Cause, old: Option<ByteBuf>, new: Option<ByteBuf> },
    Fields { clock: u64, key: ByteBuf, fields: Vec<(ByteBuf, Option<ByteBuf>)> },
    Cleared { clock: u64 },
    Lagged,
    Key { clock: u64, key: ByteBuf, events: KeyEvents },
}

impl EventImage {
    fn of(event: Event) -> Result<Self, StoreError> {
        let image = |row: Option<Row>| {
            row.map(|row| row_image::encode(&row, Vec::new()).map(ByteBuf::from)).transpose()
        };
        Ok(match event {
            Event::Row { clock, cause, old, new } => {
                Self::Row { clock, cause, old: image(old)?, new: image(new)? }
            }
            Event::Fields { clock, key, fields } => {
                let bytes = |bytes: Box<[u8]>| ByteBuf::from(bytes.into_vec());
                let fields = fields.into_iter().map(|(field, value)| (bytes(field), value.map(bytes)));
                Self::Fields { clock, key: bytes(key), fields: fields.collect() }
            }
            Event::Key { clock, key, events } => Self::Key { clock, key: key.into_vec().into(), events },
            Event::Cleared { clock } => Self::Cleared { clock },
            Event::Lagged => Self::Lagged,
        })
    }

    /// Decodes the event, and adds `offset` to the versions of its rows.
    fn into_event(self, offset: u64) -> Result<Event, StoreError> {
        let restamp = |row: Row| {
            if offset == 0 { row } else { row.restamped(row.version() + offset, row.expires_at()) }
        };
        let row = |row: Option<ByteBuf>| row.map(|row| row_image::decode(&row).map(restamp)).transpose();
        Ok(match self {
            Self::Row { clock, cause, old, new } => {
                Event::Row { clock, cause, old: row(old)?, new: row(new)? }
            }
            Self::Fields { clock, key, fields } => {
                let bytes = |bytes: ByteBuf| bytes.into_vec().into_boxed_slice();
                let fields = fields.into_iter().map(|(field, value)| (bytes(field), value.map(bytes)));
                Event::Fields { clock, key: bytes(key), fields: fields.collect() }
            }
            Self::Key { clock, key, events } => Event::Key { clock, key: key.into_vec().into(), events },
            Self::Cleared { clock } => Event::Cleared { clock },
            Self::Lagged => Event::Lagged,
        })
    }
}

/// The session of a subscriber.
struct Reader {
    subscription: Subscription,
    /// The number of the next batch.
    batch: u64,
}

impl LocalTable {
    /// Subscribes to this replica on behalf of a subscriber's task.
    pub(crate) async fn open_subscription(&self, detail: Detail) -> Result<Reply, TableError> {
        self.read_barrier().await?;
        self.await_writers_briefly().await;
        let moved = || TableError::Transforming(self.name());
        let subscription = self.subscribe(detail, Some(DEFAULT_QUEUE))?.ok_or_else(moved)?;
        self.open_session(Mutex::new(Reader { subscription, batch: 0 }), IDLE_LIMIT).map(Reply::opened)
    }

    /// Waits for the next changes of a subscription. Replies `NoSession` if a batch was lost.
    pub(crate) async fn next_events(&self, session: u64, batch: u64) -> Result<Reply, TableError> {
        let Some(reader) = self.session::<Mutex<Reader>>(session) else { return Ok(Reply::NoSession) };
        let mut reader = reader.lock().await;
        if reader.batch != batch {
            return Ok(Reply::NoSession);
        }
        reader.batch += 1;
        let (mut bytes, mut events) = match timeout(WAIT, reader.subscription.recv()).await {
            Ok(Some(event)) => (event.bytes(), vec![EventImage::of(event)?]),
            Ok(None) => return Ok(Reply::NoSession),
            // A replica that is cut off from its group has no events either, so fail instead of hiding that.
            Err(_) => return self.read_barrier().await.map(|()| Reply::Events(Vec::new())),
        };
        while events.len() < BATCH_EVENTS
            && bytes < BATCH_BYTES
            && let Some(event) = reader.subscription.try_recv()
        {
            bytes += event.bytes();
            events.push(EventImage::of(event)?);
        }
        Ok(Reply::Events(events))
    }
}

/// Completes when a subscription to a remote or partitioned table has started, so that all later writes are
/// reported. If this is dropped before then, the subscriber receives `Lagged` at that point instead.
pub type SubscriptionStart = oneshot::Receiver<()>;

/// The parameters of a subscription that goes through the router.
#[derive(Debug)]
pub(crate) struct Follower {
    pub(crate) table: Arc<Table>,
    pub(crate) detail: Detail,
    pub(crate) queue: usize,
}

/// The sending end of a follower's queue.
struct Forwarder {
    sender: mpsc::Sender<Queued>,
    quota: ByteQuota,
}

impl Forwarder {
    /// Waits for space in the queue. Meanwhile the replica queues further events, or drops them.
    async fn forward(&self, events: Vec<Event>) {
        let share = self.quota.take(events.iter().map(Event::bytes).sum()).await;
        // The follower's task ends when the receiver is dropped.
        drop(self.sender.send((events, share)).await);
    }
}

impl Follower {
    /// Starts a task that forwards the table's events until the receiver is dropped. The task reports its start
    /// to `started`. If that is `None`, the subscription begins with `Lagged`.
    ///
    /// # Errors
    /// `NoTable`; `Aborted` outside of a tokio runtime.
    pub(crate) fn spawn(
        self,
        started: Option<oneshot::Sender<()>>,
    ) -> Result<mpsc::Receiver<Queued>, TableError> {
        if self.destinations().is_none() {
            return Err(TableError::NoTable(self.table.name()));
        }
        let runtime = tokio::runtime::Handle::try_current();
        let runtime = runtime.map_err(|none| TableError::Aborted(none.to_string()))?;
        let (sender, quota, events) = feed::queue(self.queue);
        let send = Forwarder { sender, quota };
        runtime.spawn(async move {
            tokio::select! {
                biased;
                () = send.sender.closed() => {}
                () = self.follow_layouts(&send, started) => {}
            }
        });
        Ok(events)
    }

    /// The table's current partitions, or `None` if it was dropped or this node has stopped.
    fn destinations(&self) -> Option<Vec<Destination>> {
        let (table, catalog) = (self.table.current(), self.table.router.catalog()?);
        let is_gone = matches!(catalog.get(&table.name()), Err(TableError::NoTable(_)));
        let is_dropped = (table.is_dropped() || is_gone) && !catalog.is_moving(&table.name());
        (!is_dropped).then(|| table.destinations())
    }

    /// Follows the table's partitions, and starts again whenever they are replaced.
    async fn follow_layouts(&self, send: &Forwarder, mut started: Option<oneshot::Sender<()>>) {
        while let Some(layout) = self.destinations() {
            let until = Instant::now() + START_WITHIN;
            // Each partition drops its sender once it is subscribed, so the channel closes after the last one.
            let (starting, mut all_started) = mpsc::channel::<()>(1);
            let mut partitions = Vec::new();
            for to in layout {
                partitions.push(self.follow_partition(to, send, starting.clone(), until));
            }
            drop(starting);
            let report_start = async {
                drop(timeout_at(until, all_started.recv()).await);
                let is_awaited = started.take().is_some_and(|started| started.send(()).is_ok());
                if !is_awaited && self.destinations().is_some() {
                    send.forward(vec![Event::Lagged]).await;
                }
            };
            tokio::join!(biased; join_all(partitions), report_start);
        }
    }

    /// Forwards a partition's events for as long as it exists. If it starts after `until`, it reports a gap.
    async fn follow_partition(
        &self,
        to: Destination,
        send: &Forwarder,
        starting: mpsc::Sender<()>,
        until: Instant,
    ) {
        let mut starting = Some(starting);
        while self.destinations().is_some_and(|layout| layout.contains(&to)) {
            let gets_keys =
                || self.detail == Detail::Keys && self.table.router.has_level(FormatLevel::SAFE_DEFAULTS);
            let asked_for_keys = gets_keys();
            let request = if asked_for_keys {
                Request::SubscribeKeys
            } else {
                Request::Subscribe { is_detailed: self.detail != Detail::Simple }
            };
            if let Ok((session, _)) = RemoteSession::open(&self.table, to.clone(), request).await {
                if starting.take().is_none() || Instant::now() >= until {
                    send.forward(vec![Event::Lagged]).await;
                }
                // Subscribe again once the format level allows exact events.
                for batch in (0..).take_while(|_| gets_keys() == asked_for_keys) {
                    let reply = session.ask(Request::Events { session: session.id, batch }).await;
                    let Ok(Reply::Events(images)) = reply else { break };
                    let offset = self.table.version_offset(to.epoch());
                    let decode = |image: EventImage| {
                        image.into_event(offset).map(|event| event.with_detail(self.detail)).transpose()
                    };
                    let Ok(events) = images.into_iter().filter_map(decode).collect() else { break };
                    send.forward(events).await;
                }
            }
            sleep(RESUBSCRIBE_AFTER).await;
        }
    }
}
