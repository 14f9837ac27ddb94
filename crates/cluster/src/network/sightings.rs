//! Gossip-based failure detection for large clusters, where each node is connected to only a few others.
//!
//! A node reports to its neighbours when a connection is lost or restored, and they forward any report that
//! is new to them. A node that is reported as down refutes the report. As with incarnation numbers in SWIM,
//! each change has a number and the highest wins.

use std::collections::BTreeMap;

use mnemon_links::{Class, NodeId, Reachability};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::peers::Peers;
use super::wire::{decode, encode};

/// The type byte of gossip messages.
pub(crate) const GOSSIP_MESSAGE: u8 = 4;

/// A node's observed state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum NodeLiveness {
    #[default]
    Present,
    Stopped,
    Silent,
}

/// A node ID, the change number and the observed state.
pub(crate) type GossipEntry = (u128, u64, NodeLiveness);

#[derive(Default)]
struct Known {
    /// The latest state of each node that has ever been reported down.
    all: BTreeMap<NodeId, (u64, NodeLiveness)>,
    /// This node's own observations of the nodes it has been connected to.
    own: BTreeMap<NodeId, NodeLiveness>,
}

/// The gossiped node states.
#[derive(Default)]
pub(crate) struct FailureDetector(Mutex<Known>);

impl FailureDetector {
    /// A node's state according to gossip.
    pub(crate) fn of(&self, node: NodeId) -> NodeLiveness {
        self.0.lock().all.get(&node).map(|(_, seen)| *seen).unwrap_or_default()
    }

    /// Treats a node that has not connected for a long time since startup as if it had been up before, so
    /// that its absence is gossiped.
    pub(crate) fn miss(&self, node: NodeId) {
        self.0.lock().own.entry(node).or_default();
    }

    /// Records a direct observation of a neighbour. Returns the change to gossip, if any.
    pub(crate) fn note(&self, node: NodeId, reachability: Reachability) -> Option<GossipEntry> {
        let seen = match reachability {
            Reachability::Connected => NodeLiveness::Present,
            Reachability::Stopped => NodeLiveness::Stopped,
            Reachability::Silent => NodeLiveness::Silent,
            Reachability::Connecting | Reachability::Unused => return None,
        };
        let known = &mut *self.0.lock();
        // A node that has never connected may still be starting.
        let before = if seen == NodeLiveness::Present {
            known.own.insert(node, seen)
        } else {
            known.own.get_mut(&node).map(|before| std::mem::replace(before, seen))
        };
        let has_changed = before != Some(seen) && (before.is_some() || seen == NodeLiveness::Present);
        let (number, reported) = known.all.get(&node).copied().unwrap_or_default();
        if !has_changed || reported == seen {
            return None;
        }
        known.all.insert(node, (number + 1, seen));
        Some((node.0, number + 1, seen))
    }

    /// Merges received gossip and returns the new entries. Refutes reports that `own`, this node, is down.
    fn take(&self, own: NodeId, sightings: Vec<GossipEntry>) -> Vec<GossipEntry> {
        let known = &mut self.0.lock().all;
        let mut news = Vec::new();
        for (node, number, seen) in sightings {
            let last = known.get(&NodeId(node)).copied().unwrap_or_default();
            if (number, seen as u8) <= (last.0, last.1 as u8) {
                continue;
            }
            let is_wrong = NodeId(node) == own && seen != NodeLiveness::Present;
            let held = if is_wrong { (number + 1, NodeLiveness::Present) } else { (number, seen) };
            known.insert(NodeId(node), held);
            news.push((node, held.0, held.1));
        }
        news
    }

    fn all(&self) -> Vec<GossipEntry> {
        self.0.lock().all.iter().map(|(node, (number, seen))| (node.0, *number, *seen)).collect()
    }

    /// Forgets a removed member.
    pub(crate) fn forget(&self, node: NodeId) {
        let known = &mut *self.0.lock();
        known.all.remove(&node);
        known.own.remove(&node);
    }
}

impl Peers {
    /// Sends gossip to the given nodes.
    fn send_gossip(&self, to: impl Iterator<Item = NodeId>, sightings: &[GossipEntry]) {
        if sightings.is_empty() {
            return;
        }
        let mut message = encode(&sightings);
        message.push(GOSSIP_MESSAGE);
        for node in to {
            // A node that misses this message receives the full state when it reconnects.
            let _ = self.links().send(node, Class::Urgent, message.clone());
        }
    }

    /// Sends `news` to all connected nodes, and the full state to the newly connected nodes in `reached`.
    pub(super) fn broadcast_gossip(&self, news: &[GossipEntry], reached: &[NodeId]) {
        self.send_gossip(self.links().connected().into_iter(), news);
        self.send_gossip(reached.iter().copied(), &self.sightings.all());
    }

    /// Merges gossip from another node and forwards the new entries.
    pub(crate) fn receive_gossip(&self, from: NodeId, message: &[u8]) {
        let Some(sightings) = decode(message) else { return };
        let news = self.sightings.take(self.own(), sightings);
        let is_refuted = news.iter().any(|(node, ..)| *node == self.own().0);
        let others = self.links().connected().into_iter().filter(|node| is_refuted || *node != from);
        self.send_gossip(others, &news);
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    const ME: NodeId = NodeId(1);
    const OTHER: NodeId = NodeId(2);

    #[test]
    fn the_latest_state_wins_and_is_gossiped_once() {
        let (here, there) = (FailureDetector::default(), FailureDetector::default());
        assert_eq!(here.note(OTHER, Reachability::Stopped), None, "it was not met yet");
        assert_eq!(here.note(OTHER, Reachability::Connected), None, "as all believe");
        let gone = here.note(OTHER, Reachability::Silent).unwrap();
        assert_eq!(here.note(OTHER, Reachability::Silent), None);
        assert_eq!(there.take(ME, vec![gone]), [gone]);
        assert!(there.take(ME, vec![gone]).is_empty());
        assert_eq!(there.of(OTHER), NodeLiveness::Silent);
        let back = here.note(OTHER, Reachability::Connected).unwrap();
        assert_eq!(there.take(ME, vec![back, gone]), [back]);
        assert_eq!(there.of(OTHER), NodeLiveness::Present);
    }

    #[test]
    fn a_node_that_never_connects_is_gossiped_as_down() {
        let here = FailureDetector::default();
        here.miss(OTHER);
        assert_eq!(here.note(OTHER, Reachability::Stopped), Some((OTHER.0, 1, NodeLiveness::Stopped)));
    }

    #[test]
    fn a_running_node_refutes_gossip_that_it_is_down() {
        let me = FailureDetector::default();
        assert_eq!(me.take(ME, vec![(ME.0, 4, NodeLiveness::Silent)]), [(ME.0, 5, NodeLiveness::Present)]);
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Vec<GossipEntry>>("gossip");
    }
}
