//! Failures of a table whose two copies are on the second and the third node.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mnemon_resp::protocol::Reply;
use mnemon_testkit::Random;
use tokio::time::{sleep, timeout};

use super::latency::slowest_write_during;
use super::steps::{OBSERVER, create_filled, retry, rows, until, until_all_ready};
use crate::client::{Client, text};
use crate::cluster::Cluster;
use crate::invariants::alarms::has_alarm;
use crate::machine::network::{CLUSTER_PORT, Throttle};
use crate::operations::{command, membership};

const SURVIVOR: usize = 1;
const ABSENT: usize = 2;
const PLACEMENT: &str = "COPIES n2,n3 STORAGE disc";
const WRITE: &str = "T.WRITE t [100,1]";

/// A copy that was left behind keeps its rows, and needs only the writes that it has missed.
pub(crate) async fn check_return(cluster: &Rc<Cluster>) {
    let before = create_filled(cluster, "t", PLACEMENT).await;
    let mut random = Random::from_state(cluster.scenario.seed);
    let incompressible = String::from_iter((0..40_000).map(|_| random.within(0..=1 << 40).to_string()));
    retry(cluster, &format!(r#"T.WRITE t [101,"{incompressible}"]"#)).await;
    fail_over(cluster).await;
    let too_slow_for_all_rows = Throttle { delay: Duration::ZERO, bytes_per_s: 8_000 };
    cluster.network.throttles.borrow_mut().insert(ABSENT, too_slow_for_all_rows);
    sleep(Duration::from_secs(8)).await;
    membership::forget(cluster, SURVIVOR, OBSERVER).await.expect("the cluster is large enough");
    assert_eq!(rows(cluster, "t").await, before);
    assert_ne!(retry(cluster, "T.READ t 100").await, retry(cluster, "T.READ t 999").await);
}

/// An outdated copy takes over only after the operator has given up the current one.
pub(crate) async fn check_outdated(cluster: &Rc<Cluster>) {
    let before = create_filled(cluster, "t", PLACEMENT).await;
    fail_over(cluster).await;
    cluster.replace(SURVIVOR);
    sleep(Duration::from_secs(15)).await;
    assert!(command(cluster, OBSERVER, None, "T.READ t 100").await.is_err(), "the table was rolled back");
    assert!(has_alarm(cluster, |alarm| alarm.name == "last_copy").await);
    membership::forget(cluster, SURVIVOR, OBSERVER).await.expect("the cluster is large enough");
    assert_eq!(rows(cluster, "t").await, before);
}

/// A node crashes again at the moment when it regains its vote.
pub(crate) async fn check_second_crash(cluster: &Rc<Cluster>) {
    let before = create_filled(cluster, "t", PLACEMENT).await;
    cluster.nodes[ABSENT].machine.disk.state.latency_ms.store(30, Relaxed);
    for _ in 0..2 {
        fail_over(cluster).await;
        until(cluster, "the promotion", async || voter_count(cluster).await == Some(2)).await;
    }
    fail_over(cluster).await;
    assert_eq!(rows(cluster, "t").await, before);
}

/// A node is restarted at once, and takes long to load its replicas.
pub(crate) async fn check_slow_start(cluster: &Rc<Cluster>) {
    create_filled(cluster, "t", PLACEMENT).await;
    sleep(Duration::from_secs(5)).await;
    let latency_ms = &cluster.nodes[ABSENT].machine.disk.state.latency_ms;
    cluster.kill(ABSENT);
    latency_ms.store(20, Relaxed);
    until(cluster, "the start", async || cluster.network.connect_locally(ABSENT, CLUSTER_PORT).is_some())
        .await;
    latency_ms.store(20_000, Relaxed);
    timeout(Duration::from_millis(4_500), retry(cluster, WRITE))
        .await
        .expect("the other copy continues alone");
}

/// Both nodes are stopped and started in turn, under writes to the scenario's tables.
pub(crate) async fn check_graceful_restarts(cluster: &Rc<Cluster>) {
    let restarts = async {
        for node in [SURVIVOR, ABSENT] {
            let down = cluster.hold(node);
            cluster.terminate(node).await;
            sleep(Duration::from_secs(3)).await;
            drop(down);
            until_all_ready(cluster).await;
        }
    };
    let pause_ms = slowest_write_during(cluster, OBSERVER, restarts).await;
    assert!(pause_ms < 500, "a write took {pause_ms} ms");
}

/// Kills a node, and keeps it down until the other one has acknowledged a write alone.
async fn fail_over(cluster: &Rc<Cluster>) {
    let _down = cluster.hold(ABSENT);
    cluster.kill(ABSENT);
    retry(cluster, WRITE).await;
    sleep(Duration::from_secs(1)).await;
}

async fn voter_count(cluster: &Rc<Cluster>) -> Option<usize> {
    let Ok(Reply::Array(info)) = Client::new(cluster, SURVIVOR, None).call("T.INFO t").await else {
        return None;
    };
    match info.chunks(2).find(|field| text(&field[0]).as_deref() == Some("voters"))? {
        [_, Reply::Array(voters)] => Some(voters.len()),
        _ => None,
    }
}
