//! Chooses the replica from which a disk group continues after it has permanently lost its quorum.
//!
//! The logs do not change while there is no quorum, so every node that compares them chooses the same replica.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::directory::GroupDirectory;
use crate::engine::Input;
use crate::error::GroupError;
use crate::log_position::LogPosition;
use crate::members::{Member, MemberId};
use crate::raft_replica::{RaftReplica, ended};

/// What a replica knows about its own log and configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSummary {
    /// The replica's member ID.
    pub member: MemberId,
    /// The last entry that it knows to be committed.
    pub(crate) committed: LogPosition,
    /// The last entry of each term after `committed`.
    pub(crate) tail: Vec<LogPosition>,
    /// The voters, as of its applied entries.
    pub voters: Vec<MemberId>,
    /// The highest member ID that it knows.
    pub last_member: MemberId,
    /// Whether it sees a leader.
    pub has_leader: bool,
    /// Whether it is one of exactly two voters, with no membership change pending.
    pub is_one_of_two: bool,
}

impl LogSummary {
    /// The last entry.
    #[must_use]
    pub fn last_entry(&self) -> LogPosition {
        self.tail.last().copied().unwrap_or(self.committed)
    }

    /// Whether this log has an entry that another replica knows to be committed.
    fn contains(&self, LogPosition { term, index }: LogPosition) -> bool {
        let own = self.tail.iter().find(|last| last.index >= index);
        index <= self.committed.index || own.is_some_and(|own| own.term == term)
    }

    /// Whether this log has every entry that `other` knows to be committed.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.contains(other.committed)
    }

    /// Whether `survivors` can elect this replica without a recovery.
    #[must_use]
    pub fn is_electable(&self, survivors: &[Self]) -> bool {
        let supports =
            |other: &&Self| self.voters.contains(&other.member) && other.last_entry() <= self.last_entry();
        self.voters.contains(&self.member)
            && survivors.iter().filter(supports).count() > self.voters.len() / 2
    }

    /// The replica with the most acknowledged writes. It has every entry that any of the others has applied.
    ///
    /// One of two voters has all acknowledged writes, unless it is `excluded`. It takes precedence over a longer
    /// log, because it may be about to continue alone.
    #[must_use]
    pub fn most_advanced<'s>(survivors: &'s [Self], excluded: &BTreeSet<MemberId>) -> Option<&'s Self> {
        survivors.iter().max_by_key(|log| {
            (
                log.is_one_of_two && !excluded.contains(&log.member),
                survivors.iter().all(|other| log.covers(other)),
                log.last_entry(),
                Reverse(log.member),
            )
        })
    }
}

/// The members of a group after a recovery. It is part of the log format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survivors {
    /// The only voter.
    pub voter: Member,
    /// The members that stay as learners. All others are removed.
    pub learners: BTreeSet<MemberId>,
    /// The highest member ID that any survivor knows. No ID up to this one is assigned again.
    pub last_member: MemberId,
    /// Whether the voter is known to have every committed entry. Only then do the tables keep their histories. In the
    /// log, this is one more byte after the change, which earlier releases ignore.
    #[serde(skip)]
    pub has_every_write: bool,
}

impl RaftReplica {
    /// Writes the applied state of a RAM learner to an empty directory. Once this replica is closed, that directory
    /// can be opened as a disk replica with the same member ID.
    ///
    /// # Errors
    /// `Disc`, `AlreadyMember`; `Store` if the replica has closed.
    pub async fn save_to(&self, directory: GroupDirectory) -> Result<(), GroupError> {
        let (reply, saved) = tokio::sync::oneshot::channel();
        self.inbox.send(Input::Save(Box::new(directory), reply));
        saved.await.map_err(|_| ended())?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Positions are written as `(term, index)`.
    fn log(member: u64, committed: (u64, u64), tail: &[(u64, u64)]) -> LogSummary {
        let position = |&(term, index)| LogPosition { term, index };
        LogSummary {
            member: MemberId(member),
            committed: position(&committed),
            tail: tail.iter().map(position).collect(),
            voters: (1..=5).map(MemberId).collect(),
            ..LogSummary::default()
        }
    }

    fn chosen(survivors: &[LogSummary], excluded: &[u64]) -> u64 {
        LogSummary::most_advanced(survivors, &excluded.iter().copied().map(MemberId).collect())
            .unwrap()
            .member
            .0
    }

    #[test]
    fn the_longest_log_is_chosen_even_if_its_commit_index_lags() {
        assert_eq!(chosen(&[log(1, (2, 100), &[]), log(2, (2, 90), &[(2, 100), (3, 101)])], &[]), 2);
        assert_eq!(chosen(&[log(2, (2, 100), &[]), log(1, (2, 100), &[])], &[]), 1);
    }

    #[test]
    fn a_log_that_conflicts_with_a_committed_entry_is_not_chosen() {
        assert_eq!(chosen(&[log(1, (2, 100), &[]), log(2, (2, 99), &[(3, 105)])], &[]), 1);
    }

    #[test]
    fn one_of_two_voters_is_chosen_unless_the_other_has_continued_without_it() {
        let voter = LogSummary { is_one_of_two: true, ..log(1, (2, 100), &[]) };
        let survivors = [voter, log(3, (2, 100), &[(2, 101)])];
        assert_eq!(chosen(&survivors, &[]), 1);
        assert_eq!(chosen(&survivors, &[1]), 3);
    }

    #[test]
    fn a_replica_is_electable_by_a_majority_of_voters_whose_logs_are_not_newer() {
        let survivors = [log(1, (2, 100), &[]), log(2, (2, 100), &[]), log(3, (2, 101), &[])];
        assert!(survivors[2].is_electable(&survivors));
        assert!(!survivors[0].is_electable(&survivors));
        assert!(!survivors[2].is_electable(&survivors[1..]));
    }
}
