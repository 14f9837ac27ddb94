//! Transport for one Raft group: maps member IDs to nodes and sends messages to them.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_links::{Class, NodeId};
use mnemon_replica::{
    LogMemory, Member, MemberId, Placed, RaftReplica, SnapshotOffer, Status, TransferError,
};
use mnemon_store::GroupId;
use mnemon_store::call::{Leader, Ran};
use parking_lot::{Mutex, RwLock};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use super::node_state::Duty;
use super::peers::Peers;
use super::wire::{CONSENSUS, Reply, Request, decode, encode};

/// Timeout for transferring one part of a snapshot.
const PART_WITHIN: Duration = Duration::from_secs(60);

/// The class of a group's log entries and forwarded requests. They arrive on the worker that runs the group's commits.
/// Heartbeats and votes use the node's runtime, so that load does not delay them.
pub(crate) fn class_of(group: GroupId) -> Class {
    Class::Data(group.slot().0)
}

/// Maps a group's member IDs to nodes, excluding this node. It is ordered, so all nodes ask members in the same order.
#[derive(Default)]
pub(crate) struct MemberMap(RwLock<BTreeMap<MemberId, NodeId>>);

impl MemberMap {
    /// A node's member ID. A restarted node may also be known by an earlier, lower ID.
    pub(crate) fn number_of(&self, node: NodeId) -> Option<MemberId> {
        self.0.read().iter().filter(|(_, known)| **known == node).map(|(number, _)| *number).max()
    }

    pub(crate) fn node_of(&self, number: MemberId) -> Option<NodeId> {
        self.0.read().get(&number).copied()
    }

    pub(crate) fn all(&self) -> BTreeMap<MemberId, NodeId> {
        self.0.read().clone()
    }

    /// Records a member that this replica does not know yet. The group may have moved while this node was
    /// down.
    pub(crate) fn meet(&self, number: MemberId, node: NodeId) {
        if self.node_of(number) != Some(node) {
            self.0.write().insert(number, node);
        }
    }

    /// Replaces the mapping and returns the previous one.
    fn replace(&self, nodes: BTreeMap<MemberId, NodeId>) -> BTreeMap<MemberId, NodeId> {
        std::mem::replace(&mut *self.0.write(), nodes)
    }
}

/// The links between the members of one group.
pub(crate) struct GroupLinks {
    peers: Arc<Peers>,
    group: GroupId,
    /// This node's own number in the group.
    own: AtomicU64,
    numbers: Arc<MemberMap>,
    /// For a data group, the placement of all groups.
    placement: Option<watch::Receiver<BTreeMap<GroupId, Placed>>>,
    /// For a data group, the status of the main group.
    main_status: Option<watch::Receiver<Status>>,
}

/// This node's replica of a group, with its links to the other members.
#[derive(Clone)]
pub(crate) struct GroupCopy {
    pub(crate) member: Arc<RaftReplica>,
    pub(crate) links: Arc<GroupLinks>,
    /// Until when the leader may still carry out a removal that it has announced.
    removable_until: Arc<Mutex<Option<Instant>>>,
}

impl GroupCopy {
    pub(crate) fn new(member: Arc<RaftReplica>, links: Arc<GroupLinks>) -> Self {
        Self { member, links, removable_until: Arc::default() }
    }

    pub(crate) fn expect_removal(&self, within: Duration) {
        *self.removable_until.lock() = Some(Instant::now() + within);
    }

    pub(crate) fn expects_removal(&self) -> bool {
        self.removable_until.lock().is_some_and(|until| Instant::now() < until)
    }

    /// Whether an announced removal may have happened unseen. After its time has passed, this is true once more.
    pub(crate) fn take_removal_doubt(&self) -> bool {
        let mut until = self.removable_until.lock();
        until.take_if(|until| *until <= Instant::now()).is_some() || until.is_some()
    }
}

impl GroupLinks {
    pub(crate) fn new(peers: &Arc<Peers>, group: GroupId) -> Self {
        let numbers = if group == GroupId::MAIN { peers.members.clone() } else { Arc::default() };
        Self {
            peers: peers.clone(),
            group,
            own: AtomicU64::new(0),
            numbers,
            placement: None,
            main_status: None,
        }
    }

    /// The links of a data group, whose placement is in the main group.
    pub(crate) fn of_data_group(main: &GroupCopy, group: GroupId) -> Self {
        let (placement, main_status) = (Some(main.member.groups()), Some(main.member.status()));
        Self { placement, main_status, ..Self::new(&main.links.peers, group) }
    }

    /// Sets this node's member ID.
    pub(crate) fn set_own(&self, number: MemberId) {
        self.own.store(number.0, Ordering::Relaxed);
    }

    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    pub(crate) fn numbers(&self) -> &MemberMap {
        &self.numbers
    }

    /// Whether a member can be reached.
    pub(crate) fn is_connected(&self, number: MemberId) -> bool {
        self.numbers.node_of(number).is_some_and(|node| self.peers.can_reach(node))
    }

