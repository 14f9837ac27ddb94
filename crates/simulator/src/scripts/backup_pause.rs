//! Freezes the coordinator of a cluster backup at each moment in turn. Writers must not wait for it for more than
//! 100 ms, and the backup must still be consistent.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::invariants::{Invariant, check_history};
use crate::operations::backups::back_up_cluster;
use crate::timeline::{self, note};
use crate::workloads::TableClient;

const COORDINATOR: usize = 0;
const WRITER: usize = 1;
const PAUSE_MAX_MS: u64 = 100;
const FROZEN_FOR: Duration = Duration::from_millis(250);
/// The number of ticks that a backup needs to complete its cut.
const TICKS: u64 = 20;

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let (usual_ms, mut longest_ms) = (slowest_write_during(cluster, sleep(FROZEN_FOR)).await, 0);
    for ticks in 0..TICKS {
        let freeze = async {
            sleep(Duration::from_millis(ticks * cluster.scenario.settings.tick_ms)).await;
            cluster.nodes[COORDINATOR].machine.pauses.set(1);
            sleep(FROZEN_FOR).await;
            cluster.nodes[COORDINATOR].machine.pauses.set(0);
        };
        let backup = async {
            if let (Err(cause), ()) = tokio::join!(back_up_cluster(cluster, COORDINATOR), freeze) {
                Invariant::Backups.violated(None, format!("the backup failed: {cause}"));
            }
        };
        longest_ms = slowest_write_during(cluster, backup).await.saturating_sub(usual_ms).max(longest_ms);
    }
    note("run", format_args!("the longest pause was {longest_ms} ms"));
    if longest_ms > PAUSE_MAX_MS {
        Invariant::Backups.violated(None, format!("a backup delayed a write by {longest_ms} ms"));
    }
    assert!(longest_ms > PAUSE_MAX_MS / 2, "the coordinator never froze while writes were held");
    check_history(cluster);
}

/// Writes to all tables in turn until `work` is done, and returns the longest latency in milliseconds.
async fn slowest_write_during(cluster: &Rc<Cluster>, work: impl Future<Output = ()>) -> u64 {
    let (is_over, mut slowest_ms) = (Cell::new(false), 0);
    let mut clients =
        Vec::from_iter((0..cluster.tables.len()).map(|table| TableClient::new(cluster, table, WRITER)));
    let write = async {
        for table in (0..clients.len()).cycle().take_while(|_| !is_over.get()) {
            let began_ms = timeline::now().ms;
            if let Err(cause) = clients[table].insert(0).await {
                Invariant::Availability.violated(None, format!("a write failed during a backup: {cause}"));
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
