//! Decides whether a new node may replace the absent member of the same name.
//!
//! Its directory may be empty by mistake, for example because a volume is not mounted. Invariant: it replaces the member
//! only if each of the member's disk tables has a quorum without it. Otherwise an operator must forget the member.

use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use mnemon_links::NodeId;
use mnemon_replica::Placed;
use mnemon_store::{GroupId, Replica as _};
use mnemon_table::Catalog;

use crate::health::conditions::table_list;
use crate::network::group_links::GroupCopy;
use crate::network::peers::Peers;
use crate::network::wire::{Reply, Request, decode, encode};
use crate::replicas::copies::Copies;

const READ_WITHIN: Duration = Duration::from_secs(1);

/// Checks that no disk table depends on the member with this name. The error tells the operator what to do.
pub(super) async fn check_dispensable(
    main: &GroupCopy,
    copies: &Copies,
    catalog: &Catalog,
    name: &str,
) -> Result<(), String> {
    let Some(NodeId(node)) = copies.node_named(name) else { return Ok(()) };
    let mut groups = main.member.groups().borrow().clone();
    groups.retain(|_, placed| {
        let is_on_disc = placed.is_founded && !placed.is_in_ram() && placed.storage.may_vote(node);
        is_on_disc && (placed.nodes.contains(&node) || placed.sources.contains(&node))
    });
    let checks = groups.iter().map(|(group, placed)| has_quorum(main.links.peers(), copies, *group, placed));
    let quorums = join_all(Vec::from_iter(checks)).await;
    // A learner may have read through the member, if only this node cannot reach it.
    let is_only_voter = |placed: &Placed| {
        placed.relies_on(node) && placed.sources.is_empty()
            || placed.failover.grant.is_some_and(|of| of.node == node)
    };
    let dependent =
        groups.iter().zip(quorums).filter(|((_, placed), has_quorum)| !has_quorum || is_only_voter(placed));
    let tables =
        Vec::from_iter(dependent.flat_map(|((group, _), _)| catalog.directory().tables_of_group(*group)));
    if tables.is_empty() {
        return Ok(());
    }
    Err(format!(
        "this node has no cluster data, but the earlier {name} may have the only current copy of {}. Start it with its \
         own data directory, or start the other nodes of these tables. If the directory is lost, give up its rows with \
         `mnemon ctl forget {name}` on another node",
        table_list(&tables)
    ))
}

/// Whether any replica of a group completes a consistent read.
async fn has_quorum(peers: &Peers, copies: &Copies, group: GroupId, placed: &Placed) -> bool {
    let mut reads = FuturesUnordered::new();
    for node in placed.nodes.iter().chain(&placed.sources) {
        reads.push(can_read(peers, copies, group, NodeId(*node)));
    }
    while let Some(has_read) = reads.next().await {
        if has_read {
            return true;
        }
    }
    false
}

async fn can_read(peers: &Peers, copies: &Copies, group: GroupId, node: NodeId) -> bool {
    if node == peers.own() {
        let Some(copy) = copies.get(group) else { return false };
        return matches!(tokio::time::timeout(READ_WITHIN, copy.member.read()).await, Ok(Ok(())));
    }
    let reply = peers.links().call(node, encode(&Request::CatchUp { group }), READ_WITHIN).await;
    reply.is_ok_and(|reply| matches!(decode(&reply), Some(Reply::Taken)))
}
