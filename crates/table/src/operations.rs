//! Non-transactional table operations, named as in Mnesia and ETS.
//!
//! Each write is a single-operation commit, and each multi-row read uses a snapshot. The `dirty_*` variants
//! in `dirty.rs` run synchronously on this node's replica and read without a snapshot. On a local table their
//! writes are the same commits.

mod dirty;

use mnemon_store::event::TableId;
use mnemon_store::{Cause, Expiry, Op, Outcome, Snapshot, When};
use mnemon_term::{Record, RecordRef, Term};

use crate::error::TableError;
use crate::feed::{DEFAULT_QUEUE, Detail, Subscription};
use crate::object::Object;
use crate::prepared::Prepared;
use crate::query::{Pattern, Query};
use crate::reading::{self, KeyRange, Step};
use crate::remote::{Reply, Request};
use crate::table_version::TableVersion;
use crate::view::SnapshotView;
use mnemon_store::Kind;

/// The time limit of a multi-row read, in milliseconds.
const READ_DEADLINE_MS: u64 = 60_000;

fn put_op<'r>(key: &'r [u8], record: RecordRef<'r>, expiry: Expiry, when: When) -> Op<'r> {
    Op::Put { key: key.into(), body: record.as_bytes().into(), expiry, when, over_bytes_only: false }
}

fn delete_op(key: &[u8]) -> Op<'_> {
    Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 }
}

fn delete_object_op<'r>(key: &'r [u8], record: RecordRef<'r>) -> Op<'r> {
    Op::DeleteObject { key: key.into(), body: record.as_bytes().into() }
}

