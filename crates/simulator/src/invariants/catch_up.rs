//! After the faults, every replica becomes current, or an alarm names the true cause.
//!
//! Replicas are compared row by row, so the check does not depend on what the nodes report about their progress.
//! `convergence.rs` covers eventual tables.

use std::collections::BTreeSet;
use std::rc::Rc;

use mnemon_http::api::Alarm;
use tokio::time::sleep;

use super::Invariant;
use super::alarms::{find_alarm, has_alarm};
use crate::cluster::{Cluster, POLL};
use crate::history::{Action, Call};
use crate::machine::disk::damage::FlippedBit;
use crate::report::Milestone;
use crate::tables::Table;
use crate::workloads::TableClient;
use crate::{holdings, machine, timeline};

/// How long a replica may take to catch up, or a node to raise an alarm. It includes the back-off of a failed transfer.
const WITHIN_MS: u64 = 45_000;
/// The alarm about a replica that stays behind.
const LAG_ALARM: &str = "catch_up_failing";

/// Checks that the replicas of a table become equal once its clients have stopped, and that no alarm denies it.
pub(crate) async fn check(cluster: &Cluster, table: &Table) {
    // Replicas remove expired rows independently.
    let keys = keys(cluster, table, |call| !matches!(call.action, Action::Expire(_) | Action::Exists(_)));
    let is_about_table = |alarm: &Alarm| alarm.name == LAG_ALARM && names(alarm, &table.name);
    let problem = async || match difference(cluster, table, &keys) {
        None => {
            let (node, alarm) = find_alarm(cluster, is_about_table).await?;
            Some(format!("{} still raises `{LAG_ALARM}`: {}", machine::name(node), alarm.text))
        }
        found => found,
    };
    require(table, || false, problem).await;
}

/// Checks the replicas while some `nodes` lack disk space, unless another fault or an operation intervenes.
pub(crate) async fn check_on_small_disks(cluster: &Cluster, nodes: &[usize]) {
    let names_the_cause = |alarm: &Alarm| {
        alarm.name == LAG_ALARM
            && nodes
                .iter()
                .any(|node| alarm.text.contains(&format!("{} lacks disk space", machine::name(*node))))
    };
    let is_disturbed = disturbance(cluster, 1);
    for table in cluster.tables.iter().filter(|table| table.is_in_service.get()) {
        // Clients keep writing, but never change these rows.
        let keys = keys(cluster, table, |call| call.action == Action::Insert && call.is_done());
        let problem = async || {
            let found = difference(cluster, table, &keys)?;
            if has_alarm(cluster, names_the_cause).await {
                Milestone::ReportedLackOfSpace.reach();
                return None;
            }
            Some(format!("{found}, and no alarm names the disk that lacks space"))
        };
        require(table, &is_disturbed, problem).await;
    }
}

/// Checks that each table serves again after a node has started with a damaged file, or that its requests fail with
/// `DAMAGED` and an alarm names the file.
pub(crate) async fn check_after_damage(cluster: &Rc<Cluster>, node: usize, bit: &FlippedBit) {
    while cluster.is_member(node) && !cluster.is_ready(node) {
        sleep(POLL).await;
    }
    // Any other loss may have left a table out of service.
    let is_only_loss = cluster.lost_disks.get() == 1;
    let is_disturbed = disturbance(cluster, 0);
    for (index, table) in cluster.tables.iter().enumerate().filter(|_| is_only_loss) {
        let problem = async || {
            let mut client = TableClient::new(cluster, index, table.home().unwrap_or(node));
            let failure = client.inserted_keys().await.err()?;
            if failure.code == "DAMAGED" && has_alarm(cluster, |alarm| alarm.text.contains(&bit.name)).await {
                Milestone::ReportedDamage.reach();
                return None;
            }
            Some(format!("after damage to {bit}, no alarm names the file or a read fails with {failure}"))
        };
        require(table, || is_disturbed() || !cluster.is_member(node) || table.drops.get() > 0, problem).await;
    }
}

/// Waits until there is no `problem`, or until the table changes or the cluster `is_disturbed`.
async fn require(table: &Table, is_disturbed: impl Fn() -> bool, problem: impl AsyncFn() -> Option<String>) {
    let until_ms = timeline::now().ms + WITHIN_MS;
    while let Some(message) = problem().await {
        if is_disturbed() || table.turn.try_lock().is_err() {
            return;
        }
        if timeline::now().ms > until_ms {
            Invariant::CatchUp.violated(Some(table), message);
        }
        sleep(10 * POLL).await;
    }
}

/// Returns a test of whether a node has stopped or is leaving, or a fault has occurred besides the `expected` ones.
fn disturbance(cluster: &Cluster, expected: u32) -> impl Fn() -> bool {
    let serving = || Vec::from_iter(cluster.members().into_iter().map(|node| cluster.serving_since(node)));
    let before = (cluster.calm.faults(), serving());
    move || {
        cluster.calm.active_faults() > expected
            || before.1.contains(&None)
            || before != (cluster.calm.faults(), serving())
    }
}

fn names(alarm: &Alarm, word: &str) -> bool {
    alarm.subject == word || alarm.text.split(|c: char| !c.is_alphanumeric()).any(|one| one == word)
}

fn keys(cluster: &Cluster, table: &Table, is_wanted: impl Fn(&Call) -> bool) -> BTreeSet<String> {
    let calls = cluster.history.calls();
    calls
        .iter()
        .filter(|call| call.table == table.name && is_wanted(call))
        .map(|call| call.key.clone())
        .collect()
}

/// Describes an assigned replica that is missing, or that differs from another in one of these rows.
fn difference(cluster: &Cluster, table: &Table, keys: &BTreeSet<String>) -> Option<String> {
    let catalogs = holdings::catalogs(cluster);
    let replicas = catalogs.iter().filter(|_| !table.is_eventual()).flat_map(|(node, catalog)| {
        holdings::replicas(catalog, table).into_iter().map(move |replica| (*node, replica))
    });
    let replicas = Vec::from_iter(replicas);
    for name in BTreeSet::from_iter(replicas.iter().map(|(_, replica)| replica.name())) {
        let mut first = None;
        for (node, catalog) in &catalogs {
            if !holdings::is_assigned(&catalogs, (*node, catalog), &name) {
                continue;
            }
            let own = replicas.iter().find(|(of, replica)| of == node && replica.name() == name);
            let Some((_, own)) = own else {
                return Some(format!("{} has no replica of {name}", machine::name(*node)));
            };
            let (other, theirs) = *first.get_or_insert((*node, own));
            for key in keys {
                let rows = [own, theirs].map(|replica| holdings::row(table, replica, key));
                if format!("{:?}", rows[0]) != format!("{:?}", rows[1]) {
                    let ([node, other], versions) =
                        ([*node, other].map(machine::name), rows.map(|row| row.map(|row| row.version())));
                    return Some(format!(
                        "{key} in {name} differs on {node} and {other}, at versions {versions:?}"
                    ));
                }
            }
        }
    }
    None
}
