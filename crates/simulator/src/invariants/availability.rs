//! After the faults, every node is ready, and every table is readable and writable through it. At no time
//! does a node refuse a request because it has no replica.

use std::rc::Rc;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Invariant;
use crate::client::{Failure, http};
use crate::cluster::{Cluster, POLL};
use crate::machine;
use crate::timeline;
use crate::workloads::TableClient;

/// How long the cluster may take to recover.
pub(crate) const WITHIN_MS: u64 = 15_000;

/// Checks that a request has not failed for lack of a local replica.
pub(crate) fn check_routed(node: usize, request: &str, failure: &Failure) {
    if failure.code == "NOCOPY" {
        Invariant::Availability
            .violated(None, format!("{} did not route {request}: {failure}", machine::name(node)));
    }
}

/// Checks all tables and all nodes.
pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let mut until_ms = timeline::now().ms + WITHIN_MS;
    while let Err((table, message)) = probe_all(cluster, &cluster.members(), until_ms).await {
        if extended(cluster, until_ms) == until_ms {
            Invariant::Availability.violated(Some(&cluster.tables[table]), message);
        }
        until_ms = extended(cluster, until_ms);
    }
    check_ready(cluster, until_ms).await;
}

/// A recovery that has to wait for the operator begins when the operator has acted.
fn extended(cluster: &Cluster, until_ms: u64) -> u64 {
    until_ms.max(cluster.confirmed_ms.get() + WITHIN_MS)
}

/// Waits until all members are ready.
pub(crate) async fn check_ready(cluster: &Cluster, until_ms: u64) {
    for node in cluster.members() {
        while cluster.is_member(node) && !(cluster.is_ready(node) && http::is_ready(cluster, node).await) {
            if timeline::now().ms > extended(cluster, until_ms) {
                let answer = http::readiness(cluster, node).await;
                Invariant::Availability
                    .violated(None, format!("{} is not ready: {answer:?}", machine::name(node)));
            }
            sleep(POLL).await;
        }
    }
}

/// Writes every table and reads all its partitions through each of these nodes. Returns a table that still
/// fails at `until_ms`.
pub(super) async fn probe_all(
    cluster: &Rc<Cluster>,
    nodes: &[usize],
    until_ms: u64,
) -> Result<(), (usize, String)> {
    let mut probes = JoinSet::new();
    for (table, &node) in
        (0..cluster.tables.len()).flat_map(|table| nodes.iter().map(move |node| (table, node)))
    {
        let probe = probe(cluster.clone(), table, node, until_ms);
        let failed = move |cause| (table, format!("cannot be used via {}: {cause}", machine::name(node)));
        probes.spawn_local(async move { probe.await.map_err(failed) });
    }
    // A probe is not cancelled, because its write must be recorded.
    probes.join_all().await.into_iter().collect()
}

async fn probe(cluster: Rc<Cluster>, table: usize, node: usize, until_ms: u64) -> Result<(), Failure> {
    let mut client = TableClient::new(&cluster, table, node);
    while cluster.is_member(node) && cluster.tables[table].is_served_by(node) {
        let is_last = timeline::now().ms >= until_ms;
        let attempt = async {
            let key = client.insert(1).await?;
            // Each attempt writes a new key, so retries alone would find the partitions that work.
            if cluster.tables[table].placements.borrow().iter().any(|of| of.partitions.is_some()) {
                client.inserted_keys().await?;
            }
            client.get(&key).await
        };
        match attempt.await {
            Ok(_) => break,
            Err(cause) if is_last => return Err(cause),
            Err(_) => sleep(POLL).await,
        }
    }
    Ok(())
}
