//! The `Replica` trait, through which the `table` crate submits commits to a replication group.
//!
//! [`LocalReplica`] applies commits to this node's store immediately. A replicated group orders them first
//! and replies later. The layers above work the same way with both.

use std::convert::identity;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use mnemon_disc::Synced;
use serde::{Deserialize, Serialize};

use crate::call::{CallResult, Declined};
use crate::commit::{Applied, Commit};
use crate::copy::{TableOptions, TableReplica};
use crate::error::StoreError;
use crate::event::TableId;
use crate::eviction::Victims;
use crate::guarded_change::GuardedChange;
use crate::history::HistoryStep;
use crate::index_id::IndexId;
use crate::journal::Appended;
use crate::memory::{Replication, admit_commit, admit_op};
use crate::op::{Op, OpError, Outcome};
use crate::precondition::Precondition;
use crate::schema_job::SchemaJob;
use crate::store::Store;

/// How long a synchronous commit waits for a log that is opening a segment or lacks space.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// A result that may be available immediately.
pub enum CommitResult<T> {
    /// The result is available.
    Ready(T),
    /// The commit was applied, but its result must not be reported until the commit is as durable as its tables
    /// require.
    Unsynced(Unsynced<T>),
    /// The result arrives once the other replicas have agreed.
    Later(Pin<Box<dyn Future<Output = T> + Send>>),
}

/// The result of a commit that is not durable yet.
pub struct Unsynced<T> {
    /// The result.
    pub answer: T,
    /// Completes when the result may be reported.
    pub synced: Synced,
    /// Builds the result to return instead if the disk fails.
    pub failed: fn(StoreError) -> T,
}

impl<T> CommitResult<T> {
    /// Returns the result if it is available, whether or not it is durable. For a local group it always is.
    pub fn ready(self) -> Option<T> {
        match self {
            Self::Ready(answer) | Self::Unsynced(Unsynced { answer, .. }) => Some(answer),
            Self::Later(_) => None,
        }
    }

    /// Like `ready`, but first writes the commit to the operating system, so that it survives the end of the process.
    /// Blocks for a sync only while the log opens a new segment.
    #[inline]
    pub fn written(self) -> Option<T> {
        let Self::Unsynced(Unsynced { answer, synced, failed }) = self else { return self.ready() };
        Some(match synced.only_written().wait(WRITE_TIMEOUT) {
            Ok(()) => answer,
            Err(cause) => failed(StoreError::unsynced(&cause)),
        })
    }

    /// Skips the wait for durability. The caller must ensure that nothing is reported before it is durable
    /// (see [`Store::unsynced`] and [`WriteMark`](crate::WriteMark)).
    #[must_use]
    pub fn applied(self) -> Self {
        match self {
            Self::Unsynced(Unsynced { answer, .. }) => Self::Ready(answer),
            other => other,
        }
    }
}

impl<T: Unpin + 'static> Future for CommitResult<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        if let Self::Later(answer) = &mut *self {
            return answer.as_mut().poll(context);
        }
        match std::mem::replace(&mut *self, Self::Later(Box::pin(std::future::pending()))) {
            Self::Ready(answer) => Poll::Ready(answer),
            Self::Unsynced(mut unsynced) => match Pin::new(&mut unsynced.synced).poll(context) {
                Poll::Ready(Ok(())) => Poll::Ready(unsynced.answer),
                Poll::Ready(Err(cause)) => Poll::Ready((unsynced.failed)(StoreError::unsynced(&cause))),
                Poll::Pending => {
                    *self = Self::Unsynced(unsynced);
                    Poll::Pending
                }
            },
            Self::Later(_) => unreachable!("`Later` is polled in place"),
        }
    }
}

