//! Non-transactional table operations, named as in Mnesia and ETS.
//!
//! Each write is a single-operation commit (`writes.rs`), and each multi-row read uses a snapshot. The `dirty_*` variants
//! in `dirty.rs` run synchronously on this node's replica and read without a snapshot. On a local table their
//! writes are the same commits.

mod dirty;
mod expiry;
mod writes;

use mnemon_store::event::TableId;
use mnemon_store::{IndexId, Kind, Snapshot};
use mnemon_term::{RecordRef, Term};

use crate::error::TableError;
use crate::feed::{DEFAULT_QUEUE, Detail, Subscription};
use crate::object::Object;
use crate::query::{Pattern, Query};
use crate::reading::{self, KeyRange, Step};
use crate::router::remote::{Read, Request};
use crate::selection;
use crate::table_version::{TableInfo, TableVersion};
use crate::view::SnapshotView;

/// The time limit of a multi-row read, in milliseconds.
pub(crate) const READ_DEADLINE_MS: u64 = 60_000;

impl TableVersion {
    /// Counts the rows (keys, in a bag) on whichever nodes store them. O(shards), with one request per
    /// partition.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`.
    pub async fn count_rows(&self) -> Result<u64, TableError> {
        if self.is_remote() || self.has_left_before_read(None).await? {
            return self.ask(Request::Size).await?.size();
        }
        self.check_exists()?;
        Ok(self.size() as u64)
    }

    /// Like [`info`](Self::info), for the whole table on whichever nodes store it. Sends one request per
    /// partition.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`.
    pub async fn info_anywhere(&self) -> Result<TableInfo, TableError> {
        if self.is_remote() { self.ask(Request::Info).await?.info() } else { Ok(self.info()) }
    }

