//! Subscriptions to partitioned tables. Each partition's changes are read from a node that has it.
//!
//! The reader long-polls for the next batch. Invariants: a partition's changes are delivered in order and at
//! most once, and the reader receives `Lagged` wherever changes may be missing because the partition has
//! moved.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_store::{Cause, Row, StoreError, row_image};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::catalog::{Partitioned, Placer};
use crate::error::TableError;
use crate::feed::{DEFAULT_QUEUE, Detail, Event, Subscription};
use crate::partitioned::asking;
use crate::remote::{Reply, Request};
use crate::row_transfer::random_number;
use crate::schema::partition_of;
use crate::table_version::TableVersion;

/// How long a node waits for changes before it returns an empty batch.
const WAIT: Duration = Duration::from_secs(5);
/// A reader is considered gone after this long without a request.
const GONE_AFTER_MS: u64 = 60_000;
/// Maximum number of events per batch.
const BATCH_EVENTS: usize = 256;
/// How long to wait for all partitions to be subscribed.
const BEGIN_WITHIN: Duration = Duration::from_secs(10);
/// Pause between attempts to subscribe to a partition.
const TRY_EVERY: Duration = Duration::from_millis(200);

/// The wire form of an event.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum EventImage {
    Row { clock: u64, cause: Cause, old: Option<ByteBuf>, new: Option<ByteBuf> },
    Fields { clock: u64, key: ByteBuf, fields: Vec<(ByteBuf, Option<ByteBuf>)> },
    Cleared { clock: u64 },
    Lagged,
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
            Event::Cleared { clock } => Self::Cleared { clock },
            Event::Lagged => Self::Lagged,
        })
    }

    fn into_event(self) -> Result<Event, StoreError> {
        let row = |row: Option<ByteBuf>| row.map(|row| row_image::decode(&row)).transpose();
        Ok(match self {
            Self::Row { clock, cause, old, new } => {
                Event::Row { clock, cause, old: row(old)?, new: row(new)? }
            }
            Self::Fields { clock, key, fields } => {
                let bytes = |bytes: ByteBuf| bytes.into_vec().into_boxed_slice();
                let fields = fields.into_iter().map(|(field, value)| (bytes(field), value.map(bytes)));
                Event::Fields { clock, key: bytes(key), fields: fields.collect() }
            }
            Self::Cleared { clock } => Event::Cleared { clock },
            Self::Lagged => Event::Lagged,
        })
    }
}

/// Readers on other nodes, keyed by the IDs that they chose.
#[derive(Default)]
pub(crate) struct Readers(Mutex<HashMap<u64, Arc<Reader>>>);

struct Reader {
    subscription: tokio::sync::Mutex<Subscription>,
    /// The number of the next expected batch.
    next: AtomicU64,
    asked_ms: AtomicU64,
}

impl TableVersion {
    /// Returns the next changes for a reader on another node. Batch 0 starts the subscription and is empty.
    ///
    /// # Errors
    /// `SnapshotExpired` if the reader is unknown or a batch was lost.
    pub(crate) async fn events_for(
        &self,
        reader: u64,
        batch: u64,
        is_detailed: bool,
    ) -> Result<Reply, TableError> {
        let now_ms = self.store().monotonic_ms();
        self.forget_readers();
        if batch == 0 {
            let detail = if is_detailed { Detail::Detailed } else { Detail::Simple };
            self.caught_up().await?;
            let moved = || TableError::Transforming(self.name());
            let subscription = self.subscribe_here(detail, Some(DEFAULT_QUEUE))?.ok_or_else(moved)?;
            let subscription = tokio::sync::Mutex::new(subscription);
            let (next, asked_ms) = (AtomicU64::new(1), AtomicU64::new(now_ms));
            self.readers.0.lock().insert(reader, Arc::new(Reader { subscription, next, asked_ms }));
            return Ok(Reply::Events(Vec::new()));
        }
        let unknown =
            || StoreError::SnapshotExpired("the partition's node dropped this subscription or lost events");
        let reader = self.readers.0.lock().get(&reader).cloned().ok_or_else(unknown)?;
        let mut subscription = reader.subscription.lock().await;
        if reader.next.fetch_add(1, Ordering::SeqCst) != batch {
            return Err(unknown().into());
        }
        reader.asked_ms.store(now_ms, Ordering::SeqCst);
        let mut events = Vec::new();
        match timeout(WAIT, subscription.recv()).await {
            Ok(Some(event)) => events.push(EventImage::of(event)?),
            Ok(None) => return Err(TableError::NoTable(self.name())),
            Err(_) => return Ok(Reply::Events(events)),
        }
        while events.len() < BATCH_EVENTS
            && let Some(event) = subscription.try_recv()
        {
            events.push(EventImage::of(event)?);
        }
        Ok(Reply::Events(events))
    }

