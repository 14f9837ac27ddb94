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

/// The dispatchers of the reachable nodes that run the servers. A node that is not ready, for example because its disk
/// hangs, is listed only if none is ready.
pub(crate) fn members(service: &Service) -> Vec<RemoteServer<Dispatcher>> {
    // Another node's local tables have other rows.
    let is_local = *service.tables.inbox.schema().placement() == Placement::Local;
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