/// A change to the set of tables and indexes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SchemaChange {
    /// Creates a table.
    Create {
        /// The table ID.
        table: TableId,
        /// The table's options.
        spec: TableOptions,
    },
    /// Drops a table.
    Drop {
        /// The table ID.
        table: TableId,
    },
    /// Adds an index. Completes when the index is usable.
    AddIndex {
        /// The table.
        table: TableId,
        /// The index.
        index: IndexId,
    },
    /// Drops an index.
    DelIndex {
        /// The table.
        table: TableId,
        /// The index.
        index: IndexId,
    },
    /// The schema has a new version.
    Version {
        /// The table.
        table: TableId,
        /// The version.
        version: u64,
        /// Whether, from here on, only commits that check this version may write.
        sealed: bool,
    },
    /// Stores the table definition of the layers above the store, so that it survives a restart.
    Define {
        /// The table.
        table: TableId,
        /// The definition, which is opaque to the store.
        definition: Vec<u8>,
    },
    /// Stores the definition of `table` and drops `replaces` atomically: after a crash, exactly one of the two
    /// tables is in effect.
    Replace {
        /// The table that is defined.
        table: TableId,
        /// The definition, which is opaque to the store.
        definition: Vec<u8>,
        /// The table to drop.
        replaces: TableId,
    },
    /// Creates a disk-only table, whose rows may exceed memory.
    CreateDiscOnly {
        /// The table ID.
        table: TableId,
        /// The table's options.
        spec: TableOptions,
    },
}

impl SchemaChange {
    /// Returns `Create` or `CreateDiscOnly`, depending on `spec`.
    #[must_use]
    pub fn create(table: TableId, spec: TableOptions) -> Self {
        if spec.disc_only { Self::CreateDiscOnly { table, spec } } else { Self::Create { table, spec } }
    }

    /// Returns the affected table.
    #[must_use]
    pub fn table(&self) -> TableId {
        match self {
            Self::Create { table, .. }
            | Self::Drop { table }
            | Self::AddIndex { table, .. }
            | Self::DelIndex { table, .. }
            | Self::Version { table, .. }
            | Self::Define { table, .. }
            | Self::Replace { table, .. }
            | Self::CreateDiscOnly { table, .. } => *table,
        }
    }
}

/// The clock of a single-operation commit and the result of its operation.
pub type OpResult = (u64, Result<Outcome, OpError>);

/// The engine of one replica, which applies commits in the order agreed by all replicas of the group.
///
/// A commit or schema change has been submitted when its call returns. Later calls are ordered after it, and
/// dropping a pending result does not cancel it. A pending result completes when this replica has applied the
/// commit. A commit [reserves its memory](crate::memory) before it is submitted.
pub trait Replica: Send + Sync + 'static {
    /// Returns this replica's rows, for reads and snapshots. All writes must go through commits.
    fn store(&self) -> &Store;

    /// Whether calls return their result immediately, and never [`CommitResult::Later`]. A caller that cannot
    /// wait must check this first, because a call cannot be undone.
    fn answers_at_once(&self) -> bool {
        true
    }

    /// Whether this node deletes expired rows and evicts from bounded tables. One node does this for the
    /// whole group.
    fn deletes_expired(&self) -> bool {
        true
    }

    /// The bytes of a table's tombstones that count towards the node's memory limit.
    fn tombstone_bytes(&self, _table: TableId) -> u64 {
        0
    }

    /// Limits the tombstones of a cache to some bytes. The victims are the rows that may be evicted in exchange.
    fn limit_tombstones(&self, _table: TableId, _limit: Option<(u64, Victims)>) {}

    /// A barrier for linearizable reads. Completes when this replica has applied everything that any node
    /// acknowledged before the call, so later reads are not stale.
    fn read(&self) -> CommitResult<Result<(), StoreError>> {
        CommitResult::Ready(Ok(()))
    }

    /// Validates and applies a commit.
    fn commit(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>>;

    /// Commits one operation with no row checks and returns the commit's clock. This is the fast path for
    /// plain writes. With a lease, it fails if any commit since has written the key.
    fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>>;

    /// Commits one operation with no checks or preconditions.
    fn commit_one(
        &self,
        copy: &TableReplica,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        self.commit_prepared(copy, Precondition::NONE, time_ms, op)
    }

    /// Has the group's leader run a [call](crate::call). Completes when this replica has applied its effects.
    fn call(&self, _request: &[u8]) -> CommitResult<Result<CallResult, StoreError>> {
        CommitResult::Ready(Ok(Err(Declined::Unfit)))
    }

    /// Changes tables and indexes.
    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>>;

    /// Changes a table's history. An eventual table has none, because its changes have no order.
    fn change_history(&self, table: TableId, _step: HistoryStep) -> CommitResult<Result<(), StoreError>> {
        CommitResult::Ready(Err(StoreError::Eventual(table)))
    }

    /// Applies a schema change if its condition holds. Only Raft groups have tables that can be fenced.
    fn change_guarded(&self, change: GuardedChange) -> CommitResult<Result<(), StoreError>> {
        CommitResult::Ready(Err(StoreError::NoTable(change.table())))
    }

    /// Adds an index, tracked by `job`. Where supported, reports progress and fails with `Cancelled` as soon as
    /// the job is cancelled, leaving no index. The caller must call [`SchemaJob::decide`] to make the change
    /// final.
    fn build_index(
        &self,
        table: TableId,
        index: IndexId,
        job: &SchemaJob,
    ) -> CommitResult<Result<(), StoreError>> {
        match job.check() {
            Ok(()) => self.change_schema(&SchemaChange::AddIndex { table, index }),
            Err(cancelled) => CommitResult::Ready(Err(cancelled)),
        }
    }
}

