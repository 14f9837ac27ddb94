//! Finds the nodes that Sentinel clients can use. It polls them, because links detect silence too late for a failover.

use std::sync::Weak;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_links::NodeId;
use mnemon_store::GroupId;
use tokio::time::timeout;

use super::Services;
use super::client_ports::client_address;
use crate::front_ends::SentinelNodes;
use crate::network::wire::{Reply, Request, decode, encode};
use crate::placement::allocator::ClusterTables;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// Updates the RESP server's view until the node stops.
pub(crate) async fn watch(tables: Weak<ClusterTables>) {
    while let Some(tables) = tables.upgrade() {
        let nodes = look(&tables).await;
        if let Some(server) = tables.controller.services.clients() {
            server.set_sentinel_nodes(nodes);
        }
        drop(tables);
        mnemon_platform::next_round(POLL_INTERVAL).await;
    }
}

async fn look(tables: &ClusterTables) -> SentinelNodes {
    let (controller, members) = (&tables.controller, tables.controller.copies.members());
    let asking = join_all(members.iter().map(|member| ask(&controller.services, NodeId(member.node))));
    let (replies, read) =
        tokio::join!(asking, timeout(ANSWER_WITHIN, controller.catalog.router().catch_up_on_tables()));
    // A read also fails during an election, and the voters may be a minority of the members.
    let is_cut_off = !matches!(read, Ok(Ok(()))) && replies.iter().flatten().count() * 2 <= members.len();
    let (running, absent): (Vec<_>, Vec<_>) = members
        .iter()
        .zip(replies)
        .partition(|(member, reply)| reply.is_some() && !controller.peers.is_stopping(NodeId(member.node)));
    let running = running.into_iter().filter_map(|(member, reply)| {
        let Reply::SentinelReport(Some((port, report))) = reply? else { return None };
        Some((client_address(member, port, controller.peers.own()), report.into_vec()))
    });
    let absent = absent.into_iter().map(|(member, _)| member.node).collect();
    let leader = controller.copies.get(GroupId::MAIN).and_then(|main| main.member.leader());
    let leader = members.iter().find(|member| Some(member.number) == leader).map(|member| member.node);
    SentinelNodes { running: running.collect(), absent, leader, is_cut_off }
}

async fn ask(services: &Services, node: NodeId) -> Option<Reply> {
    if node == services.peers.own() {
        return Some(answer(services));
    }
    decode(&services.peers.links().call(node, encode(&Request::SentinelReport), ANSWER_WITHIN).await.ok()?)
}

/// Replies to [`Request::SentinelReport`] .
pub(crate) fn answer(services: &Services) -> Reply {
    let report = services.clients().and_then(|server| server.sentinel_report());
    Reply::SentinelReport(report.map(|(port, report)| (port, report.into())))
}
