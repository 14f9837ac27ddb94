//! A table that has lost an acknowledged row has the alarm `data_lost`, even if the guarantees allow the loss.

use std::collections::BTreeSet;

use mnemon_http::api::Alarm;
use tokio::time::sleep;

use super::Invariant;
use super::alarms::has_alarm;
use super::availability::WITHIN_MS;
use crate::cluster::{Cluster, POLL};
use crate::history::{Action, Call};
use crate::operations::{NodeOperation, Operation, TableOperation};
use crate::scenario::{Copies, PlannedOperation};
use crate::timeline;

/// Whether an alarm reports that a table has lost data.
pub(crate) fn reports_loss_of(alarm: &Alarm, table: &str) -> bool {
    alarm.name == "data_lost" && alarm.text.split([' ', ',', ';', ':']).any(|word| word == table)
}

/// Checks the `keys` that a table has at the end of a run, unless an operator may have removed rows.
pub(crate) async fn check(cluster: &Cluster, index: usize, keys: &BTreeSet<String>) {
    let (scenario, table) = (&cluster.scenario, &cluster.tables[index]);
    let removes_rows = |planned: &PlannedOperation| match &planned.operation {
        Operation::Table(name, TableOperation::Clear | TableOperation::Restore { .. }) => *name == table.name,
        other => *other == Operation::Nodes(NodeOperation::RestoreAll),
    };
    // The cluster knows nothing of local tables.
    let is_recorded = !matches!(scenario.tables[index].placement.copies, Copies::Local(_));
    if !is_recorded || table.drops.get() > 0 || scenario.operations.iter().any(removes_rows) {
        return;
    }
    let is_lost = |call: &&Call| {
        call.table == table.name
            && call.action == Action::Insert
            && call.is_done()
            && !keys.contains(&call.key)
    };
    let Some(lost) = cluster.history.calls().iter().find(is_lost).cloned() else { return };
    let until_ms = timeline::now().ms + WITHIN_MS;
    while !has_alarm(cluster, |alarm| reports_loss_of(alarm, &table.name)).await {
        if timeline::now().ms > until_ms {
            Invariant::Losses.violated(Some(table), format!("no alarm reports the loss of {lost}"));
        }
        sleep(10 * POLL).await;
    }
}
