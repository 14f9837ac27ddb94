//! Submits multi-table commits: triggers eviction in the tables they write, and adds table names to store
//! errors.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_store::{
    Applied, Check, Commit, CommitResult, Group, GroupId, GroupSlot, Op, Replica, Store, StoreError, TableId,
    TableOp, Unsynced,
};

use super::Catalog;
use crate::diagnostics::Diagnostics;
use crate::directory::Directory;
use crate::error::{TableError, unnamed};
use crate::table::Table;

/// The tables that a commit may touch, captured when it was submitted.
pub(crate) struct CommitTables {
    diagnostics: Arc<Diagnostics>,
    directory: Arc<Directory>,
}

impl CommitTables {
    fn table(&self, id: TableId) -> Option<&Arc<Table>> {
        self.directory.handles().find(|table| table.was_created_for(id))
    }

    /// Converts a store error to a `TableError`.
    pub(crate) fn explain(&self, error: StoreError) -> TableError {
        self.diagnostics.record_error(&error);
        let (StoreError::Loading(id)
        | StoreError::WriteLocked(id)
        | StoreError::NoTable(id)
        | StoreError::CrossGroup(id)
        | StoreError::Eventual(id)
        | StoreError::Unmergeable(id)
        | StoreError::Duplicate { table: id, .. }
        | StoreError::KeyTooLong { table: id, .. }
        | StoreError::Damaged { table: id, .. }) = &error
        else {
            return error.into();
        };
        match self.table(*id) {
            Some(table) => table.explain_for_first_version(error),
            // The table was replaced after the caller had looked it up.
            None if matches!(error, StoreError::WriteLocked(_) | StoreError::NoTable(_)) => {
                TableError::Transforming(unnamed(*id))
            }
            None => error.into(),
        }
    }
}

fn clears_tables(commit: &Commit<'_>) -> bool {
    let is_conditional = commit.checks.iter().any(|check| {
        matches!(
            check,
            Check::Key { .. } | Check::Scan { .. } | Check::Listing { .. } | Check::Request { .. }
        )
    });
    !is_conditional && !commit.ops.is_empty() && commit.ops.iter().all(|op| matches!(op.op, Op::Clear))
}

impl Catalog {
    /// Like [`submit_commit`](Self::submit_commit), with table names in its errors.
    fn submit_explained(&self, commit: &mut Commit<'_>) -> CommitResult<Result<Applied, TableError>> {
        let result = self.submit_commit(commit);
        self.with_table_errors(result)
    }

    /// Submits the commit to the group that holds its tables, and sets its time to that group's. The node's own
    /// time may be wrong by any amount.
    pub(crate) fn submit_commit(&self, commit: &mut Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        match self.replica_for(commit) {
            Ok(None) => self.submit_to(&*self.local.replica, commit),
            Ok(Some(group)) => self.submit_to(&*group, commit),
            Err(StoreError::CrossGroup(_)) if clears_tables(commit) && !self.can_clear_atomically(commit) => {
                self.clear_by_groups(commit)
            }
            Err(refused) => CommitResult::Ready(Err(refused)),
        }
    }

    /// Whether the caller can repeat these clears with two-phase commit. `FLUSHALL` never does.
    fn can_clear_atomically(&self, commit: &Commit<'_>) -> bool {
        let is_transactional = |table: Arc<Table>| self.directory().is_transactional(&table.name());
        let is_cleared = |id| commit.ops.iter().any(|op| op.table == id);
        self.is_in_cluster()
            && commit
                .ops
                .iter()
                .all(|op| self.directory().table_with_id(op.table).is_some_and(is_transactional))
            && !self.databases().all(|(_, database)| is_cleared(database.id()))
    }

