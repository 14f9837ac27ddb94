//! Introduces this node to members of the main group that have missed its admission.
//!
//! A node drops messages from nodes that are not in its own list of members. If it was down or cut off while
//! the current leader or candidate joined, it could never receive the entry that adds that node. A node whose
//! Raft messages remain unanswered therefore sends its list of members, which includes its own address.
//!
//! The receiver forgets the sender whenever it applies a list of members without it. The sender's messages
//! are then unanswered again, so it repeats the introduction.

use std::collections::BTreeMap;
use std::time::Duration;

use mnemon_links::NodeId;
use mnemon_replica::{Member, MemberId, Status};
use mnemon_store::GroupId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::peers::Peers;
use super::wire::{decode, encode};
use crate::replicas::copies::Copies;

/// The type byte of an introduction.
pub(crate) const INTRODUCTION: u8 = 6;
/// How long a member may leave messages unanswered before each introduction.
const INTRODUCE_AFTER: Duration = Duration::from_secs(1);

/// Decides when to send an introduction.
#[derive(Default)]
pub(crate) struct Introductions {
    /// The members of the main group, including this node.
    members: Mutex<Vec<Member>>,
    /// By member ID, the time of the first unanswered message or of the latest introduction.
    unanswered_since: Mutex<BTreeMap<MemberId, Instant>>,
}

impl Introductions {
    pub(super) fn set_members(&self, members: &[Member]) {
        *self.members.lock() = members.to_vec();
        self.unanswered_since.lock().retain(|number, _| members.iter().any(|known| known.number == *number));
    }

    /// Records a Raft message to a member. Returns the introduction to send before it, if one is due.
    pub(super) fn record_sent(&self, to: MemberId) -> Option<Vec<u8>> {
        let now = Instant::now();
        let mut unanswered_since = self.unanswered_since.lock();
        let since = unanswered_since.entry(to).or_insert(now);
        if now.saturating_duration_since(*since) < INTRODUCE_AFTER {
            return None;
        }
        *since = now;
        drop(unanswered_since);
        let mut message = encode(&*self.members.lock());
        message.push(INTRODUCTION);
        Some(message)
    }

    /// Records a Raft message from a member.
    pub(crate) fn record_received(&self, from: MemberId) {
        self.unanswered_since.lock().remove(&from);
    }
}

impl Peers {
    /// Handles an introduction from a node that is not in this node's list of members.
    pub(crate) fn receive_introduction(&self, copies: &Copies, from: NodeId, message: &[u8]) {
        let Some((main, members)) = copies.get(GroupId::MAIN).zip(decode::<Vec<Member>>(message)) else {
            return;
        };
        let Some(sender) = members.iter().find(|member| member.node == from.0) else { return };
        let status = main.member.status().borrow().clone();
        if has_missed_admission(&status, main.member.membership().member, sender.number, &members) {
            self.links().know(from, &sender.address);
            self.members.meet(sender.number, from);
        }
    }
}

/// Whether member `own` has yet to apply the admission of member `sender`, whose list is `members`.
///
/// Member IDs increase, so a higher ID than any known one was not removed. It may still belong to a node that
/// a forced recovery has left behind. The list of such a node conflicts with the changes applied here, unless
/// the two lists share no other member. A leader accepts no introduction, which covers a sole survivor.
fn has_missed_admission(status: &Status, own: MemberId, sender: MemberId, members: &[Member]) -> bool {
    let is_consistent = |member: &Member| {
        member.number > status.last_member
            || status.members.iter().any(|known| (known.number, known.node) == (member.number, member.node))
    };
    sender > status.last_member
        && status.address_of(own).is_some()
        && status.leader != Some(own)
        && members.iter().all(is_consistent)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(numbers: &[u64]) -> Vec<Member> {
        let member = |number: &u64| Member {
            number: MemberId(*number),
            node: u128::from(*number),
            name: format!("n{number}"),
            address: format!("n{number}:7101"),
        };
        numbers.iter().map(member).collect()
    }

    fn status(numbers: &[u64], last_member: MemberId) -> Status {
        let mut status = Status::default();
        status.members = members(numbers);
        status.last_member = last_member;
        status
    }

    #[test]
    fn a_later_member_is_accepted_but_a_removed_one_is_not() {
        assert!(has_missed_admission(
            &status(&[1, 2, 3], MemberId(3)),
            MemberId(2),
            MemberId(5),
            &members(&[2, 4, 5])
        ));
        assert!(!has_missed_admission(
            &status(&[1, 2], MemberId(3)),
            MemberId(2),
            MemberId(3),
            &members(&[1, 2, 3])
        ));
        assert!(!has_missed_admission(&Status::default(), MemberId(2), MemberId(3), &members(&[1, 2, 3])));
    }

    #[test]
    fn a_node_left_behind_by_a_forced_recovery_is_not_accepted() {
        let mut survivor = status(&[2], MemberId(3));
        assert!(!has_missed_admission(&survivor, MemberId(2), MemberId(5), &members(&[1, 2, 3, 4, 5])));
        survivor.leader = Some(MemberId(2));
        assert!(!has_missed_admission(&survivor, MemberId(2), MemberId(5), &members(&[2, 4, 5])));

        let mut with_reused_id = status(&[2, 4], MemberId(4));
        with_reused_id.members[1].node = 40;
        assert!(!has_missed_admission(&with_reused_id, MemberId(2), MemberId(5), &members(&[2, 4, 5])));
    }
}
