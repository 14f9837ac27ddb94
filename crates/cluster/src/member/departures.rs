//! Nodes that have announced that they are stopping, or leaving without a job. A node repeats the announcement while
//! it waits, so if it aborts, the announcement expires and the node receives partitions again.

use std::collections::BTreeMap;
use std::time::Duration;

use mnemon_links::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long an announcement is valid.
const ANNOUNCEMENT_TTL: Duration = Duration::from_secs(30);

/// The time of each node's latest announcement.
#[derive(Default)]
pub(super) struct Departures(Mutex<BTreeMap<NodeId, Instant>>);

impl Departures {
    pub(super) fn add(&self, node: NodeId) {
        self.0.lock().insert(node, Instant::now());
    }

    /// Call when the node has stopped or restarted.
    pub(super) fn remove(&self, node: NodeId) {
        self.0.lock().remove(&node);
    }

    pub(super) fn has(&self, node: NodeId) -> bool {
        self.0.lock().get(&node).is_some_and(|at| at.elapsed() < ANNOUNCEMENT_TTL)
    }

    pub(super) fn is_any(&self) -> bool {
        self.0.lock().values().any(|at| at.elapsed() < ANNOUNCEMENT_TTL)
    }
}
