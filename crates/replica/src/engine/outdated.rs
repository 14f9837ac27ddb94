//! Keeps an older copy of a member's directory from taking part in its group, and reports the
//! [footprints](Footprint) of other members.

use std::sync::atomic::Ordering;

use mnemon_store::GroupId;
use raft::eraftpb::{EntryType, MessageType};

use super::Engine;
use crate::entry::DecodedEntry;
use crate::error::GroupError;
use crate::footprint::Footprint;
use crate::log_position::LogPosition;
use crate::members::MemberId;
use crate::wire::Frame;

impl Engine {
    /// Begins to take part in the group, or to wait for [`Links::may_take_part`](super::Links::may_take_part).
    pub(super) fn begin(&mut self) {
        self.is_waiting = !self.context.links.may_take_part();
        if self.is_waiting {
            self.journal.withhold_start();
        }
        // Evicted entries may change the voters, so the campaign waits for their replay.
        if self.may_campaign() && self.member.log().memory_start() == self.base.index {
            self.member.campaign_if_sole_voter(self.base.own);
        }
    }

    pub(super) fn end_wait_if_allowed(&mut self) {
        if self.is_waiting && self.context.links.may_take_part() {
            self.is_waiting = false;
            self.journal.release_start();
            self.member.campaign_if_sole_voter(self.base.own);
        }
    }

    /// A waiting member receives no votes, so it can win only as the sole voter. In the main group that is allowed,
    /// because no other member needs to be running.
    pub(super) fn may_campaign(&self) -> bool {
        !self.is_waiting || self.group() == GroupId::MAIN
    }

    pub(super) fn footprint(&self, member: MemberId) -> Footprint {
        let matched = self.member.min_match_index(|number| number == member);
        // A replica that has just started has not applied its log yet.
        let unapplied = self.member.log().after(self.context.shared.applied());
        let logged = unapplied
            .filter(|entry| entry.get_entry_type() == EntryType::EntryNormal)
            .filter_map(|entry| DecodedEntry::of(&entry.data).ok())
            .flat_map(|entry| entry.proposals)
            .filter_map(|(head, _)| (head.proposer.member == member).then_some(head.proposer.start));
        Footprint {
            start: logged.chain(self.machine.last_proposal(member).map(|(start, _)| start)).max(),
            acknowledged: (1..u64::MAX)
                .contains(&matched)
                .then_some(LogPosition { term: self.member.term(), index: matched }),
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
                && MemberId(message.to) == self.base.own
                && message.term >= self.member.term()
                && !self.fence.blocks(MemberId(message.from)),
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
