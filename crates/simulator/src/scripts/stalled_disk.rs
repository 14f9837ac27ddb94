//! Nodes that are stuck in a log sync, although they reply to their peers.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::steps::{OBSERVER, retry, unavailable_tables, until_redundant, within};
use crate::client::http;
use crate::cluster::Cluster;
use crate::invariants::alarms::has_alarm;
use crate::invariants::quorum_check;
use crate::machine;
use crate::operations::command;
use crate::shop::in_process;
use crate::shop::program::{CARTS, Order, Shop};
use crate::timeline;

const STALLED: usize = 2;
const STALL_MS: u64 = 16_000;

/// A table whose leader is stuck has an alarm, although its group still has a leader.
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
    drop(timeout(Duration::from_millis(100), write).await);
    latency_ms.fetch_sub(STALL_MS, Relaxed);

    sleep(Duration::from_secs(14)).await;
    assert_eq!(unavailable_tables(cluster).await, ["stalled"]);
    sleep(Duration::from_secs(7)).await;
    assert_eq!(unavailable_tables(cluster).await, [""; 0]);
}

/// A node with a hung disk is taken out of service and failed over, and can be stopped. All nodes together are not.
pub(crate) async fn check_hung_disks(cluster: &Rc<Cluster>) {
    retry(cluster, "T.CREATE two COPIES n2,n3 STORAGE disc").await;
    retry(cluster, "T.CREATE all COPIES all STORAGE disc").await;
    let hang = |node: usize, by| cluster.nodes[node].machine.disk.state.hangs.fetch_add(by, Relaxed);
    let write = async |node, table| command(cluster, node, None, &format!("T.WRITE {table} [1,1]")).await;
    // The second and the third node each lead the table `two` at some time, and the first leads the main group.
    for hung in [1, 2, OBSERVER] {
        until_redundant(cluster).await;
        let healthy = (hung + 1) % 3;
        hang(hung, 1);
        for table in ["two", "all"] {
            within(12, cluster, "the failover", async || write(healthy, table).await.is_ok()).await;
        }
        within(10, cluster, "unreadiness", async || !http::is_ready(cluster, hung).await).await;
        assert!(!quorum_check::allows_a_failure(cluster, healthy).await);
        assert!(
            has_alarm(cluster, |of| of.name == "disc_stalled" && of.subject == machine::name(hung)).await
        );
        timeout(Duration::from_secs(15), cluster.terminate(hung)).await.expect("the node obeys SIGTERM");
        hang(hung, -1);
    }
    until_redundant(cluster).await;
    (0..3).for_each(|node| _ = hang(node, 1));
    write(OBSERVER, "all").await.expect_err("no disk works");
    sleep(Duration::from_secs(5)).await;
    for node in 0..3 {
        let (_, checks) = http::readiness(cluster, node).await.expect("the node runs");
        assert!(!checks.contains("sync"), "{checks}");
    }
    assert!(has_alarm(cluster, |alarm| alarm.name == "disc_stalled").await);
}

/// The keys of durable servers move away from a node whose disk hangs.
pub(crate) async fn check_hung_owner(cluster: &Rc<Cluster>) {
    for hung in [1, 2] {
        until_redundant(cluster).await;
        let has_started = async || in_process(cluster, hung, async |_| ()).await.is_some();
        within(10, cluster, "the start of the servers", has_started).await;
        let hangs = &cluster.nodes[hung].machine.disk.state.hangs;
        hangs.fetch_add(1, Relaxed);
        let call = async |cart| {
            let order = Order::Checkout { id: cluster.history.new_value() };
            let work = |Shop { carts, .. }| async move { carts.call(&cart, order).await };
            in_process(cluster, OBSERVER, work).await.flatten().expect("the program runs")
        };
        // A write reveals the hang.
        drop(call(0).await);
        within(10, cluster, "unreadiness", async || !http::is_ready(cluster, hung).await).await;
        sleep(Duration::from_secs(2)).await;
        for cart in 0..4 * CARTS {
            call(cart).await.expect("another node handles the call");
        }
        hangs.fetch_sub(1, Relaxed);
    }
}
