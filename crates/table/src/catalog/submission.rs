//! Submits multi-table commits: triggers eviction in the tables they write, and adds table names to store
//! errors.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_store::{
    Applied, Check, Commit, CommitResult, Op, Replica, Store, StoreError, TableId, TableOp, Unsynced,
};

use super::{Catalog, Tables};
use crate::diagnostics::Diagnostics;
use crate::error::{TableError, unnamed};
use crate::table::Table;

/// The tables that a commit may touch, captured when it was submitted.
struct CommitTables {
    diagnostics: Arc<Diagnostics>,
    databases: Vec<Arc<Table>>,
    users: Arc<Tables>,
}

impl CommitTables {
    fn table(&self, id: TableId) -> Option<&Arc<Table>> {
        self.databases.iter().chain(self.users.values()).find(|table| table.was_created_for(id))
    }

    /// Converts a store error to a `TableError`.
    fn explain(&self, error: StoreError) -> TableError {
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
    let is_conditional = commit
        .checks
        .iter()
        .any(|check| matches!(check, Check::Key { .. } | Check::Scan { .. } | Check::Request { .. }));
    !is_conditional && !commit.ops.is_empty() && commit.ops.iter().all(|op| matches!(op.op, Op::Clear))
}

impl Catalog {
    /// Like [`submit_commit`](Self::submit_commit), with table names in its errors.
    pub(crate) fn submit_explained(
        &self,
        commit: &mut Commit<'_>,
    ) -> CommitResult<Result<Applied, TableError>> {
        let result = self.submit_commit(commit);
        self.with_table_errors(commit, result)
    }

    /// Submits the commit to the group that holds its tables, and sets its time to that group's. The node's own
    /// time may be wrong by any amount.
    pub(crate) fn submit_commit(&self, commit: &mut Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        match self.replica_for(commit) {
            Ok(None) => self.submit_to(&*self.replica, commit),
            Ok(Some(group)) => self.submit_to(&*group, commit),
            Err(StoreError::CrossGroup(_)) if clears_tables(commit) && !self.can_clear_atomically(commit) => {
                self.clear_by_groups(commit)
            }
            Err(refused) => CommitResult::Ready(Err(refused)),
        }
    }

    /// Whether the caller can repeat these clears with two-phase commit. `FLUSHALL` never does.
    fn can_clear_atomically(&self, commit: &Commit<'_>) -> bool {
        let is_transactional = |table: Arc<Table>| self.is_transactional(&table.name());
        let is_cleared = |id| commit.ops.iter().any(|op| op.table == id);
        self.has_two_phase_commit()
            && commit.ops.iter().all(|op| self.table_with_id(op.table).is_some_and(is_transactional))
            && !self.databases().all(|(_, database)| is_cleared(database.id()))
    }

    /// Clears tables in several groups, with one commit per group.
    fn clear_by_groups(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        let mut parts: BTreeMap<Option<u32>, Vec<TableOp<'_>>> = BTreeMap::new();
        for op in &commit.ops {
            parts.entry(op.table.slot()).or_default().push(op.clone());
        }
        let submit = |(group, ops)| {
            (group, self.submit_commit(&mut Commit { ops, checks: Vec::new(), ..commit.clone() }))
        };
        let submitted: Vec<_> = parts.into_iter().map(submit).collect();
        let order: Vec<Option<u32>> = commit.ops.iter().map(|op| op.table.slot()).collect();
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
            written.iter().for_each(|(table, key)| table.evict_if_over_limit(key.as_deref()));
            answer
        }))
    }

    /// Converts the store errors in a commit's result to `TableError`s.
    pub(crate) fn with_table_errors(
        &self,
        commit: &Commit<'_>,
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
                let commit_tables = self.commit_tables(commit);
                CommitResult::Later(Box::pin(async move {
                    answer.await.map_err(|error| commit_tables.explain(error))
                }))
            }
        }
    }

    fn commit_tables(&self, commit: &Commit<'_>) -> CommitTables {
        let ops = commit.ops.iter().map(|op| op.table);
        let mut ids: Vec<TableId> = ops.chain(commit.checks.iter().map(|check| check.table())).collect();
        ids.sort_unstable();
        ids.dedup();
        let databases = ids.into_iter().filter_map(|id| self.database_of(id)).cloned().collect();
        CommitTables { diagnostics: self.diagnostics.clone(), databases, users: self.tables.load_full() }
    }

    /// Converts a store error, naming the table if this catalog has it or it has just moved.
    pub(crate) fn explain(&self, error: StoreError) -> TableError {
        self.diagnostics.record_error(&error);
        if let StoreError::NoTable(id) = error
            && let Some(name) = self.name_of_moved(id)
        {
            return TableError::Transforming(name);
        }
        if let StoreError::WriteLocked(id) = error
            && let Some((name, _)) = self.places.lock().placeholders.iter().find(|(_, of)| of.id == id)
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
        let found = self.tables().into_iter().find(|table| table.id() == *id);
        found.map_or_else(|| error.clone().into(), |table| table.explain(error.clone()))
    }

    fn evict_if_over_limit(&self, commit: &Commit<'_>) {
        for op in commit.ops.iter().filter(|op| !op.op.is_read()) {
            let over = self.store().copy(op.table).is_ok_and(|copy| copy.is_over_bounds());
            if over && let Some(table) = self.tables().into_iter().find(|table| table.id() == op.table) {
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
        let commit_tables = self.commit_tables(commit);
        let written = |table: TableId, key: Option<&[u8]>| {
            let is_bounded = store.copy(table).is_ok_and(|copy| copy.is_bounded());
            let table = commit_tables.table(table).filter(|_| is_bounded)?;
            Some((table.clone(), key.map(<[u8]>::to_vec)))
        };
        let writes = commit.ops.iter().filter(|op| !op.op.is_read());
        writes.filter_map(|op| written(op.table, op.op.key())).collect()
    }
}
