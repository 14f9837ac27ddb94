//! Finds the nodes that Sentinel clients can use. It polls them, because links detect silence too late for a failover.

use std::sync::Weak;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_links::NodeId;
use tokio::time::{sleep, timeout};

use super::Services;
use super::client_ports::client_address;
use crate::front_ends::ClientAddress;
use crate::network::wire::{Reply, Request, decode, encode};
use crate::placement::allocator::ClusterTables;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// Updates the RESP server's view until the node stops.
pub(crate) async fn watch(tables: Weak<ClusterTables>) {
    while let Some(tables) = tables.upgrade() {
        let (nodes, is_cut_off) = look(&tables).await;
        if let Some(server) = tables.controller.services.clients() {
            server.set_sentinel_nodes(nodes, is_cut_off);
        }
        drop(tables);
        sleep(POLL_INTERVAL).await;
    }
}

async fn look(tables: &ClusterTables) -> (Vec<ClientAddress>, bool) {
    let (peers, members) = (&tables.controller.peers, tables.controller.copies.members());
    let asking = join_all(members.iter().map(|member| ask(&tables.controller.services, NodeId(member.node))));
    let (replies, read) =
        tokio::join!(asking, timeout(ANSWER_WITHIN, tables.controller.catalog.router().catch_up_on_tables()));
    // A read also fails during an election, and the voters may be a minority of the members.
    let is_cut_off = !matches!(read, Ok(Ok(()))) && replies.iter().flatten().count() * 2 <= members.len();
    let nodes = members.iter().zip(replies).filter_map(|(member, reply)| match reply? {
        Reply::ClientPort(port) => Some(client_address(member, port?, peers.own())),
        _ => None,
    });
    (nodes.collect(), is_cut_off)
}

async fn ask(services: &Services, node: NodeId) -> Option<Reply> {
    let peers = &services.peers;
    if node == peers.own() {
        return Some(Reply::ClientPort(services.clients().and_then(|server| server.sentinel_port())));
    }
    decode(&peers.links().call(node, encode(&Request::SentinelPort), ANSWER_WITHIN).await.ok()?)
}
