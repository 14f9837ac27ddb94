//! Forwards the router's calls to other nodes, and passes their calls to this node's front ends.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_links::{MAX_BODY_BYTES, MAX_REPLY_BYTES, NodeId};
use mnemon_platform::waits::Wait;
use mnemon_store::{GroupId, StoreError};
use mnemon_table::router::{Protocol, Transport};
use mnemon_table::{Catalog, Placing};

use super::Services;
use crate::network::group_links::class_of;
use crate::network::node_state::{Duty, NodeState};
use crate::network::wire::{Reply, Request, decode, encode};
use crate::placement::allocator::{ClusterTables, RUN_WITHIN};

/// The space for the envelope of a forwarded request's reply.
const ENVELOPE_BYTES: usize = 64;
/// Maximum size of a reply that every version can receive.
const MAX_SHORT_REPLY_BYTES: usize = MAX_BODY_BYTES - ENVELOPE_BYTES;

impl ClusterTables {
    /// The nodes that are assigned a replica of a group. The main group is on all nodes.
    fn assigned(&self, group: GroupId) -> Vec<u128> {
        if group == GroupId::MAIN {
            self.all_node_ids()
        } else {
            self.controller.nodes_of(group).unwrap_or_default()
        }
    }

    /// All members, including this node, in the order in which they joined. The first is usually the main group's
    /// leader. The order does not follow elections, because each change would split the queues of blocked clients.
    fn all_node_ids(&self) -> Vec<u128> {
        let Some(main) = self.controller.copies.get(GroupId::MAIN) else { return Vec::new() };
        main.member.status().borrow().members.iter().map(|member| member.node).collect()
    }
}

impl Transport for ClusterTables {
    fn own_node(&self) -> u128 {
        self.controller.peers.own().0
    }

    fn replicas(&self, group: GroupId) -> Vec<u128> {
        let (peers, mut nodes) = (&self.controller.peers, self.assigned(group));
        nodes.retain(|node| *node == peers.own().0 || peers.may(NodeId(*node), Duty::Requests));
        // If the connection closes or the node stalls during a request, its outcome is unknown.
        let risk = |state: NodeState| (state.phase.is_stopping(), !state.permits(Duty::Leadership));
        let leader = self.controller.services.leaders.of(group);
        nodes.sort_by_key(|node| (risk(peers.state_of(NodeId(*node))), Some(*node) != leader));
        nodes
    }

    fn other_nodes(&self, group: GroupId) -> Vec<u128> {
        let (assigned, mut nodes) = (self.assigned(group), self.all_node_ids());
        nodes.retain(|node| {
            !assigned.contains(node) && self.controller.peers.may(NodeId(*node), Duty::Requests)
        });
        nodes
    }

    fn send(
        &self,
        node: u128,
        group: GroupId,
        protocol: Protocol,
        request: Vec<u8>,
    ) -> Placing<Option<Vec<u8>>> {
        self.controller.services.traffic.sent.fetch_add(1, Relaxed);
        let (links, request) =
            (self.controller.peers.links().clone(), encode(&Request::Forwarded(protocol, request)));
        Box::pin(async move {
            if request.len() > MAX_BODY_BYTES {
                return Err(StoreError::TooLarge { bytes: request.len(), limit: MAX_BODY_BYTES }.into());
            }
            let class = class_of(group).unless_large(&request);
            let call = std::pin::pin!(links.call_on(NodeId(node), class, request, RUN_WITHIN));
            let unknown = match Wait::Network.during(call).await.map(|reply| decode(&reply)) {
                Ok(Some(Reply::Ran(reply))) => return Ok(Some(reply)),
                Ok(None) => "the node that has the table sent a malformed reply".to_owned(),
                Err(cause) if cause.is_outcome_unknown() => cause.to_string(),
                Ok(Some(_)) | Err(_) => return Ok(None),
            };
            Err(StoreError::OutcomeUnknown(unknown).into())
        })
    }

    fn quorum_wait(&self) -> Duration {
        self.controller.timing.request_timeout
    }

    fn is_down(&self, group: GroupId) -> bool {
        let is_away = |node: &u128| {
            let absence = self.controller.peers.absence(NodeId(*node));
            absence.is_some_and(|absence| absence.since.elapsed() >= self.quorum_wait())
        };
        self.controller.nodes_of(group).is_some_and(|nodes| !nodes.is_empty() && nodes.iter().all(is_away))
    }

    fn describe_outage(&self, group: GroupId) -> String {
        self.refusal(group)
    }
}

/// Runs a request that another node's router has forwarded.
pub(crate) async fn serve(
    services: &Services,
    catalog: &Catalog,
    protocol: Protocol,
    request: &[u8],
) -> Reply {
    // There are no permits once this node is stopping.
    let Ok(_running) = services.forwarded.try_acquire() else { return Reply::NoCopy };
    services.traffic.received.fetch_add(1, Relaxed);
    let reply = match protocol {
        Protocol::Operation => catalog.serve(request, MAX_SHORT_REPLY_BYTES).await,
        Protocol::Commands | Protocol::CommandsWithHeader | Protocol::Scripts
            if let Some(server) = services.clients() =>
        {
            // Only commands, such as pops, both change data and return it.
            let has_long_replies = catalog.router().format_level() >= Some(FormatLevel::SAFE_DEFAULTS.0);
            let max_bytes = if has_long_replies { MAX_REPLY_BYTES } else { MAX_BODY_BYTES };
            server.serve(protocol, request, max_bytes - ENVELOPE_BYTES).await
        }
        Protocol::Group => catalog.serve_group(request, MAX_SHORT_REPLY_BYTES).await,
        Protocol::Cut => catalog.admin().serve_cut(request).await,
        Protocol::Backup if let Some(handler) = catalog.backup_handler() => handler.serve(request).await,
        Protocol::Commands | Protocol::CommandsWithHeader | Protocol::Scripts | Protocol::Backup => None,
    };
    reply.map_or(Reply::NoCopy, Reply::Ran)
}

/// The numbers of forwarded requests.
#[derive(Default)]
pub(crate) struct Traffic {
    pub(crate) sent: AtomicU64,
    pub(crate) received: AtomicU64,
}
