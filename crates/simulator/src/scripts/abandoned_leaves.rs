//! A node gets its partitions back if its leave is not continued.

use std::rc::Rc;
use std::time::Duration;

use mnemon_http::api::Placement;
use serde_json::json;
use tokio::time::sleep;

use super::steps::{OBSERVER, create_filled, rows, within};
use crate::client::http;
use crate::cluster::Cluster;
use crate::machine;

const LEAVING: usize = 2;
/// Each node's share of the partitions. One round of a leave moves only some of them.
const SHARE: usize = 12;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The caller stops after the first round. The second time, the node also crashes.
pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let before =
        create_filled(cluster, "t", &format!("PARTITIONS {} COPIES 1 STORAGE disc", 3 * SHARE)).await;
    for (crashes, seconds) in [(false, 60), (true, 20)] {
        let round = http::post(cluster, LEAVING, "/api/v1/leave", &json!({})).await;
        assert_eq!(round.expect_err("one round is too short").code, "MOVING");
        within(10, cluster, "the first move", async || partitions(cluster).await < SHARE).await;
        if crashes {
            cluster.kill(LEAVING);
        }
        within(seconds, cluster, "the return", async || partitions(cluster).await == SHARE).await;
    }
    assert!(rows(cluster, "t").await == before, "rows were lost");
}

/// The number of partitions that are placed on the leaving node.
async fn partitions(cluster: &Cluster) -> usize {
    sleep(POLL_INTERVAL).await;
    let Placement { groups, .. } = http::get(cluster, OBSERVER, "/api/v1/placement").await.expect("it runs");
    let own = groups.iter().filter(|group| group.nodes == [machine::name(LEAVING)]);
    own.map(|group| group.partitions.len()).sum()
}
