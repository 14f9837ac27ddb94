//! Quiescence: the members of an idle group sleep, which stops their ticks and messages.
//!
//! After an idle period the leader offers to sleep. A member that has applied all entries agrees. Once all
//! have agreed, the leader orders them to sleep and sleeps too. Any request, frame or closed connection wakes
//! a member.
//!
//! An awake member wakes the others: a leader by its heartbeats, and a follower by notifying its leader and
//! campaigning if it gets no response. A group could thus get stuck only if all remaining members slept while
//! their leader was gone. These invariants prevent that:
//! - A follower is notified when the connection over which it agreed closes
//!   ([`RaftReplica::parted`](crate::RaftReplica::parted)). That wakes it or withdraws its agreement, because
//!   the sleep order may arrive after the leader that sent it has failed.
//! - A frame wakes a member before it is processed. A sleeping member assumes that its leader is alive and,
//!   without ticks, would ignore vote requests indefinitely.
//! - Only time that has really elapsed is counted. A leader's lease expires by the clock, and its followers
//!   have promised not to vote before then.

use std::collections::BTreeSet;

use raft::eraftpb::{Message, MessageType};

use super::Engine;
use crate::error::GroupError;
use crate::members::MemberId;
use crate::wire::{Quiesce, encode_quiesce};

/// Number of election timeouts that a group must be idle before it may sleep.
const IDLE_ELECTION_TIMEOUTS: u64 = 3;
/// Maximum sleep duration. Member clocks drift apart while they do not receive the leader's time.
pub(super) const MAX_SLEEP_MS: u64 = 600_000;

/// A member's quiescence state.
#[derive(Default)]
pub(super) struct Quiescence {
    /// Monotonic time at which the member fell asleep, or `None` while it is awake.
    asleep_since_ms: Option<u64>,
    /// The tick of the last activity.
    last_activity_tick: u64,
    /// The sequence number of this leader's latest offer to sleep. Replies carry it to identify the offer.
    round: u64,
    /// The tick at which this leader sent its latest offer to sleep. Any activity resets it to `None`.
    offered: Option<u64>,
    /// The members that have accepted this leader's latest offer to sleep.
    agreed: BTreeSet<MemberId>,
    /// The term and round of the last offer to sleep that this member accepted.
    promised: (u64, u64),
    /// Whether this member still agrees to sleep. Any activity withdraws the agreement.
    has_promised: bool,
}

impl Engine {
    pub(crate) fn is_asleep(&self) -> bool {
        self.quiescence.asleep_since_ms.is_some()
    }

    /// Whether this leader has an open offer to sleep.
    #[cfg(test)]
    pub(crate) fn has_offered_sleep(&self) -> bool {
        self.quiescence.offered.is_some() && !self.is_asleep()
    }

    /// Records activity: wakes the member if it is asleep, and cancels any pending offer or agreement.
    pub(super) fn record_activity(&mut self) {
        let state = &mut self.quiescence;
        state.last_activity_tick = self.ticks;
        (state.offered, state.has_promised) = (None, false);
        if state.asleep_since_ms.take().is_none() {
            return;
        }
        if self.member.is_leader() {
            if let Some(clock) = &self.context.clock {
                clock.lead();
            }
            self.member.announce_committed();
        } else {
            let leader = self.member.leader();
            if leader != MemberId::NONE {
                self.send_quiesce(leader, Quiesce::Wake);
            }
        }
    }

    /// Wakes the member, if necessary, before a Raft message is processed. Returns `false` for a stale
    /// message that should be dropped.
    pub(super) fn wake_for_message(&mut self, message: &Message) -> bool {
        let is_beat = message.context.is_empty();
        match message.get_msg_type() {
            // The leader is awake.
            MessageType::MsgHeartbeat if is_beat => self.quiescence.asleep_since_ms = None,
            MessageType::MsgHeartbeatResponse if is_beat => {
                return !self.is_asleep() || message.term != self.member.term();
            }
            _ => self.record_activity(),
        }
        true
    }

    /// Handles a closed or silent connection to a member. Learners ignore it, because the next leader
    /// contacts them.
    pub(super) fn parted(&mut self, member: MemberId, silent_ms: u64) -> Result<(), GroupError> {
        let voters = &self.member.voters().voters;
        if !voters.contains(&member) || !voters.contains(&self.base.own) {
            return Ok(());
        }
        let slept_ms = self.quiescence.asleep_since_ms.map_or(0, |since_ms| self.now_ms() - since_ms);
        self.record_activity();
        if member == self.member.leader() {
            // Replay the ticks as if this member had been awake during the leader's silence.
            let missed = slept_ms.min(silent_ms) / self.context.timing.tick_ms();
            for _ in 0..missed.min(self.context.timing.election_ticks as u64) {
                self.tick()?;
            }
        }
        Ok(())
    }

