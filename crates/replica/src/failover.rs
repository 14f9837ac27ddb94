//! The main group's record of which of a group's two voters may continue alone.
//!
//! A voter obtains a [`Grant`], and then demotes the other, which keeps its rows and later catches up as a learner. The
//! leader releases the grant when the group no longer depends on one voter.
//!
//! Invariants:
//! - While a member holds the grant, no other gets one.
//! - A grant can be used only while its member's log ends at the entry that it names. A release follows a commit that
//!   needs that member, so a released grant is useless, however late its member learns of the release.
//! - A member that lacks an entry from before the last release gets no grant. It may have missed its own demotion.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::engine::{FailoverInput, Input};
use crate::log_position::LogPosition;
use crate::members::{MemberChange, MemberId};
use crate::raft_replica::RaftReplica;

/// A member's right to continue alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The member's ID.
    pub member: MemberId,
    /// Its node.
    pub node: u128,
    /// Its last entry when it asked.
    pub last_entry: LogPosition,
}

/// The failover state of one group. Each generation of the group starts with the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failover {
    /// Set while only this member is certain to have all acknowledged writes.
    pub grant: Option<Grant>,
    /// An entry that was committed after the last released grant.
    floor: LogPosition,
}

impl Failover {
    /// Whether another member holds the grant.
    #[must_use]
    pub fn is_held_against(&self, member: MemberId) -> bool {
        self.grant.is_some_and(|grant| grant.member != member)
    }

    /// Whether a member whose log ends at `last_entry` has missed no failover.
    #[must_use]
    pub fn is_current(&self, member: MemberId, last_entry: LogPosition) -> bool {
        !self.is_held_against(member) && last_entry >= self.floor
    }

    /// Returns whether the grant was given.
    pub(crate) fn request(&mut self, grant: Grant) -> bool {
        let is_current = self.is_current(grant.member, grant.last_entry);
        if is_current {
            debug_assert!(
                self.grant.is_none_or(|held| held.member == grant.member),
                "one member holds the grant"
            );
            self.grant = Some(grant);
        }
        is_current
    }

    /// Has no effect if a later grant has replaced this one.
    pub(crate) fn release(&mut self, grant: Grant, floor: LogPosition) {
        if self.grant.take_if(|held| *held == grant).is_some() {
            self.floor = self.floor.max(floor);
        }
    }
}

/// A replica's part in its group's quorum at one moment.
#[derive(Clone, Debug)]
pub struct VoterState {
    /// Its last entry.
    pub last_entry: LogPosition,
    /// Whether it is one of exactly two voters, and no pending change can alter that.
    pub is_one_of_two: bool,
    pub(crate) committed: LogPosition,
    pub(crate) voters: Vec<MemberId>,
    /// The term, if it is the leader.
    pub(crate) led_term: Option<u64>,
}

impl VoterState {
    /// The term, if this replica leads a quorum that is not just the holder of `grant`.
    pub(crate) fn term_beyond(&self, grant: Grant) -> Option<u64> {
        self.led_term.filter(|_| self.voters != [grant.member])
    }
}

impl RaftReplica {
    /// The state after all earlier calls have taken effect. `None` if the replica has closed.
    pub async fn voter_state(&self) -> Option<VoterState> {
        let (reply, state) = oneshot::channel();
        self.inbox.send(Input::Failover(FailoverInput::Describe(reply)));
        state.await.ok()
    }

    /// Demotes the only other voter without its consent, if the grant is this member's and is still usable.
    pub fn continue_alone(&self, grant: Grant) {
        self.inbox.send(Input::Failover(FailoverInput::Granted(grant)));
    }

    /// Continues alone if the main group has excluded the only other voter.
    pub fn continue_without(&self, excluded: BTreeSet<MemberId>) {
        self.inbox.send(Input::Failover(FailoverInput::Excluded(excluded)));
    }

    /// Proposes to make a voter a learner, if this member is the leader.
    pub fn demote_member(&self, number: MemberId) {
        self.inbox.send(Input::Change(MemberChange::Demote(number)));
    }

    /// On the leader, proves by a commit that the group no longer needs a grant. Returns the floor for its release.
    pub async fn outlive(&self, grant: Grant) -> Option<LogPosition> {
        let term = self.voter_state().await?.term_beyond(grant)?;
        self.confirm_members().await.ok()?;
        let after = self.voter_state().await?;
        (after.term_beyond(grant) == Some(term)).then_some(after.committed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> LogPosition {
        LogPosition { term, index }
    }

    fn grant(member: MemberId, last_entry: LogPosition) -> Grant {
        Grant { member, node: member.0.into(), last_entry }
    }

    #[test]
    fn a_member_that_has_missed_a_failover_gets_no_grant() {
        let (mut failover, first, second) =
            (Failover::default(), grant(MemberId(1), at(5, 10)), grant(MemberId(1), at(6, 20)));
        assert!(failover.request(first) && failover.request(second));
        failover.release(first, at(6, 20));
        assert!(!failover.request(grant(MemberId(2), at(6, 20))), "the release was late");
        failover.release(second, at(7, 30));
        assert!(!failover.request(grant(MemberId(2), at(6, 40))));
        assert!(failover.request(grant(MemberId(2), at(7, 30))));
    }

    #[test]
    fn the_encoding_is_pinned() {
        mnemon_testkit::formats::pin_postcard::<Failover>("failover");
    }
}
