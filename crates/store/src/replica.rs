//! The boundary below `table`: what orders the commits of a group.
//!
//! [`LocalReplica`] applies them to the store of this node at once. A replicated group orders them first and answers later;
//! nothing above has to know.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use mnemon_disc::Synced;
use serde::{Deserialize, Serialize};

use crate::commit::{Applied, Commit};
use crate::copy::{TableOptions, TableReplica};
use crate::error::StoreError;
use crate::event::TableId;
use crate::guarded_change::GuardedChange;
use crate::journal::{Appended, Journal};
use crate::op::{Op, OpError, Outcome};
use crate::precondition::Precondition;
use crate::schema_job::SchemaJob;
use crate::store::Store;

/// An answer that may be there already.
pub enum CommitResult<T> {
    /// Here it is.
    Ready(T),
    /// It was applied, and is to be told when it is durable.
    Unsynced(Unsynced<T>),
    /// It comes when others have agreed.
    Later(Pin<Box<dyn Future<Output = T> + Send>>),
}

/// An answer that is not durable yet.
pub struct Unsynced<T> {
    /// The answer.
    pub answer: T,
    /// Comes true when the answer may be told.
    pub synced: Synced,
    /// Makes the answer instead when the disc fails.
    pub failed: fn(StoreError) -> T,
}

impl<T> CommitResult<T> {
    /// The answer, if it is there already, durable or not: always with a local group.
    pub fn ready(self) -> Option<T> {
        match self {
            Self::Ready(answer) | Self::Unsynced(Unsynced { answer, .. }) => Some(answer),
            Self::Later(_) => None,
        }
    }

    /// The same for a caller that sees to it that nothing is told before it is durable (see [`Store::unsynced`]).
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
            Self::Later(mut answer) => {
                let polled = answer.as_mut().poll(context);
                *self = Self::Later(answer);
                polled
            }
        }
    }
}

/// A change of what tables and indexes there are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SchemaChange {
    /// A new table.
    Create {
        /// Its number.
        table: TableId,
        /// What the store must know of it.
        spec: TableOptions,
    },
    /// A table goes.
    Drop {
        /// Its number.
        table: TableId,
    },
    /// A new index; done when it serves.
    AddIndex {
        /// The table.
        table: TableId,
        /// The attribute's place.
        attribute: u16,
    },
    /// An index goes.
    DelIndex {
        /// The table.
        table: TableId,
        /// The attribute's place.
        attribute: u16,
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
    /// What those above the store know of the table, so that it is there again after a restart.
    Define {
        /// The table.
        table: TableId,
        /// Bytes that mean nothing to the store.
        definition: Vec<u8>,
    },
    /// As `Define`, and another table goes at the same moment: what is found after a crash is one of the two.
    Replace {
        /// The table that is defined.
        table: TableId,
        /// Bytes that mean nothing to the store.
        definition: Vec<u8>,
        /// The table that goes.
        replaces: TableId,
    },
    /// A new table whose rows are on disc and may exceed the memory.
    CreateDiscOnly {
        /// Its number.
        table: TableId,
        /// What the store must know of it.
        spec: TableOptions,
    },
}

impl SchemaChange {
    /// The change that makes a table: one of two, by where its rows are.
    #[must_use]
    pub fn create(table: TableId, spec: TableOptions) -> Self {
        if spec.disc_only { Self::CreateDiscOnly { table, spec } } else { Self::Create { table, spec } }
    }

    /// The table that it concerns.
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

/// The clock of a one-operation commit, and what its operation answered.
pub type OpResult = (u64, Result<Outcome, OpError>);

/// One copy's engine: applies commits in the order that all copies of the group have agreed on.
///
/// A commit or change of schema is under way when its call returns: what is called next comes after it, and who drops an answer that
/// comes later drops nothing else. Such an answer comes when this copy has applied the commit.
pub trait Replica: Send + Sync + 'static {
    /// The rows of this copy, for reads and snapshots. Writing goes through commits only.
    fn store(&self) -> &Store;

    /// Whether calls return with their answer, and never with [`CommitResult::Later`]. To be asked before by who cannot wait, as the call
    /// cannot be taken back.
    fn answers_at_once(&self) -> bool {
        true
    }

    /// Whether this node deletes expired rows and makes room in bounded tables: one node does it for all copies.
    fn deletes_expired(&self) -> bool {
        true
    }

    /// Answers when this copy has all that was answered to any client of any node before the call: what is read of it from then on is
    /// not of the past.
    fn read(&self) -> CommitResult<Result<(), StoreError>> {
        CommitResult::Ready(Ok(()))
    }

