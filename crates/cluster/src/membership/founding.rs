//! Cluster bootstrap: nodes that start together discover each other and choose one founder.
//!
//! Invariant: among nodes configured with each other's addresses, exactly one founds a cluster. A node does
//! so only after it has reached all of them, and only if it has the lowest ID.

use std::collections::BTreeSet;

use mnemon_links::ClusterError;
use mnemon_replica::MemberId;
use mnemon_store::GroupId;

use super::joining::ANSWER_WITHIN;
use crate::network::discovering::{is_address, resolved};
use crate::network::peers::Peers;
use crate::network::wire::{Reply, Request, decode, encode};
use crate::replicas::groups::GroupController;

/// Returns `Ok` if this node should found a cluster now, or else the reason to wait. `words` lists the
/// `expected` candidates by address, DNS name or file. If it mixes addresses and discovery sources, the
/// addresses are the candidates, and discovered nodes are only asked whether a cluster already exists.
pub(crate) async fn is_founder(peers: &Peers, words: &[String], expected: usize) -> Result<(), String> {
    let all = resolved(peers, words).await.addresses;
    let listed: BTreeSet<&String> = words.iter().filter(|word| is_address(word)).collect();
    // Compare `expected` with the number of literal addresses. The resolved list cannot be used here, because
    // it contains only those addresses until a DNS name or file yields a node.
    if listed.len() != expected {
        return check_lowest_id(peers, &all, expected).await;
    }
    for word in words.iter().filter(|word| !is_address(word)) {
        // An empty result must not be taken as proof that no cluster exists.
        if resolved(peers, std::slice::from_ref(word)).await.addresses.is_empty() {
            return Err(format!("{word} does not resolve to any node yet"));
        }
    }
    let listed: Vec<String> = listed.into_iter().cloned().collect();
    check_lowest_id(peers, &listed, expected).await?;
    for address in all.iter().filter(|address| !listed.contains(address)) {
        // A node that does not reply cannot admit this node to its cluster, so it is ignored.
        if let Ok(MeetReply::Member) = meet(peers, address).await {
            return Err(has_cluster(address));
        }
    }
    Ok(())
}

impl GroupController {
    /// Waits until the cluster has admitted the nodes that start together. They may have left again since.
    pub(crate) async fn founders_joined(&self) {
        let Some((main, founders)) = self.copies.get(GroupId::MAIN).zip(self.founders) else { return };
        // Members are numbered from 1, in the order in which they join.
        let (last, mut status) = (MemberId(founders as u64), main.member.status());
        tokio::select! {
            _ = status.wait_for(|now| now.was_removed(last) || now.address_of(last).is_some()) => {}
            _ = main.member.ended() => {}
        }
    }
}

/// A node's reply to `Request::Meet`.
enum MeetReply {
    /// The node is in no cluster. Holds its ID.
    Alone(u128),
    Member,
}

async fn meet(peers: &Peers, address: &str) -> Result<MeetReply, String> {
    match peers.links().call_address(address, encode(&Request::Meet), ANSWER_WITHIN).await {
        Err(ClusterError::Itself { .. }) => Ok(MeetReply::Alone(peers.own().0)),
        Err(cause) => Err(cause.to_string()),
        Ok((_, reply)) => Ok(match decode(&reply) {
            Some(Reply::Alone { node }) => MeetReply::Alone(node),
            _ => MeetReply::Member,
        }),
    }
}

fn has_cluster(address: &str) -> String {
    format!("the node at {address} is already in a cluster")
}

/// Succeeds if all these nodes are reachable, none is in a cluster, and this node has the lowest ID.
async fn check_lowest_id(peers: &Peers, addresses: &[String], expected: usize) -> Result<(), String> {
    if addresses.len() != expected {
        return Err(format!(
            "the `expect` setting is {expected}, but the number of addresses in `join` is {}",
            addresses.len()
        ));
    }
    let mut lowest = u128::MAX;
    for address in addresses {
        match meet(peers, address).await? {
            MeetReply::Alone(node) => lowest = lowest.min(node),
            MeetReply::Member => return Err(has_cluster(address)),
        }
    }
    if lowest == peers.own().0 {
        Ok(())
    } else {
        Err("waiting for another node to found the cluster".to_owned())
    }
}