/// The engine for local tables.
pub struct LocalReplica(Store);

impl LocalReplica {
    /// Applies commits to this store at once.
    #[must_use]
    pub fn new(store: Store) -> Self {
        Self(store)
    }
}

impl Replica for LocalReplica {
    fn store(&self) -> &Store {
        &self.0
    }

    fn commit(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        match admit_commit(&self.0, commit, Replication::None) {
            Ok(_reservation) => {
                self.0.result(self.0.commit_logged(commit, Precondition::NONE), Synced::with_deadline)
            }
            Err(refused) => CommitResult::Ready(Err(refused)),
        }
    }

    fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        match admit_op(&self.0, copy, op, Replication::None) {
            Ok(_reservation) => {
                self.0.result(self.0.commit_one_logged(copy, given, time_ms, op), Synced::with_deadline)
            }
            Err(refused) => CommitResult::Ready(Err(refused)),
        }
    }

    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>> {
        self.0.result(self.0.change_schema_logged(change), identity)
    }

    fn change_history(&self, table: TableId, step: HistoryStep) -> CommitResult<Result<(), StoreError>> {
        self.0.result(self.0.change_local_history(table, &step), Synced::with_deadline)
    }

    fn build_index(
        &self,
        table: TableId,
        index: IndexId,
        job: &SchemaJob,
    ) -> CommitResult<Result<(), StoreError>> {
        self.0.result(self.0.build_index_logged(table, index, job), identity)
    }
}

impl Store {
    /// Applies a schema change to this replica.
    ///
    /// # Errors
    /// `NoTable`, `NoIndex`, `Exists`.
    pub fn change_schema(&self, change: &SchemaChange) -> Result<(), StoreError> {
        self.change_schema_logged(change).map(|(answer, _)| answer)
    }

    fn change_schema_logged(&self, change: &SchemaChange) -> Result<((), Appended), StoreError> {
        // Startup unlocks every table anyway, and a full disk must not prevent locking or unlocking.
        let journal = self.journal().filter(|_| !matches!(change, SchemaChange::Version { .. }));
        let pending_entry = journal.map(|journal| journal.begin_schema(change)).transpose()?;
        let leaving = self.lock_dropped_table(change);
        // Log the change before any commit on the table can be logged.
        match pending_entry.map(|pending_entry| pending_entry.note(self.clock())).transpose() {
            Ok(logged) => {
                self.install(change)?;
                Ok(((), logged.flatten()))
            }
            Err(refused) => {
                if let Some((copy, was_write_locked)) = leaving {
                    self.set_schema_version(&copy, copy.schema_version() + 1, was_write_locked);
                }
                Err(refused)
            }
        }
    }