    /// Removes the subscriptions of readers that have timed out.
    pub(crate) fn forget_readers(&self) {
        let now_ms = self.store().monotonic_ms();
        let is_there =
            |reader: &Reader| now_ms.saturating_sub(reader.asked_ms.load(Ordering::SeqCst)) < GONE_AFTER_MS;
        self.readers.0.lock().retain(|_, reader| is_there(reader));
    }

    /// Subscribes to all partitions. The returned watch becomes true once the subscription has started, and
    /// all later writes are reported. If `reports_start` is set, the subscriber also receives `Lagged` at
    /// that point, for callers that do not wait on the watch.
    ///
    /// # Errors
    /// `NoTable`; `Aborted` outside of a tokio runtime.
    pub fn subscribe_to_partitions(
        &self,
        detail: Detail,
        queue: Option<usize>,
        reports_start: bool,
    ) -> Result<(Subscription, watch::Receiver<bool>), TableError> {
        let remote = self.remote.as_ref().filter(|_| !self.is_dropped());
        let partitions = remote.and_then(|remote| Some((remote.placer.clone(), remote.partitions.clone()?)));
        let (placer, of) = partitions.ok_or_else(|| TableError::NoTable(self.name()))?;
        let runtime = tokio::runtime::Handle::try_current();
        let runtime = runtime.map_err(|none| TableError::Aborted(none.to_string()))?;
        let (send, events) = mpsc::channel(queue.unwrap_or(DEFAULT_QUEUE).max(1));
        let (begun, has_begun) = watch::channel(false);
        let first = reports_start.then(|| send.clone());
        runtime.spawn(async move {
            follow_all(placer, &of, detail, send).await;
            begun.send_replace(true);
            if let Some(first) = first {
                // Ignore the error if the subscriber was dropped.
                drop(first.send(vec![Event::Lagged]).await);
            }
        });
        Ok((Subscription::from_remote_events(events), has_begun))
    }
}

/// Starts subscribing to all partitions, and returns when all have started or the timeout expires. Partitions
/// that start late send `Lagged`.
async fn follow_all(
    placer: Weak<dyn Placer>,
    of: &Partitioned,
    detail: Detail,
    send: mpsc::Sender<Vec<Event>>,
) {
    let until = Instant::now() + BEGIN_WITHIN;
    // Each partition drops its sender once it is subscribed, so the channel closes after the last one.
    let (following, mut all_follow) = mpsc::channel::<()>(1);
    for name in of.names() {
        let (placer, name, send) = (placer.clone(), name.clone(), send.clone());
        tokio::spawn(Followed { placer, name, detail, send, until }.follow(following.clone()));
    }
    drop((following, send));
    drop(timeout_at(until, all_follow.recv()).await);
}

/// The task that forwards one partition's changes to a subscriber.
struct Followed {
    placer: Weak<dyn Placer>,
    name: String,
    detail: Detail,
    send: mpsc::Sender<Vec<Event>>,
    /// The startup deadline. A partition that starts later must send `Lagged`.
    until: Instant,
}

impl Followed {
    async fn follow(self, following: mpsc::Sender<()>) {
        let mut following = Some(following);
        while !self.send.is_closed() && self.is_there() {
            let reader = random_number();
            if self.ask(reader, 0).await.is_ok() {
                let is_late = following.take().is_none() || Instant::now() >= self.until;
                if is_late && self.send.send(vec![Event::Lagged]).await.is_err() {
                    return;
                }
                self.read(reader).await;
            }
            sleep(TRY_EVERY).await;
        }
    }

    /// Whether the table still exists.
    fn is_there(&self) -> bool {
        let table = partition_of(&self.name).map_or(&*self.name, |(table, _)| table);
        self.placer
            .upgrade()
            .is_some_and(|placer| !matches!(placer.table(table), Err(TableError::NoTable(_))))
    }

    /// Forwards the partition's events to the subscriber until a request fails or the subscriber is dropped.
    async fn read(&self, reader: u64) {
        for batch in 1.. {
            let events = tokio::select! {
                () = self.send.closed() => return,
                events = self.ask(reader, batch) => events,
            };
            match events {
                Ok(events) if events.is_empty() => {}
                Ok(events) => {
                    if self.send.send(events).await.is_err() {
                        return;
                    }
                }
                Err(_) => return,
            }
        }
    }

    async fn ask(&self, reader: u64, batch: u64) -> Result<Vec<Event>, TableError> {
        let request = Request::Events { reader, batch, is_detailed: self.detail == Detail::Detailed };
        asking(self.placer.clone(), self.name.clone(), request).await?.events()
    }
}

/// Decodes the events of a reply.
///
/// # Errors
/// `Encoding`.
pub(crate) fn events_of(images: Vec<EventImage>) -> Result<Vec<Event>, TableError> {
    Ok(images.into_iter().map(EventImage::into_event).collect::<Result<_, _>>()?)
}
