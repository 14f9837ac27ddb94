//! No job, lock, replica or group is left behind: every table can be dropped, and no node stores it afterwards.

use std::rc::Rc;
use std::sync::Arc;

use mnemon_control::FormatLevel;
use mnemon_http::api::{Placement, Status};
use mnemon_store::GroupId;
use mnemon_table::Catalog;
use tokio::time::sleep;

use super::Invariant;
use super::availability::WITHIN_MS;
use crate::client::{Failure, http};
use crate::cluster::{Cluster, POLL};
use crate::operations::{NodeOperation, Operation, command};
use crate::{holdings, machine, timeline};

/// Drops all tables of records, and checks what remains.
pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let until_ms = timeline::now().ms + WITHIN_MS;
    for table in cluster.tables.iter().filter(|table| table.database().is_none()) {
        table.is_in_service.set(false);
        let via = table.home().unwrap_or_else(|| cluster.member(0));
        while let Err(cause) = command(cluster, via, None, &format!("T.DROP {}", table.name)).await {
            if awaits_repair(cluster, &cause) {
                return;
            }
            if timeline::now().ms > until_ms {
                Invariant::Leftovers.violated(Some(table), format!("the table cannot be dropped: {cause}"));
            }
            sleep(10 * POLL).await;
        }
    }
    for node in cluster.members() {
        while cluster.is_member(node)
            && let Some(found) = leftover(cluster, node).await.transpose()
        {
            if timeline::now().ms > until_ms {
                let problem = match found {
                    Ok(left) => format!("still has {left}"),
                    Err(cause) => format!("cannot be checked: {cause}"),
                };
                Invariant::Leftovers.violated(None, format!("{} {problem}", machine::name(node)));
            }
            sleep(5 * POLL).await;
        }
    }
    check_deletions(cluster).await;
}

/// Whether a drop has failed because a group's last replica cannot open. That needs an offline repair, unlike damage to
/// the file of one table.
pub(crate) fn awaits_repair(cluster: &Cluster, failure: &Failure) -> bool {
    failure.code == "DAMAGED" && cluster.has_damaged_group.get()
}

/// Checks that no node keeps rows without a placeholder, and that the main group clears its records of them.
pub(crate) async fn check_deletions(cluster: &Cluster) {
    let until_ms = timeline::now().ms + WITHIN_MS;
    let undeleted = |(node, catalog): &(usize, Arc<Catalog>)| {
        let mut names = Vec::new();
        if !has_forced_recovery(cluster) {
            names.extend(catalog.directory().unreferenced_tables().into_iter().map(|(_, name)| name));
        }
        if catalog.router().format_level() >= Some(FormatLevel::SAFE_DEFAULTS.0) {
            names.extend(catalog.admin().pending_deletions());
        }
        Some(format!("{} has not finished the deletion of {}", machine::name(*node), names.first()?))
    };
    while let Some(problem) = holdings::catalogs(cluster).iter().find_map(undeleted) {
        if timeline::now().ms > until_ms {
            Invariant::Leftovers.violated(None, problem);
        }
        sleep(POLL).await;
    }
}

/// A forced recovery keeps the rows of the placeholders that it may have lost.
fn has_forced_recovery(cluster: &Cluster) -> bool {
    let mut operations = cluster.scenario.operations.iter();
    operations.any(|planned| matches!(planned.operation, Operation::Nodes(NodeOperation::Recover)))
}

/// Describes a running job, a replica of a table that is not a database, or an unused group.
async fn leftover(cluster: &Cluster, node: usize) -> Result<Option<String>, Failure> {
    let status: Status = http::get(cluster, node, "/api/v1/status").await?;
    if let Some(change) = status.changes.first() {
        return Ok(Some(format!("the job {change:?}")));
    }
    let placement: Placement = http::get(cluster, node, "/api/v1/placement").await?;
    let mut tables = placement.groups.iter().flat_map(|group| &group.tables);
    if let Some(table) = tables.find(|table| !table.starts_with("db")) {
        return Ok(Some(format!("a replica of {table}")));
    }
    Ok(unused_group(cluster, node).map(|group| format!("the unused group {group}")))
}

/// A group that has a directory on a machine, but no tables.
pub(crate) fn unused_group(cluster: &Cluster, node: usize) -> Option<GroupId> {
    let machine = &cluster.nodes[node].machine;
    let catalog = machine.program.lock().upgrade()?.catalog.clone();
    let kept =
        if has_forced_recovery(cluster) { catalog.directory().unreferenced_tables() } else { Vec::new() };
    let is_unused = |group: &GroupId| {
        catalog.directory().tables_of_group(*group).is_empty() && kept.iter().all(|(of, _)| of != group)
    };
    machine.disk.groups().into_iter().find(is_unused)
}
