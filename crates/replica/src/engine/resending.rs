//! Detects lost proposals, so that only those are resent.
//!
//! A large proposal can be overdue without being lost, and copies of it would delay it further. A member with
//! an overdue proposal therefore sends an [`Inquiry`], which travels behind its proposals. The leader requests
//! a resend only if it lacks one of them.
//!
//! Invariant: a proposal that counts as accepted is applied unless this member loses the leadership.

use std::collections::BTreeMap;

use super::Engine;
use crate::entry::{Proposal, Proposer};
use crate::members::{Member, MemberId};
use crate::wire::{Inquiry, encode_inquiry, encode_resend};

/// How long this member's oldest proposal may stay unanswered before each inquiry.
const INQUIRE_AFTER_MS: u64 = 1_000;

/// Tracks which local proposals have been sent to the current leader.
#[derive(Default)]
pub(super) struct Sent {
    /// The term and leader to which the proposals were sent.
    to: (u64, MemberId),
    /// The highest proposal number sent to that leader.
    pub(super) number: u64,
    /// The number of the oldest unanswered proposal.
    oldest: Option<u64>,
    /// When that proposal became the oldest unanswered one, or the time of the last inquiry or resend.
    since_ms: u64,
    /// The number of resends. It identifies replies to inquiries that preceded the last resend.
    round: u64,
}

/// The proposals that this leader has queued or appended.
#[derive(Default)]
pub(super) struct Accepted {
    term: u64,
    /// For each proposer, the number up to which no proposal is missing.
    numbers: BTreeMap<Proposer, u64>,
}

impl Accepted {
    /// Forgets the members that have been removed.
    pub(super) fn retain(&mut self, members: &BTreeMap<MemberId, Member>) {
        self.numbers.retain(|proposer, _| members.contains_key(&proposer.member));
    }

    /// Must be called whenever a queued proposal is dropped.
    pub(super) fn clear(&mut self) {
        self.numbers.clear();
    }
}

impl Engine {
    /// Schedules a resend if the leader has changed, and inquires if the oldest proposal is overdue. Commits
    /// of other members' proposals do not reset the timeout, because they continue even if this member's
    /// proposal was lost.
    pub(super) fn check_sent(&mut self, leader: (u64, MemberId), proposer: Proposer, oldest: Option<u64>) {
        let now_ms = self.now_ms();
        if oldest != self.sent.oldest {
            (self.sent.oldest, self.sent.since_ms) = (oldest, now_ms);
        }
        if leader != self.sent.to {
            self.sent.to = leader;
            self.schedule_resend();
        } else if oldest.is_some() && self.sent.since_ms + INQUIRE_AFTER_MS < now_ms {
            self.sent.since_ms = now_ms;
            let inquiry = Inquiry { proposer, number: self.sent.number, round: self.sent.round };
            if self.member.is_leader() {
                if self.accepted_number(proposer) < inquiry.number {
                    self.schedule_resend();
                }
            } else if let Ok(frame) = encode_inquiry(inquiry) {
                self.context.links.send(leader.1, frame);
            }
        }
    }

    /// On the leader, requests a resend if a proposal is missing.
    pub(super) fn handle_inquiry(&mut self, inquiry: Inquiry) {
        self.record_activity();
        if self.member.is_leader()
            && self.accepted_number(inquiry.proposer) < inquiry.number
            && let Ok(frame) = encode_resend(inquiry.round)
        {
            self.context.links.send(inquiry.proposer.member, frame);
        }
    }

    pub(super) fn handle_resend(&mut self, round: u64) {
        if round == self.sent.round {
            self.schedule_resend();
        }
    }

    fn schedule_resend(&mut self) {
        self.sent.number = 0;
        self.sent.round += 1;
        self.sent.since_ms = self.now_ms();
    }

    /// Queues proposals for the next entry, except those that were already accepted.
    pub(super) fn accept(&mut self, mut proposals: Vec<Proposal>) {
        proposals.retain(|proposal| {
            let accepted = self.accepted_number(proposal.proposer);
            if proposal.number == accepted + 1 {
                self.accepted.numbers.insert(proposal.proposer, proposal.number);
            }
            // Also queue a proposal after a gap: its predecessor may be in an unapplied entry.
            proposal.number > accepted
        });
        if self.waiting.is_empty() {
            self.waiting = proposals;
        } else {
            self.waiting.append(&mut proposals);
        }
    }

    /// Whether this leader counts a proposal as accepted that it has not applied, although nothing is left to apply.
    pub(super) fn has_lost_accepted(&self) -> bool {
        let is_drained = self.waiting.is_empty() && self.context.shared.applied() == self.member.last_index();
        // The proposals of a forgotten member, and of a run before a restart, are skipped on purpose.
        let is_lost = |(proposer, number): (&Proposer, &u64)| {
            self.machine.last_proposal(proposer.member).is_some_and(|last| last < (proposer.start, *number))
        };
        is_drained && self.accepted.term == self.member.term() && self.accepted.numbers.iter().any(is_lost)
    }

    /// The number up to which all of the proposer's proposals are applied or accepted.
    fn accepted_number(&mut self, proposer: Proposer) -> u64 {
        let term = self.member.term();
        if std::mem::replace(&mut self.accepted.term, term) != term {
            self.accepted.clear();
        }
        let applied = self.machine.last_proposal_number(proposer.member, proposer.start);
        applied.max(self.accepted.numbers.get(&proposer).copied().unwrap_or(0))
    }
}
