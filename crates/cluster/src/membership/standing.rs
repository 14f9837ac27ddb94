//! A starting member asks the other members what they know about it, before it takes part in any group.
//! That reveals an older copy of its directory (`outdated.rs`), and a copy whose original is running.
//!
//! If no member replies, the node starts its replicas, so that it can reply to others that start and run `ctl recover`.
//! They neither vote nor accept entries until one has replied. It cannot wait for all, because a quorum may need it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_links::{ClusterError, NodeId};
use mnemon_replica::{MemberId, RaftReplica};
use mnemon_store::Group as _;
use mnemon_table::Catalog;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::joining::Entering;
use crate::network::discovering::resolved;
use crate::network::group_links::GroupCopy;
use crate::network::peers::Peers;
use crate::network::wire::{Reply, Request, Standing, decode, encode};

/// How long silent members delay the start if the leader does not reply.
pub(crate) const REPLY_WITHIN: Duration = Duration::from_secs(2);
/// How long the node's previous address delays the start if its machine has just become silent.
const ORIGINAL_WITHIN: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// If no member has replied during the start, waits until one does. Returns `false` if the directory is outdated, and
/// otherwise lets the replicas take part.
pub(super) async fn confirm_directory(peers: &Peers, main: &RaftReplica) -> bool {
    let Some(log) = *peers.unconfirmed_log.lock() else { return true };
    loop {
        let nodes = peers.links().reachability().into_iter().map(|(node, _)| node);
        let calls = nodes
            .filter(|node| peers.can_reach(*node))
            .map(|node| peers.links().call(node, encode(&Request::Standing), REPLY_WITHIN));
        let replies = join_all(Vec::from_iter(calls)).await.into_iter().flatten();
        let is_older = replies.filter_map(|reply| match decode(&reply)? {
            Reply::Standing(standing) => Some(log.is_older_than(&standing.footprint)),
            _ => None,
        });
        match is_older.max() {
            // This node is the sole voter, for example after `ctl recover`. The replies may describe its current run.
            _ if main.is_leader() => break,
            Some(true) => return false,
            Some(false) => break,
            None => sleep(POLL_INTERVAL).await,
        }
    }
    *peers.unconfirmed_log.lock() = None;
    true
}

/// Replies to [`Request::Standing`].
pub(crate) async fn describe(main: &GroupCopy, catalog: &Catalog, node: NodeId) -> Reply {
    let members = main.member.status().borrow().members.clone();
    // No member has the ID 0, so a removed node gets an empty footprint.
    let number =
        members.iter().find(|member| member.node == node.0).map_or(MemberId::NONE, |member| member.number);
    let Some(footprint) = main.member.footprint(number).await else {
        return Reply::Later("the node's replica of the main group has closed".to_owned());
    };
    let mut groups = main.member.groups().borrow().clone();
    groups.retain(|_, placed| placed.is_founded && !placed.is_in_ram() && placed.voting_nodes() == [node.0]);
    let peers = main.links.peers();
    let connected = peers.links().found().into_iter().find(|(found, _)| *found == node);
    let recorded = members.iter().find(|member| member.node == node.0 && peers.can_reach(node));
    let running_at = connected.map(|(_, address)| address).or(recorded.map(|member| member.address.clone()));
    let others = members.into_iter().filter(|member| member.node != node.0);
    Reply::Standing(Standing {
        footprint,
        running_at,
        addresses: others.map(|member| member.address).collect(),
        only_copies: groups
            .into_keys()
            .flat_map(|group| catalog.directory().tables_of_group(group))
            .collect(),
    })
}

impl Entering {
    /// Asks the members at the `known` addresses. Unless the leader is among them, also asks those that they or the
    /// join entries name. Fails if another process is running with this node's ID.
    pub(super) async fn ask_members(&self, known: &[String]) -> Result<Vec<Standing>, String> {
        let mut standings = self.ask_at(known.to_vec()).await?;
        if !standings.iter().any(|standing| standing.footprint.is_from_leader) {
            let discovered = timeout(REPLY_WITHIN, resolved(&self.peers, &self.join)).await;
            let mut others = discovered.unwrap_or_default().addresses;
            others.extend(standings.iter().flat_map(|standing| standing.addresses.iter().cloned()));
            others.retain(|address| !known.contains(address));
            others.sort_unstable();
            others.dedup();
            standings.extend(self.ask_at(others).await?);
        }
        let addresses: BTreeSet<String> = standings.iter().filter_map(|of| of.running_at.clone()).collect();
        for address in addresses {
            self.check_no_original(&address).await?;
        }
        Ok(standings)
    }

    /// Dials an address at which this node is believed to run. After a restart, that reaches this process or none.
    async fn check_no_original(&self, address: &str) -> Result<(), String> {
        match self.peers.links().call_address(address, encode(&Request::Meet), ORIGINAL_WITHIN).await {
            Err(ClusterError::DuplicateId { .. }) => Err(copy_of_running_node(address)),
            _ => Ok(()),
        }
    }

    /// Asks at all addresses concurrently, until the leader has replied.
    async fn ask_at(&self, addresses: Vec<String>) -> Result<Vec<Standing>, String> {
        let mut calls = JoinSet::new();
        for address in addresses {
            let links = self.peers.links().clone();
            calls.spawn(async move {
                let reply = links.call_address(&address, encode(&Request::Standing), REPLY_WITHIN).await;
                (address, reply)
            });
        }
        let mut standings = Vec::new();
        while let Some(called) = calls.join_next().await {
            let Ok((address, reply)) = called else { continue };
            if matches!(reply, Err(ClusterError::DuplicateId { .. })) {
                return Err(copy_of_running_node(&address));
            }
            if let Ok((_, reply)) = reply
                && let Some(Reply::Standing(mut standing)) = decode(&reply)
            {
                // The member's recorded address may be outdated.
                if !standing.addresses.contains(&address) {
                    standing.addresses.push(address);
                }
                let is_from_leader = standing.footprint.is_from_leader;
                standings.push(standing);
                if is_from_leader {
                    break;
                }
            }
        }
        Ok(standings)
    }
}

fn copy_of_running_node(address: &str) -> String {
    format!(
        "this data directory was copied from the node that is running at {address}, and two nodes cannot share \
         one identity; to add a node, start it with an empty data directory and its own --name; to move the \
         node, stop the original and copy its directory again"
    )
}
