//! A table whose leader is stuck in a log sync has an alarm, although its group still has a leader.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::sleep;

use super::steps::unavailable_tables;
use crate::cluster::Cluster;
use crate::operations::command;
use crate::timeline;

const STALLED: usize = 2;
const STALL_MS: u64 = 16_000;

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    for create in ["T.CREATE stalled COPIES n3 STORAGE disc", "T.CREATE other COPIES n2 STORAGE disc"] {
        command(cluster, 0, None, create).await.expect("the table is created");
    }
    // A slow disk also delays the alarm check, which starts on each full second. Delay only the write's sync.
    let (node, now_ms) = (&cluster.nodes[STALLED], timeline::now().ms);
    sleep(Duration::from_millis(1_300 - (now_ms - node.started_ms.get()) % 1_000)).await;
    let latency_ms = &node.machine.disk.state.latency_ms;
    latency_ms.fetch_add(STALL_MS, Relaxed);
    let write = command(cluster, STALLED, None, "T.WRITE stalled [1,1]");
    drop(tokio::time::timeout(Duration::from_millis(100), write).await);
    latency_ms.fetch_sub(STALL_MS, Relaxed);

    sleep(Duration::from_secs(14)).await;
    assert_eq!(unavailable_tables(cluster).await, ["stalled"]);
    sleep(Duration::from_secs(7)).await;
    assert_eq!(unavailable_tables(cluster).await, [""; 0]);
}