    /// Write-locks a table that `change` drops, before the change is logged. Otherwise a write logged after
    /// the drop would be acknowledged and then lost. Returns the table's replica and whether it was already
    /// write-locked.
    fn lock_dropped_table(&self, change: &SchemaChange) -> Option<(Arc<TableReplica>, bool)> {
        let (SchemaChange::Drop { table } | SchemaChange::Replace { replaces: table, .. }) = change else {
            return None;
        };
        let copy = self.copy(*table).ok()?;
        let was_write_locked = copy.is_write_locked();
        self.set_schema_version(&copy, copy.schema_version() + 1, true);
        Some((copy, was_write_locked))
    }

    /// Builds the index before logging it, so that a cancelled build leaves no log entry.
    fn build_index_logged(
        &self,
        table: TableId,
        index: IndexId,
        job: &SchemaJob,
    ) -> Result<((), Appended), StoreError> {
        let copy = self.copy(table)?;
        let change = SchemaChange::AddIndex { table, index: index.clone() };
        // Reserve log space before the build and hold it until the end.
        let pending_entry = self.journal().map(|journal| journal.begin_schema(&change)).transpose()?;
        self.build_index(&copy, &index, job, Some(self.now_ms()))?;
        match pending_entry.map(|pending_entry| pending_entry.note(self.clock())).transpose() {
            Ok(logged) => Ok(((), logged.flatten())),
            Err(refused) => {
                self.del_index(&copy, &index)?;
                Err(refused)
            }
        }
    }

    /// Wraps the result of a logged change so that it waits for the log. `limit` may add a deadline. A schema change
    /// has none, because its caller would take an error to mean that the log has failed permanently.
    fn result<T: 'static>(
        &self,
        answer: Result<(T, Appended), StoreError>,
        limit: impl FnOnce(Synced) -> Synced,
    ) -> CommitResult<Result<T, StoreError>> {
        match (answer, self.journal()) {
            (Ok((answer, Some((position, durability)))), Some(journal)) => {
                let synced = limit(journal.acknowledgeable(position, durability));
                CommitResult::Unsynced(Unsynced { answer: Ok(answer), synced, failed: Err })
            }
            (answer, _) => CommitResult::Ready(answer.map(|(answer, _)| answer)),
        }
    }

    pub(crate) fn install(&self, change: &SchemaChange) -> Result<(), StoreError> {
        match change {
            SchemaChange::Create { table, spec } | SchemaChange::CreateDiscOnly { table, spec } => {
                let disc_only = spec.disc_only || matches!(change, SchemaChange::CreateDiscOnly { .. });
                let copy = self.create(*table, TableOptions { disc_only, ..spec.clone() })?;
                copy.created_at_clock.store(self.clock(), Ordering::SeqCst);
                Ok(())
            }
            SchemaChange::Drop { table } => self.drop_copy(*table),
            SchemaChange::AddIndex { table, index } => self.add_index(&*self.copy(*table)?, index),
            SchemaChange::DelIndex { table, index } => self.del_index(&*self.copy(*table)?, index),
            SchemaChange::Version { table, version, sealed } => {
                self.set_schema_version(&*self.copy(*table)?, *version, *sealed);
                Ok(())
            }
            SchemaChange::Define { table, definition } => {
                self.copy(*table)?.definition.store(Arc::new(definition.clone()));
                Ok(())
            }
            SchemaChange::Replace { table, definition, replaces } => {
                self.copy(*table)?.definition.store(Arc::new(definition.clone()));
                self.drop_copy(*replaces)
            }
        }
    }
}