    /// The record under a key; in a bag, its first.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn read(&self, key: &Term) -> Result<Option<Object>, TableError> {
        if self.is_remote() || self.has_left_before_read(Some(key)).await? {
            return Ok(self.lookup(key).await?.into_iter().next());
        }
        self.dirty_read(key)
    }

    /// All records under a key.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn lookup(&self, key: &Term) -> Result<Vec<Object>, TableError> {
        if let Some(found) = self.lookup_here(key).await {
            return found;
        }
        if self.is_remote() || self.has_left_before_read(Some(key)).await? {
            return self.ask(Request::Read(Read::Lookup(key.clone()))).await?.objects();
        }
        self.dirty_lookup(key)
    }

    /// Returns the current first, last, next or previous key.
    async fn step_latest(&self, step: Step, key: Option<&Term>) -> Result<Option<Term>, TableError> {
        if self.is_remote() || self.has_left_before_read(None).await? {
            if let Some(key) = key
                && let Some(next) = self.next_in_partition(key).await
            {
                return Ok(Some(next));
            }
            return self
                .ask(Request::Read(Read::Step(step, key.cloned().into_iter().collect())))
                .await?
                .key();
        }
        self.step(step, key)
    }

    /// The first key: the smallest in an `ordered_set`, and an arbitrary one otherwise.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn first(&self) -> Result<Option<Term>, TableError> {
        self.step_latest(Step::First, None).await
    }

    /// The last key; in a `set` or `bag` the same as the first, as in ETS.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn last(&self) -> Result<Option<Term>, TableError> {
        self.step_latest(Step::Last, None).await
    }

    /// The key after this one, which need not exist.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn next(&self, key: &Term) -> Result<Option<Term>, TableError> {
        self.step_latest(Step::Next, Some(key)).await
    }

    /// The key before this one; in a `set` or `bag` the same as `next`, as in ETS.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn prev(&self, key: &Term) -> Result<Option<Term>, TableError> {
        self.step_latest(Step::Prev, Some(key)).await
    }

    /// Opens a snapshot for multi-row reads, valid for one minute.
    ///
    /// # Errors
    /// `NoTable`, `Loading`, `Damaged`.
    pub fn snapshot(&self) -> Result<Snapshot, TableError> {
        self.check_exists()?;
        Ok(self.store().snapshot(READ_DEADLINE_MS))
    }

    /// The records of a range of keys. `ordered_set` only. O(log n + records).
    ///
    /// # Errors
    /// `Unsupported` for other kinds, `SnapshotExpired`.
    pub async fn range(&self, range: &KeyRange) -> Result<Vec<Object>, TableError> {
        if self.is_remote() || self.has_left().await? {
            return self.search_anywhere(Read::Range(range.clone())).await?.objects();
        }
        let snapshot = self.settled_snapshot(READ_DEADLINE_MS).await?;
        reading::range(&mut SnapshotView::new(self.store(), &snapshot), self, range)
    }

    /// The records whose indexed attribute equals a value. O(log n + records).
    ///
    /// # Errors
    /// `NoIndex`, `SnapshotExpired`.
    pub async fn index_read(&self, attribute: &str, value: &Term) -> Result<Vec<Object>, TableError> {
        if self.is_remote() || self.has_left().await? {
            let request = Read::Index { attribute: attribute.to_owned(), value: value.clone() };
            return self.search_anywhere(request).await?.objects();
        }
        // Indexes are built after loading, so report a loading table before looking for the index.
        self.check_exists()?;
        let attribute = self.index_on(attribute)?;
        let snapshot = self.settled_snapshot(READ_DEADLINE_MS).await?;
        reading::index_read(&mut SnapshotView::new(self.store(), &snapshot), self, &attribute, value)
    }

    /// The records that match a pattern.
    ///
    /// # Errors
    /// `SnapshotExpired`.
    pub async fn match_object(&self, pattern: &Pattern) -> Result<Vec<Object>, TableError> {
        if self.is_remote() || self.has_left().await? {
            return self.search_anywhere(Read::Match(pattern.clone())).await?.objects();
        }
        let snapshot = self.settled_snapshot(READ_DEADLINE_MS).await?;
        reading::match_object(&mut SnapshotView::new(self.store(), &snapshot), self, pattern)
    }

    /// The records that match a query, using the key or an index where possible.
    ///
    /// # Errors
    /// `SnapshotExpired`.
    pub async fn select(&self, query: &Query) -> Result<Vec<Object>, TableError> {
        if self.is_remote() || self.has_left().await? {
            return Box::pin(selection::select_elsewhere(self, query)).await;
        }
        let snapshot = self.settled_snapshot(READ_DEADLINE_MS).await?;
        selection::select(&mut SnapshotView::new(self.store(), &snapshot), self, query)
    }

    /// Folds all records of a snapshot. O(n).
    ///
    /// # Errors
    /// `SnapshotExpired`.
    pub async fn fold<A>(
        &self,
        start: A,
        mut step: impl FnMut(A, RecordRef<'_>) -> A,
    ) -> Result<A, TableError> {
        self.fold_objects(start, |sum, object| step(sum, object.record())).await
    }

    /// Same as `fold`, with the version of each record.
    ///
    /// # Errors
    /// `SnapshotExpired`.
    pub async fn fold_objects<A>(
        &self,
        start: A,
        step: impl FnMut(A, &Object) -> A,
    ) -> Result<A, TableError> {
        if let Some(of) = self.partitions() {
            return match self.kind() {
                Kind::OrderedSet => self.fold_in_order(of, start, step).await,
                _ => self.fold_partitions(of, start, step).await,
            };
        }
        if self.is_remote() || self.has_left().await? {
            let all = self.select(&Query::all()).await?;
            return Ok(all.iter().fold(start, step));
        }
        let snapshot = self.settled_snapshot(READ_DEADLINE_MS).await?;
        reading::fold(&mut SnapshotView::new(self.store(), &snapshot), self, start, step)
    }

    /// Returns the index on exactly this attribute.
    ///
    /// # Errors
    /// `BadQuery` when there is no such attribute, `NoIndex`.
    pub(crate) fn index_on(&self, attribute: &str) -> Result<IndexId, TableError> {
        let schema = self.schema();
        let index = schema.index_named(attribute);
        if index.is_some_and(IndexId::is_composite) {
            let cause =
                format!("{attribute:?} is a composite index; use a query with conditions on its attributes");
            return Err(TableError::BadQuery(cause));
        }
        let place = schema.checked_place_of(attribute)?;
        // Check both: after a crash while adding or dropping an index, the store and the schema may disagree.
        match index.filter(|index| self.copy().indexed().contains(index)) {
            Some(index) => Ok(index.clone()),
            // The router retries the read until the partition has built the index.
            None if self.expects_index(place) => Err(TableError::Transforming(self.name())),
            None => Err(TableError::NoIndex { table: self.name(), attribute: attribute.to_owned() }),
        }
    }

    /// Subscribes to changes of the rows on this node. Returns `None` if the rows have just moved.
    pub(crate) fn subscribe_here(
        &self,
        detail: Detail,
        queue: Option<usize>,
    ) -> Result<Option<Subscription>, TableError> {
        self.check_exists()?;
        let moved = self.subscribing.lock();
        if *moved {
            return Ok(None);
        }
        self.store().set_subscribed(self.copy(), true);
        let id: TableId = self.id();
        let queue = queue.unwrap_or(DEFAULT_QUEUE);
        let subscription = self.feed.subscribe(id, detail, queue, || self.store().clock());
        // If the replica has just been removed, its feed may already be closed, and nothing would end this
        // subscription.
        if self.has_gone_on() {
            return Ok(None);
        }
        self.check_exists()?;
        Ok(Some(subscription.gated(self.replica().clone(), self.synced.clone())))
    }

    /// Transfers the subscriptions to the version that replaces this one. They receive `Lagged` unless it is
    /// certain that they miss no change.
    pub(crate) fn hand_over_subscribers(&self, next: &Self) {
        let mut moved = self.subscribing.lock();
        *moved = true;
        if self.copy().is_subscribed() {
            self.store().set_subscribed(next.copy(), true);
            // A node applies the logs of different groups independently. At the switch, the old replica may
            // therefore lack its last commits, and the new one may already have applied later ones.
            // Within a group, a table is replaced by a transformation or a restore, which send no events.
            let is_ordered = !self.id().is_shared()
                && (std::ptr::eq(self.store(), next.store()) || next.schema().belongs_to_main_group());
            // A move drops expired rows without sending events for them, which different row counts reveal.
            self.feed.hand_over(self.id(), next.id(), is_ordered && self.size() == next.size());
        }
    }

    /// Stops publishing changes once no subscriber is left.
    pub fn prune_subscribers(&self) {
        let _one_at_a_time = self.subscribing.lock();
        if !self.feed.prune(self.id()) && self.copy().is_subscribed() {
            self.store().set_subscribed(self.copy(), false);
        }
    }

    /// Whether this is a partition whose table has an index on the attribute at this position.
    pub(crate) fn expects_index(&self, place: u16) -> bool {
        let goal =
            self.router.catalog().and_then(|catalog| catalog.directory().goal_of_partition(&self.schema()));
        goal.is_some_and(|goal| goal.indexes().contains(&place))
    }
}
