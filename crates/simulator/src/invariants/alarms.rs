//! A table that is out of service has an alarm.

use std::rc::Rc;
use std::time::Duration;

use mnemon_http::api::{Alarm, AlarmHistory, Alarms, Severity};

use super::Invariant;
use crate::client::http;
use crate::cluster::Cluster;
use crate::history::{Action, Call};
use crate::machine::clock::START_MS;
use crate::timeline;

/// How long all writes to a table may fail without an alarm.
const WITHIN_MS: u64 = 15_000;
/// A slow disk delays the answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(7);

/// The longest delay between the end of a condition and the clearing of its alarm in the history.
const CLEARS_WITHIN: Duration = Duration::from_millis(3_500);
/// Whether an alarm reports a table's outage. It must name the table, or be critical.
fn explains_outage(table: &str, name: &str, subject: &str, severity: Severity) -> bool {
    subject == table || severity == Severity::Critical && name != "data_lost"
}

/// Watches the calls of the clients for the whole run.
pub(crate) async fn watch(cluster: Rc<Cluster>) {
    // The last time at which an alarm explained an outage.
    let mut explained_ms = 0;
    let mut reporting_since_ms = vec![0; cluster.nodes.len()];
    // For each table, the last time at which no alarm was due for its loss.
    let mut excused_ms = vec![timeline::now().ms; cluster.tables.len()];
    // For each table, the last time at which it was being dropped or created. Writes are expected to fail then.
    let mut replaced_ms = vec![0; cluster.tables.len()];
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        for (table, replaced_ms) in cluster.tables.iter().zip(&mut replaced_ms) {
            if table.is_replaced.get() {
                *replaced_ms = timeline::now().ms;
            }
        }
        for (table, excused_ms) in cluster.tables.iter().zip(&mut excused_ms) {
            let names_it = |alarm: &Alarm| alarm.subject == table.name;
            if !table.is_lost() || !cluster.calm.is_calm() || has_alarm(&cluster, names_it).await {
                *excused_ms = timeline::now().ms;
            } else if timeline::now().ms > *excused_ms + WITHIN_MS {
                Invariant::Alarms
                    .violated(Some(table), "its only replica is lost, but no alarm names it".to_owned());
            }
        }
        // Only a node that has been running for the whole outage can be expected to report it.
        let can_report = |node: usize| cluster.is_ready(node) && cluster.nodes[node].machine.is_executing();
        for (node, since_ms) in reporting_since_ms.iter_mut().enumerate() {
            if !can_report(node) {
                *since_ms = timeline::now().ms;
            }
        }
        explained_ms = explained_ms.max(reporting_since_ms.iter().copied().min().unwrap_or(0));
        let Some((table, failed)) = (0..cluster.tables.len())
            .find_map(|table| Some((table, outage(&cluster, table, replaced_ms[table])?)))
        else {
            continue;
        };
        let name = &cluster.tables[table].name;
        if has_alarm(&cluster, |of| explains_outage(name, &of.name, &of.subject, of.severity)).await {
            explained_ms = timeline::now().ms;
        } else if outage(&cluster, table, explained_ms).is_some() {
            // Alarms are polled only once an outage is long, so an earlier one may already have cleared.
            explained_ms = explained_ms.max(last_cleared_ms(&cluster, name).await);
            if outage(&cluster, table, explained_ms).is_none() {
                continue;
            }
            // An alarm whose condition has just ended is no longer listed, but is not cleared yet.
            tokio::time::sleep(CLEARS_WITHIN).await;
            if last_cleared_ms(&cluster, name).await > explained_ms {
                continue;
            }
            let message = format!("no node has an alarm, but all writes have failed since {failed}");
            Invariant::Alarms.violated(Some(&cluster.tables[table]), message);
        }
    }
}

/// The first failed insert after `since_ms`, if no later one has succeeded for too long.
fn outage(cluster: &Cluster, table: usize, since_ms: u64) -> Option<Call> {
    let (table, calls) = (&cluster.tables[table], cluster.history.calls());
    let is_relevant = |call: &&Call| {
        call.table == table.name
            && call.action == Action::Insert
            && call.era == table.era()
            && table.is_served_by(call.node)
    };
    let failed: Vec<&Call> = calls
        .iter()
        .rev()
        .filter(is_relevant)
        .take_while(|call| !call.is_done() && call.end.ms > since_ms)
        .collect();
    let (last, first) = (failed.first()?, failed.last()?);
    let is_long = last.start.ms > first.end.ms + WITHIN_MS && timeline::now().ms < last.end.ms + 1_000;
    is_long.then(|| (*first).clone())
}

/// The last time at which an alarm that explains an outage of the table was cleared, or 0. Ignores times in the future,
/// which come from a clock that was ahead.
async fn last_cleared_ms(cluster: &Cluster, table: &str) -> u64 {
    let mut last_ms: u64 = 0;
    for node in cluster.members() {
        let asked = http::get::<AlarmHistory>(cluster, node, "/api/v1/alarms/history");
        let Ok(Ok(AlarmHistory { entries })) = tokio::time::timeout(ANSWER_WITHIN, asked).await else {
            continue;
        };
        let now_ms = timeline::now().ms;
        last_ms = entries
            .iter()
            .filter(|entry| explains_outage(table, &entry.name, &entry.subject, entry.severity))
            .filter_map(|entry| entry.cleared_ms?.checked_sub(START_MS))
            .filter(|cleared_ms| *cleared_ms <= now_ms)
            .fold(last_ms, u64::max);
    }
    last_ms
}

/// Whether some node has a matching alarm.
pub(crate) async fn has_alarm(cluster: &Cluster, matches: impl Fn(&Alarm) -> bool) -> bool {
    find_alarm(cluster, matches).await.is_some()
}

/// The first node that reports such an alarm, and that alarm.
pub(crate) async fn find_alarm(
    cluster: &Cluster,
    matches: impl Fn(&Alarm) -> bool,
) -> Option<(usize, Alarm)> {
    for node in cluster.members() {
        let asked = http::get::<Alarms>(cluster, node, "/api/v1/alarms");
        if let Ok(Ok(Alarms { alarms, .. })) = tokio::time::timeout(ANSWER_WITHIN, asked).await
            && let Some(alarm) = alarms.into_iter().find(&matches)
        {
            return Some((node, alarm));
        }
    }
    None
}
