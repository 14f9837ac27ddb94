//! Submits the commit of an attempt: to its group, behind the transactions that block its rows, or through a coordinator.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::TryFutureExt as _;
use mnemon_store::{Applied, Check, Commit, CommitResult, StoreError, Unsynced};

use super::Attempt;
use crate::catalog::{Catalog, CommitTables};
use crate::error::{TableError, unnamed};
use crate::table::Table;
use crate::transaction::retry::{Again, Rejection, Stop};
use crate::transaction::retry_queues::ContestedRow;
use crate::transaction::turn::{Turn, UsedRows};

/// The result of an attempt's commit. After a commit across groups, it has no outcomes.
pub type Committing = CommitResult<Result<Applied, Rejection>>;

/// The state that a commit in flight keeps in case it is rejected.
struct InFlight {
    turn: Turn,
    used: UsedRows,
    tables: CommitTables,
}

impl Attempt<'_> {
    /// Applies the writes if the rows that were read are unchanged, and the checks in `further` pass. This ends the attempt.
    pub fn commit(&mut self, catalog: &Catalog, further: Vec<Check<'_>>) -> Committing {
        debug_assert!(self.again.is_none(), "an attempt that has conflicted does not commit");
        let (mut turn, id) = (std::mem::take(&mut self.turn), self.commit_id.take());
        if !self.needs_commit()
            && further.is_empty()
            && self.groups.is_none()
            && !turn.lock_use().has_held_locks()
        {
            return CommitResult::Ready(Ok(Applied::default()));
        }
        let groups = self.groups.take();
        let mut commit = Commit { with_before: self.commands.needs_before, ..Commit::default() };
        if !self.has_final_rows {
            commit.ops = std::mem::take(&mut self.ops);
            // A row can be updated in place only if nothing else refers to it.
            self.overlay.release_rows();
        }
        let this = &*self;
        if this.has_final_rows {
            commit.ops = this.writes();
        }
        if let Some(groups) = groups {
            let encoded = Commit { checks: further, ..commit }
                .encode()
                .map_err(|cause| Rejection::failed(cause.into()));
            return CommitResult::Later(Box::pin(async move { groups.commit(&encoded?, turn, id).await }));
        }
        commit.checks = this.checks();
        commit.checks.extend(further);
        let reject = |turn: Turn, stop, commit: &Commit<'_>| turn.reject(stop, this.rows_of(commit));
        if let Some(table) = this.replica.locked_table_among(&commit.ops) {
            let stop = explain(&turn, StoreError::WriteLocked(table), |cause| catalog.explain(cause));
            return CommitResult::Ready(Err(reject(turn, stop, &commit)));
        }
        let checked = turn.lock_use().add_check(catalog, &mut commit);
        if let Err(cause) = checked.and_then(|()| id.map_or(Ok(()), |id| id.add_to(catalog, &mut commit))) {
            return CommitResult::Ready(Err(reject(turn, cause.into(), &commit)));
        }
        if !this.replica.listings.is_empty()
            && let Some(committing) = this.commit_listings(catalog, &mut turn, &commit)
        {
            return committing;
        }
        if let Some(committed) = turn.take_locks().and_then(|locks| locks.commit_local(&commit)) {
            let used = this.rows_of(&commit);
            return CommitResult::Later(Box::pin(committed.map_err(|cause| turn.reject(cause.into(), used))));
        }
        if catalog.local.retry_queues.has_blocked_rows()
            && let Some(blocked) = blocked_rows(catalog, &turn, &commit)
        {
            return this.in_flight(catalog, turn, &commit).commit_after(catalog, blocked, &commit);
        }
        let settle = |turn, result: Result<Applied, StoreError>, commit: &Commit<'_>| {
            result.map_err(|cause| {
                let stop = explain(&turn, cause, |cause| catalog.explain(cause));
                reject(turn, stop, commit)
            })
        };
        match catalog.submit_commit(&mut commit) {
            CommitResult::Ready(result) => CommitResult::Ready(settle(turn, result, &commit)),
            // The next writer need not wait until this commit is durable.
            CommitResult::Unsynced(Unsynced { answer, synced, .. }) => CommitResult::Unsynced(Unsynced {
                answer: settle(turn, answer, &commit),
                synced,
                failed: |cause| Err(Rejection::failed(cause.into())),
            }),
            later => CommitResult::Later(Box::pin(this.in_flight(catalog, turn, &commit).settle(later))),
        }
    }

    /// Ends an attempt without writes, and checks that its rows existed together. They must be from these tables, each of
    /// which has had a read barrier. Unlike [`commit`](Self::commit), this needs no log entry.
    ///
    /// # Errors
    /// A conflict if one of the rows has changed.
    pub fn confirm_reads<'t>(
        &mut self,
        catalog: &Catalog,
        tables: impl Iterator<Item = &'t Table> + Clone,
    ) -> Result<(), Rejection> {
        if self.overlay.checks().count() <= 1 {
            return Ok(());
        }
        let mut checks = self.checks();
        checks.sort_by_key(|check| check.table().slot());
        let validate = |part: &[Check<'_>]| {
            let id = part[0].table();
            let table = tables.clone().find(|table| table.id() == id).ok_or(StoreError::NoTable(id))?;
            table.store().validate(part.to_vec())
        };
        let validated =
            checks.chunk_by(|one, next| one.table().slot() == next.table().slot()).try_for_each(validate);
        drop(checks);
        validated.map_err(|cause| {
            let stop = match cause {
                // The next attempt finds out where the rows have moved.
                StoreError::NoTable(_) => Again::Conflict(None).into(),
                cause => explain(&self.turn, cause, |cause| catalog.explain(cause)),
            };
            self.reject(stop)
        })
    }

    fn in_flight(&self, catalog: &Catalog, turn: Turn, commit: &Commit<'_>) -> InFlight {
        let may_wait = self.has_reads() || commit.lock_check().is_some();
        let used = if may_wait { self.rows_of(commit) } else { UsedRows::default() };
        InFlight { turn, used, tables: catalog.commit_tables() }
    }
}

