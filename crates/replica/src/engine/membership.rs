//! Proposes membership changes and publishes the current membership.

use std::time::Duration;

use mnemon_store::GroupId;
use mnemon_store::group::MEMBER_TAGS;
use raft::eraftpb::EntryType;

use super::Engine;
use crate::entry::{Body, encode};
use crate::error::GroupError;
use crate::members::{self, MemberChange, MemberId, Status, VOTERS_MAX};
use crate::voting::{Candidate, SMALL_GROUP_VOTERS, next_change};

/// How long a voter must be silent before another member replaces it.
pub(super) const AWAY_AFTER: Duration = Duration::from_secs(30);

impl Engine {
    /// The number of the group, for log messages.
    pub(super) fn group(&self) -> GroupId {
        self.context.links.group()
    }

    /// The name of a member's node, for log messages.
    pub(super) fn node_name(&self, member: MemberId) -> String {
        members::node_name(self.machine.members.values(), member)
    }

    /// A change that this member has made in memory only.
    pub(super) fn unlogged_change(&self) -> Option<MemberChange> {
        let demotion = self.two_voters.unlogged_demotion.map(MemberChange::Demote);
        self.unlogged_recovery.clone().map(MemberChange::Recover).or(demotion)
    }

    pub(super) fn change_members(&mut self, change: MemberChange) -> Result<(), GroupError> {
        // Later changes assume the configuration of an unlogged one, so a replay of the log must apply it first.
        let change = match self.unlogged_change().unwrap_or(change) {
            MemberChange::Add { mut member, replaces } => {
                let stays =
                    |known: &members::Member| known.node == member.node && Some(known.number) != replaces;
                if self.machine.quarantine.is_active() || self.machine.members.values().any(stays) {
                    return Ok(());
                }
                if !self.journal.is_in_ram() {
                    member.number = self.next_member_id();
                } else if member.number <= self.machine.last_member {
                    // The registry allocates the IDs of a RAM group, and a removed member never returns.
                    return Ok(());
                }
                MemberChange::Add { member, replaces }
            }
            // Never remove the last voter, because the group could no longer commit.
            MemberChange::Remove(number) | MemberChange::Demote(number)
                if !self.machine.members.contains_key(&number) || self.member.voters().voters == [number] =>
            {
                return Ok(());
            }
            // The caller repeats the removal until it is applied.
            MemberChange::Remove(number) if let Some(successor) = self.successor_of(number) => {
                MemberChange::Promote(successor)
            }
            other => other,
        };
        Ok(self.member.propose_change(&change)?)
    }

    /// The learner that takes the vote of a running member of the main group. Promoting it before the removal means
    /// that the group tolerates as many failures throughout. A member that is down is removed first instead, because
    /// the promotion would enlarge the quorum.
    fn successor_of(&self, leaver: MemberId) -> Option<MemberId> {
        let patience = Duration::from_millis(self.context.timing.election_ms());
        let is_running = |number: MemberId| {
            number == self.base.own
                || !self.is_silent(number, patience) && self.context.links.unreachable_ms(number).is_none()
        };
        let votes = self.member.voters().voters.contains(&leaver);
        if self.machine.group != GroupId::MAIN || !votes || !is_running(leaver) {
            return None;
        }
        // `next_voters` would not do: it is briefly empty after each quorum check.
        let mut staying = self.candidates(|number| is_running(number) && self.member.has_caught_up(number));
        staying.retain(|member| member.number != leaver);
        match next_change(&staying, self.base.own)? {
            MemberChange::Promote(successor) => Some(successor),
            _ => None,
        }
    }

    /// The next unused ID. In the main group, no two members have the same tag in the timestamps of eventual writes.
    fn next_member_id(&self) -> MemberId {
        let (machine, next) = (&self.machine, self.machine.last_member.next());
        let is_distinct =
            |id: &MemberId| machine.members.keys().all(|other| other.0 % MEMBER_TAGS != id.0 % MEMBER_TAGS);
        (next.0..next.0 + MEMBER_TAGS)
            .map(MemberId)
            .find(|id| machine.group != GroupId::MAIN || is_distinct(id))
            .unwrap_or(next)
    }

