//! Subscriptions. A table's events are delivered in commit order, and the events of one commit are
//! consecutive.
//!
//! Each subscriber has a bounded queue, and writers never wait for it. A slow subscriber misses events and is
//! notified of the gap. It then reads a snapshot and continues with the events after the snapshot's clock.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mnemon_platform::{ByteQuota, ByteShare};
use mnemon_store::event::FieldChange;
use mnemon_store::{
    Batch, Cause, Change, KeyEvent, KeyEvents, Replica, Reporting, Row, Sink, Synced, TableId,
};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::router::remote_events::Follower;

/// The default capacity of a subscriber's queue.
pub const DEFAULT_QUEUE: usize = 4_096;
/// The size of the events that a queue may hold.
const QUEUE_BYTES: usize = if cfg!(test) { 1 << 20 } else { 64 << 20 };
/// A queue with a large capacity may hold this much per commit instead.
const COMMIT_BYTES: usize = if cfg!(test) { 1 } else { 1 << 10 };

/// Events in a queue, with their share of its size.
pub(crate) type Queued = (Vec<Event>, ByteShare);

/// Creates a queue for this many commits, and the limit on its size.
pub(crate) fn queue(commits: usize) -> (mpsc::Sender<Queued>, ByteQuota, mpsc::Receiver<Queued>) {
    let (sender, receiver) = mpsc::channel(commits.max(1));
    (sender, ByteQuota::new(QUEUE_BYTES.max(commits.saturating_mul(COMMIT_BYTES))), receiver)
}

/// The level of detail in events, like Mnesia's `simple` and `detailed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Detail {
    /// Only the written or deleted row.
    #[default]
    Simple,
    /// Also the previous row.
    Detailed,
    /// [`Event::Key`] instead of rows and fields. Writes copy no value for such a subscriber.
    Keys,
}

impl Detail {
    pub(crate) fn reporting(self) -> Reporting {
        if self == Self::Keys { Reporting::Keys } else { Reporting::Rows }
    }

    /// Whether a change is in the form that this detail uses. A table may report each write in both forms.
    fn uses(self, change: &Change) -> bool {
        match change {
            Change::Key { .. } => self == Self::Keys,
            Change::Row { .. } | Change::Fields { .. } => self != Self::Keys,
            _ => true,
        }
    }
}

/// One change of a table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A whole row changed.
    Row {
        /// The clock of the commit.
        clock: u64,
        /// Why it changed.
        cause: Cause,
        /// The previous row. Set for every deletion, but for writes only in detailed subscriptions.
        old: Option<Row>,
        /// The new row.
        new: Option<Row>,
    },
    /// Fields of a hash changed.
    Fields {
        /// The clock of the commit.
        clock: u64,
        /// The hash's key.
        key: Box<[u8]>,
        /// The fields and their new values; `None`: removed.
        fields: Vec<FieldChange>,
    },
    /// A key changed. Only subscriptions with [`Detail::Keys`] receive this event.
    Key {
        /// The clock of the commit.
        clock: u64,
        /// The key.
        key: Box<[u8]>,
        /// The events, which may be none.
        events: KeyEvents,
    },
    /// The table was cleared.
    Cleared {
        /// The clock of the commit.
        clock: u64,
    },
    /// Events were dropped because the subscriber was too slow, the rows moved or were unreachable, or they were
    /// swapped with another table's. Read a snapshot and continue from its clock.
    Lagged,
}

impl Event {
    /// Converts an event to the form of a subscription. Below format level 19, other nodes send rows instead of keys.
    pub(crate) fn with_detail(self, detail: Detail) -> Option<Self> {
        Some(match (self, detail) {
            (Self::Row { clock, cause, old, new }, Detail::Keys) => {
                let key = new.as_ref().or(old.as_ref())?.key().into();
                Self::Key { clock, key, events: KeyEvent::of_rows(cause, old.as_ref(), new.as_ref()) }
            }
            (Self::Fields { clock, key, fields }, Detail::Keys) => {
                Self::Key { clock, key, events: KeyEvent::of_fields(&fields) }
            }
            (Self::Row { clock, cause, new: new @ Some(_), .. }, Detail::Simple) => {
                Self::Row { clock, cause, old: None, new }
            }
            (event, _) => event,
        })
    }

