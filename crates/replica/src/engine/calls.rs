//! Runs [calls](mnemon_store::call) on the leader, and builds the entry that has their effects.
//!
//! Invariants:
//! - Calls read the state after the whole log (see `in_flight.rs`), and their entry is the next. Log matching then makes
//!   the entry valid wherever it is committed.
//! - One entry has the effects and the proposals of their calls. A call runs only if its proposal will not be skipped,
//!   so it takes effect exactly if its proposer receives the reply.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use mnemon_store::call::{CallResult, Declined, Leader, Ran, UnappliedRows};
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

struct StateAfterLog<'e> {
    machine: &'e StateMachine,
    store: &'e Store,
    unapplied: Option<&'e Arc<UnappliedRows>>,
    time_ms: u64,
}

impl Leader for StateAfterLog<'_> {
    fn time_ms(&self) -> u64 {
        self.time_ms
    }

    fn unapplied(&self) -> Option<&Arc<UnappliedRows>> {
        self.unapplied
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

    /// Takes the proposals of one entry from the queue, and runs the calls among them. Takes none if the first must wait.
    pub(super) fn run_calls(&mut self, time_ms: u64) -> Result<Vec<Proposal>, StoreError> {
        let log = self.positions();
        let mut numbers = self.in_flight.numbers(&self.machine, log).expect("calls follow tracked entries");
        let candidates = split_into_batches(&self.waiting).next().unwrap_or_default();
        let is_next = Vec::from_iter(candidates.iter().map(|of| self.machine.would_apply(&mut numbers, of)));
        let runnable = candidates.iter().zip(&is_next).enumerate().filter(|(_, (_, is_next))| **is_next);
        let (positions, calls): (Vec<usize>, Vec<&[u8]>) =
            runnable.filter_map(|(position, (proposal, _))| Some((position, proposal.body.call()?))).unzip();
        let Ran { effects, mut results, is_blocked, rows } = self.run_on_state_after_log(time_ms, &calls);
        let count = positions.get(results.len()).copied().unwrap_or(candidates.len());
        if is_blocked {
            self.in_flight.wait_for(log.last);
        }

        let mut entry = Vec::with_capacity(count + 1);
        if !effects.ops.is_empty() || !effects.checks.is_empty() {
            let effects = Body::Effects(effects);
            match self.admit_effects(&effects) {
                Ok((proposal, reservation)) => {
                    entry.push(proposal);
                    if let Body::Effects(effects) = &effects {
                        self.in_flight.add_effects(log.last + 1, (&effects.ops, rows), reservation);
                    }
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

    /// Returns a result for at least the first call, unless that is blocked. A panic declines the calls, and does
    /// not close the replica.
    fn run_on_state_after_log(&self, time_ms: u64, calls: &[&[u8]]) -> Ran {
        let (machine, store) = (&self.machine, &self.context.shared.store);
        let state = StateAfterLog { machine, store, unapplied: self.in_flight.rows(), time_ms };
        let ran = catch_unwind(AssertUnwindSafe(|| self.context.links.run_calls(&state, calls)));
        let ran = ran.ok().flatten().filter(|ran| ran.is_blocked || !ran.results.is_empty());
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
        Ok((Proposal { proposer, number: 0, made_at: self.member.last_index(), body }, reservation))
    }
}
