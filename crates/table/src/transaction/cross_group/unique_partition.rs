//! The replica of a partition that has a unique index. It runs each write as a transaction that claims its values
//! (`groups/unique_values.rs`), so that no caller has to know about the other partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_store::history::HistoryStep;
use mnemon_store::{
    Applied, Check, Commit, CommitResult, GuardedChange, Lease, Op, OpResult, Precondition, Replica,
    SchemaChange, Store, StoreError, TableId, TableReplica,
};

use super::coordinator::{Coordinator, with_definitions};
use super::row_lock::RowLock;
use crate::catalog::Catalog;
use crate::directory::table_of_partition;
use crate::error::TableError;
use crate::router::Router;
use crate::schema::Schema;
use crate::table::Table;
use crate::transaction::retry::{Again, Rejection, Retried, Stop, retry};
use crate::transaction::turn::{Turn, UsedRows};

/// Its commits start when they are awaited, so they cannot be pipelined.
#[derive(Clone)]
pub(crate) struct UniquePartition {
    group: Arc<dyn Replica>,
    router: Arc<Router>,
    id: TableId,
    /// Only its name and its unique indexes are used, which never change.
    schema: Schema,
}

impl Catalog {
    /// The replica for a commit on one group, if it writes a partition that has a unique index.
    pub(crate) fn unique_partition(&self, store: &Store, commit: &Commit<'_>) -> Option<Arc<dyn Replica>> {
        let tables = commit.ops.chunk_by(|one, next| one.table == next.table).map(|ops| ops[0].table);
        let mut indexed = tables.filter(|table| store.copy(*table).is_ok_and(|copy| copy.has_unique_index()));
        indexed.find_map(|table| {
            Some(self.directory().table_with_id(table)?.first_version().unique.clone()? as Arc<dyn Replica>)
        })
    }
}

impl UniquePartition {
    /// Returns `None` for any other kind of table.
    pub(crate) fn new(
        schema: &Schema,
        id: TableId,
        group: &Arc<dyn Replica>,
        router: &Arc<Router>,
    ) -> Option<Arc<Self>> {
        (schema.has_unique_index() && table_of_partition(schema.name()).is_some()).then(|| {
            Arc::new(Self { group: group.clone(), router: router.clone(), id, schema: schema.clone() })
        })
    }

    /// Whether a commit may give a row a new value. Migrations check the rows that they copy themselves.
    fn needs_claims(&self, catalog: &Catalog, commit: &Commit<'_>) -> bool {
        let is_locked = self.store().copy(self.id).is_ok_and(|copy| copy.is_write_locked());
        let passes_lock = |check: &Check<'_>| {
            is_locked && matches!(check, Check::Schema { table, .. } if *table == self.id)
        };
        let layout = table_of_partition(self.schema.name())
            .and_then(|table| catalog.directory().partitioned_table(table));
        commit.ops.iter().any(|op| !op.op.is_read() && !matches!(op.op, Op::Delete { .. } | Op::Clear))
            && layout.is_some_and(|of| of.names().iter().any(|name| name == self.schema.name()))
            && !commit.checks.iter().any(passes_lock)
    }

    /// Applies a commit. With a lease, it fails if the leased key has been written or deleted.
    pub(crate) async fn run(
        &self,
        mut commit: Commit<'_>,
        lease: Option<&Lease>,
    ) -> Result<Applied, StoreError> {
        let catalog = self.router.catalog().ok_or(StoreError::Closed)?;
        // The group does not see the lease, so the partition stays locked from its check until the commit.
        commit.checks.extend(lease.map(|_| Check::Locked { table: self.id }));
        let claiming = Claiming { partition: self, catalog: &catalog, commit, lease };
        retry(&catalog, Turn::default(), claiming).await.map_err(|cause| self.store_error(cause))?
    }

    /// Evaluates the caller's own checks, for which a retry is pointless, and replaces those that only this node can
    /// evaluate.
    fn checked<'c>(&self, commit: &Commit<'c>) -> Result<Commit<'c>, StoreError> {
        let store = self.store();
        let mut commit = with_definitions(commit.clone(), store).map_err(|_| StoreError::NoTable(self.id))?;
        if store.copy(self.id)?.is_write_locked() {
            return Err(StoreError::WriteLocked(self.id));
        }
        for check in &commit.checks {
            if let Check::SchemaEpoch { table, epoch } = *check {
                store.check_epoch(table, epoch)?;
            }
        }
        commit.checks.retain(|check| !matches!(check, Check::SchemaEpoch { .. }));
        let checks = commit
            .checks
            .iter()
            .filter(|check| !matches!(check, Check::Definition { .. }))
            .cloned()
            .collect();
        store.dry_run(&Commit { time_ms: store.now_ms(), checks, ..Commit::default() }).map(|()| commit)
    }

    async fn attempt(
        &self,
        catalog: &Arc<Catalog>,
        mut commit: Commit<'_>,
        locks: Option<Coordinator>,
        values: &mut Vec<RowLock>,
    ) -> Result<Applied, Stop> {
        if locks.is_none() && commit.checks.iter().any(|check| matches!(check, Check::Locked { .. })) {
            return Err(Again::Unlocked.into());
        }
        let whole = |table: Arc<Table>| table_of_partition(&table.name()).map(str::to_owned);
        let tables: BTreeSet<_> = commit
            .tables()
            .into_iter()
            .filter_map(|id| whole(catalog.directory().table_with_id(id)?))
            .collect();
        let tables = tables.iter().map(|name| catalog.get(name)).collect::<Result<Vec<_>, _>>()?;
        let coordinator = locks.unwrap_or_else(|| Coordinator::new(catalog.clone()));
        let coordinator = coordinator.claim_unique_values(tables, &mut commit, values).await?;
        let is_written =
            commit.ops.iter().any(|op| op.table == self.id && !op.op.is_read() && op.op.key().is_some());
        if is_written
            && !commit
                .checks
                .iter()
                .any(|check| matches!(check, Check::Unused { table, .. } if *table == self.id))
        {
            // This node's view of the layout is changing.
            return Err(Again::Relocated(self.schema.name().to_owned()).into());
        }
        Ok(coordinator.commit_with_results(commit).await?)
    }

    fn store_error(&self, error: TableError) -> StoreError {
        match error {
            TableError::OutcomeUnknown(cause)
            | TableError::NoQuorum(cause)
            | TableError::DiscFull(cause)
            | TableError::Store(cause) => cause,
            TableError::OutOfMemory(shortage) => StoreError::OutOfMemory(shortage),
            TableError::Duplicate { table, index } if let Some(error) = self.duplicate(&table, &index) => {
                error
            }
            TableError::NoTable(_) => StoreError::WriteLocked(self.id),
            other => StoreError::NoQuorum(format!(
                "cannot check the unique indexes of the other partitions: {other}"
            )),
        }
    }

    /// The store's error for an index of a partitioned table, which the commit may write besides this one.
    fn duplicate(&self, table: &str, index: &str) -> Option<StoreError> {
        let is_part = |of: &Arc<Table>| of.name() == table || table_of_partition(&of.name()) == Some(table);
        let part = self.router.catalog()?.directory().tables().into_iter().find(is_part)?;
        Some(StoreError::Duplicate { table: part.id(), index: part.schema().index_named(index)?.clone() })
    }
}

