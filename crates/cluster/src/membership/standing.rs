//! A starting member asks the other members what they know about it, before it takes part in any group.
//! That reveals an older copy of its directory (`outdated.rs`), and a copy whose original is running.
//!
//! The node does not wait for unreachable members, because it may be needed for a quorum or for `ctl recover`.

use std::collections::BTreeSet;
use std::time::Duration;

use mnemon_links::{ClusterError, NodeId};
use mnemon_table::Catalog;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::joining::Entering;
use crate::network::discovering::resolved;
use crate::network::group_links::GroupCopy;
use crate::network::wire::{Reply, Request, Standing, decode, encode};

/// How long silent members delay the start if the leader does not reply.
pub(crate) const REPLY_WITHIN: Duration = Duration::from_secs(2);
/// How long the node's previous address delays the start if its machine has just become silent.
const ORIGINAL_WITHIN: Duration = Duration::from_secs(1);

/// Replies to [`Request::Standing`].
pub(crate) async fn describe(main: &GroupCopy, catalog: &Catalog, node: NodeId) -> Reply {
    let members = main.member.status().borrow().members.clone();
    // No member has the ID 0, so a removed node gets an empty footprint.
    let number = members.iter().find(|member| member.node == node.0).map_or(0, |member| member.number);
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
