//! All nodes return the same rows once writes have stopped, and eventual counters hold the sum of their
//! increments.

use std::collections::BTreeSet;
use std::rc::Rc;

use tokio::time::sleep;

use super::availability::WITHIN_MS;
use super::{Invariant, alarms, counters};
use crate::client::Failure;
use crate::cluster::{Cluster, POLL};
use crate::history::Action;
use crate::machine;
use crate::timeline;
use crate::workloads::TableClient;

/// The keys of the inserted rows, and the values of the registers and counters.
type Contents = (BTreeSet<String>, Vec<Option<u64>>);

/// Reads a table through every node until they agree, and returns the keys of its inserted rows. Returns
/// `None` if an eventual table cannot converge because a node's timestamps are in the future.
pub(crate) async fn check(cluster: &Rc<Cluster>, index: usize) -> Option<BTreeSet<String>> {
    let (table, until_ms) = (&cluster.tables[index], timeline::now().ms + WITHIN_MS);
    loop {
        let is_last = timeline::now().ms > until_ms;
        let (invariant, message) = match read_everywhere(cluster, index).await {
            Err(message) => (Invariant::Availability, message),
            Ok(copies) => match difference(&copies) {
                Some(message) => (Invariant::Convergence, message),
                None => match check_eventual_counters(cluster, index) {
                    Err(message) => (Invariant::Counters, message),
                    Ok(()) => {
                        return copies.into_iter().next().map(|(_, (keys, _))| keys);
                    }
                },
            },
        };
        let may_differ = table.is_eventual() && invariant != Invariant::Availability;
        if may_differ && alarms::has_alarm(cluster, |alarm| alarm.name == "clock_ahead").await {
            timeline::note("model", format_args!("{}: not checked because of `clock_ahead`", table.name));
            return None;
        }
        if is_last {
            invariant.violated(Some(table), message);
        }
        sleep(10 * POLL).await;
    }
}

async fn read_everywhere(cluster: &Rc<Cluster>, table: usize) -> Result<Vec<(usize, Contents)>, String> {
    let mut copies = Vec::new();
    for node in cluster.members().into_iter().filter(|node| cluster.tables[table].is_served_by(*node)) {
        let mut client = TableClient::new(cluster, table, node);
        let read = async { Ok::<_, Failure>((client.inserted_keys().await?, client.read_all().await?)) };
        copies.push((
            node,
            read.await.map_err(|cause| format!("cannot read via {}: {cause}", machine::name(node)))?,
        ));
    }
    Ok(copies)
}

fn difference(copies: &[(usize, Contents)]) -> Option<String> {
    let (first, (keys, values)) = copies.first()?;
    let (second, (other_keys, other_values)) = copies.iter().find(|(_, other)| *other != copies[0].1)?;
    let only = |own: &BTreeSet<String>, other| own.difference(other).take(3).cloned().collect::<Vec<_>>();
    Some(format!(
        "{} has the values {values:?} and the additional keys {:?}, but {} has {other_values:?} and {:?}",
        machine::name(*first),
        only(keys, other_keys),
        machine::name(*second),
        only(other_keys, keys),
    ))
}

/// Checks the last read of each eventual counter of the current era. Earlier reads may be stale.
fn check_eventual_counters(cluster: &Cluster, table: usize) -> super::Checked {
    let table = &cluster.tables[table];
    for calls in cluster.history.by_key(table, true) {
        if let Some(read) = calls.last().filter(|read| read.era == table.era() && read.is_done())
            && let Action::Count(value) = read.action
        {
            counters::check_bounds(&calls, read, value, 0)?;
        }
    }
    Ok(())
}
