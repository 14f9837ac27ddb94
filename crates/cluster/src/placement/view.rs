//! Answers the table layer's queries about the cluster's nodes and groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mnemon_control::FormatLevel;
use mnemon_links::{NodeId, Reachability};
use mnemon_replica::{Placed, ReplicaStorage};
use mnemon_store::{GroupId, GroupSlot, StoreError};
use mnemon_table::schema::{Placement, Storage};
use mnemon_table::{ClusterView, Placing, Redundancy};

use super::allocator::ClusterTables;
use super::default_copies;
use super::node_choice::ALL_NODES;
use crate::membership::format_level;
use crate::network::node_state::Duty;

impl ClusterView for ClusterTables {
    fn has_placement(&self, group: GroupId, placement: &Placement) -> bool {
        let Some(placed) = self.placed().remove(&group) else { return false };
        let peers = &self.controller.peers;
        let loses_rows = peers.states.is_leaving() || placed.is_in_ram() && peers.is_stopping(peers.own());
        if placed.voting_nodes() == [peers.own().0] && loses_rows {
            return false;
        }
        match placement {
            // A node may return to this group, which would undo the new placement.
            _ if !placed.withdrawn.is_empty() => false,
            Placement::Mixed(wanted) => {
                BTreeMap::from_iter(self.storages(group)) == BTreeMap::from_iter(wanted.clone())
            }
            _ if placed.storage.is_mixed() => false,
            Placement::Nodes(wanted) => {
                let nodes = self.controller.copies.names_of(&placed.nodes);
                placed.copies.is_none() && BTreeSet::from_iter(&nodes) == BTreeSet::from_iter(wanted)
            }
            Placement::Count(count) => placed.copies == Some(*count),
            Placement::All => placed.copies == Some(ALL_NODES),
            _ => false,
        }
    }

    fn replica(&self, group: GroupId) -> Option<Arc<dyn mnemon_store::Group>> {
        let replica = self.controller.copies.get(group)?.member;
        (replica.applied() > 0).then_some(replica)
    }

    fn groups_here(&self) -> Vec<GroupId> {
        self.controller.copies.all().iter().map(|copy| copy.links.group()).collect()
    }

    fn group_in_slot(&self, slot: GroupSlot) -> Option<GroupId> {
        self.controller.copies.get(GroupId::MAIN)?.member.group_in_slot(slot)
    }

    fn is_stopping(&self, group: GroupId) -> bool {
        self.controller.is_stopping(group)
    }

    fn redundancy(&self, group: GroupId) -> Option<Redundancy> {
        let main = self.controller.copies.get(GroupId::MAIN)?;
        if group == GroupId::MAIN {
            return Some(Redundancy {
                is_on_disc: true,
                has_nodes: true,
                copies: main.member.status().borrow().members.len(),
            });
        }
        let of = |placed: &Placed| Redundancy {
            is_on_disc: !placed.is_in_ram(),
            has_nodes: !placed.nodes.is_empty(),
            copies: placed.voting_nodes().len(),
        };
        Some(main.member.groups().borrow().get(&group).map(of).unwrap_or_default())
    }

    fn damaged_groups(&self) -> BTreeMap<GroupId, String> {
        let mut groups = self.controller.peers.damage.blocked_groups();
        // A running replica of the main group explains its own timeouts.
        groups.retain(|group, _| {
            *group != GroupId::MAIN || self.controller.copies.get(GroupId::MAIN).is_none()
        });
        groups
    }

    fn format_level(&self) -> FormatLevel {
        self.controller
            .copies
            .get(GroupId::MAIN)
            .map(|main| main.member.status().borrow().level)
            .unwrap_or_default()
    }

    fn require_level(&self, level: FormatLevel) -> Placing<()> {
        let (peers, main) = (self.controller.peers.clone(), self.controller.copies.get(GroupId::MAIN));
        Box::pin(async move {
            format_level::require(&peers, &main.ok_or(StoreError::Closed)?.member, level).await
        })
    }

    fn default_copies(&self) -> Placement {
        let stored =
            self.controller.copies.get(GroupId::MAIN).and_then(|main| default_copies::stored(&main.member));
        // Earlier versions have followed each node's own setting.
        stored.or_else(|| self.controller.default_copies.clone()).unwrap_or(Placement::Local)
    }

    fn all_nodes(&self) -> Vec<String> {
        self.members().into_iter().map(|member| member.name).collect()
    }

    fn node_ids(&self) -> Vec<(String, u128)> {
        self.members().into_iter().map(|member| (member.name, member.node)).collect()
    }

    fn cluster_id(&self) -> Option<u128> {
        Some(self.controller.copies.get(GroupId::MAIN)?.member.membership().cluster)
    }

    fn own_name(&self) -> String {
        let own = self.controller.peers.own().0;
        let member = self.members().into_iter().find(|member| member.node == own);
        member.map(|member| member.name).unwrap_or_default()
    }

    fn nodes_up(&self) -> Vec<String> {
        let mut members = self.members();
        let peers = &self.controller.peers;
        members.retain(|member| peers.can_reach(NodeId(member.node)));
        let (fit, unfit): (Vec<_>, Vec<_>) =
            members.into_iter().partition(|member| peers.may(NodeId(member.node), Duty::Leadership));
        let up = if fit.is_empty() { unfit } else { fit };
        up.into_iter().map(|member| member.name).collect()
    }

    fn has_peer_stopped(&self, node: u128) -> bool {
        let (peers, node) = (&self.controller.peers, NodeId(node));
        match peers.links().reachability_of(node) {
            Some(Reachability::Stopped) => true,
            Some(Reachability::Unused) => peers.absence(node).is_some_and(|absence| absence.is_stopped()),
            _ => false,
        }
    }

    fn nodes(&self, group: GroupId) -> Vec<String> {
        self.controller.copies.names_of(&self.controller.nodes_of(group).unwrap_or_default())
    }

    fn storages(&self, group: GroupId) -> Vec<(String, Storage)> {
        let Placed { nodes, storage, .. } = self.placed().remove(&group).unwrap_or_default();
        let replica = |node: u128| {
            let storage = match storage.on(node)? {
                ReplicaStorage::Ram => Storage::Ram,
                ReplicaStorage::Disc => Storage::Disc,
                ReplicaStorage::DiscOnly => Storage::DiscOnly,
            };
            Some((self.controller.copies.names_of(&[node]).pop()?, storage))
        };
        nodes.into_iter().filter_map(replica).collect()
    }

    fn is_to_be_here(&self, group: GroupId) -> bool {
        // While an eventual partition is loading here, requests go to its other replicas.
        let own = self.controller.peers.own().0;
        self.controller.catalog.directory().eventual_partition(group).is_none()
            && self.controller.nodes_of(group).is_some_and(|nodes| nodes.contains(&own))
    }
}
