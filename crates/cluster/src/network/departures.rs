//! Nodes that have announced a state, such as that they are stopping. A node repeats the announcement while it holds, so
//! if it aborts, the announcement expires and the node receives partitions again.

use std::collections::BTreeMap;
use std::time::Duration;

use mnemon_links::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The time of each node's latest announcement, which is valid for `TTL_S` seconds.
#[derive(Default)]
pub(crate) struct Departures<const TTL_S: u64 = 30>(Mutex<BTreeMap<NodeId, Instant>>);

impl<const TTL_S: u64> Departures<TTL_S> {
    fn is_valid(at: &Instant) -> bool {
        at.elapsed() < Duration::from_secs(TTL_S)
    }

    pub(crate) fn add(&self, node: NodeId) {
        let mut all = self.0.lock();
        all.retain(|_, at| Self::is_valid(at));
        all.insert(node, Instant::now());
    }

    /// Call when the node has stopped or restarted, or has withdrawn its announcement.
    pub(crate) fn remove(&self, node: NodeId) {
        self.0.lock().remove(&node);
    }

    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.0.lock().get(&node).is_some_and(Self::is_valid)
    }

    pub(crate) fn is_any(&self) -> bool {
        self.0.lock().values().any(Self::is_valid)
    }
}
