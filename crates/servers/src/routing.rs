//! Assigns keys to the nodes that run a type of server, by rendezvous hashing. When a node comes or goes, only its own
//! keys move. Nodes may disagree for a while, which is harmless.

use mnemon::cluster::RemoteServer;
use mnemon::{Placement, Record, Term};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::service::Service;
use crate::tree::Dispatcher;

/// A hash that is the same on all nodes.
pub(crate) fn hash(key: &Term) -> u64 {
    Record::new([key]).map_or(0, |record| xxh3_64(record.as_bytes()))
}

/// The dispatchers of the reachable nodes that run the servers.
pub(crate) fn members(service: &Service) -> Vec<RemoteServer<Dispatcher>> {
    let mut members = service.node.cluster().members(&service.group);
    // Another node's local tables have other rows.
    if *service.tables.inbox.schema().placement() == Placement::Local {
        members.retain(|member| member.node() == service.node.name());
    }
    members
}

/// The node with the highest rank owns the key. The others follow in order if it fails.
pub(crate) fn rank(node: &str, hash: u64) -> u64 {
    xxh3_64_with_seed(node.as_bytes(), hash)
}
