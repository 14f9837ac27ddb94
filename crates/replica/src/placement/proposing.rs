//! Proposes changes of the placement to the main group.

use std::collections::BTreeMap;

use mnemon_control::AttemptId;
use mnemon_store::{GroupId, StoreError};
use tokio::sync::watch;

use super::{GroupChange, Placed};
use crate::entry::{Body, JobStep};
use crate::failover::Grant;
use crate::group_storage::{GroupStorage, ReplicaStorage};
use crate::log_position::LogPosition;
use crate::members::{Member, MemberId};
use crate::proposals::Answer;
use crate::raft_replica::{RaftReplica, ended};
use crate::registry::RegistryChange;

/// Whether a conditional change has had an effect.
pub(super) async fn is_applied(
    answer: impl Future<Output = Result<GroupId, StoreError>>,
) -> Result<bool, StoreError> {
    match answer.await {
        Ok(_) => Ok(true),
        Err(StoreError::Cancelled) => Ok(false),
        Err(cause) => Err(cause),
    }
}

impl RaftReplica {
    /// Watches the placement of the groups, by number. Only the main group has this state.
    #[must_use]
    pub fn groups(&self) -> watch::Receiver<BTreeMap<GroupId, Placed>> {
        self.shared.groups.subscribe()
    }

    /// Returns the number of the group on these nodes, creating it if necessary. See [`Placed`] for `copies`.
    /// Tests set `slots`, so that slots are reused after that many groups.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`, or `Exists` if there are too many groups.
    pub fn make_group(
        &self,
        nodes: Vec<u128>,
        copies: Option<u16>,
        storage: GroupStorage,
        slots: Option<u32>,
    ) -> impl Future<Output = Result<GroupId, StoreError>> + Send + use<> {
        self.propose_group_change(match storage {
            storage if let Some(slots) = slots => GroupChange::MakeWithin { nodes, copies, storage, slots },
            GroupStorage::Uniform(ReplicaStorage::Ram) => GroupChange::MakeInRam { nodes, copies },
            GroupStorage::Uniform(ReplicaStorage::Disc) => GroupChange::Make { nodes, copies },
            storage => GroupChange::MakeWithStorage { nodes, copies, storage },
        })
    }

