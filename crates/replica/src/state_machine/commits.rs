//! Applies the proposals that read and write rows.

use mnemon_store::receipts::{Receipt, ReplySource, RequestId};
use mnemon_store::{Applied, Check, Commit, OpResult, Outcome, Store, StoreError, TableId, TableOp};

use super::{Effects, StateMachine};
use crate::entry::{Body, DecodedBody, ProposalHead};

/// Number of proposals whose rows are prefetched together.
pub(super) const PREFETCHED: usize = 16;

/// Prefetches the row of each commit's first operation.
pub(super) fn prefetch(store: &Store, proposals: &[(ProposalHead, DecodedBody<'_>)]) {
    if proposals.len() < 2 {
        return;
    }
    let ops = proposals.iter().filter_map(|(_, body)| match body {
        DecodedBody::Write(write, _) => Some(write),
        DecodedBody::Other(Body::Commit(commit)) => commit.ops.first(),
        DecodedBody::Other(_) => None,
    });
    store.prefetch(ops.filter_map(|op| Some((op.table, op.op.key()?))));
}

impl StateMachine {
    /// Like `commit`, for a [`DecodedBody::Write`].
    pub(super) fn commit_write(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        proposal: &ProposalHead,
        write: &TableOp<'_>,
        request: Option<&RequestId>,
    ) -> Result<OpResult, StoreError> {
        if self.was_reshaped_after(write.table, proposal.made_at) {
            return Err(StoreError::WriteLocked(write.table));
        }
        self.recent_writes.record(std::slice::from_ref(write), index);
        if self.quarantine.is_active() && to.store.copy(write.table).is_ok_and(|copy| copy.damage().is_some())
        {
            let checks = Vec::from_iter(request.map(|id| Check::of_request(write.table, *id)));
            let commit =
                Commit { time_ms: self.time_ms, checks, ops: vec![write.clone()], with_before: false };
            let mut applied = self.commit_with_receipt(to.store, &commit)?;
            // Only a clear has an outcome, and only a clear can have a caller.
            return Ok((applied.clock, applied.outcomes.pop().unwrap_or(Ok(Outcome::Int(0)))));
        }
        let Some(&id) = request else { return to.store.commit_agreed_write(self.time_ms, write) };
        self.check_request(id)?;
        let (clock, outcome) = to.store.commit_agreed_write(self.time_ms, write)?;
        to.store.receipts.insert(id, Receipt::of_write(self.time_ms, outcome.clone()));
        Ok((clock, outcome))
    }

    pub(super) fn commit(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        proposal: &ProposalHead,
        mut commit: Commit<'_>,
        is_own: bool,
    ) -> Result<Applied, StoreError> {
        if let Some(table) = self.outdated(&commit, proposal.made_at) {
            return Err(StoreError::WriteLocked(table));
        }
        commit.time_ms = self.time_ms;
        // Only the proposer's caller needs the previous values.
        commit.with_before &= is_own;
        self.recent_writes.record(&commit.ops, index);
        self.commit_with_receipt(to.store, &commit)
    }

    /// Applies the effects of an entry's calls. The inner error, which only damage can cause, is the result of each call.
    pub(super) fn commit_effects(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        head: &ProposalHead,
        effects: Commit<'_>,
    ) -> Result<Result<(), StoreError>, StoreError> {
        debug_assert_eq!(
            index,
            head.made_at + 1,
            "an entry separates calls from the state that they have read"
        );
        debug_assert!(
            effects
                .ops
                .iter()
                .all(|op| op.op.key().is_some_and(|key| !self.transactions.is_locked(op.table, key))),
            "a call writes a locked row"
        );
        let applied = self.commit(to, index, head, effects, false);
        to.store.check_trees()?;
        debug_assert!(
            self.quarantine.is_active()
                || applied.as_ref().is_ok_and(|of| of.outcomes.iter().all(Result::is_ok)),
            "the writes of calls succeed as they did on the leader: {applied:?}"
        );
        Ok(applied.map(drop))
    }

    /// Applies a commit, and keeps a receipt for each [`Check::Request`].
    pub(super) fn commit_with_receipt(
        &mut self,
        store: &Store,
        commit: &Commit<'_>,
    ) -> Result<Applied, StoreError> {
        let mut receipts = Vec::new();
        for (id, reply) in commit.requests() {
            self.check_request(id)?;
            receipts.push((id, Receipt::before(store, commit, reply)));
        }
        let applied = self.quarantine.commit(store, commit)?;
        for (id, mut receipt) in receipts.into_iter().filter(|_| applied.outcomes.len() == commit.ops.len()) {
            if receipt.reply == ReplySource::Outcomes {
                receipt.outcomes.clone_from(&applied.outcomes);
            }
            store.receipts.insert(id, receipt);
        }
        Ok(applied)
    }

    fn check_request(&self, id: RequestId) -> Result<(), StoreError> {
        if self.transactions.is_aborted(id.message) { Err(StoreError::withdrawn()) } else { Ok(()) }
    }

    /// Rejects a fill whose key may have been written after the entries that its proposer had applied.
    pub(super) fn check_fill(&self, commit: &Commit<'_>, made_at: u64) -> Result<(), StoreError> {
        let mut keys = commit.ops.iter().filter_map(|op| Some((op.table, op.op.key()?)));
        keys.find(|(table, key)| self.recent_writes.may_have_changed(*table, key, made_at))
            .map_or(Ok(()), |(table, key)| Err(StoreError::Conflict { table, key: Some(key.into()) }))
    }

    /// A table in the commit whose schema was transformed after the commit was proposed, or whose rows may be
    /// served by another group by now. Even a commit that only reads it is rejected.
    fn outdated(&self, commit: &Commit<'_>, made_at: u64) -> Option<TableId> {
        if self.reshaped_at.is_empty() && self.guards.fences.is_empty() {
            return None;
        }
        let mut tables = commit.checks.iter().map(Check::table).chain(commit.ops.iter().map(|op| op.table));
        let may_have_moved =
            |table| self.guards.fences.get(&table).is_some_and(|fence| fence.placeholder.is_some());
        tables.find(|table| self.was_reshaped_after(*table, made_at) || may_have_moved(*table))
    }

    fn was_reshaped_after(&self, table: TableId, index: u64) -> bool {
        self.reshaped_at.get(&table).is_some_and(|reshaped_at| *reshaped_at > index)
    }
}
