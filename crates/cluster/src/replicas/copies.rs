//! This node's replicas of the Raft groups, by group number.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use mnemon_disc::volume;
use mnemon_links::NodeId;
use mnemon_replica::Member;
use mnemon_store::GroupId;
use parking_lot::RwLock;

use super::refetching::FailedReplicas;
use crate::health::statistics::ReplicaTotals;
use crate::network::group_links::GroupCopy;
use crate::settings::GROUPS_DIRECTORY;

/// The subdirectory of the cluster directory whose existence records that this node has requested its removal.
const LEAVING: &str = "leaving";

const RUNNING: &str = "running";

/// This node's replicas of all groups, including the main group.
pub(crate) struct Copies {
    /// The parent directory of all groups other than the main group.
    place: PathBuf,
    copies: RwLock<BTreeMap<GroupId, GroupCopy>>,
    /// The disk groups whose replica could not be opened at the last attempt.
    pub(crate) unreadable: RwLock<BTreeSet<GroupId>>,
    /// The disk groups whose directory is empty because this node has not joined them yet.
    pub(crate) joining: RwLock<BTreeSet<GroupId>>,
    /// Incremented before a group's directory is deleted. It starts at a random value, so a restart changes it too.
    pub(crate) deletions: AtomicU64,
    pub(crate) failed: FailedReplicas,
    /// The counters of the replicas that were removed. Changed only under the write lock of `copies`.
    removed: RwLock<ReplicaTotals>,
    is_closed: AtomicBool,
}

impl Copies {
    /// Creates an empty set for the given cluster directory.
    pub(crate) fn new(cluster: &Path) -> Self {
        let place = cluster.join(GROUPS_DIRECTORY);
        Self {
            place,
            copies: RwLock::default(),
            unreadable: RwLock::default(),
            joining: RwLock::default(),
            deletions: AtomicU64::new(RandomState::new().hash_one(())),
            failed: FailedReplicas::default(),
            removed: RwLock::default(),
            is_closed: AtomicBool::new(false),
        }
    }

    pub(crate) fn directory(&self, group: GroupId) -> PathBuf {
        self.place.join(group.to_string())
    }

    /// The directory in which a RAM learner receives snapshots. It is never opened again after a restart.
    pub(super) fn learner_directory(&self, group: GroupId) -> PathBuf {
        self.place.join(format!("{group}.ram"))
    }

    /// The path of the marker that records this node's request to leave. The removal may still be committed
    /// after the leave command has failed or the node has restarted.
    pub(crate) fn leave_marker(&self) -> PathBuf {
        self.place.with_file_name(LEAVING)
    }

    /// The path of the marker that exists from this node's start until the others have confirmed its eventual writes.
    pub(super) fn running_marker(&self) -> PathBuf {
        self.place.with_file_name(RUNNING)
    }

    /// The groups that have a directory. Blocks.
    pub(super) fn stored_groups(&self) -> BTreeSet<GroupId> {
        let names = volume::current().list(&self.place).unwrap_or_default();
        names.iter().filter_map(|name| name.trim_end_matches(".ram").parse().ok()).map(GroupId).collect()
    }

    /// Whether this node stores data for a group, even if the replica is not open.
    pub(crate) fn has_directory(&self, group: GroupId) -> bool {
        volume::current().exists(&self.directory(group))
    }

    /// Returns a token that proves that this node has no rows of a disk group, or `None` if it may have some,
    /// even in a closed replica. If two calls return the same token, the node had no rows at any time between
    /// them. A damaged replica that an operator has given up has no rows.
    pub(crate) fn absence(&self, group: GroupId) -> Option<u64> {
        let is_empty = self.joining.read().contains(&group)
            || self.failed.is_given_up(group) && self.failed.damaged().contains_key(&group)
            || self.get(group).is_some_and(|copy| copy.member.awaits_first_snapshot())
            || group != GroupId::MAIN && self.get(group).is_none() && !self.has_directory(group);
        is_empty.then(|| self.deletions.load(Ordering::SeqCst))
    }

    pub(crate) fn get(&self, group: GroupId) -> Option<GroupCopy> {
        self.copies.read().get(&group).cloned()
    }

    /// The members of the cluster; none while this node is joining.
    pub(crate) fn members(&self) -> Vec<Member> {
        let main = self.get(GroupId::MAIN);
        main.map(|main| main.member.status().borrow().members.clone()).unwrap_or_default()
    }

    /// The IDs of the named nodes. Non-members are skipped.
    pub(crate) fn nodes_named(&self, names: &[impl AsRef<str>]) -> Vec<NodeId> {
        names.iter().filter_map(|name| self.node_named(name.as_ref())).collect()
    }

    pub(crate) fn node_named(&self, name: &str) -> Option<NodeId> {
        let status = self.get(GroupId::MAIN)?.member.status();
        status.borrow().members.iter().find(|member| member.name == name).map(|member| NodeId(member.node))
    }

    /// The names of the given nodes. Non-members are skipped.
    pub(crate) fn names_of(&self, nodes: &[u128]) -> Vec<String> {
        let members = self.members();
        let name = |node: &u128| members.iter().find(|member| member.node == *node).map(|of| of.name.clone());
        nodes.iter().filter_map(name).collect()
    }

    pub(crate) fn all(&self) -> Vec<GroupCopy> {
        self.copies.read().values().cloned().collect()
    }

    /// Adds a replica. Returns `false` if the node is stopping.
    pub(crate) fn insert(&self, copy: GroupCopy) -> bool {
        let mut copies = self.copies.write();
        let is_open = !self.are_closed();
        if is_open {
            copies.insert(copy.links.group(), copy).inspect(|old| self.removed.write().add(&old.member));
        }
        is_open
    }

    pub(crate) fn remove(&self, group: GroupId) {
        self.copies.write().remove(&group).inspect(|old| self.removed.write().add(&old.member));
    }

    /// The counters of all current and former replicas.
    pub(crate) fn totals(&self) -> ReplicaTotals {
        let copies = self.copies.read();
        let mut totals = self.removed.read().clone();
        copies.values().for_each(|copy| totals.add(&copy.member));
        totals
    }

    pub(crate) fn are_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Removes and returns all replicas for the caller to close. Later inserts are refused.
    pub(crate) fn close(&self) -> Vec<GroupCopy> {
        let mut copies = self.copies.write();
        self.is_closed.store(true, Ordering::SeqCst);
        std::mem::take(&mut *copies).into_values().collect()
    }
}

/// Closes all replicas, the main group last. Blocks.
pub(crate) fn close_all(copies: &Copies) {
    let mut copies = copies.close();
    copies.sort_by_key(|copy| copy.links.group() == GroupId::MAIN);
    copies.iter().for_each(|copy| copy.member.close());
}