    /// The memory of the event and of its whole rows.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Row { old, new, .. } => old.iter().chain(new).map(Row::memory).sum(),
                Self::Fields { key, fields, .. } => {
                    let value = |field: &FieldChange| field.1.as_ref().map_or(0, |value| value.len());
                    let bytes = |field: &FieldChange| size_of::<FieldChange>() + field.0.len() + value(field);
                    key.len() + fields.iter().map(bytes).sum::<usize>()
                }
                Self::Key { key, .. } => key.len(),
                Self::Cleared { .. } | Self::Lagged => 0,
            }
    }
}

/// The memory that the rows of a change retain, if it has edited a bag. Its other objects are shared with the table.
fn bag_edit_bytes(change: &Change) -> Option<usize> {
    let Change::Row { old: Some(old), new: Some(new), .. } = change else { return None };
    let is_bag = new.as_bag().is_some();
    is_bag.then(|| size_of::<Event>() + new.unshared_memory() + new.memory().abs_diff(old.memory()))
}

struct Subscriber {
    queue: mpsc::Sender<Queued>,
    quota: ByteQuota,
    /// Events up to and including this commit clock happened before the subscription and are not delivered.
    after: u64,
    detail: Detail,
    lagged: Arc<AtomicBool>,
}

/// The subscribers of all tables of a node.
#[derive(Default)]
pub(crate) struct Feed {
    subscribers: Mutex<HashMap<TableId, Vec<Subscriber>>>,
}

/// A stream of a table's events. Dropping it ends the subscription.
#[derive(Debug)]
pub struct Subscription {
    events: mpsc::Receiver<Queued>,
    ready: std::vec::IntoIter<Event>,
    clock: u64,
    /// Set if events were dropped after the ones in the queue.
    lagged: Arc<AtomicBool>,
    /// Delays events until their commits are durable.
    gate: Option<DurabilityGate>,
    /// Events that are waiting for a sync.
    held: Option<(Vec<Event>, Synced)>,
    /// Continues the subscription on other nodes if this node's replica is removed.
    follower: Option<Follower>,
}

/// Holds back events until their commits are durable. Field 0 is the table's replica. Field 1 is true if the
/// table's commits require a disk sync.
struct DurabilityGate(Arc<dyn Replica>, Arc<AtomicBool>);

impl DurabilityGate {
    /// Returns the disk sync to await before delivering events, or `None` if they can be delivered now.
    fn closed(&self) -> Option<Synced> {
        self.1.load(Ordering::SeqCst).then(|| self.0.store().unsynced()).flatten()
    }

    fn is_open(&self) -> bool {
        self.closed().is_none()
    }
}

impl std::fmt::Debug for DurabilityGate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Gate")
    }
}

impl Subscription {
    /// Creates a subscription that delivers the events of a queue.
    pub(crate) fn from_queue(events: mpsc::Receiver<Queued>) -> Self {
        let (ready, lagged) = (Vec::new().into_iter(), Arc::default());
        Self { events, ready, clock: 0, lagged, gate: None, held: None, follower: None }
    }

    /// Makes a subscription to a local replica outlive that replica.
    pub(crate) fn with_follower(mut self, follower: Follower) -> Self {
        self.follower = Some(follower);
        self
    }

    /// Continues on other nodes after the local replica has ended the subscription. The next event is `Lagged`.
    /// Returns `None` if the table was dropped.
    fn follow_elsewhere(&mut self) -> Option<()> {
        self.events = self.follower.take()?.spawn(None).ok()?;
        self.gate = None;
        Some(())
    }

