//! A table that is out of service has an alarm.

use std::rc::Rc;
use std::time::Duration;

use mnemon_http::api::{Alarm, AlarmHistory, Alarms};

use super::Invariant;
use crate::client::http;
use crate::cluster::Cluster;
use crate::history::{Action, Call};
use crate::machine::clock::START_MS;
use crate::timeline;

/// How long all writes to a table may fail without an alarm.
const WITHIN_MS: u64 = 15_000;
/// The longest delay between the end of a condition and the clearing of its alarm in the history.
const CLEARS_WITHIN: Duration = Duration::from_millis(3_500);
/// The alarms that describe a risk, and are also active while all tables work.
const STANDING: [&str; 3] = ["last_copy", "one_copy", "two_nodes"];

/// Watches the calls of the clients for the whole run.
pub(crate) async fn watch(cluster: Rc<Cluster>) {
    // The last time at which an alarm explained an outage.
    let mut explained_ms = 0;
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
        // A node that cannot answer counts as an alarm, as in `has_alarm`.
        if cluster.members().into_iter().any(|node| !cluster.nodes[node].machine.is_executing()) {
            explained_ms = timeline::now().ms;
        }
        let Some((table, failed)) = (0..cluster.tables.len())
            .find_map(|table| Some((table, outage(&cluster, table, replaced_ms[table])?)))
        else {
            continue;
        };
        if has_alarm(&cluster, |alarm| !STANDING.contains(&alarm.name.as_str())).await {
            explained_ms = timeline::now().ms;
        } else if outage(&cluster, table, explained_ms).is_some() {
            // Alarms are polled only once an outage is long, so an earlier one may already have cleared.
            explained_ms = explained_ms.max(last_cleared_ms(&cluster).await);
            if outage(&cluster, table, explained_ms).is_none() {
                continue;
            }
            // An alarm whose condition has just ended is no longer listed, but is not cleared yet.
            tokio::time::sleep(CLEARS_WITHIN).await;
            if last_cleared_ms(&cluster).await > explained_ms {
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

/// The last time at which an alarm that is not in [`STANDING`] was cleared, or 0. Ignores times in the future,
/// which come from a clock that was ahead.
async fn last_cleared_ms(cluster: &Cluster) -> u64 {
    let mut last_ms: u64 = 0;
    for node in cluster.members() {
        let asked = http::get::<AlarmHistory>(cluster, node, "/api/v1/alarms/history");
        let Ok(Ok(AlarmHistory { entries })) = tokio::time::timeout(Duration::from_secs(1), asked).await
        else {
            return timeline::now().ms;
        };
        let now_ms = timeline::now().ms;
        last_ms = entries
            .iter()
            .filter(|entry| !STANDING.contains(&entry.name.as_str()))
            .filter_map(|entry| entry.cleared_ms?.checked_sub(START_MS))
            .filter(|cleared_ms| *cleared_ms <= now_ms)
            .fold(last_ms, u64::max);
    }
    last_ms
}

/// Whether some node has a matching alarm, or does not answer, which any monitoring system reports too.
pub(crate) async fn has_alarm(cluster: &Cluster, matches: impl Fn(&Alarm) -> bool) -> bool {
    for node in cluster.members() {
        let asked = http::get::<Alarms>(cluster, node, "/api/v1/alarms");
        let Ok(Ok(Alarms { alarms })) = tokio::time::timeout(Duration::from_secs(1), asked).await else {
            return true;
        };
        if alarms.iter().any(&matches) {
            return true;
        }
    }
    false
}