    /// Proposes a no-op that confirms the voters have seen the membership change at `changed_at`. Does not
    /// wait.
    pub(super) fn confirm_members(&self, changed_at: u64) -> Result<(), GroupError> {
        let nothing = encode(&Body::Nothing)?;
        drop(self.context.shared.proposals.lock().add(changed_at, nothing, self.now_ms()));
        Ok(())
    }

    /// Publishes the membership to the links and to status watchers.
    pub(crate) fn publish_members(&self) {
        let mut members = self.machine.members.clone();
        // Include members added by unapplied entries: a restarted member may need them to form a quorum.
        // The applied index lags while a batch is being applied. An addition that was already applied must not
        // override a later address or removal.
        let applied = self.context.shared.applied().max(self.machine.changed_at);
        for entry in self.member.log().after(applied) {
            if entry.get_entry_type() != EntryType::EntryNormal
                && let Ok(Some(MemberChange::Add { member, .. })) = MemberChange::from_entry(&entry.context)
            {
                members.insert(member.number, member);
            }
        }
        self.context.links.members_changed(&members.into_values().collect::<Vec<_>>());
        self.publish_status(self.machine.members.values().cloned().collect());
    }

    /// The current term and leader. The leader is 0 if there is none or it has been silent for three election
    /// timeouts. Without this limit, a learner would report a dead leader indefinitely, because it never
    /// campaigns.
    pub(super) fn leader(&self) -> (u64, MemberId) {
        let (term, leader) = (self.member.term(), self.member.leader());
        let silent = self.ticks - self.heard;
        let is_there = leader == self.base.own || silent <= 3 * self.context.timing.election_ticks as u64;
        (term, if is_there { leader } else { MemberId::NONE })
    }

    pub(super) fn publish_status(&self, members: Vec<members::Member>) {
        let leader = Some(self.leader().1).filter(|leader| *leader != MemberId::NONE);
        let voters = self.member.voters().voters.clone();
        let (last_member, zones) = (self.machine.last_member, self.machine.zones.clone());
        let enough = if self.machine.group == GroupId::MAIN { SMALL_GROUP_VOTERS } else { VOTERS_MAX };
        let is_fenced = self.fence.is_closed;
        self.context.shared.publish_status(Status {
            members,
            voters,
            leader,
            last_member,
            enough,
            zones,
            is_fenced,
            level: self.machine.level,
        });
    }

    /// The next voter change to propose, if this member is the leader.
    pub(super) fn next_voter_change(&self) -> Option<MemberChange> {
        if let Some(change) = self.unlogged_change() {
            return Some(change);
        }
        if self.machine.group != GroupId::MAIN {
            // Outside the main group, every replica up to `VOTERS_MAX` becomes a voter, so that the group can
            // tolerate the loss of any one replica.
            let may_vote = |number: &MemberId| {
                self.machine.members.get(number).is_some_and(|member| self.context.links.may_vote(member))
            };
            // A promotion that cannot be committed would keep this member from continuing alone.
            let needs_failover = self
                .only_other_voter()
                .is_some_and(|other| self.context.links.unreachable_ms(other).is_some());
            let next = self.member.next_voters().into_iter().find(may_vote);
            return next
                .filter(|_| self.member.voters().voters.len() < VOTERS_MAX && !needs_failover)
                .map(MemberChange::Promote);
        }
        if !self.member.is_leader() || self.member.voters().is_joint() {
            return None;
        }
        let caught_up = self.member.next_voters();
        next_change(&self.candidates(|number| caught_up.contains(&number)), self.base.own)
    }

    fn candidates(&self, has_caught_up: impl Fn(MemberId) -> bool) -> Vec<Candidate<'_>> {
        let candidate = |number: &MemberId| Candidate {
            number: *number,
            zone: self.machine.zones.get(number).map_or("", String::as_str),
            votes: self.member.voters().voters.contains(number),
            has_caught_up: has_caught_up(*number),
            is_silent: self.is_silent(*number, AWAY_AFTER),
        };
        self.machine.members.keys().map(candidate).collect()
    }
}
