//! Runs [calls](mnemon_store::call) on the leader, and builds the entry that has their effects.
//!
//! Invariants:
//! - Calls run only when the whole log is applied, and their entry is the next. Log matching then makes the entry valid
//!   wherever it is committed.
//! - One entry has the effects and the proposals of their calls. A call runs only if its proposal will not be skipped,
//!   so it takes effect exactly if its proposer receives the reply.
//! - Calls run on the engine's thread, because one of their commands may be slow.

use std::panic::{AssertUnwindSafe, catch_unwind};

use mnemon_store::call::{CallResult, Declined, Leader, Ran};
use mnemon_store::memory::Reservation;
use mnemon_store::receipts::RequestId;
use mnemon_store::{Store, StoreError, TableId};

use super::Engine;
use crate::encoded_body::EncodedBody;
use crate::entry::{Body, Proposal, Proposer, split_into_batches};
use crate::members::MemberId;
use crate::state_machine::StateMachine;

/// The most bytes of effects in an entry. With the other proposals and the replies, it must fit into one message.
const EFFECTS_BYTES_MAX: usize = 8 << 20;

struct AppliedState<'e> {
    machine: &'e StateMachine,
    store: &'e Store,
    time_ms: u64,
}

impl Leader for AppliedState<'_> {
    fn time_ms(&self) -> u64 {
        self.time_ms
    }

    fn is_writable(&self, table: TableId) -> bool {
        self.store.copy(table).is_ok()
            && !self.machine.is_sealed(table)
            && !self.machine.quarantine.is_active()
    }

    fn is_locked(&self, table: TableId, key: &[u8]) -> bool {
        self.machine.transactions.is_locked(table, key)
    }

    fn is_withdrawn(&self, request: RequestId) -> bool {
        self.machine.transactions.is_aborted(request.message)
    }
}

impl Engine {
    /// Whether calls are queued for the next entry.
    pub(super) fn has_calls(&self) -> bool {
        self.waiting.iter().any(|proposal| proposal.body.call().is_some())
    }

    pub(super) fn has_applied_log(&self) -> bool {
        self.context.shared.applied() == self.member.last_index()
    }

    /// Takes the proposals of one entry from the queue, and runs the calls among them.
    pub(super) fn run_calls(&mut self, time_ms: u64) -> Result<Vec<Proposal>, StoreError> {
        debug_assert!(self.has_applied_log(), "calls read the state after the whole log");
        let candidates = split_into_batches(&self.waiting).next().unwrap_or_default();
        let is_next = self.machine.would_apply(candidates);
        let runnable = candidates.iter().zip(&is_next).enumerate().filter(|(_, (_, is_next))| **is_next);
        let (positions, calls): (Vec<usize>, Vec<&[u8]>) =
            runnable.filter_map(|(position, (proposal, _))| Some((position, proposal.body.call()?))).unzip();
        let Ran { effects, mut results } = self.run_on_applied_state(time_ms, &calls);
        let count = positions.get(results.len()).copied().unwrap_or(candidates.len());

        let mut entry = Vec::with_capacity(count + 1);
        if !effects.ops.is_empty() || !effects.checks.is_empty() {
            match self.admit_effects(&Body::Effects(effects)) {
                Ok((proposal, reservation)) => {
                    entry.push(proposal);
                    self.effects_memory = reservation;
                }
                Err(declined) => results.fill(Err(declined)),
            }
        }
        let mut results = results.into_iter();
        for (mut proposal, is_next) in self.waiting.drain(..count).zip(is_next) {
            if proposal.body.call().is_some() {
                let result: Option<CallResult> = if is_next { results.next() } else { None };
                proposal.body = EncodedBody::of_result(&result.unwrap_or(Err(Declined::Lost)))?;
            }
            entry.push(proposal);
        }
        Ok(entry)
    }

    /// Returns a result for at least the first call. A panic declines the calls, and does not close the replica.
    fn run_on_applied_state(&self, time_ms: u64, calls: &[&[u8]]) -> Ran {
        let state = AppliedState { machine: &self.machine, store: &self.context.shared.store, time_ms };
        let ran = catch_unwind(AssertUnwindSafe(|| self.context.links.run_calls(&state, calls)));
        let ran = ran.ok().flatten().filter(|ran| !ran.results.is_empty());
        ran.unwrap_or_else(|| Ran { results: vec![Err(Declined::Unfit); calls.len()], ..Ran::default() })
    }

    /// Applies the limits of any commit. If one is exceeded, each caller gets the error from its own commit.
    fn admit_effects(&self, effects: &Body<'_>) -> Result<(Proposal, Reservation), Declined> {
        let shared = &self.context.shared;
        let admitted =
            shared.check_disc_space(|| effects.purpose()).and_then(|()| shared.reserve_for(effects));
        let reservation = admitted.map_err(|_| Declined::Unfit)?;
        let limit = shared.store.limits().commit_bytes().min(EFFECTS_BYTES_MAX);
        let body =
            EncodedBody::of(effects).ok().filter(|body| body.len() <= limit).ok_or(Declined::TooLarge)?;
        let proposer = Proposer { member: MemberId::NONE, start: 0 };
        Ok((Proposal { proposer, number: 0, made_at: shared.applied(), body }, reservation))
    }
}
