//! Assigns keys to the nodes that run a type of server, by rendezvous hashing. When a node comes or goes, only its own
//! keys move. Nodes may disagree for a while, which is harmless.

use mnemon::cluster::RemoteServer;
use mnemon::{Record, Term};
use parking_lot::RwLock;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::entry::Entry;
use crate::service::Service;
use crate::tables::is_local;
use crate::tree::Dispatcher;

/// How far the clock of a message's sender may be ahead.
const CLOCK_SKEW_MS: u64 = 1_000;

/// A hash that is the same on all nodes, and for equal keys.
pub(crate) fn hash(service: &Service, key: &Term) -> u64 {
    let bytes = service.keys.bytes(key).or_else(|| Record::new([key]).ok().map(Record::into_bytes));
    bytes.map_or(0, |bytes| xxh3_64(&bytes))
}

/// The dispatchers of the reachable nodes that run the servers. A node that is not ready, for example because its disk
/// hangs, is listed only if none is ready.
pub(crate) fn members(service: &Service) -> Vec<RemoteServer<Dispatcher>> {
    // Another node's local tables have other rows.
    let is_local = is_local(&service.tables.inbox.schema());
    let of_group = |group: &String| {
        let mut members = service.node.cluster().members(group);
        members.retain(|member| !is_local || member.node() == service.node.name());
        members
    };
    service.groups.iter().map(of_group).find(|members| !members.is_empty()).unwrap_or_default()
}

/// The node with the highest rank owns the key. The others follow in order if it fails.
pub(crate) fn rank(node: &str, hash: u64) -> u64 {
    xxh3_64_with_seed(node.as_bytes(), hash)
}

/// The process group whose only member is the dispatcher of a session.
pub(crate) fn session_group(service: &Service, session: &str) -> String {
    format!("session of servers:{}:{session}", service.name)
}

/// Whether a session still runs the servers, as far as this node can tell.
pub(crate) fn is_alive(service: &Service, session: &str) -> bool {
    session == service.session
        || !service.node.cluster().members::<Dispatcher>(&session_group(service, session)).is_empty()
}

/// The nodes that own keys, as the schedulers last saw them.
#[derive(Default)]
pub(crate) struct Owners(RwLock<Membership>);

#[derive(Default)]
struct Membership {
    nodes: Vec<String>,
    version: u64,
    /// Work that was due before this time may have been running in a process that has died.
    doubt_ms: u64,
}

impl Owners {
    /// Returns a number that changes with the nodes.
    pub(crate) fn update(&self, service: &Service) -> u64 {
        let nodes = Vec::from_iter(members(service).iter().map(|of| of.node().to_owned()));
        let mut known = self.0.write();
        if nodes != known.nodes {
            let has_lost_node = known.nodes.iter().any(|node| !nodes.contains(node));
            let doubt_ms = service.now_ms() + if has_lost_node { CLOCK_SKEW_MS } else { 0 };
            *known = Membership { nodes, version: known.version + 1, doubt_ms: doubt_ms.max(known.doubt_ms) };
        }
        known.version
    }

    pub(crate) fn owns(&self, service: &Service, key: &Term) -> bool {
        let hash = hash(service, key);
        self.0
            .read()
            .nodes
            .iter()
            .max_by_key(|node| rank(node, hash))
            .is_some_and(|of| of == service.node.name())
    }

    /// Whether a due message or timer may have been running in a process that has died.
    pub(crate) fn is_in_doubt(&self, service: &Service, entry: &Entry) -> bool {
        let due_ms = if entry.due_ms == 0 { entry.since_ms.unwrap_or(0) } else { entry.due_ms };
        !entry.runs.is_empty() || !self.owns(service, entry.id.key()) || due_ms < self.0.read().doubt_ms
    }
}