    /// Validates and applies a commit.
    fn commit(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>>;

    /// A commit of one operation that validates no rows; the short way of a plain write. Gives the commit's clock. A lease binds
    /// the copy that it was taken of, which decides for the others.
    fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>>;

    /// The same for an operation that relies on nothing.
    fn commit_one(
        &self,
        copy: &TableReplica,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        self.commit_prepared(copy, Precondition::NONE, time_ms, op)
    }

    /// Changes tables and indexes.
    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>>;

    /// Applies a schema change if its condition holds. Only Raft groups have tables that can be fenced.
    fn change_guarded(&self, change: GuardedChange) -> CommitResult<Result<(), StoreError>> {
        CommitResult::Ready(Err(StoreError::NoTable(change.table())))
    }

    /// As [`SchemaChange::AddIndex`], watched: where it can be, its progress is told, and it ends with `Cancelled` as soon as
    /// that is asked for; then there is no index. Whether it counts is decided by the caller.
    fn build_index(
        &self,
        table: TableId,
        attribute: u16,
        job: &SchemaJob,
    ) -> CommitResult<Result<(), StoreError>> {
        match job.check() {
            Ok(()) => self.change_schema(&SchemaChange::AddIndex { table, attribute }),
            Err(cancelled) => CommitResult::Ready(Err(cancelled)),
        }
    }
}

/// The engine of tables that only this node has.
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
        self.0.result(self.0.commit_logged(commit, Precondition::NONE))
    }

    fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        self.0.result(self.0.commit_one_logged(copy, given, time_ms, op))
    }

    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>> {
        self.0.result(self.0.change_schema_logged(change))
    }

    fn build_index(
        &self,
        table: TableId,
        attribute: u16,
        job: &SchemaJob,
    ) -> CommitResult<Result<(), StoreError>> {
        self.0.result(self.0.build_index_logged(table, attribute, job))
    }
}

impl Store {
    /// Applies a change of schema to this copy.
    ///
    /// # Errors
    /// `NoTable`, `NoIndex`, `Exists`.
    pub fn change_schema(&self, change: &SchemaChange) -> Result<(), StoreError> {
        self.change_schema_logged(change).map(|(answer, _)| answer)
    }

    fn change_schema_logged(&self, change: &SchemaChange) -> Result<((), Appended), StoreError> {
        let journal = self.journal().filter(|_| !self.is_unnoted(change));
        let pending_entry = journal.map(|journal| journal.begin_schema(change)).transpose()?;
        let leaving = self.close_leaving(change);
        // In the log before any commit on the table can be.
        match pending_entry.map(|pending_entry| pending_entry.note(self.clock())).transpose() {
            Ok(logged) => {
                self.install(change)?;
                journal.into_iter().for_each(Journal::count_deletion);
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

    /// Refuses writes to a table that the change takes away, before that is in the log: a write behind it would be acknowledged and
    /// lost. Returns the table's copy and whether it refused them already.
    fn close_leaving(&self, change: &SchemaChange) -> Option<(Arc<TableReplica>, bool)> {
        let (SchemaChange::Drop { table } | SchemaChange::Replace { replaces: table, .. }) = change else {
            return None;
        };
        let copy = self.copy(*table).ok()?;
        let was_write_locked = copy.is_write_locked();
        self.set_schema_version(&copy, copy.schema_version() + 1, true);
        Some((copy, was_write_locked))
    }

    /// The index first and then its entry in the log, so that one that is cancelled has left none there.
    fn build_index_logged(
        &self,
        table: TableId,
        attribute: u16,
        job: &SchemaJob,
    ) -> Result<((), Appended), StoreError> {
        let copy = self.copy(table)?;
        let change = SchemaChange::AddIndex { table, attribute };
        let journal = self.journal().filter(|_| !self.is_unnoted(&change));
        // Room for the entry is asked for before the work is done, and held until then.
        let pending_entry = journal.map(|journal| journal.begin_schema(&change)).transpose()?;
        self.build_index(&copy, attribute, job)?;
        match pending_entry.map(|pending_entry| pending_entry.note(self.clock())).transpose() {
            Ok(logged) => Ok(((), logged.flatten())),
            Err(refused) => {
                self.del_index(&copy, attribute)?;
                Err(refused)
            }
        }
    }

    /// Whether the log has no entry of the change. A start lets writers in whatever the version was, so a full disc has no say in
    /// who may write; and of a table's rewriting a crash must find nothing.
    fn is_unnoted(&self, change: &SchemaChange) -> bool {
        match change {
            SchemaChange::Version { .. } => true,
            SchemaChange::AddIndex { table, .. } | SchemaChange::DelIndex { table, .. } => {
                self.copy(*table).is_ok_and(|copy| copy.unlogged.load(Ordering::SeqCst))
            }
            _ => false,
        }
    }

    /// Makes the answer to something that was noted wait for the disc.
    fn result<T: 'static>(
        &self,
        answer: Result<(T, Appended), StoreError>,
    ) -> CommitResult<Result<T, StoreError>> {
        match (answer, self.journal()) {
            (Ok((answer, Some(position))), Some(journal)) => {
                let synced = journal.log.synced(position);
                CommitResult::Unsynced(Unsynced { answer: Ok(answer), synced, failed: Err })
            }
            (answer, _) => CommitResult::Ready(answer.map(|(answer, _)| answer)),
        }
    }

    pub(crate) fn install(&self, change: &SchemaChange) -> Result<(), StoreError> {
        match change {
            SchemaChange::Create { table, spec } => {
                let copy = self.create(*table, spec.clone())?;
                copy.made_at.store(self.clock(), Ordering::SeqCst);
                Ok(())
            }
            SchemaChange::CreateDiscOnly { table, spec } => {
                self.create(*table, TableOptions { disc_only: true, ..spec.clone() }).map(drop)
            }
            SchemaChange::Drop { table } => self.drop_copy(*table),
            SchemaChange::AddIndex { table, attribute } => self.add_index(&*self.copy(*table)?, *attribute),
            SchemaChange::DelIndex { table, attribute } => self.del_index(&*self.copy(*table)?, *attribute),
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
