//! Finds the nodes that Sentinel clients can use. It polls them, because links detect silence too late for a failover.

use std::sync::Weak;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_links::NodeId;
use mnemon_resp::SentinelView;
use tokio::time::{sleep, timeout};

use super::client_ports::client_address;
use super::peers::Peers;
use super::placer::ClusterTables;
use super::service::{Reply, Request, decode, encode};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn port(peers: &Peers) -> Option<u16> {
    peers.clients.get()?.upgrade()?.sentinel_port()
}

/// Updates the RESP server's view until the node stops.
pub(super) async fn watch(tables: Weak<ClusterTables>) {
    while let Some(tables) = tables.upgrade() {
        let view = look(&tables).await;
        if let Some(host) = tables.controller.peers.clients.get().and_then(Weak::upgrade) {
            host.set_sentinel_view(&view);
        }
        drop(tables);
        sleep(POLL_INTERVAL).await;
    }
}

async fn look(tables: &ClusterTables) -> SentinelView {
    let (peers, members) = (&tables.controller.peers, tables.controller.copies.members());
    let asking = join_all(members.iter().map(|member| ask(peers, NodeId(member.node))));
    let (replies, read) =
        tokio::join!(asking, timeout(ANSWER_WITHIN, tables.controller.catalog.router().catch_up_on_tables()));
    // A read also fails during an election, and the voters may be a minority of the members.
    let is_cut_off = !matches!(read, Ok(Ok(()))) && replies.iter().flatten().count() * 2 <= members.len();
    let nodes = members.iter().zip(replies).filter_map(|(member, reply)| match reply? {
        Reply::ClientPort(port) => Some(client_address(member, port?, peers.own())),
        _ => None,
    });
    SentinelView { nodes: nodes.collect(), is_cut_off }
}

async fn ask(peers: &Peers, node: NodeId) -> Option<Reply> {
    if node == peers.own() {
        return Some(Reply::ClientPort(port(peers)));
    }
    decode(&peers.links().call(node, encode(&Request::SentinelPort), ANSWER_WITHIN).await.ok()?)
}
