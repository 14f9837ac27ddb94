//! A restarted node is not ready before it has its replicas, however slow the transfer is.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;

use super::Invariant;
use crate::client::http;
use crate::cluster::Cluster;
use crate::machine;
use crate::scenario::Copies;
use crate::tables::Table;

/// Checks a node that has just reported ready after a restart.
pub(crate) async fn check(cluster: &Rc<Cluster>, node: usize) {
    let (name, state) = (machine::name(node), &cluster.nodes[node]);
    // After other failures, a node may stop waiting for a table that has no quorum.
    let is_expected = |table: &Table| match &table.placements.borrow()[..] {
        [placement] => {
            let is_assigned = match placement.copies {
                // A leave removes these replicas, and a restart restores them.
                Copies::All => state.leave_ended_ms.get() <= state.started_ms.get(),
                // Even an interrupted leave may remove the node from the list permanently.
                Copies::Named(_) | Copies::Mixed(_) => !state.may_leave.get(),
                Copies::Local(_) | Copies::Count(_) => false,
            };
            is_assigned
                && placement.may_use(node)
                && placement.replicas(cluster.members().len()) >= 3
                && table.is_served_by(node)
                && table.turn.try_lock().is_ok()
                && cluster.calm.outages.is_over()
                // With a slow disk, the node may miss the deadline for its own report.
                && state.machine.disk.state.latency_ms.load(Relaxed) == 0
                && cluster.is_ready(node)
        }
        _ => false,
    };
    for table in cluster.tables.iter().filter(|table| is_expected(table)) {
        // Requests on the table would be forwarded, so ask for the state of the replica.
        let is_missing = match http::replicas(cluster, node, &table.name).await {
            Ok(replicas) => !replicas.iter().any(|replica| replica.node == name && replica.rows.is_some()),
            Err(cause) => cause.code == "NOTABLE",
        };
        if is_missing && is_expected(table) {
            Invariant::Readiness.violated(Some(table), format!("{name} is ready without its replica"));
        }
    }
}