/// The written rows on which other transactions block writers, if there are any.
#[cold]
fn blocked_rows(catalog: &Catalog, turn: &Turn, commit: &Commit<'_>) -> Option<BTreeSet<ContestedRow>> {
    let written =
        Vec::from_iter(commit.ops.iter().filter(|op| !op.op.is_read()).map(|op| (op.table, op.op.key())));
    let blocked = turn.blocked_among(&catalog.local.retry_queues, &written);
    (!blocked.is_empty() && catalog.replica_for(commit).is_ok()).then_some(blocked)
}

impl InFlight {
    #[cold]
    fn commit_after(
        mut self,
        catalog: &Catalog,
        blocked: BTreeSet<ContestedRow>,
        commit: &Commit<'_>,
    ) -> Committing {
        let replica =
            catalog.replica_for(commit).map(|of| of.unwrap_or_else(|| catalog.local.replica.clone()));
        // The commit borrows from the attempt, so it waits in its encoded form.
        let (queues, encoded) = (Arc::clone(&catalog.local.retry_queues), commit.encode());
        CommitResult::Later(Box::pin(async move {
            self.turn.await_unblocked(&queues, blocked).await;
            let submit = || {
                let (replica, encoded) = (replica?, encoded?);
                Ok(replica.commit(&Commit { time_ms: replica.store().now_ms(), ..Commit::decode(&encoded)? }))
            };
            self.settle(submit().unwrap_or_else(|cause| CommitResult::Ready(Err(cause)))).await
        }))
    }

    async fn settle(
        mut self,
        result: CommitResult<Result<Applied, StoreError>>,
    ) -> Result<Applied, Rejection> {
        if matches!(result, CommitResult::Unsynced(Unsynced { answer: Ok(_), .. })) {
            self.turn.release();
        }
        result.await.map_err(|cause| {
            let stop = explain(&self.turn, cause, |cause| self.tables.explain(cause));
            self.turn.reject(stop, self.used)
        })
    }
}

/// Classifies the error of a commit. `name_tables` also counts a conflict in the diagnostics.
#[cold]
pub(super) fn explain(
    turn: &Turn,
    cause: StoreError,
    name_tables: impl FnOnce(StoreError) -> TableError,
) -> Stop {
    match (name_tables(cause.clone()), cause) {
        (_, StoreError::Conflict { table, key }) => Again::Conflict(Some((table, key))).into(),
        (moved @ TableError::Transforming(_), _) => moved.into(),
        // The next attempt finds out whether the table was moved or dropped.
        (_, StoreError::NoTable(table) | StoreError::WriteLocked(table)) if turn.is_of_closure() => {
            Again::Relocated(unnamed(table)).into()
        }
        (error, _) => error.into(),
    }
}