    /// Records that a node's RAM replica was [saved](Self::save_to) to disk, which allows it to vote.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub fn replica_was_saved(
        &self,
        group: GroupId,
        node: u128,
    ) -> impl Future<Output = Result<GroupId, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::SavedToDisc { group, node })
    }

    /// Changes the registry of a RAM group. Returns `false` if the change was outdated and had no effect.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub fn change_registry(
        &self,
        group: GroupId,
        change: RegistryChange,
    ) -> impl Future<Output = Result<bool, StoreError>> + Send + use<> {
        is_applied(self.propose_group_change(GroupChange::Registry { group, change }))
    }

    /// Starts the recovery of a RAM group; see [`RegistryChange::Fence`]. Returns `false` if the group is no longer
    /// in `generation`, or is being recovered already.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub fn start_ram_recovery(
        &self,
        group: GroupId,
        generation: u64,
        last_member: MemberId,
    ) -> impl Future<Output = Result<bool, StoreError>> + Send + use<> {
        self.change_registry(group, RegistryChange::Fence { generation, last_member })
    }

    /// Chooses `survivor` to [recover](Self::recover) a disk group, and excludes the members `others`. Returns
    /// `false` if the group is no longer in `generation`, or another survivor has not been released yet.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub fn start_disc_generation(
        &self,
        group: GroupId,
        generation: u64,
        survivor: &Member,
        others: Vec<MemberId>,
    ) -> impl Future<Output = Result<bool, StoreError>> + Send + use<> {
        let (member, node) = (survivor.number, survivor.node);
        is_applied(self.propose_group_change(GroupChange::Generation {
            group,
            generation,
            member,
            node,
            others,
        }))
    }

    /// Records that a group was founded.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub fn group_was_founded(
        &self,
        group: GroupId,
    ) -> impl Future<Output = Result<GroupId, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::Founded(group))
    }

    /// Requests a [`Grant`]. Returns `false` if its member may lack acknowledged writes.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub async fn request_grant(&self, group: GroupId, grant: Grant) -> Result<bool, StoreError> {
        is_applied(self.propose_group_change(GroupChange::Grant { group, grant })).await
    }

    /// Releases a grant that its group has [outlived](Self::outlive).
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub async fn release_grant(
        &self,
        group: GroupId,
        grant: Grant,
        floor: LogPosition,
    ) -> Result<(), StoreError> {
        self.propose_group_change(GroupChange::ReleaseGrant { group, grant, floor }).await.map(drop)
    }

    /// Moves one replica of a group that is placed by count. Returns `false` if its placement no longer allows that.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub async fn substitute_node(&self, group: GroupId, from: u128, to: u128) -> Result<bool, StoreError> {
        is_applied(self.propose_group_change(GroupChange::Substitute { group, from, to })).await
    }

    /// Reassigns the groups of a leaving node. Groups with explicitly named nodes get no replacement, and keep
    /// the node if it is their last one. The node can return to them.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group).
    pub fn vacate_node(
        &self,
        node: u128,
    ) -> impl Future<Output = Result<GroupId, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::Withdraw(node))
    }

    /// Reassigns the groups of a node that is no longer a member, as its removal from the cluster did.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group).
    pub fn vacate_removed_node(
        &self,
        node: u128,
    ) -> impl Future<Output = Result<GroupId, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::Vacate(node))
    }

    /// Adds a member to every group that [needs](Placed::needs) it. Has no effect if the node was removed.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group).
    pub fn reinstate_node(
        &self,
        node: u128,
    ) -> impl Future<Output = Result<GroupId, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::Reinstate(node))
    }

    /// Removes a node that has no replica of a group from the group's [sources](Placed::sources).
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub fn release_source(
        &self,
        group: GroupId,
        node: u128,
    ) -> impl Future<Output = Result<GroupId, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::ReleaseSource { group, node })
    }

    /// Moves a group to other nodes. Its tables stay available during the move.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`; `Exists` if these nodes already have another group.
    pub fn place_group(
        &self,
        group: GroupId,
        nodes: Vec<u128>,
        copies: Option<u16>,
    ) -> impl Future<Output = Result<GroupId, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::Place { group, nodes, copies })
    }

    /// Moves a group to other nodes, unless a table was added after log index `as_of`, at which the caller
    /// checked the group's tables.
    ///
    /// # Errors
    /// As `place_group`; `Cancelled` if any table has been created or reserved since, or the attempt has ended.
    pub fn place_group_as_of(
        &self,
        attempt: AttemptId,
        group: GroupId,
        nodes: Vec<u128>,
        copies: Option<u16>,
        as_of: u64,
    ) -> impl Future<Output = Result<GroupId, StoreError>> + Send + use<> {
        let change = GroupChange::Place { group, nodes, copies };
        self.propose_for_group(&Body::JobStep(attempt, JobStep::MoveGroup { change, as_of }))
    }

    fn propose_group_change(
        &self,
        change: GroupChange,
    ) -> impl Future<Output = Result<GroupId, StoreError>> + Send + use<> {
        self.propose_for_group(&Body::Group(change))
    }

    pub(super) fn propose_for_group(
        &self,
        body: &Body<'_>,
    ) -> impl Future<Output = Result<GroupId, StoreError>> + Send + use<> {
        let proposed = self.propose(self.applied(), body);
        async move {
            match proposed?.await {
                Ok(Answer::Group(answer)) => answer,
                Ok(Answer::Failed(cause)) => Err(cause),
                _ => Err(ended()),
            }
        }
    }
}
