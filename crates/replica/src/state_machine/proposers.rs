//! Numbers the proposals of each member, so that each is applied once, and in order.

use super::StateMachine;
use crate::entry::ProposalHead;
use crate::members::MemberId;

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
        if self.has_forgotten_members && self.was_removed(member) && !self.applied.contains_key(&member) {
            // It may have been applied before.
            return false;
        }
        let last = self.applied.entry(member).or_default();
        if last.0 < proposal.proposer.start {
            *last = (proposal.proposer.start, 0);
        }
        let is_next = *last == (proposal.proposer.start, proposal.number.wrapping_sub(1));
        if is_next {
            last.1 = proposal.number;
        }
        is_next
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

#[cfg(test)]
mod tests {
    use mnemon_store::GroupId;

    use super::*;
    use crate::entry::Proposer;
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
