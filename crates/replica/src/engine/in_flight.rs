//! The leader's entries that are not applied yet.
//!
//! Normally an entry waits for its predecessor, so that more proposals share its messages. If commits take a millisecond
//! or more, the leader sends it at once. Calls must then read the state after the entries in flight, so the leader
//! *tracks* what they do to rows and to proposal numbers. It cannot track an entry that may change anything else.
//!
//! Invariant: calls run only if all entries after the applied index are tracked, and were appended in this term.

use std::collections::VecDeque;
use std::sync::Arc;

use mnemon_store::TableOp;
use mnemon_store::call::{Unapplied, UnappliedRows};
use mnemon_store::memory::Reservation;

use crate::entry::{Body, DecodedBody, Proposal};
use crate::state_machine::{ProposalNumbers, StateMachine};

/// The most entries in flight, where the limit is not one.
const ENTRIES_MAX: u64 = 32;
/// The network counts as slow once consecutive commits have taken this long, and none of them less than a millisecond.
const SLOW_AFTER_MS: u64 = 100;

#[derive(Default)]
pub(super) struct InFlight {
    term: u64,
    /// The entry that is being timed, and when it was appended.
    timed: Option<(u64, u64)>,
    slow_ms: u64,
    /// The last entry up to which all are tracked, and the proposal numbers after it.
    tracked: Option<(u64, ProposalNumbers)>,
    rows: Arc<UnappliedRows>,
    /// The entry that must be applied before the next call can run.
    awaited: u64,
    /// The memory for applying the effects of calls, with the index of their entry.
    memory: VecDeque<(u64, Reservation)>,
}

/// The positions in the log of a leader.
#[derive(Clone, Copy)]
pub(super) struct Positions {
    pub(super) applied: u64,
    pub(super) last: u64,
}

impl InFlight {
    /// Forgets the entries of an earlier term, which another leader may have replaced.
    pub(super) fn enter_term(&mut self, term: u64) {
        if self.term != term {
            *self = Self { term, slow_ms: self.slow_ms, ..Self::default() };
        }
    }

    pub(super) fn is_slow(&self) -> bool {
        self.slow_ms >= SLOW_AFTER_MS
    }

    /// Whether an entry may be sent although earlier ones are not committed.
    pub(super) fn has_room(&self, Positions { applied, last }: Positions) -> bool {
        self.is_slow() && last - applied < ENTRIES_MAX
    }

    pub(super) fn may_run_calls(&self, log: Positions) -> bool {
        log.applied == log.last || self.has_room(log) && log.applied >= self.awaited && self.covers(log.last)
    }

    fn covers(&self, index: u64) -> bool {
        self.tracked.as_ref().is_some_and(|(last, _)| *last == index)
    }

    pub(super) fn rows(&self) -> Option<&Arc<UnappliedRows>> {
        self.is_slow().then_some(&self.rows)
    }

    /// The proposal numbers after the whole log, if they are known.
    pub(super) fn numbers(&self, machine: &StateMachine, log: Positions) -> Option<ProposalNumbers> {
        if log.applied == log.last {
            return Some(machine.proposal_numbers());
        }
        self.tracked.as_ref().filter(|_| self.covers(log.last)).map(|(_, numbers)| numbers.clone())
    }

    /// Keeps calls from running until this entry is applied.
    pub(super) fn wait_for(&mut self, index: u64) {
        self.awaited = index;
    }

    /// Records the effects of the calls in an entry.
    pub(super) fn add_effects(
        &mut self,
        index: u64,
        (ops, rows): (&[TableOp<'_>], Vec<Unapplied>),
        memory: Reservation,
    ) {
        debug_assert!(!self.is_slow() || ops.len() == rows.len(), "each write of a call has a result");
        self.memory.push_back((index, memory));
        for (write, row) in ops.iter().zip(rows) {
            Arc::make_mut(&mut self.rows).insert(index, write.table, write.op.key().unwrap_or_default(), row);
        }
    }

    /// Records the entry that follows `before`. Its effects must have been added.
    pub(super) fn add(
        &mut self,
        machine: &StateMachine,
        before: Positions,
        proposals: &[Proposal],
        now_ms: u64,
    ) {
        let index = before.last + 1;
        self.timed.get_or_insert((index, now_ms));
        let numbers = self.is_slow().then(|| self.numbers(machine, before)).flatten();
        self.tracked = numbers.and_then(|mut numbers| {
            let mut others = proposals.iter().filter(|proposal| !proposal.body.is_effects());
            let is_tracked = others.all(|proposal| {
                machine.would_apply(&mut numbers, proposal);
                machine.is_established(proposal.proposer) && self.track_writes(index, proposal).is_some()
            });
            is_tracked.then_some((index, numbers))
        });
    }

    /// Returns `None` if the proposal may change more than single rows.
    fn track_writes(&mut self, index: u64, proposal: &Proposal) -> Option<()> {
        let body = proposal.body.decode().ok()?;
        let ops = match &body {
            DecodedBody::Write(write, _) => std::slice::from_ref(write),
            DecodedBody::Other(Body::Commit(commit) | Body::Fill(commit)) => &commit.ops,
            DecodedBody::Other(Body::Result(_)) => &[],
            DecodedBody::Other(_) => return None,
        };
        for write in ops.iter().filter(|op| !op.op.is_read()) {
            Arc::make_mut(&mut self.rows).insert(index, write.table, write.op.key()?, Unapplied::Unknown);
        }
        Some(())
    }

    pub(super) fn remove_applied(&mut self, applied: u64, now_ms: impl FnOnce() -> u64) {
        if let Some((_, since_ms)) = self.timed.take_if(|(index, _)| *index <= applied) {
            let took_ms = now_ms().saturating_sub(since_ms);
            self.slow_ms = if took_ms == 0 { 0 } else { self.slow_ms.saturating_add(took_ms) };
        }
        Arc::make_mut(&mut self.rows).remove_applied(applied);
        while self.memory.pop_front_if(|(index, _)| *index <= applied).is_some() {}
    }
}