    /// Delays events until their commits are durable, whenever `synced` is set.
    pub(crate) fn gated(mut self, replica: Arc<dyn Replica>, synced: Arc<AtomicBool>) -> Self {
        self.gate = Some(DurabilityGate(replica, synced));
        self
    }

    /// Buffers the events of one commit for delivery, holding them back if the commit is not yet durable.
    fn take(&mut self, (events, _): Queued) {
        match self.gate.as_ref().and_then(DurabilityGate::closed) {
            Some(synced) => self.held = Some((events, synced)),
            None => self.ready = events.into_iter(),
        }
    }

    /// The commit clock at which the subscription starts. Every later commit is reported, and a snapshot
    /// opened from now on includes all commits up to this clock.
    #[must_use]
    pub fn clock(&self) -> u64 {
        self.clock
    }

    /// The next event; `None` when the table was dropped or the node has stopped.
    pub async fn recv(&mut self) -> Option<Event> {
        loop {
            if let Some((_, synced)) = &mut self.held {
                let durable = synced.await;
                let (events, _) = self.held.take()?;
                // If the sync failed, the commit may be lost and must not be observed, so end the
                // subscription.
                durable.ok()?;
                self.ready = events.into_iter();
            }
            if let Some(event) = self.try_recv() {
                return Some(event);
            }
            if self.held.is_none() {
                match self.events.recv().await {
                    Some(events) => self.take(events),
                    None => self.follow_elsewhere()?,
                }
            }
        }
    }

    /// Returns the next event without waiting, or `None` if none is ready.
    pub fn try_recv(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.ready.next() {
                return Some(event);
            }
            if let Some((events, _)) =
                self.held.take_if(|_| self.gate.as_ref().is_none_or(DurabilityGate::is_open))
            {
                self.ready = events.into_iter();
                continue;
            }
            if self.held.is_some() {
                return None;
            }
            match self.events.try_recv() {
                Ok(events) => self.take(events),
                Err(mpsc::error::TryRecvError::Disconnected) if self.follower.is_some() => {
                    self.follow_elsewhere();
                }
                // The queue is empty, so every event from before the gap has been delivered. Report the gap
                // now, if there is one.
                Err(_) => return self.lagged.swap(false, Ordering::SeqCst).then_some(Event::Lagged),
            }
        }
    }
}

impl Feed {
    pub(crate) fn count(&self, table: TableId) -> usize {
        self.subscribers.lock().get(&table).map_or(0, Vec::len)
    }

    /// Adds a subscriber to a table that already publishes its commits. `clock` is called while publishing is
    /// blocked, so the subscriber receives exactly the events that are newer than the returned clock.
    pub(crate) fn subscribe(
        &self,
        table: TableId,
        detail: Detail,
        commits: usize,
        clock: impl FnOnce() -> u64,
    ) -> Subscription {
        let (sender, quota, events) = queue(commits);
        let lagged = Arc::new(AtomicBool::new(false));
        let mut subscribers = self.subscribers.lock();
        let after = clock();
        let subscriber = Subscriber { queue: sender, quota, after, detail, lagged: lagged.clone() };
        subscribers.entry(table).or_default().push(subscriber);
        Subscription { clock: after, lagged, ..Subscription::from_queue(events) }
    }

    /// Ends all subscriptions of a table.
    pub(crate) fn close(&self, table: TableId) {
        self.subscribers.lock().remove(&table);
    }

    /// Ends the subscriptions of all tables.
    pub(crate) fn close_all(&self) {
        self.subscribers.lock().clear();
    }

