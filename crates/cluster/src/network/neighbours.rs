//! Chooses the connections that a node keeps in a large cluster, so that its traffic does not grow with the
//! cluster size.
//!
//! A node always stays connected to the nodes that share its tables. It also keeps six neighbours on a ring
//! of all nodes: the adjacent nodes and some more distant ones, so that gossip reaches every node in a few
//! hops. Other connections are opened on demand.

use std::collections::BTreeSet;

use mnemon_links::NodeId;
use mnemon_replica::MemberId;
use mnemon_store::GroupId;

use super::group_links::GroupCopy;
use super::peers::Peers;

/// The cluster size at which nodes stop forming a full mesh.
const FULL_MESH_LIMIT: usize = 10;

/// The neighbours of a node among all nodes.
fn neighbours(own: NodeId, nodes: impl Iterator<Item = NodeId>) -> BTreeSet<NodeId> {
    let ring: Vec<NodeId> = nodes.chain([own]).collect::<BTreeSet<_>>().into_iter().collect();
    let (count, place) = (ring.len(), ring.partition_point(|node| *node < own));
    // With strides 1, `near` and `near` squared, any node is reached in about `near` hops of each stride.
    let near = (1..=count).take_while(|near| near.pow(3) <= count).last().unwrap_or(1);
    let steps = [1, near, near * near].map(|step| step % count);
    let both_ways = steps.iter().flat_map(|step| [place + step, place + count - step]);
    both_ways.map(|place| ring[place % count]).filter(|node| *node != own).collect()
}

impl Peers {
    /// The nodes to stay connected to, or `None` for all nodes.
    pub(crate) fn partners(&self, copies: &[GroupCopy]) -> Option<BTreeSet<NodeId>> {
        let members = self.members.all();
        if members.len() + 1 < FULL_MESH_LIMIT {
            return None;
        }
        let mut partners = neighbours(self.own(), members.into_values());
        for copy in copies {
            let voters = copy.member.status().borrow().voters.clone();
            // The main group contains every node, so only its voters connect, to detect each other's
            // failures.
            let is_everywhere = copy.links.group() == GroupId::MAIN;
            let is_partner = |number: &MemberId| !is_everywhere || voters.contains(number);
            if is_partner(&copy.member.membership().member) {
                let others = copy.links.numbers().all().into_iter();
                partners.extend(others.filter(|(number, _)| is_partner(number)).map(|(_, node)| node));
            }
        }
        Some(partners)
    }
}

#[cfg(test)]
mod tests;
