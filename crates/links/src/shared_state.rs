//! State shared by all connections: this node's cluster, the partitions simulated by tests, and a count of
//! frames sent.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::identity::NodeId;

pub(crate) struct SharedState {
    cluster: Mutex<Option<NodeId>>,
    cut: watch::Sender<Cut>,
    /// Whether any partition is simulated. This is the only field that links check on a healthy network.
    is_any_cut_off: AtomicBool,
    writes: AtomicU64,
}

/// A simulated partition: data from these nodes stalls without any notification.
#[derive(Default)]
struct Cut {
    nodes: BTreeSet<NodeId>,
    /// Whether data sent to these nodes still arrives.
    is_one_way: bool,
}

impl Default for SharedState {
    fn default() -> Self {
        let cut = watch::Sender::new(Cut::default());
        let (is_any_cut_off, writes) = (AtomicBool::new(false), AtomicU64::new(0));
        Self { cluster: Mutex::default(), cut, is_any_cut_off, writes }
    }
}

impl SharedState {
    pub(crate) fn cluster(&self) -> Option<NodeId> {
        *self.cluster.lock()
    }

    pub(crate) fn count_write(&self) {
        self.writes.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn writes(&self) -> u64 {
        self.writes.load(Ordering::Relaxed)
    }

    pub(crate) fn join(&self, cluster: NodeId) {
        *self.cluster.lock() = Some(cluster);
    }

    /// Blocks traffic from `nodes`, and to them unless `is_one_way`. Restores traffic for all other nodes.
    pub(crate) fn cut_off(&self, nodes: &[NodeId], is_one_way: bool) {
        self.is_any_cut_off.store(!nodes.is_empty(), Ordering::Release);
        self.cut.send_replace(Cut { nodes: nodes.iter().copied().collect(), is_one_way });
    }

    pub(crate) fn is_cut_inbound(&self, node: NodeId) -> bool {
        let cut = self.cut.borrow();
        cut.is_one_way && cut.nodes.contains(&node)
    }

    /// Waits until traffic to `node` is not blocked.
    pub(crate) async fn wait_until_sendable(&self, node: NodeId) {
        self.wait_for(|cut| cut.is_one_way || !cut.nodes.contains(&node)).await;
    }

    /// Waits until traffic from `node` is not blocked.
    pub(crate) async fn wait_until_receivable(&self, node: NodeId) {
        self.wait_for(|cut| !cut.nodes.contains(&node)).await;
    }

    async fn wait_for(&self, is_whole: impl FnMut(&Cut) -> bool) {
        if self.is_any_cut_off.load(Ordering::Acquire) {
            // `self` owns the sender, so the wait cannot fail.
            let _ = self.cut.subscribe().wait_for(is_whole).await;
        }
    }
}
