//! Measures how long an operation delays a writer.

use std::cell::Cell;
use std::rc::Rc;

use crate::cluster::Cluster;
use crate::invariants::Invariant;
use crate::timeline;
use crate::workloads::TableClient;

/// Writes to all tables in turn through `node` until `work` is done, and returns the longest latency in milliseconds.
pub(super) async fn slowest_write_during(
    cluster: &Rc<Cluster>,
    node: usize,
    work: impl Future<Output = ()>,
) -> u64 {
    let (is_over, mut slowest_ms) = (Cell::new(false), 0);
    let mut clients =
        Vec::from_iter((0..cluster.tables.len()).map(|table| TableClient::new(cluster, table, node)));
    let write = async {
        for table in (0..clients.len()).cycle().take_while(|_| !is_over.get()) {
            let began_ms = timeline::now().ms;
            if let Err(cause) = clients[table].insert(0).await {
                Invariant::Availability.violated(None, format!("a write failed: {cause}"));
            }
            slowest_ms = slowest_ms.max(timeline::now().ms - began_ms);
        }
    };
    tokio::join!(write, async {
        work.await;
        is_over.set(true);
    });
    slowest_ms
}
