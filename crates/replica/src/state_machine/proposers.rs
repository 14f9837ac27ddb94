//! Numbers the proposals of each member, so that each is applied once, and in order.

use std::collections::BTreeMap;

use super::StateMachine;
use crate::entry::{Proposal, ProposalHead, Proposer};
use crate::members::MemberId;

/// The start number and the number of each member's last proposal.
pub(crate) type ProposalNumbers = BTreeMap<MemberId, (u64, u64)>;

impl StateMachine {
    /// The number of the last applied proposal from the member's run with this start number, or 0.
    pub(crate) fn last_proposal_number(&self, member: MemberId, start: u64) -> u64 {
        self.applied.get(&member).filter(|(known, _)| *known == start).map_or(0, |(_, number)| *number)
    }

    /// The start number and the number of the member's last applied proposal.
    pub(crate) fn last_proposal(&self, member: MemberId) -> Option<(u64, u64)> {
        self.applied.get(&member).copied()
    }

    /// Whether this is the proposer's next proposal. If so, marks it as applied.
    pub(super) fn is_next(&mut self, proposal: &ProposalHead) -> bool {
        let member = proposal.proposer.member;
        !self.is_forgotten(member)
            && advance(self.applied.entry(member).or_default(), proposal.proposer, proposal.number)
    }

    pub(crate) fn proposal_numbers(&self) -> ProposalNumbers {
        self.applied.clone()
    }

    /// Like `is_next`, for a proposal that follows those in `numbers`.
    pub(crate) fn would_apply(&self, numbers: &mut ProposalNumbers, proposal: &Proposal) -> bool {
        let member = proposal.proposer.member;
        !self.is_forgotten(member)
            && advance(numbers.entry(member).or_default(), proposal.proposer, proposal.number)
    }

    /// Whether a proposal from this run of a member leaves the member's reservations and locks as they are.
    pub(crate) fn is_established(&self, Proposer { member, start }: Proposer) -> bool {
        !self.was_removed(member) && self.applied.get(&member).is_some_and(|last| last.0 >= start)
    }

    /// Whether it is unknown which proposals of a removed member have been applied.
    fn is_forgotten(&self, member: MemberId) -> bool {
        self.has_forgotten_members && self.was_removed(member) && !self.applied.contains_key(&member)
    }

    /// The number of removed members whose proposal numbers are still stored, or a little less.
    pub(crate) fn removed_proposers(&self) -> usize {
        self.applied.len().saturating_sub(self.members.len())
    }

    pub(super) fn forget_removed(&mut self) {
        let mut applied = std::mem::take(&mut self.applied);
        applied.retain(|member, _| !self.was_removed(*member));
        (self.applied, self.has_forgotten_members) = (applied, true);
    }
}

/// Advances a member's `last` start and proposal number, and returns whether the proposal is the next.
fn advance(last: &mut (u64, u64), Proposer { start, .. }: Proposer, number: u64) -> bool {
    if last.0 < start {
        *last = (start, 0);
    }
    let is_next = *last == (start, number.wrapping_sub(1));
    if is_next {
        last.1 = number;
    }
    is_next
}

#[cfg(test)]
mod tests {
    use mnemon_store::GroupId;

    use super::*;
    use crate::members::Member;

    #[test]
    fn a_proposal_of_a_forgotten_member_is_not_applied_again() {
        let member = |number: MemberId| Member {
            number,
            node: number.0.into(),
            name: String::new(),
            address: String::new(),
        };
        let first_of = |member| ProposalHead {
            proposer: Proposer { member, start: 1 },
            number: 1,
            made_at: 0,
            pipeline: None,
        };
        let mut machine = StateMachine::with_members(GroupId(1), &[member(MemberId(1)), member(MemberId(2))]);
        assert!(machine.is_next(&first_of(MemberId(2))));
        machine.members.remove(&MemberId(2));
        machine.forget_removed();
        assert_eq!(machine.last_proposal(MemberId(2)), None);
        assert!(!machine.is_next(&first_of(MemberId(2))));
        assert!(machine.is_next(&first_of(MemberId(1))));
    }
}
