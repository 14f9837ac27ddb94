//! Detects a directory that is an older copy of itself, before its member starts.
//!
//! Raft assumes that a member never forgets a vote or an acknowledged entry, and proposals assume that a start
//! number is never reused. The other members remember enough to refute both: see [`Footprint`]. `engine/outdated.rs`
//! makes a member wait until one of them has been asked, and detects evidence that arrives later.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use raft::eraftpb::EntryType;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::engine::Input;
use crate::log_position::LogPosition;
use crate::members::{Member, MemberChange, MemberId};
use crate::opening::Opening;
use crate::raft_replica::RaftReplica;

/// What one replica knows about the earlier runs of another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Footprint {
    /// The member's latest start number that a logged proposal has carried.
    pub(crate) start: Option<u64>,
    /// On the leader, its term and the highest index that the member has acknowledged in that term.
    pub(crate) acknowledged: Option<LogPosition>,
    /// Whether the replica is the leader.
    pub is_from_leader: bool,
}

/// How far the log of a member that has not started extends.
#[derive(Clone, Copy, Debug)]
pub struct LogExtent {
    /// The lowest start number that this run can get. Those of all earlier runs are lower.
    next_start: u64,
    term: u64,
    last_index: u64,
}

impl LogExtent {
    /// Whether the member has started since its log was written, which damage to the log's end cannot explain.
    #[must_use]
    pub fn lacks_start(&self, footprint: &Footprint) -> bool {
        footprint.start.is_some_and(|start| start >= self.next_start)
    }

    /// Whether the member has done something that its log does not record.
    #[must_use]
    pub fn is_older_than(&self, footprint: &Footprint) -> bool {
        // The leader of a later term may have truncated entries that were acknowledged in an earlier one.
        self.lacks_start(footprint)
            || footprint.acknowledged.is_some_and(|acknowledged| {
                acknowledged > LogPosition { term: self.term, index: self.last_index }
            })
    }
}

impl Opening {
    /// The extent of the log as it was found.
    #[must_use]
    pub fn extent(&self) -> LogExtent {
        let next_start = self.opened.as_ref().map_or(u64::MAX, |opened| opened.log.next());
        let member = &self.engine.member;
        LogExtent { next_start, term: member.term(), last_index: member.last_index() }
    }

    /// The members in the snapshot and those that the log adds, with the address that they had then. Some
    /// may have moved or been removed.
    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let changes = self.engine.member.log().after(0);
        let changes = changes.filter(|entry| entry.get_entry_type() != EntryType::EntryNormal);
        let added = changes.filter_map(|entry| match MemberChange::from_entry(&entry.context) {
            Ok(Some(MemberChange::Add { member, .. })) => Some(member),
            _ => None,
        });
        let all = self.engine.machine.members.values().cloned().chain(added);
        // A replacement has the name of the member that it replaces.
        let by_name: BTreeMap<String, Member> = all.map(|member| (member.name.clone(), member)).collect();
        by_name.into_values().collect()
    }
}

impl RaftReplica {
    /// What this replica knows about the earlier runs of `member`. Returns `None` if this replica has closed.
    pub async fn footprint(&self, member: MemberId) -> Option<Footprint> {
        let (sender, footprint) = oneshot::channel();
        self.inbox.send(Input::Footprint(member, sender));
        footprint.await.ok()
    }

    /// Whether this replica has closed with [`GroupError::Outdated`](crate::GroupError::Outdated).
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.shared.is_outdated.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_older_only_if_it_lacks_a_start_or_an_acknowledgement() {
        let log = LogExtent { next_start: 40, term: 7, last_index: 100 };
        let is_older =
            |start, acknowledged| log.is_older_than(&Footprint { start, acknowledged, is_from_leader: true });
        assert!(!is_older(None, None) && !is_older(Some(39), Some(LogPosition { term: 7, index: 100 })));
        assert!(
            !is_older(None, Some(LogPosition { term: 6, index: 120 })),
            "a deposed leader remembers entries that were truncated"
        );
        assert!(is_older(Some(40), None));
        assert!(
            is_older(None, Some(LogPosition { term: 7, index: 101 }))
                && is_older(None, Some(LogPosition { term: 8, index: 90 }))
        );
    }
}