    /// Moves the subscribers of table `from` to table `to`, which must already publish its commits. Pass
    /// `is_whole: false` if some changes may not have been reported; the subscribers then receive `Lagged`.
    pub(crate) fn hand_over(&self, from: TableId, to: TableId, is_whole: bool) {
        let mut subscribers = self.subscribers.lock();
        let mut of_table = subscribers.remove(&from).unwrap_or_default();
        // The new table may be in another store with a lower commit clock. All its events are newer than the
        // subscription, so deliver them all.
        of_table.iter_mut().for_each(|subscriber| subscriber.after = 0);
        if !is_whole {
            of_table.iter().for_each(Subscriber::report_gap);
        }
        subscribers.entry(to).or_default().extend(of_table);
    }

    /// Removes closed subscribers and returns what the others need.
    pub(crate) fn prune(&self, table: TableId) -> Reporting {
        let mut subscribers = self.subscribers.lock();
        let Some(of_table) = subscribers.get_mut(&table) else {
            return Reporting::Off;
        };
        of_table.retain(|subscriber| !subscriber.queue.is_closed());
        of_table.iter().map(|subscriber| subscriber.detail.reporting()).fold(Reporting::Off, Reporting::union)
    }
}

impl Sink for Feed {
    fn publish(&self, batch: Batch) {
        let mut subscribers = self.subscribers.lock();
        for (table, of_table) in subscribers.iter_mut() {
            if !batch.changes.iter().any(|change| change.concerns(*table)) {
                continue;
            }
            of_table
                .retain_mut(|subscriber| subscriber.after >= batch.clock || subscriber.send(*table, &batch));
        }
    }
}

impl Subscriber {
    /// Makes `Lagged` follow the queued events.
    fn report_gap(&self) {
        if !self.lagged.swap(true, Ordering::SeqCst)
            && let Some(share) = self.quota.try_take(0)
        {
            // Wake the receiver, which may have emptied the queue by now. If the queue is full, it is awake.
            drop(self.queue.try_send((Vec::new(), share)));
        }
    }

    /// Sends the batch's events for `table`. Returns `false` if the subscriber has closed.
    fn send(&mut self, table: TableId, batch: &Batch) -> bool {
        let (mut events, mut bytes) = (Vec::new(), 0);
        for change in batch.changes.iter().filter(|change| change.concerns(table) && self.detail.uses(change))
        {
            if let Some(event) = event(change, batch.clock).with_detail(self.detail) {
                bytes += event.bytes().min(bag_edit_bytes(change).unwrap_or(usize::MAX));
                events.push(event);
            }
        }
        if events.is_empty() {
            return true;
        }
        let Some((share, place)) = self.quota.try_take(bytes).zip(self.queue.try_reserve().ok()) else {
            self.report_gap();
            return !self.queue.is_closed();
        };
        if self.lagged.swap(false, Ordering::SeqCst) {
            events.insert(0, Event::Lagged);
        }
        place.send((events, share));
        true
    }
}

