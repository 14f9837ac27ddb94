//! Transactions: a closure reads a consistent state, and its writes are applied atomically.
//!
//! Concurrency control is optimistic, so no locks are held while the closure runs. Reads are recorded with their versions and writes are buffered.
//! Both become one [`mnemon_store::Commit`], which is rejected if anything read has changed. The closure is then retried, so it must be safe to run
//! more than once. A transaction that conflicts repeatedly queues for a turn, and eventually makes other writers wait (`retry`, `retry_queues`).
//! `consistent` explains how each attempt stays consistent.

mod attempt;
mod consistent;
mod contender;
mod partition;
mod retry;
mod retry_queues;
mod run;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use mnemon_store::{Row, Store};
use mnemon_term::{Record, RecordRef, Term, TermRef};
use parking_lot::{Mutex, MutexGuard};

use crate::error::TableError;
use crate::object::{Object, objects};
use crate::prepared::Prepared;
use crate::query::{Pattern, Query};
use crate::reading::{self, KeyRange, Step};
use crate::table::{Table, TableVersionRef};
use crate::table_version::TableVersion;
use mnemon_store::Kind;

use attempt::Savepoint;
pub(crate) use attempt::{Attempt, Phase};
pub use contender::Contender;
use retry::Touched;
pub(crate) use retry_queues::RetryQueues;
pub use run::TransactionOptions;

/// The handle of one attempt of a transaction. After the closure has ended, it returns `NoTransaction`.
#[derive(Clone)]
pub struct Transaction(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The address of the transaction's store (the local store until a table is used). Tables of other stores are
    /// rejected. This is not an `Arc`, to avoid contention on the reference count. The table passed to each call
    /// keeps the store alive.
    store: AtomicUsize,
    /// Identifies the catalog, so that tables of other catalogs are always rejected. See [`Store::catalog_id`].
    catalog: usize,
    read_only: bool,
    deadline_ms: u64,
    attempt: Mutex<Attempt>,
}

impl Transaction {
    fn begin(store: &Store, read_only: bool, deadline_ms: u64) -> Self {
        // `Arc::default` constructs the value in place, whereas `Arc::new` would copy its 500 bytes three
        // times.
        let mut shared = Arc::<Shared>::default();
        let new = Arc::get_mut(&mut shared).expect("the Arc was just created");
        (new.catalog, new.read_only, new.deadline_ms) = (store.catalog_id(), read_only, deadline_ms);
        *new.store.get_mut() = address(store);
        new.attempt.get_mut().begin(store, read_only, deadline_ms);
        Self(shared)
    }

    /// Whether the table's rows are on this node and in the transaction's replication group. If not, call
    /// [`Self::prepare_row`] before accessing a row.
    #[inline]
    fn is_local_to_group(&self, table: &TableVersion) -> bool {
        self.0.store.load(Ordering::Relaxed) == address(table.store()) && !table.is_remote()
    }

