//! After the faults, every operation ends.

use std::time::Duration;

use tokio::time::sleep;

use super::Invariant;
use crate::cluster::Cluster;

/// How long an operation may take while no fault is in progress.
const WITHIN_S: u64 = 100;
/// The limit in a large cluster, in which a rolling restart may send a snapshot to each node in small parts.
const WITHIN_S_PER_NODE: u64 = 30;

/// Runs an operation, or a fault that waits for a node to stop. Time does not count while `is_disturbed`.
pub(crate) async fn check<T>(
    cluster: &Cluster,
    what: &str,
    is_disturbed: impl Fn() -> bool,
    work: impl Future<Output = T>,
) -> T {
    let overdue = async {
        let mut waited_s = 0;
        while waited_s < WITHIN_S.max(WITHIN_S_PER_NODE * cluster.scenario.nodes as u64) {
            sleep(Duration::from_secs(1)).await;
            waited_s = if is_disturbed() { 0 } else { waited_s + 1 };
        }
    };
    tokio::select! {
        output = work => output,
        () = overdue => {
            let unready = cluster.members().into_iter().filter(|node| !cluster.is_ready(*node));
            let unready: Vec<String> = unready.map(crate::machine::name).collect();
            Invariant::Termination.violated(None, format!("{what} has not ended; nodes that are not ready: {unready:?}"))
        }
    }
}
