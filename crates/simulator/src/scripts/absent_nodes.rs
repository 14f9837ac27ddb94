//! A node that is only absent must not be taken for lost, and one that is down must not be relied on.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::steps::{OBSERVER, create_filled, rows, until, until_all_ready};
use crate::client::http;
use crate::cluster::Cluster;
use crate::faults::Fault;
use crate::invariants::termination;
use crate::machine;
use crate::node::CLUSTER_DIRECTORY;
use crate::operations::{command, membership};

/// Two running nodes refuse connections. Their RAM partitions must not be recreated.
pub(crate) async fn check_refused_connections(cluster: &Rc<Cluster>) {
    let mut before = Vec::new();
    for (table, copies) in [("one", "1"), ("two", "2"), ("eventual", "2 CONSISTENCY eventual")] {
        let placement = format!("PARTITIONS 5 STORAGE ram COPIES {copies}");
        before.push((table, create_filled(cluster, table, &placement).await));
    }
    Fault::RefuseConnections.inject(cluster, &[3, 4], Duration::from_secs(8)).await;
    sleep(Duration::from_secs(2)).await;
    for (table, before) in before {
        assert!(rows(cluster, table).await == before, "{table} has lost rows");
    }
}

/// A node is started once without its volume, and then with it.
pub(crate) async fn check_unmounted_volume(cluster: &Rc<Cluster>) {
    let before = create_filled(cluster, "t", "PARTITIONS 3 COPIES 1 STORAGE disc").await;
    let disk = &cluster.nodes[2].machine.disk;
    cluster.kill(2);
    let volume = disk.copy(Path::new(CLUSTER_DIRECTORY));
    disk.wipe();
    sleep(Duration::from_secs(8)).await;
    cluster.kill(2);
    disk.wipe();
    disk.restore(volume);
    until_all_ready(cluster).await;
    assert_eq!(rows(cluster, "t").await, before);
}

/// A node restarts while it cannot reach the node that has its rows, which the third node does reach.
pub(crate) async fn check_hidden_source(cluster: &Rc<Cluster>) {
    for placement in ["PARTITIONS 3 COPIES 2 CONSISTENCY eventual", "COPIES n2,n3 STORAGE ram"] {
        let before = create_filled(cluster, "t", placement).await;
        cluster.terminate(1).await;
        Fault::BridgeCut(0).inject(cluster, &[1], Duration::from_secs(16)).await;
        assert!(!cluster.is_ready(1), "{placement}: ready without its rows");
        until_all_ready(cluster).await;
        cluster.terminate(2).await;
        until_all_ready(cluster).await;
        assert_eq!(rows(cluster, "t").await, before);
        command(cluster, OBSERVER, None, "T.DROP t").await.expect("all nodes are ready");
    }
}

/// A table with two copies gets a running node if one of its nodes leaves, or is down for `--replace-after`.
pub(crate) async fn check_substitutes(cluster: &Rc<Cluster>) {
    let before = create_filled(cluster, "t", "COPIES 2 STORAGE disc").await;
    let holders = async || {
        let replicas = http::replicas(cluster, OBSERVER, "t").await.unwrap_or_default();
        let has_rows =
            |node: &usize| replicas.iter().any(|of| of.node == machine::name(*node) && of.rows.is_some());
        cluster.members().into_iter().skip(1).partition::<Vec<_>, _>(has_rows)
    };
    // The node that has joined first is the first choice.
    let ((with, without), nodes) = (holders().await, http::get(cluster, OBSERVER, "/api/v1/nodes").await);
    let mnemon_http::api::Nodes { nodes, .. } = nodes.expect("the observer replies");
    let first = nodes.iter().find_map(|of| without.iter().find(|node| machine::name(**node) == of.name));
    let dead = *first.expect("three nodes have no copy");
    let down = cluster.hold(dead);
    cluster.kill(dead);
    let leave = membership::leave(cluster, with[0]);
    termination::check(cluster, "the leave", || false, leave).await.expect("two nodes are free");
    drop(down);
    until_all_ready(cluster).await;

    let lost = holders().await.0[0];
    let _down = cluster.hold(lost);
    cluster.kill(lost);
    sleep(Duration::from_secs(cluster.scenario.settings.replace_after_s + 1)).await;
    until(cluster, "the repair", async || !holders().await.0.is_empty()).await;
    assert_eq!(rows(cluster, "t").await, before);
}
