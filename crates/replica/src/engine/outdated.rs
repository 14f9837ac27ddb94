//! Closes a running member whose directory turns out to be an older copy, and reports the
//! [footprints](Footprint) of other members.

use std::sync::atomic::Ordering;

use raft::eraftpb::MessageType;

use super::Engine;
use crate::error::GroupError;
use crate::footprint::Footprint;
use crate::wire::Frame;

impl Engine {
    pub(super) fn footprint(&self, member: u64) -> Footprint {
        let matched = self.member.min_match_index(|number| number == member);
        Footprint {
            start: self.machine.last_proposal(member).map(|(start, _)| start),
            acknowledged: (1..u64::MAX).contains(&matched).then_some((self.member.leader().0, matched)),
            is_from_leader: self.member.is_leader(),
        }
    }

    /// Fails if a leader commits an entry beyond this log, on which the Raft library would panic. The commit index
    /// of a heartbeat never exceeds what its receiver has acknowledged. An append beyond the log is just rejected.
    pub(super) fn check_acknowledged(&self, frame: &Frame) -> Result<(), GroupError> {
        let Frame::Raft { message, .. } = frame else { return Ok(()) };
        self.fail_if_outdated(
            message.get_msg_type() == MessageType::MsgHeartbeat
                && message.commit > self.member.last_index()
                && message.to == self.base.own
                && message.term >= self.member.leader().0
                && !self.fence.blocks(message.from),
        )
    }

    /// Fails if the group has applied a proposal of this member that is later than any it has made. Its new
    /// proposals would be skipped as duplicates.
    pub(super) fn check_proposed(&self) -> Result<(), GroupError> {
        if self.journal.is_in_ram() || !self.reads.has_begun() {
            return Ok(());
        }
        let latest = self.context.shared.proposals.lock().latest();
        self.fail_if_outdated(
            self.machine.last_proposal(self.base.own).is_some_and(|applied| applied > latest),
        )
    }

    fn fail_if_outdated(&self, is_outdated: bool) -> Result<(), GroupError> {
        if !is_outdated {
            return Ok(());
        }
        self.context.shared.is_outdated.store(true, Ordering::SeqCst);
        Err(GroupError::Outdated)
    }
}