    /// Clears tables in several groups, with one commit per group.
    fn clear_by_groups(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        let mut parts: BTreeMap<Option<GroupSlot>, Vec<TableOp<'_>>> = BTreeMap::new();
        for op in &commit.ops {
            parts.entry(op.table.slot()).or_default().push(op.clone());
        }
        let submit = |(group, ops)| {
            (group, self.submit_commit(&mut Commit { ops, checks: Vec::new(), ..commit.clone() }))
        };
        let submitted: Vec<_> = parts.into_iter().map(submit).collect();
        let order: Vec<Option<GroupSlot>> = commit.ops.iter().map(|op| op.table.slot()).collect();
        CommitResult::Later(Box::pin(async move {
            let (mut last, mut outcomes, mut failed) = (None, BTreeMap::new(), None);
            for (group, answer) in submitted {
                match answer.await {
                    Ok(mut applied) => {
                        outcomes.insert(group, std::mem::take(&mut applied.outcomes).into_iter());
                        last = Some(applied);
                    }
                    Err(unknown @ StoreError::OutcomeUnknown(_)) => return Err(unknown),
                    Err(refused) => failed = failed.or(Some(refused)),
                }
            }
            let mut applied = match (last, failed) {
                (Some(applied), None) => applied,
                (Some(_), Some(refused)) => {
                    return Err(StoreError::OutcomeUnknown(format!(
                        "only some tables were cleared: {refused}"
                    )));
                }
                (None, refused) => return Err(refused.unwrap_or(StoreError::Closed)),
            };
            applied.outcomes = order.iter().filter_map(|group| outcomes.get_mut(group)?.next()).collect();
            Ok(applied)
        }))
    }

    fn submit_to(
        &self,
        replica: &dyn Replica,
        commit: &mut Commit<'_>,
    ) -> CommitResult<Result<Applied, StoreError>> {
        commit.time_ms = replica.store().now_ms();
        let result = replica.commit(commit);
        if !replica.store().has_bounded_tables() {
            return result;
        }
        let CommitResult::Later(answer) = result else {
            self.evict_if_over_limit(commit);
            return result;
        };
        let written = self.keys_written_in_bounded_tables(replica.store(), commit);
        CommitResult::Later(Box::pin(async move {
            let answer = answer.await;
            for (table, key) in &written {
                table.here().inspect(|rows| rows.evict_if_over_limit(key.as_deref()));
            }
            answer
        }))
    }

    /// Converts the store errors in a commit's result to `TableError`s.
    pub(crate) fn with_table_errors(
        &self,
        result: CommitResult<Result<Applied, StoreError>>,
    ) -> CommitResult<Result<Applied, TableError>> {
        match result {
            CommitResult::Ready(answer) => CommitResult::Ready(answer.map_err(|error| self.explain(error))),
            CommitResult::Unsynced(Unsynced { answer, synced, .. }) => CommitResult::Unsynced(Unsynced {
                answer: answer.map_err(|error| self.explain(error)),
                synced,
                failed: |cause| Err(cause.into()),
            }),
            CommitResult::Later(answer) => {
                let commit_tables = self.commit_tables();
                CommitResult::Later(Box::pin(async move {
                    answer.await.map_err(|error| commit_tables.explain(error))
                }))
            }
        }
    }

    /// Converts a store error, naming the table if this catalog has it or it has just moved.
    pub(crate) fn explain(&self, error: StoreError) -> TableError {
        self.diagnostics.record_error(&error);
        if let StoreError::NoTable(id) = error
            // This node's replica of the group may have been removed.
            && let Some(name) = self.directory.moved.name_of(id).or_else(|| id.is_shared().then(|| unnamed(id)))
        {
            return TableError::Transforming(name);
        }
        if let StoreError::WriteLocked(id) = error
            && let Some((name, _)) = self.directory().placeholders().find(|(_, of)| of.id == id)
        {
            return TableError::Transforming(name.clone());
        }
        let (StoreError::Loading(id)
        | StoreError::WriteLocked(id)
        | StoreError::CrossGroup(id)
        | StoreError::Eventual(id)
        | StoreError::Unmergeable(id)
        | StoreError::Duplicate { table: id, .. }
        | StoreError::KeyTooLong { table: id, .. }
        | StoreError::Damaged { table: id, .. }) = &error
        else {
            return error.into();
        };
        let found = self.directory().tables().into_iter().find(|table| table.id() == *id);
        found.map_or_else(|| error.clone().into(), |table| table.explain(error.clone()))
    }