    /// Sends one request of a snapshot transfer, and blocks until the reply.
    fn transfer(&self, to: MemberId, request: &Request) -> Result<(), TransferError> {
        let node = self.numbers.node_of(to);
        let node =
            node.ok_or_else(|| TransferError::Link("the receiving node's address is unknown".to_owned()))?;
        let reply = self.peers.block_on(self.peers.links().call(node, encode(request), PART_WITHIN));
        match decode::<Reply>(&reply.map_err(|cause| TransferError::Link(cause.to_string()))?) {
            Some(Reply::Taken) => Ok(()),
            Some(Reply::Shortage(shortage)) => Err(TransferError::Shortage(shortage)),
            Some(Reply::Refused(cause) | Reply::Later(cause)) => Err(TransferError::Rejected(cause)),
            Some(Reply::NoCopy) => Err(TransferError::Rejected("its replica is not open".to_owned())),
            _ => Err(TransferError::Rejected("unexpected reply from the receiving node".to_owned())),
        }
    }

    fn send_on(&self, class: Class, to: MemberId, mut frame: Vec<u8>) {
        if let Some(node) = self.numbers.node_of(to) {
            let own = MemberId(self.own.load(Ordering::Relaxed));
            // Only a member that joined earlier can have missed this node's admission.
            if self.group == GroupId::MAIN
                && to < own
                && let Some(introduction) = self.peers.introductions.record_sent(to)
            {
                self.peers.links().send(node, class, introduction);
            }
            append_trailer(&mut frame, own, self.group);
            // Raft retransmits lost messages.
            self.peers.links().send(node, class, frame);
        }
    }
}

/// Marks a frame as a Raft message from a member of a group.
fn append_trailer(frame: &mut Vec<u8>, member: MemberId, group: GroupId) {
    frame.extend_from_slice(&member.0.to_le_bytes());
    frame.extend_from_slice(&group.0.to_le_bytes());
    frame.push(CONSENSUS);
}

impl mnemon_replica::Links for GroupLinks {
    fn group(&self) -> GroupId {
        self.group
    }

    fn format_level(&self) -> Option<FormatLevel> {
        self.main_status.as_ref().map(|status| status.borrow().level)
    }

    fn send(&self, to: MemberId, frame: Vec<u8>) {
        self.send_on(class_of(self.group), to, frame);
    }

    fn send_urgent(&self, to: MemberId, frame: Vec<u8>) {
        self.send_on(Class::Urgent, to, frame);
    }

    fn send_for_reader(&self, to: MemberId, frame: Vec<u8>) {
        let class = class_of(self.group);
        let is_clear = self.numbers.node_of(to).is_some_and(|node| self.peers.links().is_clear(node, class));
        self.send_on(if is_clear { class } else { Class::Urgent }, to, frame);
    }

    fn runtime(&self) -> Option<Handle> {
        self.peers.links().worker(self.group.slot().0).cloned()
    }

    fn has_caught_up(
        &self,
        member: MemberId,
        within: Duration,
    ) -> Pin<Box<dyn Future<Output = bool> + Send>> {
        let (links, node, group) = (self.peers.links().clone(), self.numbers.node_of(member), self.group);
        Box::pin(async move {
            let Some(node) = node else { return false };
            let reply = links.call(node, encode(&Request::CatchUp { group }), within).await;
            reply.is_ok_and(|reply| matches!(decode(&reply), Some(Reply::Taken)))
        })
    }

    fn log_memory(&self) -> Arc<LogMemory> {
        self.peers.log_memory.clone()
    }

    fn offer_snapshot(&self, to: MemberId, offer: SnapshotOffer) -> Result<(), TransferError> {
        self.transfer(to, &Request::SnapshotOffer { group: self.group, offer })
    }

    fn send_part(&self, to: MemberId, part: Vec<u8>) -> Result<(), TransferError> {
        self.transfer(to, &Request::Part { group: self.group, part })
    }

    fn unreachable_ms(&self, member: MemberId) -> Option<u64> {
        // Report a removed member as unreachable, so that callers do not wait for it.
        let Some(node) = self.numbers.node_of(member) else { return Some(0) };
        let absence = self.peers.absence(node)?;
        Some(u64::try_from(absence.since.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    fn describe_damage(&self) -> Option<String> {
        self.peers.damage.describe(self.group)
    }

    fn may_take_part(&self) -> bool {
        self.peers.unconfirmed_log.lock().is_none()
    }

    fn may_vote(&self, member: &Member) -> bool {
        if !self.peers.may(NodeId(member.node), Duty::Votes) {
            return false;
        }
        // An outdated placement only delays a promotion, because no replica changes from disk to RAM.
        self.placement.as_ref().is_none_or(|groups| {
            groups.borrow().get(&self.group).is_some_and(|placed| placed.storage.may_vote(member.node))
        })
    }

    fn run_calls(&self, leader: &dyn Leader, calls: &[&[u8]]) -> Option<Ran> {
        self.peers.clients.get()?.upgrade()?.run_calls(leader, calls)
    }

    fn members_changed(&self, members: &[Member]) {
        let own = self.peers.own();
        let others: BTreeMap<MemberId, NodeId> = members
            .iter()
            .map(|member| (member.number, NodeId(member.node)))
            .filter(|(_, node)| *node != own)
            .collect();
        let before = self.numbers.replace(others.clone());
        // Every member of another group is also in the main group, so only the main group updates the peers.
        if self.group == GroupId::MAIN {
            self.peers.follow_members(
                members,
                before.values().filter(|node| !others.values().any(|known| known == *node)),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        let mut frame = b"frame".to_vec();
        append_trailer(&mut frame, MemberId(2), GroupId(3));
        mnemon_testkit::formats::pin_bytes("raft_trailer", &frame);
    }
}
