//! A starting member asks the other members what they know about it, before it takes part in any group.
//!
//! The node does not wait for unreachable members, because it may be needed for a quorum or for `ctl recover`.

use std::time::Duration;

use mnemon_cluster::NodeId;
use mnemon_replica::Footprint;
use mnemon_table::Catalog;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::discovering::resolved;
use super::group_links::GroupCopy;
use super::joining::Entering;
use super::service::{Reply, Request, decode, encode};

/// How long silent members delay the start if the leader does not reply.
const REPLY_WITHIN: Duration = Duration::from_secs(2);

/// What one member knows about a starting node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Standing {
    /// The node's earlier runs in the main group.
    pub(super) footprint: Footprint,
    /// The addresses of the other members.
    pub(super) addresses: Vec<String>,
    /// The disk tables and partitions that are placed on the node alone.
    pub(super) only_copies: Vec<String>,
}

/// Replies to [`Request::Standing`].
pub(super) async fn describe(main: &GroupCopy, catalog: &Catalog, node: NodeId) -> Reply {
    let members = main.member.status().borrow().members.clone();
    // No member has the ID 0, so a removed node gets an empty footprint.
    let number = members.iter().find(|member| member.node == node.0).map_or(0, |member| member.number);
    let Some(footprint) = main.member.footprint(number).await else {
        return Reply::Later("the node's replica of the main group has closed".to_owned());
    };
    let mut groups = main.member.groups().borrow().clone();
    groups.retain(|_, placed| placed.is_founded && !placed.in_ram && placed.nodes == [node.0]);
    let others = members.into_iter().filter(|member| member.node != node.0);
    Reply::Standing(Standing {
        footprint,
        addresses: others.map(|member| member.address).collect(),
        only_copies: groups.into_keys().flat_map(|group| catalog.tables_of_group(group)).collect(),
    })
}

impl Entering {
    /// Asks the members at the `known` addresses. Unless the leader is among them, also asks those that they or the
    /// join entries name.
    pub(super) async fn ask_members(&self, known: &[String]) -> Vec<Standing> {
        let mut standings = self.ask_at(known.to_vec()).await;
        if !standings.iter().any(|standing| standing.footprint.is_from_leader) {
            let discovered = timeout(REPLY_WITHIN, resolved(&self.peers, &self.join)).await;
            let mut others = discovered.unwrap_or_default().addresses;
            others.extend(standings.iter().flat_map(|standing| standing.addresses.iter().cloned()));
            others.retain(|address| !known.contains(address));
            others.sort_unstable();
            others.dedup();
            standings.extend(self.ask_at(others).await);
        }
        standings
    }

    /// Asks at all addresses concurrently, until the leader has replied.
    async fn ask_at(&self, addresses: Vec<String>) -> Vec<Standing> {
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
            if let Ok((address, Ok((_, reply)))) = called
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
        standings
    }
}
