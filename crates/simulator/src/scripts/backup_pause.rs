//! Freezes the coordinator of a cluster backup at each moment in turn. Writers must not wait for it for more than
//! 100 ms, and the backup must still be consistent.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::latency::slowest_write_during;
use crate::cluster::Cluster;
use crate::invariants::{Invariant, check_history};
use crate::operations::backups::back_up_cluster;
use crate::timeline::note;

const COORDINATOR: usize = 0;
const WRITER: usize = 1;
const PAUSE_MAX_MS: u64 = 100;
const FROZEN_FOR: Duration = Duration::from_millis(250);
/// The number of ticks that a backup needs to complete its cut.
const TICKS: u64 = 20;

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let (usual_ms, mut longest_ms) = (slowest_write_during(cluster, WRITER, sleep(FROZEN_FOR)).await, 0);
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
        longest_ms =
            slowest_write_during(cluster, WRITER, backup).await.saturating_sub(usual_ms).max(longest_ms);
    }
    note("run", format_args!("the longest pause was {longest_ms} ms"));
    if longest_ms > PAUSE_MAX_MS {
        Invariant::Backups.violated(None, format!("a backup delayed a write by {longest_ms} ms"));
    }
    assert!(longest_ms > PAUSE_MAX_MS / 2, "the coordinator never froze while writes were held");
    check_history(cluster);
}
