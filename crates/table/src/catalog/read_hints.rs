//! Maps read hints to this node's replicas and to the nodes that may evict their rows.

use std::collections::BTreeMap;

use mnemon_store::{Group, Holders, ReadHints, ReadKeys, TableReplica};

use super::Catalog;

impl Catalog {
    /// Waits until a bounded replicated table has been read on this node, and returns the hints by the name of
    /// the node that needs them. The names may include this node's.
    pub async fn next_read_hints(&self) -> BTreeMap<String, ReadHints> {
        let hints = std::future::poll_fn(|context| self.store().poll_read_hints(context)).await;
        let mut by_node: BTreeMap<String, ReadHints> = BTreeMap::new();
        self.each_hinted_replica(&hints, |group, copy, keys| {
            // Any voter may become the leader and start to evict. An eventual group has no voters, and all its
            // replicas evict.
            let Holders { voters, followers, .. } = group.holders();
            let evictors = if voters.is_empty() { followers } else { voters };
            for node in evictors {
                by_node.entry(node).or_default().insert(copy.id(), keys.clone());
            }
        });
        by_node
    }

    /// Records another node's reads for eviction. Ignores tables of which this node has no replica.
    pub fn record_remote_reads(&self, hints: &ReadHints) {
        self.each_hinted_replica(hints, |_, copy, keys| copy.record_remote_reads(keys));
    }

    fn each_hinted_replica(
        &self,
        hints: &ReadHints,
        mut visit: impl FnMut(&dyn Group, &TableReplica, &ReadKeys),
    ) {
        let groups = self.groups.load_full();
        for group in groups.iter().filter(|group| group.store().has_bounded_tables()) {
            for copy in group.store().copies() {
                if let Some(keys) = hints.get(&copy.id()) {
                    visit(&**group, &copy, keys);
                }
            }
        }
    }
}
