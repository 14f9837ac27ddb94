//! Tracks each node's Redis Cluster port, so that any node can redirect clients to the others.

use std::collections::HashMap;
use std::sync::Weak;
use std::time::Duration;

use mnemon_links::NodeId;
use mnemon_replica::Member;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::Services;
use crate::front_ends::ClientAddress;
use crate::health::status::ClusterStatus;
use crate::network::wire::{Reply, Request, decode, encode};

/// How often the other nodes are polled. A node may restart with a different port.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The ports of the other nodes.
pub(super) type ClientPorts = Mutex<HashMap<NodeId, u16>>;

/// Polls the other nodes for their ports.
pub(crate) async fn follow(services: Weak<Services>) {
    loop {
        let Some(services) = services.upgrade() else { return };
        let peers = &services.peers;
        let nodes = peers.members.all().into_values().filter(|node| *node != peers.own());
        for node in nodes.filter(|node| peers.can_reach(*node)) {
            let asked = peers.links().call(node, encode(&Request::ClientPort), ANSWER_WITHIN).await;
            if let Some(Reply::ClientPort(port)) = asked.ok().as_deref().and_then(decode) {
                let mut others = services.client_ports.lock();
                match port {
                    Some(port) => others.insert(node, port),
                    None => others.remove(&node),
                };
            }
        }
        services.client_ports.lock().retain(|node, _| peers.members.number_of(*node).is_some());
        drop(services);
        sleep(POLL_INTERVAL).await;
    }
}

/// Describes a member to clients, which reach it at the same host as other nodes.
pub(super) fn client_address(member: &Member, port: u16, own: NodeId) -> ClientAddress {
    let host =
        member.address.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']).to_owned();
    ClientAddress { node: member.node, host, port, is_this: NodeId(member.node) == own }
}

impl ClusterStatus {
    /// The reachable nodes that serve Redis Cluster clients, and for each table the positions of those that have it.
    pub fn client_map(&self, tables: &[String]) -> (Vec<ClientAddress>, Vec<Vec<usize>>) {
        let (peers, services) = (&self.peers, &self.controller.services);
        let (own, others) = (peers.own(), services.client_ports.lock().clone());
        let port = |node: NodeId| {
            if node == own { services.clients()?.cluster_port() } else { others.get(&node).copied() }
        };
        let shown = |member: &Member| {
            let node = NodeId(member.node);
            let port = port(node).filter(|_| peers.can_reach(node))?;
            Some((member.node, client_address(member, port, own)))
        };
        let (numbers, nodes): (Vec<u128>, Vec<ClientAddress>) =
            self.controller.copies.members().iter().filter_map(shown).unzip();
        let mut firsts = vec![0_usize; nodes.len()];
        let holders = |table: &String| {
            let group = self.controller.catalog.directory().group_of(table);
            let holders = group.and_then(|group| self.controller.nodes_of(group));
            let place = |node: &u128| numbers.iter().position(|known| known == node);
            let mut holders: Vec<usize> = holders.unwrap_or_default().iter().filter_map(place).collect();
            // Clients use the first holder. That is the leader, unless one group would then get all their requests.
            let leader = group.filter(|_| holders.len() < nodes.len()).and_then(|of| services.leaders.of(of));
            holders.sort_by_key(|place| (Some(numbers[*place]) != leader, firsts[*place]));
            holders.first().into_iter().for_each(|place| firsts[*place] += 1);
            holders
        };
        let holders = tables.iter().map(holders).collect();
        (nodes, holders)
    }
}