    /// Binds the transaction to the table's replication group, and fetches the row if the table is remote.
    #[cold]
    fn prepare_row<'t>(
        &'t self,
        table: &'t Table,
        key: impl FnOnce(&TableVersion) -> Result<Vec<u8>, TableError> + Send + 't,
    ) -> Pin<Box<dyn Future<Output = Result<(), TableError>> + Send + 't>> {
        Box::pin(async move {
            self.join_group(table).await?;
            if table.is_remote() { self.fetch_row(table, key(table)?).await } else { Ok(()) }
        })
    }

    /// Before a search, binds the transaction to the table's replication group unless it already uses
    /// another. Rejects partitioned tables.
    #[inline]
    async fn join(&self, table: &Table) -> Result<(), TableError> {
        if self.is_local_to_group(table) {
            return Ok(());
        }
        Box::pin(self.join_group(table)).await?;
        if table.partitions().is_some() { table.check_exists() } else { Ok(()) }
    }

    /// Catches up with the table's replication group, and restarts the attempt there if it has not used any
    /// table yet.
    #[cold]
    async fn join_group(&self, table: &Table) -> Result<(), TableError> {
        if self.0.store.load(Ordering::Relaxed) == address(table.store()) {
            return Ok(());
        }
        if table.store().catalog_id() != self.0.catalog {
            return Err(TableError::CrossGroup(table.name()));
        }
        table.caught_up().await?;
        let mut attempt = self.0.attempt.lock();
        if attempt.phase == Phase::Running && attempt.is_unused() {
            *attempt = Attempt::default();
            attempt.begin(table.store(), self.0.read_only, self.0.deadline_ms);
            self.0.store.store(address(table.store()), Ordering::Relaxed);
        }
        // If the attempt already uses another group, the operation itself rejects the table.
        Ok(())
    }

    /// Returns the rows involved in a conflicted attempt.
    fn touched(&self) -> Touched {
        let mut attempt = self.0.attempt.lock();
        Touched { conflicted_on: attempt.conflicted_on.take(), all: attempt.touched() }
    }

    /// Locks the attempt, and returns it together with the table version that it reads. Fails if the attempt
    /// has ended or the table is in another replication group.
    fn enter<'t>(
        &self,
        table: &'t Table,
    ) -> Result<(MutexGuard<'_, Attempt>, TableVersionRef<'t>), TableError> {
        if self.0.store.load(Ordering::Relaxed) != address(table.store()) {
            return Err(self.cross_group_error(table));
        }
        let mut attempt = self.0.attempt.lock();
        match attempt.phase {
            Phase::Running => {}
            Phase::Conflicted => return Err(TableError::Conflict),
            Phase::Ended => return Err(TableError::NoTransaction),
        }
        if attempt.partition.is_some() {
            return match table.partitions() {
                Some(_) if table.is_dropped() => Err(TableError::NoTable(table.name())),
                Some(_) => Ok((attempt, TableVersionRef::Here(table))),
                None => Err(attempt.conflict_if_moved(table, TableError::CrossPartition(table.name()))),
            };
        }
        let current = match &attempt.snapshot {
            Some(snapshot) => table.as_of(snapshot)?,
            None => TableVersionRef::Here(table),
        };
        if let Err(refused) = current.check_exists() {
            // If the table was partitioned after this operation looked it up, report a conflict to force a retry.
            return Err(if current.partitions().is_some() {
                attempt.mark_conflict(current.id(), None)
            } else {
                refused
            });
        }
        attempt.record_schema_read(&current)?;
        Ok((attempt, current))
    }

    /// Like `enter`, for a write that was prepared at `schema_epoch`.
    fn enter_for_write<'t>(
        &self,
        table: &'t Table,
        schema_epoch: u64,
    ) -> Result<(MutexGuard<'_, Attempt>, TableVersionRef<'t>), TableError> {
        let (mut attempt, current) = self.enter(table)?;
        if attempt.is_read_only() {
            return Err(TableError::ReadOnlyTransaction);
        }
        if current.copy().check_epoch(schema_epoch).is_err() {
            return Err(attempt.mark_conflict(current.id(), None));
        }
        if attempt.partition.is_some() {
            if current.is_read_only() {
                return Err(TableError::ReadOnly(current.name()));
            }
        } else {
            current.check_writable()?;
        }
        Ok((attempt, current))
    }

    /// Runs a read over the transaction's state.
    fn reading<T>(
        &self,
        table: &Table,
        read: impl FnOnce(&mut consistent::AttemptView<'_>, &TableVersion) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        let (mut attempt, current) = self.enter(table)?;
        read(&mut consistent::AttemptView { attempt: &mut attempt, store: table.store() }, &current)
    }

    /// The record under a key, with this transaction's own writes; in a bag, the first.
    ///
    /// # Errors
    /// `Conflict` if the attempt must be retried (return it from the closure), `NoTransaction`, `TooLarge`, `CrossGroup`.
    pub async fn read(&self, table: &Table, key: &Term) -> Result<Option<Object>, TableError> {
        if !self.is_local_to_group(table) {
            self.prepare_row(table, |table| Ok(table.key_bytes(key))).await?;
        }
        self.reading(table, |view, table| reading::read(view, table, key))
    }

    /// All records under a key.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn lookup(&self, table: &Table, key: &Term) -> Result<Vec<Object>, TableError> {
        if !self.is_local_to_group(table) {
            self.prepare_row(table, |table| Ok(table.key_bytes(key))).await?;
        }
        self.reading(table, |view, table| reading::lookup(view, table, key))
    }

    /// Writes a record; in a bag, adds it.
    ///
    /// # Errors
    /// `BadRecord`, `ReadOnly`, `ReadOnlyTransaction`; as `read`.
    pub async fn write(
        &self,
        table: &Table,
        record: impl Into<Prepared<RecordRef<'_>>>,
    ) -> Result<(), TableError> {
        let Prepared { value: record, schema_epoch } = record.into();
        if !self.is_local_to_group(table) {
            self.prepare_row(table, |table| Ok(table.record_key(record)?.to_vec())).await?;
        }
        let (mut attempt, current) = self.enter_for_write(table, schema_epoch)?;
        let key = current.record_key(record)?;
        attempt.write(&current, &key, record, current.default_expires_at())
    }

    /// Writes a record only if its key is absent. Returns whether it was written.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn insert_new(
        &self,
        table: &Table,
        record: impl Into<Prepared<RecordRef<'_>>>,
    ) -> Result<bool, TableError> {
        let Prepared { value: record, schema_epoch } = record.into();
        if !self.is_local_to_group(table) {
            self.prepare_row(table, |table| Ok(table.record_key(record)?.to_vec())).await?;
        }
        let (mut attempt, current) = self.enter_for_write(table, schema_epoch)?;
        let key = current.record_key(record)?;
        if attempt.row(&current, &key)?.is_some() {
            return Ok(false);
        }
        attempt.write(&current, &key, record, current.default_expires_at()).map(|()| true)
    }

    /// Deletes all records under a key.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn delete(&self, table: &Table, key: &Term) -> Result<(), TableError> {
        if !self.is_local_to_group(table) {
            self.prepare_row(table, |table| Ok(table.key_bytes(key))).await?;
        }
        let key = table.key(key);
        let (mut attempt, current) = self.enter_for_write(table, u64::MAX)?;
        attempt.delete(&current, &key);
        Ok(())
    }

    /// Deletes the record that equals this one.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn delete_object(
        &self,
        table: &Table,
        record: impl Into<Prepared<RecordRef<'_>>>,
    ) -> Result<(), TableError> {
        let Prepared { value: record, schema_epoch } = record.into();
        if !self.is_local_to_group(table) {
            self.prepare_row(table, |table| Ok(table.record_key(record)?.to_vec())).await?;
        }
        let (mut attempt, current) = self.enter_for_write(table, schema_epoch)?;
        let key = current.record_key(record)?;
        attempt.delete_object(&current, &key, record)
    }

    /// Adds to an integer attribute and returns the new value. A missing record is created with nil in its other attributes.
    ///
    /// # Errors
    /// `Refused`; as `write`.
    pub async fn update_counter(
        &self,
        table: &Table,
        key: &Term,
        attribute: impl Into<Prepared<u16>>,
        by: i64,
    ) -> Result<i64, TableError> {
        if !self.is_local_to_group(table) {
            self.prepare_row(table, |table| Ok(table.key_bytes(key))).await?;
        }
        let Prepared { value: attribute, schema_epoch } = attribute.into();
        let (mut attempt, current) = self.enter_for_write(table, schema_epoch)?;
        let bytes = current.key(key);
        let row = attempt.row(&current, &bytes)?;
        let (sum, record) = current.counted(row.as_ref(), key, attribute, by)?;
        let expires_at = row.as_ref().map_or_else(|| current.default_expires_at(), Row::expires_at);
        attempt.write(&current, &bytes, record.as_ref(), expires_at)?;
        Ok(sum)
    }

    /// The first key; see [`TableVersion::dirty_first`].
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn first(&self, table: &Table) -> Result<Option<Term>, TableError> {
        self.join(table).await?;
        self.reading(table, |view, table| reading::step(view, table, Step::First, None))
    }

    /// The last key.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn last(&self, table: &Table) -> Result<Option<Term>, TableError> {
        self.join(table).await?;
        self.reading(table, |view, table| reading::step(view, table, Step::Last, None))
    }

    /// The key after this one.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn next(&self, table: &Table, key: &Term) -> Result<Option<Term>, TableError> {
        self.join(table).await?;
        self.reading(table, |view, table| reading::step(view, table, Step::Next, Some(key)))
    }

    /// The key before this one.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn prev(&self, table: &Table, key: &Term) -> Result<Option<Term>, TableError> {
        self.join(table).await?;
        self.reading(table, |view, table| reading::step(view, table, Step::Prev, Some(key)))
    }

    /// The records of a range of keys. `ordered_set` only.
    ///
    /// # Errors
    /// `Unsupported`; as `read`.
    pub async fn range(&self, table: &Table, range: &KeyRange) -> Result<Vec<Object>, TableError> {
        self.join(table).await?;
        self.reading(table, |view, table| reading::range(view, table, range))
    }

    /// The records whose indexed attribute equals a value.
    ///
    /// # Errors
    /// `NoIndex`; as `read`.
    pub async fn index_read(
        &self,
        table: &Table,
        attribute: &str,
        value: &Term,
    ) -> Result<Vec<Object>, TableError> {
        self.join(table).await?;
        self.reading(table, |view, table| {
            reading::index_read(view, table, table.indexed_place(attribute)?, value)
        })
    }

    /// The records that match a pattern.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn match_object(&self, table: &Table, pattern: &Pattern) -> Result<Vec<Object>, TableError> {
        self.join(table).await?;
        self.reading(table, |view, table| reading::match_object(view, table, pattern))
    }

    /// The records that match a query.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn select(&self, table: &Table, query: &Query) -> Result<Vec<Object>, TableError> {
        self.join(table).await?;
        self.reading(table, |view, table| reading::select(view, table, query))
    }

    /// Folds all records.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn fold<A>(
        &self,
        table: &Table,
        start: A,
        mut step: impl FnMut(A, RecordRef<'_>) -> A,
    ) -> Result<A, TableError> {
        self.fold_objects(table, start, |sum, object| step(sum, object.record())).await
    }

    /// Same as `fold`, with the version of each record.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn fold_objects<A>(
        &self,
        table: &Table,
        start: A,
        step: impl FnMut(A, &Object) -> A,
    ) -> Result<A, TableError> {
        self.join(table).await?;
        self.reading(table, |view, table| reading::fold(view, table, start, step))
    }

    /// Runs a nested transaction. If it fails, its writes are rolled back, its reads stay in the read set, and the outer transaction can continue.
    ///
    /// # Errors
    /// Any error returned by `body`.
    pub async fn nested<T, E, F, A>(&self, body: F) -> Result<T, E>
    where
        F: FnOnce(Self) -> A,
        A: Future<Output = Result<T, E>>,
        E: From<TableError>,
    {
        let savepoint = {
            let mut attempt = self.0.attempt.lock();
            if attempt.phase == Phase::Ended {
                return Err(TableError::NoTransaction.into());
            }
            attempt.savepoint()
        };
        let mut inner = NestedGuard { shared: &self.0, savepoint, rolls_back: true };
        let answer = body(self.clone()).await;
        inner.rolls_back = answer.is_err();
        drop(inner);
        answer
    }
}