    /// Offers to sleep if this member is the leader and the group has been idle long enough. Called every
    /// tick.
    pub(super) fn offer_sleep(&mut self) {
        let election_ticks = self.context.timing.election_ticks as u64;
        let is_calm =
            self.ticks - self.quiescence.last_activity_tick >= IDLE_ELECTION_TIMEOUTS * election_ticks;
        let is_due = |offered: u64| self.ticks - offered >= election_ticks;
        if !is_calm
            || !self.member.is_leader()
            || !self.quiescence.offered.is_none_or(is_due)
            || !self.is_fully_idle()
        {
            return;
        }
        let state = &mut self.quiescence;
        state.round += 1;
        state.offered = Some(self.ticks);
        state.agreed.clear();
        let round = state.round;
        self.member.others().into_iter().for_each(|other| self.send_quiesce(other, Quiesce::Offer(round)));
        self.sleep_if_agreed();
    }

    /// On a leaderless learner, asks the voters to wake their leader. A learner starts no election that would
    /// alert them. Called every tick.
    pub(super) fn look_for_leader(&self) {
        let voters = &self.member.voters().voters;
        let is_due = self.ticks.is_multiple_of(self.context.timing.election_ticks as u64);
        if is_due && self.leader().1 == MemberId::NONE && !voters.contains(&self.base.own) {
            voters.iter().for_each(|voter| self.send_quiesce(*voter, Quiesce::Wake));
        }
    }

    /// Handles a quiescence message.
    pub(super) fn handle_quiesce(&mut self, from: MemberId, term: u64, word: Quiesce) {
        let is_of_leader = term == self.member.term() && from == self.member.leader();
        match word {
            Quiesce::Wake => self.record_activity(),
            Quiesce::Offer(round) if is_of_leader => {
                // An offer proves that the leader is awake.
                self.quiescence.asleep_since_ms = None;
                // A delayed offer from an earlier round must not renew a withdrawn agreement.
                if self.quiescence.promised < (term, round) && self.is_fully_idle() {
                    (self.quiescence.promised, self.quiescence.has_promised) = ((term, round), true);
                    self.send_quiesce(from, Quiesce::Agree(round));
                }
            }
            Quiesce::Agree(round) => {
                let is_present = self.quiescence.offered.is_some() && round == self.quiescence.round;
                if is_present && term == self.member.term() && !self.is_asleep() {
                    self.quiescence.agreed.insert(from);
                    self.sleep_if_agreed();
                }
            }
            Quiesce::Sleep(round) if is_of_leader => {
                let has_promised = self.quiescence.has_promised && self.quiescence.promised == (term, round);
                if has_promised && self.is_fully_idle() {
                    self.fall_asleep();
                } else {
                    self.send_quiesce(from, Quiesce::Wake);
                }
            }
            // Sent by an earlier leader.
            Quiesce::Offer(_) | Quiesce::Sleep(_) => {}
        }
    }

    fn sleep_if_agreed(&mut self) {
        let others = self.member.others();
        let have_agreed = others.iter().all(|other| self.quiescence.agreed.contains(other));
        if have_agreed && self.member.is_leader() && self.is_fully_idle() {
            let round = self.quiescence.round;
            others.into_iter().for_each(|other| self.send_quiesce(other, Quiesce::Sleep(round)));
            self.fall_asleep();
        }
    }

    fn fall_asleep(&mut self) {
        let now_ms = self.now_ms();
        self.quiescence.asleep_since_ms.get_or_insert(now_ms);
    }

    fn send_quiesce(&self, to: MemberId, word: Quiesce) {
        if let Ok(frame) = encode_quiesce(to, self.member.term(), word) {
            // Stay in order with the heartbeats: a late one would wake the recipient again.
            self.context.links.send_urgent(to, frame);
        }
    }

    /// Whether this member has no pending work and has applied all entries. On the leader, all members must
    /// also have them.
    fn is_fully_idle(&self) -> bool {
        let shared = &self.context.shared;
        self.reads.has_begun()
            && self.reads.is_idle()
            && self.waiting.is_empty()
            && self.jobs.is_empty()
            && matches!(self.writing, super::SnapshotState::None)
            && !self.member.log().is_snapshot_wanted()
            && self.integrity == super::Integrity::Trusted
            && !self.journal.is_syncing()
            // Only a tick clears the failure, and a sleeping member does not tick.
            && shared.allocation_failure.lock().is_none()
&& self.full_discs.is_empty()
            && self.member.has_settled()
            && shared.applied() == self.member.committed()
            && shared.readers.lock().is_empty()
            && shared.proposals.lock().is_empty()
            && self.next_voter_change().is_none()
    }
}