    fn evict_if_over_limit(&self, commit: &Commit<'_>) {
        for op in commit.ops.iter().filter(|op| !op.op.is_read()) {
            let over = self
                .store()
                .copy(op.table)
                .is_ok_and(|copy| copy.is_over_bounds() || copy.node_excess(false) > 0);
            if over && let Some(table) = self.directory().replicas().find(|table| table.id() == op.table) {
                table.evict_if_over_limit(op.op.key());
            }
        }
    }

    /// Returns the keys that a commit writes in size-limited tables.
    fn keys_written_in_bounded_tables(
        &self,
        store: &Store,
        commit: &Commit<'_>,
    ) -> Vec<(Arc<Table>, Option<Vec<u8>>)> {
        let commit_tables = self.commit_tables();
        let written = |table: TableId, key: Option<&[u8]>| {
            let is_bounded = store.copy(table).is_ok_and(|copy| copy.is_bounded());
            let table = commit_tables.table(table).filter(|_| is_bounded)?;
            Some((table.clone(), key.map(<[u8]>::to_vec)))
        };
        let writes = commit.ops.iter().filter(|op| !op.op.is_read());
        writes.filter_map(|op| written(op.table, op.op.key())).collect()
    }

    /// Submits operations as one commit, without retries. Unless one of `checks` fails, all operations are
    /// applied, each with its own outcome. Operations prepared against a table's schema need a
    /// [`Check::SchemaEpoch`]. If a repeatedly conflicting transaction is blocking writers of these rows, the
    /// commit queues behind it.
    ///
    /// # Errors
    /// `Conflict`, `NoTable`, `Transforming`.
    pub fn submit<'a>(
        &self,
        checks: Vec<Check<'a>>,
        ops: Vec<TableOp<'a>>,
    ) -> CommitResult<Result<Applied, TableError>> {
        let mut commit = Commit { checks, ops, ..Commit::default() };
        if self.local.retry_queues.has_blocked_rows()
            && let Ok(group) = self.replica_for(&commit)
            && let Some(later) =
                self.local.retry_queues.submit_after(group.as_ref().unwrap_or(&self.local.replica), &commit)
        {
            return self.with_table_errors(CommitResult::Later(later));
        }
        self.submit_explained(&mut commit)
    }

    /// Like [`Catalog::submit`], for pipelined commits, which are applied in call order. Returns `None`
    /// without submitting if any transaction is blocking writers, because the commit might have to queue
    /// behind it, or if the commit must claim unique values in other partitions.
    pub fn submit_in_order<'a>(
        &self,
        checks: Vec<Check<'a>>,
        ops: Vec<TableOp<'a>>,
    ) -> Option<CommitResult<Result<Applied, TableError>>> {
        if self.local.retry_queues.has_blocked_rows() {
            return None;
        }
        let mut commit = Commit { checks, ops, ..Commit::default() };
        let group = self.replica_for(&commit).ok().flatten();
        let is_transaction =
            group.is_some_and(|group| self.unique_partition(group.store(), &commit).is_some());
        (!is_transaction).then(|| self.submit_explained(&mut commit))
    }

    /// Whether pipelined commits may use [`ACROSS_TABLES`](mnemon_store::Precondition::ACROSS_TABLES).
    #[must_use]
    pub fn can_order_across_tables(&self) -> bool {
        self.router.has_level(mnemon_control::FormatLevel::SAFE_DEFAULTS)
    }

    /// Returns the current schema epoch, a counter used to reject writes that were prepared for an outdated
    /// schema. Read the epoch first, then the schemas, and pass it to `epoch_checks`. Costs one memory
    /// load.
    #[must_use]
    pub fn schema_epoch(&self) -> u64 {
        self.store().schema_epoch()
    }

    /// Returns the group that holds all tables of a commit, or `None` if they are local.
    ///
    /// # Errors
    /// `CrossGroup`, `NoTable`; `WriteLocked` if a table has left this node.
    pub(crate) fn replica_for(&self, commit: &Commit<'_>) -> Result<Option<Arc<dyn Replica>>, StoreError> {
        let mut tables = commit.ops.iter().map(|op| op.table).chain(commit.checks.iter().map(Check::table));
        let Some(shared) = tables.clone().find(|table| table.is_shared()) else { return Ok(None) };
        let directory = self.directory();
        let groups = &directory.groups;
        let has = |group: &Arc<dyn Group>, table| group.store().copy(table).is_ok();
        let group = groups.iter().find(|group| has(group, shared)).ok_or(StoreError::NoTable(shared))?;
        // A replica that is being removed may never learn the outcome.
        if directory.is_leaving_with(shared) {
            return Err(StoreError::WriteLocked(shared));
        }
        // A handle has the ID of its placeholder once its rows have left. Rows written there would be lost.
        let is_placeholder =
            |table: &TableId| group.store().copy(*table).is_ok_and(|copy| copy.is_placeholder());
        if shared.is_in(GroupId::MAIN)
            && let Some(placeholder) = tables.clone().find(is_placeholder)
        {
            return Err(StoreError::WriteLocked(placeholder));
        }
        // A group keeps the former rows of a table for a while after its move.
        let is_superseded = |table| {
            groups.iter().any(|group| has(group, table))
                && !directory.handles().any(|handle| handle.newest_handle().was_created_for(table))
                && !directory.placeholders().any(|(_, of)| of.id == table)
        };
        match tables.find(|table| !has(group, *table)) {
            // The commit was prepared for rows that have since moved.
            Some(other) if self.has_left_this_node(other) || is_superseded(other) => {
                Err(StoreError::Conflict { table: other, key: None })
            }
            // Reject a table of another group here. The group itself rejects a table that was just dropped.
            Some(other) if !other.is_shared() || groups.iter().any(|group| has(group, other)) => {
                Err(StoreError::CrossGroup(other))
            }
            _ => Ok(self.unique_partition(group.store(), commit).or_else(|| Some(group.clone()))),
        }
    }

    fn has_left_this_node(&self, table: TableId) -> bool {
        let is_database_of_all = || self.database_of(table).is_some_and(|database| database.is_shared());
        !table.is_shared() && (is_database_of_all() || self.directory.moved.name_of(table).is_some())
    }

    /// Runs read-only operations atomically on this node's current state. If a transaction is prepared to write their
    /// rows, they go through the log instead, unless `may_be_stale` is set.
    ///
    /// # Errors
    /// `CrossGroup`, `Loading`, `Damaged`, `NoQuorum`.
    pub fn read_here(
        &self,
        ops: Vec<TableOp<'_>>,
        may_be_stale: bool,
    ) -> CommitResult<Result<Applied, TableError>> {
        let mut commit = Commit { ops, ..Commit::default() };
        let group = match self.replica_for(&commit) {
            Ok(group) => group,
            Err(refused) => return CommitResult::Ready(Err(self.explain(refused))),
        };
        let replica = group.as_ref().unwrap_or(&self.local.replica);
        commit.time_ms = replica.store().now_ms();
        let pending = replica.store().pending.read();
        let is_locked = !may_be_stale && commit.ops.iter().any(|op| pending.covers(op.table, op.op.key()));
        let read = (!is_locked).then(|| replica.store().commit(&commit));
        drop(pending);
        self.with_table_errors(read.map_or_else(|| replica.commit(&commit), CommitResult::Ready))
    }

    pub(crate) fn commit_tables(&self) -> CommitTables {
        CommitTables { diagnostics: self.diagnostics.clone(), directory: Arc::clone(&self.directory()) }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::ManualClock;

    use super::*;

    #[test]
    fn a_commit_may_be_retried_if_its_replica_has_just_left_the_node() {
        let catalog = Catalog::local(Box::new(ManualClock::at(1)));
        let error = catalog.explain(StoreError::NoTable(TableId(0x8008_0000)));
        assert!(matches!(error, TableError::Transforming(_)), "{error}");
    }
}