fn address(store: &Store) -> usize {
    std::ptr::from_ref(store).addr()
}

/// A guard for a running nested transaction, which rolls back its writes if its future is dropped.
struct NestedGuard<'t> {
    shared: &'t Shared,
    savepoint: Savepoint,
    rolls_back: bool,
}

impl Drop for NestedGuard<'_> {
    fn drop(&mut self) {
        self.shared.attempt.lock().leave(self.savepoint, self.rolls_back);
    }
}

impl TableVersion {
    /// Applies a counter update to a row, and returns the new value and record.
    fn counted(
        &self,
        row: Option<&Row>,
        key: &Term,
        attribute: u16,
        by: i64,
    ) -> Result<(i64, Record), TableError> {
        let refused = |cause| TableError::Refused { table: self.name(), cause };
        if self.kind() == Kind::Bag {
            return Err(TableError::Unsupported { table: self.name(), cause: "bags cannot hold counters" });
        }
        let place = usize::from(attribute);
        let record = match row.and_then(|row| objects(row).into_iter().next()) {
            Some(object) => object.to_record()?,
            None => {
                let initial = self.initial_record(key, attribute)?;
                self.schema().admit(initial).map_err(|_| refused(mnemon_store::OpError::Missing))?
            }
        };
        let Some(TermRef::Int(present)) = record.as_ref().get(place).filter(|_| place > 0) else {
            return Err(refused(mnemon_store::OpError::NotACounter));
        };
        let sum = present.checked_add(by).ok_or_else(|| refused(mnemon_store::OpError::Overflow))?;
        let schema = self.schema();
        if schema.counter_range(attribute).is_some_and(|range| !range.contains(&sum)) {
            return Err(refused(mnemon_store::OpError::OutOfRange { sum }));
        }
        Ok((sum, record.as_ref().with(place, &Term::Int(sum))?))
    }
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}
