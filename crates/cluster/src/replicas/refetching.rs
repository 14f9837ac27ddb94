//! Replaces a replica of a disk group that is damaged or outdated, or that has failed while running.
//!
//! Invariants: the files are moved aside only after the group has committed the removal of their member, which proves
//! that it has a quorum without them. The node then joins the group under a new member ID. It does so at most once
//! per group and run, so that a failing disk does not fill up with old copies.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use mnemon_disc::volume;
use mnemon_links::NodeId;
use mnemon_replica::{GroupError, Placed};
use parking_lot::Mutex;

use super::groups::GroupController;
use crate::membership::joining::{ANSWER_WITHIN, blocking};
use crate::network::wire::{Reply, Request, decode, encode};

/// The disk groups whose local replica has failed.
#[derive(Default)]
pub(crate) struct FailedReplicas {
    /// Groups whose directory is unusable.
    unusable: Mutex<BTreeSet<u32>>,
    /// Groups whose directory has been moved aside since the node started.
    replaced: Mutex<BTreeSet<u32>>,
    /// Groups whose replica could not be opened for lack of disk space.
    pub(crate) without_space: Mutex<BTreeSet<u32>>,
}

impl FailedReplicas {
    pub(crate) fn forget(&self, group: u32) {
        self.unusable.lock().remove(&group);
        self.replaced.lock().remove(&group);
        self.without_space.lock().remove(&group);
    }
}

impl GroupController {
    /// Runs a blocking step of opening a replica, and records whether it has found damage.
    pub(super) async fn open_step<T: Send + 'static>(
        &self,
        group: u32,
        step: impl FnOnce() -> Result<T, GroupError> + Send + 'static,
    ) -> Result<T, String> {
        let copies = self.copies.clone();
        blocking(move || {
            let result = step();
            if result.as_ref().is_err_and(GroupError::is_disc_full) {
                copies.failed.without_space.lock().insert(group);
            }
            if result.as_ref().is_err_and(GroupError::is_damage) {
                copies.failed.unusable.lock().insert(group);
            } else {
                copies.failed.unusable.lock().remove(&group);
            }
            result
        })
        .await
    }

    /// Gives up a failed replica if the group has a leader elsewhere. Returns whether it did.
    pub(super) async fn discard_if_failed(&self, group: u32, placed: &Placed) -> Result<bool, String> {
        let (failed, copy) = (&self.copies.failed, self.copies.get(group));
        if copy.as_ref().is_some_and(|copy| matches!(copy.member.closed(), Some(Some(_)))) {
            // Route this node's clients to the other replicas without waiting for the removal.
            self.catalog.leave_group(group, true);
            failed.unusable.lock().insert(group);
        }
        let is_due = failed.unusable.lock().contains(&group) && !failed.replaced.lock().contains(&group);
        if !is_due || !self.request_own_removal(group, placed).await {
            return Ok(false);
        }
        self.copies.deletions.fetch_add(1, Ordering::SeqCst);
        if let Some(copy) = &copy {
            self.close(copy).await?;
        }
        let path = self.copies.directory(group);
        let kept_in = blocking(move || Ok(volume::move_aside(&path)?)).await?;
        failed.replaced.lock().insert(group);
        failed.unusable.lock().remove(&group);
        self.copies.unreadable.write().remove(&group);
        tracing::warn!(
            group,
            kept_in = %kept_in.display(),
            "this node's replica of a group is damaged, outdated or has failed; it was moved aside, and the node \
             copies the tables again as a new member"
        );
        Ok(true)
    }

    /// Asks the other assigned nodes to remove this node's member. Returns whether the group has confirmed that.
    pub(super) async fn request_own_removal(&self, group: u32, placed: &Placed) -> bool {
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