impl TableVersion {
    /// Validates a record and writes it with `perform`, which is [`TableVersion::perform`] or `perform_now`.
    #[inline]
    fn put<R>(
        &self,
        perform: impl FnOnce(&Self, u64, &Op<'_>) -> R,
        Prepared { value: record, schema_epoch }: Prepared<RecordRef<'_>>,
        expiry: Expiry,
        when: When,
    ) -> Result<R, TableError> {
        // Read the schema epoch before validating the record, so that a schema change in between rejects the
        // write.
        let epoch = self.schema_epoch().min(schema_epoch);
        Ok(perform(self, epoch, &put_op(&self.record_key(record)?, record, expiry, when)))
    }

    /// Validates a record and deletes the stored record equal to it.
    fn delete_record<R>(
        &self,
        perform: impl FnOnce(&Self, u64, &Op<'_>) -> R,
        Prepared { value: record, schema_epoch }: Prepared<RecordRef<'_>>,
    ) -> Result<R, TableError> {
        let epoch = self.schema_epoch().min(schema_epoch);
        Ok(perform(self, epoch, &delete_object_op(&self.record_key(record)?, record)))
    }

    fn count<R>(
        &self,
        perform: impl FnOnce(&Self, u64, &Op<'_>) -> R,
        key: &Term,
        Prepared { value: attribute, schema_epoch }: Prepared<u16>,
        by: i64,
    ) -> Result<R, TableError> {
        let epoch = self.schema_epoch().min(schema_epoch);
        Ok(perform(self, epoch, &self.counter_op(key, attribute, by)?))
    }

    /// The record that a counter starts from: the key, zero in the counter, nil elsewhere.
    pub(crate) fn initial_record(&self, key: &Term, attribute: u16) -> Result<Record, TableError> {
        let schema = self.schema();
        if attribute == 0 || usize::from(attribute) >= schema.arity() {
            let cause =
                format!("cannot increment position {attribute}: it is the key or is not an attribute");
            return Err(TableError::BadRecord { table: self.name(), cause });
        }
        let (zero, nil) = (Term::Int(0), Term::nil());
        let record = Record::new((0..schema.arity()).map(|place| match place {
            0 => key,
            place if place == usize::from(attribute) => &zero,
            _ => &nil,
        }))?;
        schema.check(record.as_ref())?;
        Ok(record)
    }

    /// Builds the operation that adds `by` to an integer attribute. If the table has a Rust type, the result
    /// must fit the field's integer type.
    ///
    /// # Errors
    /// `Unsupported` in a bag; `BadRecord` if the attribute cannot be a counter.
    pub fn counter_op(&self, key: &Term, attribute: u16, by: i64) -> Result<Op<'static>, TableError> {
        if self.kind() == Kind::Bag {
            return Err(TableError::Unsupported { table: self.name(), cause: "bags cannot hold counters" });
        }
        let initial = self.initial_record(key, attribute)?;
        let (schema, expires_at) = (self.schema(), self.default_expires_at());
        let key = self.key_bytes(key).into();
        if schema.record_type().is_none() {
            let initial = Some(initial.into_bytes().into());
            return Ok(Op::Counter { key, attribute, by, initial, expires_at });
        }
        // If the Rust type cannot represent the initial record, the record must already exist.
        let initial = schema.admit(initial).ok().map(|record| record.into_bytes().into());
        let (min, max) = schema.counter_range(attribute).unwrap_or(i64::MIN..=i64::MAX).into_inner();
        Ok(Op::BoundedCounter { key, attribute, by, initial, expires_at, min, max })
    }

    /// Writes a record. In a bag, adds it unless an equal one exists. O(1), or O(log n) in an `ordered_set`.
    ///
    /// # Errors
    /// `BadRecord`, `ReadOnly`, `NoTable`.
    pub async fn write(&self, record: impl Into<Prepared<RecordRef<'_>>>) -> Result<(), TableError> {
        let record = record.into();
        if self.is_remote() {
            return self.ask_to_write(record, None, false).await.map(drop);
        }
        let written = self.put(Self::perform, record, self.default_expiry(), When::Always)?.await.map(drop);
        self.follow(written, || write_request(record, None, false), written_elsewhere).await
    }

    /// Writes a record that lives for `ttl_ms` milliseconds.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn write_with_ttl(
        &self,
        record: impl Into<Prepared<RecordRef<'_>>>,
        ttl_ms: u64,
    ) -> Result<(), TableError> {
        let record = record.into();
        if self.is_remote() {
            return self.ask_to_write(record, Some(ttl_ms), false).await.map(drop);
        }
        let written = self.put(Self::perform, record, self.expiry_in(ttl_ms), When::Always)?.await.map(drop);
        self.follow(written, || write_request(record, Some(ttl_ms), false), written_elsewhere).await
    }

    /// Writes a record only if its key is absent. Returns whether it was written.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn insert_new(&self, record: impl Into<Prepared<RecordRef<'_>>>) -> Result<bool, TableError> {
        let record = record.into();
        if self.is_remote() {
            return self.ask_to_write(record, None, true).await;
        }
        let written = stored(self.put(Self::perform, record, self.default_expiry(), When::Absent)?.await);
        self.follow(written, || write_request(record, None, true), Reply::changed).await
    }

    /// Deletes all records under a key. Returns whether there were any.
    ///
    /// # Errors
    /// `ReadOnly`, `NoTable`.
    pub async fn delete(&self, key: &Term) -> Result<bool, TableError> {
        if self.is_remote() {
            return self.ask(Request::Delete(key.clone())).await?.changed();
        }
        let deleted = removed(self.perform(self.schema_epoch(), &delete_op(&self.key(key))).await);
        self.follow(deleted, || Ok(Request::Delete(key.clone())), Reply::changed).await
    }

