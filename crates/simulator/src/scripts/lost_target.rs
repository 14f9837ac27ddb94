//! A table keeps its rows if the node that it is moving to is lost before it has received them.

use std::rc::Rc;
use std::time::Duration;

use mnemon_http::api::Changes;
use mnemon_testkit::Random;
use tokio::time::sleep;

use super::steps::{OBSERVER, retry, until_all_ready};
use crate::client::http;
use crate::cluster::{Cluster, POLL};
use crate::invariants::termination;
use crate::machine;
use crate::machine::network::Throttle;
use crate::operations::{Done, command, membership};

const SOURCE: usize = 1;
const TARGET: usize = 2;
/// A row has about 60 KB, so a transfer takes much longer than a change of the placement.
const SLOW_LINK: Throttle = Throttle { delay: Duration::ZERO, bytes_per_s: 8_000 };
const MOVE: &str = "T.PLACE t COPIES n3";
const READ: &str = "T.READ t 1 2 3 4 5 6 7 8";

/// The target of `T.PLACE` is replaced, or forgotten while the source is down.
pub(crate) async fn check_tables(cluster: &Rc<Cluster>) {
    for storage in ["disc", "ram"] {
        let rows = create(cluster, &format!("COPIES n2 STORAGE {storage}")).await;
        start_move(cluster, SOURCE, TARGET, command(cluster, OBSERVER, None, MOVE)).await;
        membership::replace(cluster, TARGET).await.expect("the cluster is large enough");
        expect(cluster, &rows).await;
        retry(cluster, "T.DROP t").await;
    }

    let rows = create(cluster, "COPIES n2 STORAGE disc").await;
    start_move(cluster, SOURCE, TARGET, command(cluster, OBSERVER, None, MOVE)).await;
    let down = cluster.hold(SOURCE);
    cluster.kill(SOURCE);
    membership::forget(cluster, TARGET, OBSERVER).await.expect("the cluster is large enough");
    assert!(is_assigned(cluster, SOURCE).await, "the table must not count as lost");
    drop(down);
    expect(cluster, &rows).await;
    let has_failed = |Changes { failed, .. }| failed.iter().any(|change| change.table == "t");
    let failure = async {
        while !http::get(cluster, OBSERVER, "/api/v1/changes").await.is_ok_and(has_failed) {
            sleep(POLL).await;
        }
    };
    termination::check(cluster, "the wait for the job's failure", || false, failure).await;
}

/// The target of a RAM partition stops, which the balancer must not take for the loss of its rows.
pub(crate) async fn check_partition(cluster: &Rc<Cluster>) {
    let rows = create(cluster, "PARTITIONS 2 COPIES 1 STORAGE ram").await;
    // The partitions are on the two nodes that have joined first.
    let (source, target) =
        if is_assigned(cluster, SOURCE).await { (SOURCE, TARGET) } else { (TARGET, SOURCE) };
    start_move(cluster, source, target, membership::leave(cluster, source)).await;
    let _down = cluster.hold(target);
    cluster.kill(target);
    until_unassigned(cluster, target).await;
    expect(cluster, &rows).await;
}

/// A move to two nodes is done only when both have the rows, so that the old node and a new one may then fail.
pub(crate) async fn check_pair(cluster: &Rc<Cluster>) {
    const OTHER: usize = 3;
    let rows = create(cluster, "COPIES n2 STORAGE disc").await;
    let place = || command(cluster, OBSERVER, None, "T.PLACE t COPIES n3,n4");
    let down = cluster.hold(TARGET);
    cluster.terminate(TARGET).await;
    sleep(Duration::from_secs(1)).await;
    place().await.expect_err("one of the new nodes is down");
    assert!(is_assigned(cluster, SOURCE).await, "the move must not begin");
    // The job may have ended already.
    drop(command(cluster, OBSERVER, None, "T.CANCEL t").await);
    drop(down);
    until_all_ready(cluster).await;

    cluster.network.throttles.borrow_mut().insert(TARGET, Throttle { bytes_per_s: 60_000, ..SLOW_LINK });
    place().await.expect("both nodes are up");
    let _down = [SOURCE, OTHER].map(|node| cluster.hold(node));
    cluster.kill(SOURCE);
    cluster.kill(OTHER);
    cluster.network.throttles.borrow_mut().clear();
    expect(cluster, &rows).await;
}

/// Creates and fills the table, and returns the reply to [`READ`].
async fn create(cluster: &Rc<Cluster>, placement: &str) -> String {
    retry(cluster, &format!("T.CREATE t {placement}")).await;
    let mut random = Random::from_state(cluster.scenario.seed);
    for key in 1..=8 {
        let incompressible = String::from_iter((0..5_000).map(|_| random.within(0..=1 << 40).to_string()));
        retry(cluster, &format!(r#"T.WRITE t [{key},"{incompressible}"]"#)).await;
    }
    retry(cluster, READ).await
}

/// Returns when the target has replaced the source in the placement, but is still receiving the rows.
async fn start_move(cluster: &Rc<Cluster>, source: usize, target: usize, moving: impl Future<Output = Done>) {
    cluster.network.throttles.borrow_mut().insert(target, SLOW_LINK);
    tokio::select! {
        ended = moving => panic!("the move ended too early: {ended:?}"),
        () = until_unassigned(cluster, source) => {}
    }
    assert!(is_assigned(cluster, target).await);
    cluster.network.throttles.borrow_mut().clear();
}

async fn is_assigned(cluster: &Cluster, node: usize) -> bool {
    let replicas = http::replicas(cluster, OBSERVER, "t").await.expect("the table exists");
    replicas.iter().any(|replica| replica.node == machine::name(node))
}

async fn until_unassigned(cluster: &Cluster, node: usize) {
    let unassigned = async {
        while is_assigned(cluster, node).await {
            sleep(POLL).await;
        }
    };
    termination::check(cluster, "the change of the placement", || false, unassigned).await;
}

/// Checks that the table has its rows and a node, and accepts writes.
async fn expect(cluster: &Rc<Cluster>, rows: &str) {
    assert!(retry(cluster, READ).await == rows, "the table has lost rows");
    retry(cluster, "T.WRITE t [1,1]").await;
    let replicas = http::replicas(cluster, OBSERVER, "t").await.expect("the table exists");
    assert!(!replicas.is_empty(), "the table must not count as lost");
}
