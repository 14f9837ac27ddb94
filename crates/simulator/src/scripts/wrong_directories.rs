//! Nodes that start with an older or an empty directory while the other members are down.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::steps::{OBSERVER, create_filled, retry, rows, until, until_all_ready, within};
use crate::client::http;
use crate::cluster::Cluster;
use crate::node::CLUSTER_DIRECTORY;
use crate::operations::command;

const ON_ALL: &str = "COPIES all STORAGE disc";
/// Longer than a node waits for replies before it starts its replicas, plus an election.
const ALONE_FOR: Duration = Duration::from_secs(8);

/// An older copy of the third node must not elect the second, which has missed a write, nor serve its own table.
pub(crate) async fn check_older_copy(cluster: &Rc<Cluster>) {
    create_filled(cluster, "t", ON_ALL).await;
    create_filled(cluster, "single", "COPIES n3 STORAGE disc").await;
    let disk = &cluster.nodes[2].machine.disk;
    cluster.terminate(2).await;
    let older = disk.copy(Path::new(CLUSTER_DIRECTORY));
    until_all_ready(cluster).await;
    retry(cluster, "T.DROP single").await;

    let second = cluster.hold(1);
    cluster.terminate(1).await;
    retry(cluster, "T.WRITE t [1,2]").await;
    let (before, first) = (rows(cluster, "t").await, cluster.hold(OBSERVER));
    cluster.kill(OBSERVER);
    cluster.kill(2);
    disk.wipe();
    disk.restore(older);
    // Restarts must not hide the age of the copy.
    for _ in 0..3 {
        cluster.kill(2);
        sleep(ALONE_FOR).await;
    }
    assert!(
        command(cluster, 2, None, "T.WRITE single [1,2]").await.is_err(),
        "the older copy accepts writes"
    );

    cluster.nodes[2].may_refuse.set(true);
    drop(second);
    within(10, cluster, "the exit of the older copy", async || !cluster.nodes[2].may_refuse.get()).await;
    drop(first);
    until_all_ready(cluster).await;
    assert_eq!(rows(cluster, "t").await, before);
}

/// A node that no member has replied to continues with one other node, or alone after `ctl recover`.
pub(crate) async fn check_lone_start(cluster: &Rc<Cluster>) {
    let before = create_filled(cluster, "t", ON_ALL).await;
    create_filled(cluster, "single", "COPIES n1 STORAGE disc").await;
    let check_rows = async || {
        until(cluster, "the start of the first node", async || cluster.is_ready(OBSERVER)).await;
        assert_eq!([rows(cluster, "t").await, rows(cluster, "single").await], [&*before; 2]);
    };
    let (second, _third) = (cluster.hold(1), cluster.hold(2));
    (0..3).for_each(|node| cluster.kill(node));
    sleep(ALONE_FOR).await;
    drop(second);
    check_rows().await;

    cluster.kill(OBSERVER);
    (1..3).for_each(|node| cluster.destroy(node));
    sleep(ALONE_FOR).await;
    http::post(cluster, OBSERVER, "/api/v1/recover", &json!({"keep": "n1"}))
        .await
        .expect("the node has its log");
    check_rows().await;
}

/// The first node has no `--join`, founds a second cluster and stores a table in it.
pub(crate) async fn check_second_cluster(cluster: &Rc<Cluster>) {
    let before = create_filled(cluster, "t", ON_ALL).await;
    let (founder, others) = (&cluster.nodes[OBSERVER], [cluster.hold(1), cluster.hold(2)]);
    (0..3).for_each(|node| cluster.kill(node));
    founder.machine.disk.wipe();
    create_filled(cluster, "mistaken", ON_ALL).await;

    founder.may_be_removed.set(true);
    drop(others);
    within(5, cluster, "the exit of the founder", async || !cluster.is_member(OBSERVER)).await;

    let others = [cluster.hold(1), cluster.hold(2)];
    (1..3).for_each(|node| cluster.kill(node));
    cluster.join(OBSERVER);
    founder.may_be_removed.set(true);
    within(5, cluster, "the refusal to start", async || !cluster.is_member(OBSERVER)).await;

    drop(others);
    cluster.replace(OBSERVER);
    until_all_ready(cluster).await;
    assert_eq!(rows(cluster, "t").await, before);
}

/// With `--expect`, each node in turn starts first and with an empty directory. It must wait for its cluster.
pub(crate) async fn check_expected_nodes(cluster: &Rc<Cluster>) {
    let before = create_filled(cluster, "t", ON_ALL).await;
    for empty in 0..3 {
        let others = [1, 2].map(|offset| cluster.hold((empty + offset) % 3));
        (0..3).for_each(|node| cluster.kill(node));
        cluster.nodes[empty].machine.disk.wipe();
        sleep(ALONE_FOR).await;
        assert!(!cluster.is_ready(empty), "the empty node has founded a cluster");
        drop(others);
        until_all_ready(cluster).await;
        assert_eq!(rows(cluster, "t").await, before);
    }
}