fn event(change: &Change, clock: u64) -> Event {
    match change {
        Change::Row { cause, old, new, .. } => {
            Event::Row { clock, cause: *cause, old: old.clone(), new: new.clone() }
        }
        Change::Key { key, events, .. } => Event::Key { clock, key: key.clone(), events: events.clone() },
        Change::Fields { key, fields, .. } => {
            Event::Fields { clock, key: key.clone(), fields: fields.clone() }
        }
        // All rows were replaced, which is too much to report row by row.
        Change::Swapped { .. } => Event::Lagged,
        // `Change` may gain variants. Treat unknown ones as affecting the whole table.
        _ => Event::Cleared { clock },
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use mnemon_store::{Kind, ManualClock};
    use mnemon_term::{Record, Term, TermRef};

    use super::*;
    use crate::catalog::Catalog;
    use crate::error::TableError;
    use crate::schema::{AttributeType, Schema};

    fn record(key: i64, value: i64) -> Record {
        Record::new([TermRef::from(key), TermRef::from(value)]).unwrap()
    }

    async fn catalog_with_table(clock: Arc<ManualClock>) -> (Catalog, Arc<crate::Table>) {
        let catalog = Catalog::local(Box::new(clock));
        let schema =
            Schema::builder("t").attribute("k", AttributeType::Any).attribute("v", AttributeType::Any);
        let table = catalog.admin().create(schema.build().unwrap()).await.unwrap();
        (catalog, table)
    }

    fn cause_of(event: Option<Event>) -> Option<Cause> {
        match event {
            Some(Event::Row { cause, .. }) => Some(cause),
            _ => None,
        }
    }

    #[tokio::test]
    async fn events_come_in_commit_order_with_their_cause() {
        let clock = Arc::new(ManualClock::at(1));
        let (catalog, table) = catalog_with_table(clock.clone()).await;
        let mut events = table.subscribe(Detail::Detailed, None).unwrap();
        table.write(record(1, 10).as_ref()).await.unwrap();
        table.write(record(1, 11).as_ref()).await.unwrap();
        table.write_with_ttl(record(2, 20).as_ref(), 50).await.unwrap();
        table.delete(&Term::Int(1)).await.unwrap();
        clock.advance(50);
        catalog.maintenance().maintain();
        table.clear().await.unwrap();
        let mut clocks = Vec::new();
        for (cause, has_old) in [
            (Cause::Write, false),
            (Cause::Write, true),
            (Cause::Write, false),
            (Cause::Delete, true),
            (Cause::Expired, true),
        ] {
            let Some(Event::Row { cause: found, old, clock, .. }) = events.try_recv() else {
                panic!("an event")
            };
            assert_eq!((found, old.is_some()), (cause, has_old));
            clocks.push(clock);
        }
        assert!(matches!(events.try_recv(), Some(Event::Cleared { .. })));
        assert!(clocks.is_sorted() && clocks[0] > events.clock());
        assert!(events.try_recv().is_none());
    }

    #[tokio::test]
    async fn a_transactions_events_share_a_clock_and_an_aborted_one_has_none() {
        let (catalog, table) = catalog_with_table(Arc::new(ManualClock::at(1))).await;
        let mut events = table.subscribe(Detail::Simple, None).unwrap();
        let aborted: Result<(), TableError> = catalog
            .transaction(|tx| {
                let table = table.clone();
                async move {
                    tx.write(&table, record(9, 9).as_ref()).await?;
                    Err(TableError::Aborted("by hand".to_owned()))
                }
            })
            .await;
        assert!(aborted.is_err());
        let done: Result<(), TableError> = catalog
            .transaction(|tx| {
                let table = table.clone();
                async move {
                    tx.write(&table, record(1, 1).as_ref()).await?;
                    tx.write(&table, record(2, 2).as_ref()).await
                }
            })
            .await;
        done.unwrap();
        let (Some(Event::Row { clock: one, .. }), Some(Event::Row { clock: other, .. })) =
            (events.try_recv(), events.try_recv())
        else {
            panic!("two events")
        };
        assert_eq!(one, other);
        assert!(events.try_recv().is_none());
    }

    #[tokio::test]
    async fn a_slow_subscriber_gets_lagged_and_does_not_block_writers() {
        let (_catalog, table) = catalog_with_table(Arc::new(ManualClock::at(1))).await;
        let mut events = table.subscribe(Detail::Simple, Some(2)).unwrap();
        for i in 0..5 {
            table.write(record(i, i).as_ref()).await.unwrap();
        }
        assert_eq!(cause_of(events.recv().await), Some(Cause::Write));
        assert_eq!(cause_of(events.recv().await), Some(Cause::Write));
        assert!(matches!(events.recv().await, Some(Event::Lagged)));
        table.write(record(6, 6).as_ref()).await.unwrap();
        let Some(Event::Row { new: Some(row), .. }) = events.recv().await else {
            panic!("the event after the gap")
        };
        assert_eq!(mnemon_term::RecordRef::trusted(row.body()).get(0).unwrap().as_int(), Some(6));
    }

    #[tokio::test]
    async fn a_dropped_table_ends_its_subscriptions() {
        let (catalog, table) = catalog_with_table(Arc::new(ManualClock::at(1))).await;
        let mut events = table.subscribe(Detail::Simple, None).unwrap();
        catalog.admin().drop_table("t").await.unwrap();
        assert!(events.recv().await.is_none());
        assert!(matches!(table.local().unwrap().dirty_read(&Term::Int(1)), Err(TableError::NoTable(_))));
    }

    #[tokio::test]
    async fn a_move_to_an_independent_store_wakes_the_subscriber_with_lagged() {
        let (_source, old) = catalog_with_table(Arc::new(ManualClock::at(1))).await;
        let (_target, new) = catalog_with_table(Arc::new(ManualClock::at(1))).await;
        // The row counts are equal, but the new replica has already applied an update.
        old.write(record(1, 10).as_ref()).await.unwrap();
        new.write(record(1, 11).as_ref()).await.unwrap();
        let mut events = old.subscribe(Detail::Simple, None).unwrap();
        let mut waiting = std::pin::pin!(events.recv());
        assert!(waiting.as_mut().now_or_never().is_none());
        old.local().unwrap().hand_over_subscribers(new.local().unwrap());
        assert!(matches!(waiting.now_or_never(), Some(Some(Event::Lagged))));
    }

    fn large_record(key: i64, bytes: usize) -> Record {
        Record::new(&[Term::Int(key), Term::Binary(vec![0; bytes])]).unwrap()
    }

    #[tokio::test]
    async fn a_queue_holds_few_large_rows_but_accepts_one_of_any_size() {
        let (_catalog, table) = catalog_with_table(Arc::new(ManualClock::at(1))).await;
        let mut events = table.subscribe(Detail::Simple, None).unwrap();
        for key in 0..5 {
            table.write(large_record(key, 2 * QUEUE_BYTES).as_ref()).await.unwrap();
        }
        let causes = Vec::from_iter(std::iter::from_fn(|| events.try_recv()).map(|of| cause_of(Some(of))));
        assert_eq!(causes, [Some(Cause::Write), Some(Cause::Write), None]);
        table.write(large_record(5, 2 * QUEUE_BYTES).as_ref()).await.unwrap();
        assert_eq!(cause_of(events.try_recv()), Some(Cause::Write));
    }

    #[tokio::test]
    async fn the_edits_of_a_large_bag_do_not_count_its_shared_objects() {
        let catalog = Catalog::local(Box::new(ManualClock::at(1)));
        let table =
            catalog.admin().create(Schema::builder("t").kind(Kind::Bag).build().unwrap()).await.unwrap();
        table.write(large_record(1, QUEUE_BYTES).as_ref()).await.unwrap();
        let mut events = table.subscribe(Detail::Detailed, None).unwrap();
        for value in 0..10 {
            table.write(record(1, value).as_ref()).await.unwrap();
        }
        assert!((0..10).all(|_| cause_of(events.try_recv()) == Some(Cause::Write)));
    }

    #[tokio::test]
    async fn a_replica_reports_rows_only_while_a_subscriber_needs_them() {
        let (_catalog, table) = catalog_with_table(Arc::new(ManualClock::at(1))).await;
        let rows = table.local().unwrap();
        let mut keys = table.subscribe(Detail::Keys, None).unwrap();
        assert_eq!(rows.copy().reporting(), Reporting::Keys);
        let mut simple = table.subscribe(Detail::Simple, None).unwrap();
        table.write(record(1, 1).as_ref()).await.unwrap();
        assert_eq!(cause_of(simple.try_recv()), Some(Cause::Write));
        assert!(
            matches!(keys.try_recv(), Some(Event::Key { events, .. }) if events[..] == [KeyEvent::New, KeyEvent::Set])
        );
        assert!(simple.try_recv().is_none() && keys.try_recv().is_none());
        drop(simple);
        rows.prune_subscribers();
        assert_eq!(rows.copy().reporting(), Reporting::Keys);
    }
}
