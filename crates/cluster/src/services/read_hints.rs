//! Exchanges read hints, so that eviction from a replicated table counts the reads on all its nodes.
//!
//! Hints bypass the Raft log and are neither acknowledged nor resent. A lost hint only makes a row more likely
//! to be evicted.

use std::time::Duration;

use mnemon_links::Class;
use mnemon_store::ReadHints;
use mnemon_table::Catalog;

use crate::network::wire::{decode, encode};
use crate::replicas::groups::GroupController;

/// The type byte of a message with read hints.
pub(super) const READ_HINTS: u8 = 5;

/// The minimum time between two batches. With the size limit of a batch, it bounds the traffic to each node.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);

impl GroupController {
    /// Sends this node's read hints until the node stops. Does not wake up while there are none.
    pub(crate) async fn send_read_hints(self) {
        loop {
            for (name, hints) in self.catalog.next_read_hints().await {
                // Skip unreachable nodes, whose links would queue the hints.
                if let Some(node) = self.copies.node_named(&name)
                    && node != self.peers.own()
                    && self.peers.can_reach(node)
                {
                    let mut message = encode(&hints);
                    message.push(READ_HINTS);
                    self.peers.links().send(node, Class::Bulk, message);
                }
            }
            mnemon_platform::next_round(BATCH_INTERVAL).await;
        }
    }
}

/// Records the read hints sent by another member.
pub(super) fn receive_read_hints(catalog: &Catalog, message: &[u8]) {
    if let Some(hints) = decode::<ReadHints>(message) {
        catalog.record_remote_reads(&hints);
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<ReadHints>("read_hints");
    }
}