    /// Deletes the record equal to `record`. Returns whether it existed.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn delete_object(
        &self,
        record: impl Into<Prepared<RecordRef<'_>>>,
    ) -> Result<bool, TableError> {
        let record = record.into();
        if self.is_remote() {
            let request = Request::DeleteObject(record.value.to_record()?);
            return self.ask_prepared(Prepared::new(record.schema_epoch, request)).await?.changed();
        }
        let deleted = removed(self.delete_record(Self::perform, record)?.await);
        let request = || Ok(Request::DeleteObject(record.value.to_record()?));
        self.follow(deleted, request, Reply::changed).await
    }

    /// Adds to an integer attribute and returns the new value. A missing record is created with nil in its
    /// other attributes.
    ///
    /// # Errors
    /// `Refused` if the attribute is not an integer or the result overflows 64 bits, and the errors of
    /// `write`.
    pub async fn update_counter(
        &self,
        key: &Term,
        attribute: impl Into<Prepared<u16>>,
        by: i64,
    ) -> Result<i64, TableError> {
        let attribute = attribute.into();
        if self.is_remote() {
            let request = Request::Count { key: key.clone(), attribute: attribute.value, by };
            return self.ask_prepared(Prepared::new(attribute.schema_epoch, request)).await?.count();
        }
        let sum = counted(self.count(Self::perform, key, attribute, by)?.await);
        let request = || Ok(Request::Count { key: key.clone(), attribute: attribute.value, by });
        self.follow(sum, request, Reply::count).await
    }

    /// Deletes all records. O(shards); memory is freed without blocking writers.
    ///
    /// # Errors
    /// `ReadOnly`, `NoTable`.
    pub async fn clear(&self) -> Result<u64, TableError> {
        let cleared = if self.is_remote() {
            self.ask(Request::Clear).await?.count()
        } else {
            let cleared = counted(self.perform(self.schema_epoch(), &Op::Clear).await);
            self.follow(cleared, || Ok(Request::Clear), Reply::count).await
        };
        cleared.map(|count| u64::try_from(count).unwrap_or(0))
    }

    /// Counts the rows (keys, in a bag) on whichever nodes store them. O(shards), with one request per
    /// partition.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`.
    pub async fn count_rows(&self) -> Result<u64, TableError> {
        if self.is_remote() || self.has_left().await? {
            return self.ask(Request::Size).await?.count().map(|count| u64::try_from(count).unwrap_or(0));
        }
        self.check_exists()?;
        Ok(self.size() as u64)
    }

    /// The record under a key; in a bag, its first.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn read(&self, key: &Term) -> Result<Option<Object>, TableError> {
        if self.is_remote() || self.has_left().await? {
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
        if self.is_remote() || self.has_left().await? {
            return self.ask(Request::Lookup(key.clone())).await?.objects();
        }
        self.dirty_lookup(key)
    }

    /// Returns the current first, last, next or previous key.
    async fn step_latest(&self, step: Step, key: Option<&Term>) -> Result<Option<Term>, TableError> {
        if self.is_remote() || self.has_left().await? {
            return self.ask(Request::Step(step, key.cloned().into_iter().collect())).await?.key();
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
            return self.ask(Request::Range(range.clone())).await?.objects();
        }
        let snapshot = self.snapshot()?;
        reading::range(&mut SnapshotView::new(self.store(), &snapshot), self, range)
    }

    /// The records whose indexed attribute equals a value. O(log n + records).
    ///
    /// # Errors
    /// `NoIndex`, `SnapshotExpired`.
    pub async fn index_read(&self, attribute: &str, value: &Term) -> Result<Vec<Object>, TableError> {
        if self.is_remote() || self.has_left().await? {
            let request = Request::IndexRead { attribute: attribute.to_owned(), value: value.clone() };
            return self.ask(request).await?.objects();
        }
        // Indexes are built after loading, so report a loading table before looking for the index.
        self.check_exists()?;
        let attribute = self.indexed_place(attribute)?;
        let snapshot = self.snapshot()?;
        reading::index_read(&mut SnapshotView::new(self.store(), &snapshot), self, attribute, value)
    }

    /// The records that match a pattern.
    ///
    /// # Errors
    /// `SnapshotExpired`.
    pub async fn match_object(&self, pattern: &Pattern) -> Result<Vec<Object>, TableError> {
        if self.is_remote() || self.has_left().await? {
            return self.ask(Request::Match(pattern.clone())).await?.objects();
        }
        let snapshot = self.snapshot()?;
        reading::match_object(&mut SnapshotView::new(self.store(), &snapshot), self, pattern)
    }

    /// The records that match a query, using the key or an index where possible.
    ///
    /// # Errors
    /// `SnapshotExpired`.
    pub async fn select(&self, query: &Query) -> Result<Vec<Object>, TableError> {
        if self.is_remote() || self.has_left().await? {
            return self.ask(Request::Select(query.clone())).await?.objects();
        }
        let snapshot = self.snapshot()?;
        reading::select(&mut SnapshotView::new(self.store(), &snapshot), self, query)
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
        let snapshot = self.snapshot()?;
        reading::fold(&mut SnapshotView::new(self.store(), &snapshot), self, start, step)
    }

    /// Returns the position of an indexed attribute.
    ///
    /// # Errors
    /// `BadQuery` when there is no such attribute, `NoIndex`.
    pub(crate) fn indexed_place(&self, attribute: &str) -> Result<u16, TableError> {
        let schema = self.schema();
        let Some(place) = schema.place_of(attribute) else {
            let names = schema.attribute_names().join(", ");
            return Err(TableError::BadQuery(format!(
                "there is no attribute {attribute:?}; the attributes are {names}"
            )));
        };
        // Check both: after a crash while adding or dropping an index, the store and the schema may disagree.
        if !schema.indexes().contains(&place) || !self.copy().indexed().contains(&place) {
            return Err(TableError::NoIndex { table: self.name(), attribute: attribute.to_owned() });
        }
        Ok(place)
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
        Ok(Some(subscription.gated(self.replica().clone(), self.synced.clone())))
    }

    /// Subscribes to all commits on the rows at their current location, without waiting for syncs.
    pub(crate) fn watch_commits(&self, queue: usize) -> Subscription {
        let _one_at_a_time = self.subscribing.lock();
        self.store().set_subscribed(self.copy(), true);
        self.feed.subscribe(self.id(), Detail::Simple, queue, || self.store().clock())
    }

    /// Transfers the subscriptions to the version that replaces this one. Neither version may be written
    /// during the call.
    pub(crate) fn hand_over_subscribers(&self, next: &Self) {
        let mut moved = self.subscribing.lock();
        *moved = true;
        if self.copy().is_subscribed() {
            self.store().set_subscribed(next.copy(), true);
            // A move drops expired rows without sending events for them. Different row counts reveal this,
            // and the subscribers then receive `Lagged`.
            self.feed.hand_over(self.id(), next.id(), self.size() == next.size());
        }
    }

    /// Stops publishing changes once no subscriber is left.
    pub fn prune_subscribers(&self) {
        self.forget_readers();
        let _one_at_a_time = self.subscribing.lock();
        if !self.feed.prune(self.id()) && self.copy().is_subscribed() {
            self.store().set_subscribed(self.copy(), false);
        }
    }
}

fn write_request(
    record: Prepared<RecordRef<'_>>,
    ttl_ms: Option<u64>,
    is_new: bool,
) -> Result<Request, TableError> {
    Ok(Request::Write { record: record.value.to_record()?, ttl_ms, is_new })
}

fn written_elsewhere(reply: Reply) -> Result<(), TableError> {
    reply.changed().map(drop)
}

fn stored(outcome: Result<Outcome, TableError>) -> Result<bool, TableError> {
    outcome.map(|outcome| matches!(outcome, Outcome::Put { stored: true, .. }))
}

fn removed(outcome: Result<Outcome, TableError>) -> Result<bool, TableError> {
    outcome.map(|outcome| matches!(outcome, Outcome::Removed(Some(_)) | Outcome::Changed(true)))
}

fn counted(outcome: Result<Outcome, TableError>) -> Result<i64, TableError> {
    outcome.map(|outcome| if let Outcome::Int(sum) = outcome { sum } else { 0 })
}
