//! The subscriber counts that the other nodes of a cluster have reported.

use std::collections::{BTreeMap, HashMap};

use parking_lot::RwLock;

use crate::{Kind, glob};

/// Subscriber counts by name, indexed by [`Kind`]. No count is zero.
type NodeCounts = [HashMap<Box<[u8]>, usize>; Kind::ALL.len()];

/// The subscriber counts of other nodes, by node ID.
#[derive(Debug, Default)]
pub struct RemoteSubscribers(RwLock<BTreeMap<u128, NodeCounts>>);

impl RemoteSubscribers {
    /// Sets the number of a node's subscribers for each name. With `replace`, removes its other counts.
    pub fn update<'n>(
        &self,
        node: u128,
        replace: bool,
        counts: impl IntoIterator<Item = (Kind, &'n [u8], usize)>,
    ) {
        let mut nodes = self.0.write();
        let replaced = if replace { nodes.remove(&node) } else { None };
        let known = nodes.entry(node).or_default();
        for (kind, name, count) in counts {
            if count == 0 {
                known[kind as usize].remove(name);
            } else {
                known[kind as usize].insert(name.into(), count);
            }
        }
        // Free the old counts outside the lock.
        drop(nodes);
        drop(replaced);
    }

    /// Removes all counts of a node.
    pub fn forget(&self, node: u128) {
        let removed = self.0.write().remove(&node);
        drop(removed);
    }

    /// Number of clients subscribed to a channel by name. O(nodes).
    #[must_use]
    pub fn listeners(&self, kind: Kind, channel: &[u8]) -> usize {
        self.0.read().values().filter_map(|counts| counts[kind as usize].get(channel)).sum()
    }

    /// Number of deliveries that a message on the channel causes. O(nodes + patterns).
    pub fn receivers(&self, kind: Kind, channel: &[u8]) -> usize {
        let on_node = |counts: &NodeCounts| {
            let mut receivers = counts[kind as usize].get(channel).copied().unwrap_or(0);
            if kind == Kind::Channel {
                for (pattern, count) in &counts[Kind::Pattern as usize] {
                    if glob::matches_case_sensitive(pattern, channel) {
                        receivers += count;
                    }
                }
            }
            receivers
        };
        self.0.read().values().map(on_node).sum()
    }

    /// The names that match a pattern, unsorted and once for each node that has subscribers.
    pub fn names(&self, kind: Kind, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
        let nodes = self.0.read();
        let names = nodes.values().flat_map(|counts| counts[kind as usize].keys());
        let wanted = |name: &[u8]| pattern.is_none_or(|pattern| glob::matches_case_sensitive(pattern, name));
        names.filter(|name| wanted(name)).map(|name| name.to_vec()).collect()
    }
}
