//! Tracks each node's Redis Cluster port, so that any node can redirect clients to the others.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use mnemon_links::NodeId;
use mnemon_replica::Member;
use mnemon_resp::{ClusterMap, ClusterNode, Topology};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::peers::Peers;
use super::placer::ClusterTables;
use super::service::{Reply, Request, decode, encode};

/// How often the other nodes are polled. A node may restart with a different port.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The ports of this node and of the others.
#[derive(Default)]
pub(super) struct ClientPorts {
    pub(super) own: OnceLock<u16>,
    others: Mutex<HashMap<NodeId, u16>>,
}

/// Polls the other nodes for their ports, if this node serves Redis Cluster clients.
pub(super) async fn follow(peers: Weak<Peers>) {
    loop {
        let Some(peers) = peers.upgrade() else { return };
        let nodes = peers.members.all().into_values().filter(|node| *node != peers.own());
        for node in nodes.filter(|node| peers.client_ports.own.get().is_some() && peers.can_reach(*node)) {
            let asked = peers.links().call(node, encode(&Request::ClientPort), ANSWER_WITHIN).await;
            if let Some(Reply::ClientPort(port)) = asked.ok().as_deref().and_then(decode) {
                let mut others = peers.client_ports.others.lock();
                match port {
                    Some(port) => others.insert(node, port),
                    None => others.remove(&node),
                };
            }
        }
        peers.client_ports.others.lock().retain(|node, _| peers.members.number_of(*node).is_some());
        drop(peers);
        sleep(POLL_INTERVAL).await;
    }
}

/// Describes a member to clients, which reach it at the same host as other nodes.
pub(super) fn client_address(member: &Member, port: u16, own: NodeId) -> ClusterNode {
    let host =
        member.address.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']).to_owned();
    ClusterNode {
        id: format!("{:032x}00000000", member.node),
        host,
        port,
        is_this: NodeId(member.node) == own,
    }
}

impl Topology for ClusterTables {
    fn map(&self, tables: &[String]) -> ClusterMap {
        let peers: &Arc<Peers> = &self.controller.peers;
        let (own, others) = (peers.own(), peers.client_ports.others.lock().clone());
        let port = |node: NodeId| {
            if node == own { peers.client_ports.own.get().copied() } else { others.get(&node).copied() }
        };
        let shown = |member: &Member| {
            let node = NodeId(member.node);
            let port = port(node).filter(|_| peers.can_reach(node))?;
            Some((member.node, client_address(member, port, own)))
        };
        let (numbers, nodes): (Vec<u128>, Vec<ClusterNode>) =
            self.controller.copies.members().iter().filter_map(shown).unzip();
        let mut firsts = vec![0_usize; nodes.len()];
        let holders = |table: &String| {
            let group = self.controller.catalog.directory().group_of(table);
            let holders = group.and_then(|group| self.controller.nodes_of(group));
            let place = |node: &u128| numbers.iter().position(|known| known == node);
            let mut holders: Vec<usize> = holders.unwrap_or_default().iter().filter_map(place).collect();
            // Clients use the first holder, so spread that position evenly over the nodes.
            holders.sort_by_key(|place| firsts[*place]);
            holders.first().into_iter().for_each(|place| firsts[*place] += 1);
            holders
        };
        ClusterMap { nodes, holders: tables.iter().map(holders).collect() }
    }
}
