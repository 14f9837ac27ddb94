//! A restarted node is not ready before it has its replicas, however slow the transfer is.

use mnemon_http::api::ClusterTable;

use super::Invariant;
use crate::client::http;
use crate::cluster::Cluster;
use crate::machine;
use crate::scenario::Copies;
use crate::tables::Table;

/// Checks a node that has just reported ready after a restart.
pub(crate) async fn check(cluster: &Cluster, node: usize) {
    let name = machine::name(node);
    // After other failures, a node may stop waiting for a table that has no quorum.
    let is_expected = |table: &Table| match &table.placements.borrow()[..] {
        [placement] => {
            matches!(placement.copies, Copies::All | Copies::Named(_))
                && placement.may_use(node)
                && placement.replicas(cluster.members().len()) >= 3
                && table.is_served_by(node)
                && table.turn.try_lock().is_ok()
                && cluster.calm.outages.is_over()
                && cluster.is_ready(node)
        }
        _ => false,
    };
    for table in cluster.tables.iter().filter(|table| is_expected(table)) {
        let path = format!("/api/v1/cluster/tables/{}", table.name);
        let Ok(found) = http::get::<ClusterTable>(cluster, node, &path).await else { continue };
        let mut replicas = found.placement.iter().flat_map(|set| &set.replicas);
        if replicas.any(|replica| replica.node == name && replica.rows.is_none()) && is_expected(table) {
            Invariant::Readiness.violated(Some(table), format!("{name} is ready, but has no rows yet"));
        }
    }
}
