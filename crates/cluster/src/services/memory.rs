//! Reports this node's room for writes to the others, so that none of them admits a write that it cannot apply.
//!
//! Reports are neither acknowledged nor resent, and expire. Older versions ignore them.

use std::collections::BTreeSet;
use std::time::Duration;

use mnemon_links::{Class, Peer, Reachability};
use mnemon_store::memory::Room;
use mnemon_table::Catalog;
use tokio::time::{Instant, sleep};

use crate::network::wire::{decode, encode};
use crate::replicas::groups::GroupController;

/// The type byte of a report.
pub(super) const MEMORY_REPORT: u8 = 7;

/// The time between the reports of an unchanged room.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How often a limited room is checked for changes.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Sends reports until the node stops.
pub(crate) async fn send_reports(GroupController { peers, catalog, .. }: GroupController) {
    let (mut reported, mut due) = (catalog.maintenance().memory().room(), Instant::now());
    let is_connected = |node| peers.links().reachability_of(node) == Some(Reachability::Connected);
    loop {
        let room = catalog.maintenance().memory().room();
        if room.differs_from(&reported) || room.is_limited() && Instant::now() >= due {
            let mut message = encode(&room);
            message.push(MEMORY_REPORT);
            // Nodes that share a table are always connected.
            let nodes = BTreeSet::from_iter(peers.members.all().into_values());
            for node in nodes.into_iter().filter(|node| is_connected(*node)) {
                peers.links().send(node, Class::Urgent, message.clone());
            }
            (reported, due) = (room, Instant::now() + REPORT_INTERVAL);
        }
        sleep(if room.is_limited() { CHECK_INTERVAL } else { REPORT_INTERVAL }).await;
    }
}

/// Records the report of another member.
pub(super) fn receive_report(catalog: &Catalog, from: &Peer, message: &[u8]) {
    if let Some(room) = decode::<Room>(message) {
        catalog.maintenance().memory().record_peer(&from.name, room);
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Room>("memory_report");
    }
}
