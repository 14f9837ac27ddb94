//! Replaces a replica of a disk group that is damaged or outdated, or that has failed while running.
//!
//! Invariants: the files are moved aside only after the group has committed the removal of their member, which proves
//! that it has a quorum without them. The node then joins the group under a new member ID. It does so at most once
//! per group and run, so that a failing disk does not fill up with old copies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use mnemon_disc::volume;
use mnemon_links::NodeId;
use mnemon_replica::{GroupError, KnownDamage, Placed};
use mnemon_store::GroupId;
use parking_lot::Mutex;

use super::copies::Copies;
use super::groups::GroupController;
use crate::health::damage::KeptFiles;
use crate::membership::joining::{ANSWER_WITHIN, blocking, unless_damaged};
use crate::network::wire::{Reply, Request, decode, encode};

/// The disk groups whose local replica has failed.
#[derive(Default)]
pub(crate) struct FailedReplicas {
    /// Groups whose directory is unusable.
    unusable: Mutex<BTreeSet<GroupId>>,
    /// The groups with a damaged file, each with a description. They are not opened again.
    damaged: Mutex<BTreeMap<GroupId, String>>,
    /// For each group that is about to be opened again, the tables that its last run has found damaged.
    pub(super) skipped: Mutex<BTreeMap<GroupId, KnownDamage>>,
    /// Groups that an operator allows to continue without their damaged replicas, until they have a leader.
    given_up: Mutex<BTreeSet<GroupId>>,
    /// Groups whose directory has been moved aside since the node started.
    replaced: Mutex<BTreeSet<GroupId>>,
    /// Groups whose replica could not be opened for lack of disk space.
    pub(crate) without_space: Mutex<BTreeSet<GroupId>>,
}

impl FailedReplicas {
    pub(crate) fn forget(&self, group: GroupId) {
        self.unusable.lock().remove(&group);
        self.damaged.lock().remove(&group);
        self.skipped.lock().remove(&group);
        self.given_up.lock().remove(&group);
        self.replaced.lock().remove(&group);
        self.without_space.lock().remove(&group);
    }

    pub(crate) fn damaged(&self) -> BTreeMap<GroupId, String> {
        self.damaged.lock().clone()
    }

    pub(crate) fn give_up(&self, group: GroupId) {
        self.given_up.lock().insert(group);
    }

    pub(crate) fn is_given_up(&self, group: GroupId) -> bool {
        self.given_up.lock().contains(&group)
    }
}

fn record_damage(copies: &Copies, group: GroupId, cause: &str) {
    let cause = format!("in {}, {cause}", copies.directory(group).display());
    copies.failed.unusable.lock().insert(group);
    if copies.failed.damaged.lock().insert(group, cause.clone()).is_none() {
        tracing::error!(group = group.0, cause, "this node's replica of a group is damaged");
    }
}

impl GroupController {
    /// Runs a blocking step of opening a replica, and records whether it has found damage.
    pub(super) async fn open_step<T: Send + 'static>(
        &self,
        group: GroupId,
        step: impl FnOnce() -> Result<T, GroupError> + Send + 'static,
    ) -> Result<T, String> {
        let copies = self.copies.clone();
        let step = move || {
            step().inspect_err(|cause| {
                copies.failed.without_space.lock().extend(cause.is_disc_full().then_some(group))
            })
        };
        unless_damaged(step).await?.inspect_err(|cause| record_damage(&self.copies, group, cause))
    }

    /// Gives up a failed replica if the group has a leader elsewhere. Returns whether it did, or is damaged and has to
    /// wait for that.
    pub(super) async fn discard_if_failed(&self, group: GroupId, placed: &Placed) -> Result<bool, String> {
        let (failed, copy) = (&self.copies.failed, self.copies.get(group));
        if let Some(copy) = &copy
            && let Some(tables) = copy.member.tables_to_skip()
        {
            // There is no other replica, so the next step opens this one again for its intact tables.
            failed.skipped.lock().insert(group, tables);
            return self.close(copy).await.map(|()| true);
        }
        if copy.as_ref().is_some_and(|copy| matches!(copy.member.closed(), Some(Some(_)))) {
            // Route this node's clients to the other replicas without waiting for the removal.
            self.catalog.leave_group(group, true);
            failed.unusable.lock().insert(group);
        }
        if let Some(cause) = copy.as_ref().and_then(|copy| copy.member.damage()) {
            record_damage(&self.copies, group, &cause);
        }
        if copy.as_ref().is_some_and(|copy| copy.member.closed().is_none() && copy.member.leader().is_some())
        {
            failed.given_up.lock().remove(&group);
        }
        let is_due = failed.unusable.lock().contains(&group) && !failed.replaced.lock().contains(&group);
        if !is_due || !self.request_own_removal(group, placed).await {
            return Ok(failed.damaged.lock().contains_key(&group));
        }
        self.copies.deletions.fetch_add(1, Ordering::SeqCst);
        if let Some(copy) = &copy {
            self.close(copy).await?;
        }
        let path = self.copies.directory(group);
        debug_assert!(self.copies.get(group).is_none(), "the files of a running replica are moved");
        debug_assert!(!failed.replaced.lock().contains(&group), "group {group} is replaced twice in one run");
        let kept_in = blocking(move || Ok(volume::move_aside(&path)?)).await?;
        let damage = failed.damaged().remove(&group);
        failed.forget(group);
        failed.replaced.lock().insert(group);
        self.copies.unreadable.write().remove(&group);
        tracing::warn!(
            group = group.0,
            kept_in = %kept_in.display(),
            "this node's replica of a group is damaged, outdated or has failed; it was moved aside, and the node \
             copies the tables again as a new member"
        );
        if let Some(cause) = damage {
            let kept = Some(KeptFiles::Directory(kept_in));
            self.peers.damage.record_replacement((group, cause), kept);
        }
        Ok(true)
    }

    /// Asks the other assigned nodes to remove this node's member. Returns whether the group has confirmed that.
    pub(super) async fn request_own_removal(&self, group: GroupId, placed: &Placed) -> bool {
        for &node in &placed.nodes {
            let node = NodeId(node);
            if node == self.peers.own() || !self.peers.can_reach(node) {
                continue;
            }
            let request = encode(&Request::RemoveSender { group });
            let reply = self.peers.links().call(node, request, ANSWER_WITHIN).await;
            if reply.is_ok_and(|reply| matches!(decode(&reply), Some(Reply::Gone))) {
                return true;
            }
        }
        false
    }
}
