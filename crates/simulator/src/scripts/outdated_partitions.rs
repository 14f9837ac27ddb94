//! A node that starts without a leader creates replicas of eventual partitions that have since moved away. These must
//! not keep the partitions from returning to it, even if its clock is ahead.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::steps::{OBSERVER, retry};
use crate::client::http;
use crate::cluster::{Cluster, POLL};
use crate::invariants::{availability, termination};
use crate::machine;

const RETURNING: usize = 2;
const CLOCK_AHEAD_MS: i64 = 3_600_000;
/// Longer than a starting node waits for a leader before it uses its local state.
const ISOLATION: Duration = Duration::from_secs(20);

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    retry(cluster, "T.CREATE t PARTITIONS 3 COPIES 2 CONSISTENCY eventual").await;
    await_replicas(cluster, 2).await;
    let down = cluster.hold(RETURNING);
    cluster.terminate(RETURNING).await;
    await_replicas(cluster, 0).await;

    let directions = || (0..RETURNING).flat_map(|other| [(other, RETURNING), (RETURNING, other)]);
    directions().for_each(|(from, to)| cluster.network.cut(from, to));
    cluster.nodes[RETURNING].machine.clocks.jump(CLOCK_AHEAD_MS);
    drop(down);
    sleep(ISOLATION).await;
    directions().for_each(|(from, to)| cluster.network.heal(from, to));
    await_replicas(cluster, 2).await;
    availability::check_ready(cluster, availability::WITHIN_MS).await;
}

/// Waits until the returning node has this many replicas, and all of them serve.
async fn await_replicas(cluster: &Cluster, count: usize) {
    let served = async {
        loop {
            let mut replicas = http::replicas(cluster, OBSERVER, "t").await.expect("the table exists");
            replicas.retain(|replica| replica.node == machine::name(RETURNING));
            if replicas.len() == count && replicas.iter().all(|replica| replica.rows.is_some()) {
                return;
            }
            sleep(10 * POLL).await;
        }
    };
    termination::check(cluster, &format!("the wait for {count} replicas"), || false, served).await;
}
