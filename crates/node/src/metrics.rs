//! Records the node's metrics once per minute for the metrics history.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_http::{History, MonitoredNode};
use mnemon_otp::ChildSpec;

use crate::error::NodeError;
use crate::node_monitor::NodeMonitor;
use crate::tree::Tree;

const MINUTE_MS: u64 = 60_000;

/// Opens the history, loading earlier samples if there is a data directory.
///
/// # Errors
/// `Data`, only on an internal error.
pub(crate) async fn open(directory: Option<PathBuf>) -> Result<Arc<History>, NodeError> {
    let opened = mnemon_platform::spawn_blocking(move || History::open(directory.as_deref())).await;
    opened.map(Arc::new).map_err(|stopped| NodeError::Data(stopped.to_string()))
}

/// The recording process. Also enables other nodes to query this node.
pub(crate) fn child(monitor: &Arc<NodeMonitor>) -> ChildSpec {
    if let Some(cluster) = &monitor.cluster {
        cluster.enable_remote_queries(Arc::downgrade(monitor) as _);
    }
    // A weak reference, so that the process does not keep a dropped node alive.
    let monitor = Arc::downgrade(monitor);
    ChildSpec::process("metrics", "node::Metrics", move |_| work(monitor.clone()))
}

async fn work(monitor: Weak<NodeMonitor>) {
    while let Some(monitor) = monitor.upgrade() {
        note(&monitor, |monitor| monitor.history.record(monitor)).await;
        // Align to the node's clock, so that all nodes sample the same minutes.
        let left_ms = MINUTE_MS - monitor.catalog().now_ms() % MINUTE_MS;
        drop(monitor);
        tokio::time::sleep(Duration::from_millis(left_ms)).await;
    }
}

/// Stops recording and saves the history for the next start.
pub(crate) async fn stop(tree: &Tree, monitor: &Arc<NodeMonitor>) {
    tree.stop_part("metrics").await;
    note(monitor, |monitor| monitor.history.close(monitor)).await;
}

/// Runs `work` on a blocking thread, because it visits every table and may write a file.
async fn note(monitor: &Arc<NodeMonitor>, work: fn(&NodeMonitor)) {
    let monitor = monitor.clone();
    if let Err(stopped) = mnemon_platform::spawn_blocking(move || work(&monitor)).await {
        tracing::error!(cause = %stopped, "cannot record this minute's metrics; retrying next minute");
    }
}