/// A commit that claims its values.
struct Claiming<'c> {
    partition: &'c UniquePartition,
    catalog: &'c Arc<Catalog>,
    commit: Commit<'c>,
    lease: Option<&'c Lease>,
}

impl Retried for Claiming<'_> {
    type Output = Result<Applied, StoreError>;

    async fn attempt(&mut self, mut turn: Turn) -> Result<Self::Output, Rejection> {
        let Self { partition, catalog, commit, lease } = &*self;
        let checked = partition.group.read().await.and_then(|()| partition.checked(commit));
        let checked = match checked.and_then(|checked| lease.map_or(Ok(()), Lease::check).map(|()| checked)) {
            Ok(checked) => checked,
            Err(cause) => return Ok(Err(cause)),
        };
        let mut fetched = Vec::new();
        let stop = match partition.attempt(catalog, checked, turn.take_locks(), &mut fetched).await {
            Ok(applied) => return Ok(Ok(applied)),
            // Only the transaction that has made the commit can wait for an explicit lock.
            Err(Stop::Again(Again::Locked)) => return Ok(Err(StoreError::Locked(partition.id))),
            Err(stop) => stop,
        };
        let mut rows = Vec::from_iter(commit.ops.iter().map(|op| (op.table, op.op.key().map(Into::into))));
        rows.extend(lease.map(|_| (partition.id, None)));
        fetched.extend(catalog.row_locks(&rows));
        // It does not queue on this node, where its caller may be first in the same queues.
        Err(turn.reject(stop, UsedRows { here: Vec::new(), fetched }))
    }
}

impl Replica for UniquePartition {
    fn store(&self) -> &Store {
        self.group.store()
    }

    fn answers_at_once(&self) -> bool {
        false
    }

    fn deletes_expired(&self) -> bool {
        self.group.deletes_expired()
    }

    fn read(&self) -> CommitResult<Result<(), StoreError>> {
        self.group.read()
    }

    fn commit(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        if self.router.catalog().is_some_and(|catalog| !self.needs_claims(&catalog, commit)) {
            return self.group.commit(commit);
        }
        let (this, encoded) = (self.clone(), commit.encode());
        CommitResult::Later(Box::pin(async move { this.run(Commit::decode(&encoded?)?, None).await }))
    }

    fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        debug_assert!(given.lease.is_none(), "a fill calls `run`");
        let committed = self.commit(&Commit::of_op(copy.id(), given.schema_epoch, time_ms, op));
        CommitResult::Later(Box::pin(async move {
            let mut applied = committed.await?;
            Ok((applied.clock, applied.outcomes.pop().expect("each operation has an outcome")))
        }))
    }

    fn change_history(&self, table: TableId, step: HistoryStep) -> CommitResult<Result<(), StoreError>> {
        self.group.change_history(table, step)
    }

    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>> {
        self.group.change_schema(change)
    }

    fn change_guarded(&self, change: GuardedChange) -> CommitResult<Result<(), StoreError>> {
        self.group.change_guarded(change)
    }
}
