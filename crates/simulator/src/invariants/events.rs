//! A subscriber receives every change in order, unless it is told that it has lagged, and never receives a
//! refused write. A subscription ends only when its table is dropped or its node stops.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use tokio::time::sleep;

use super::availability::WITHIN_MS;
use super::{Checked, Invariant};
use crate::cluster::{Cluster, POLL};
use crate::history::{Action, Call};
use crate::machine;
use crate::tables::Table;
use crate::timeline::{self, Moment};
use crate::workloads::subscriptions::Events;

/// Checks that a drop explains each of the `ends` of subscriptions in a node's current process. They are
/// counted, because a lagging node may accept a subscription after the drop and end it much later.
pub(crate) fn check_end(cluster: &Cluster, table: usize, node: usize, ends: usize) {
    let (table, name) = (&cluster.tables[table], machine::name(node));
    let drops = table.drops.get();
    if ends > drops && table.is_in_service.get() && !cluster.nodes[node].may_leave.get() {
        let message =
            format!("{name} has ended {ends} subscriptions, but the table was dropped {drops} times");
        Invariant::Events.violated(Some(table), message);
    }
}

/// Waits until each node has a subscriber that has received every row that was inserted since its last reported
/// gap. This needs no order of commits, so it also covers partitioned and eventual tables.
pub(crate) async fn check_delivery(cluster: &Cluster, index: usize, received: &RefCell<Vec<Events>>) {
    let (table, until_ms) = (&cluster.tables[index], timeline::now().ms + WITHIN_MS);
    let mut inserts = inserts(cluster, table);
    inserts.retain(|call| call.era == table.era());
    for node in cluster.members() {
        let check = || {
            let received = received.borrow();
            let open = received.iter().find(|of| of.is_open && (of.table, of.node) == (index, node));
            open.map_or_else(|| Err("cannot subscribe".to_owned()), |open| check_complete(open, &inserts))
        };
        while cluster.is_member(node) && table.is_served_by(node) {
            let Err(message) = check() else { break };
            if timeline::now().ms > until_ms {
                Invariant::Events
                    .violated(Some(table), format!("a subscriber on {} {message}", machine::name(node)));
            }
            sleep(POLL).await;
        }
    }
}

fn check_complete(events: &Events, inserts: &[Call]) -> Checked {
    let keys: BTreeSet<&String> = events.keys.iter().collect();
    match inserts.iter().find(|call| call.is_done() && call.start > events.since && !keys.contains(&call.key))
    {
        Some(missed) => Err(format!("since {} received neither {missed} nor `lagged`", events.since)),
        None => Ok(()),
    }
}

fn inserts(cluster: &Cluster, table: &Table) -> Vec<Call> {
    let mut calls =
        [false, true].map(|is_eventual| cluster.history.by_key(table, is_eventual)).concat().concat();
    calls.retain(|call| call.action == Action::Insert);
    calls
}

/// Checks the events of all subscriptions against the inserted rows.
pub(crate) fn check(cluster: &Cluster, received: &[Events]) {
    for (index, table) in cluster.tables.iter().enumerate() {
        let inserts = inserts(cluster, table);
        for events in received.iter().filter(|events| events.table == index) {
            let checked = check_received(events, &inserts, !table.was_unordered.get());
            let subscriber = machine::name(events.node);
            Invariant::Events
                .require(table, checked.map_err(|cause| format!("a subscriber on {subscriber} {cause}")));
        }
    }
}

/// Checks that a subscriber has received no refused row and, if `is_ordered`, has skipped none. A transformation or a
/// restore writes old rows again, in any order.
fn check_received(events: &Events, inserts: &[Call], is_ordered: bool) -> Checked {
    let by_key: BTreeMap<&str, &Call> = inserts.iter().map(|call| (call.key.as_str(), call)).collect();
    let is_due = |call: &&Call| is_ordered && call.is_done() && call.start > events.since;
    let mut awaited: BTreeMap<_, &Call> =
        inserts.iter().filter(is_due).map(|call| ((call.era, call.end), call)).collect();
    for received in events.keys.iter().filter_map(|key| by_key.get(key.as_str())) {
        if received.is_refused() {
            return Err(format!("received {received}"));
        }
        if awaited.remove(&(received.era, received.end)).is_some()
            && let Some((_, skipped)) =
                awaited.range((received.era, Moment::default())..(received.era, received.start)).next()
        {
            return Err(format!("since {} received {received} without {skipped}", events.since));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_that_is_acknowledged_after_the_last_gap_must_arrive() {
        let insert =
            |start_ms, key: &str| Call { key: key.to_owned(), ..Call::done(start_ms, 20, Action::Insert) };
        let events =
            Events { table: 0, node: 0, since: Moment::at(5), is_open: true, keys: vec!["a".to_owned()] };
        let excused = [insert(1, "early"), insert(6, "a"), insert(7, "unknown").unknown()];
        assert_eq!(check_complete(&events, &excused), Ok(()));
        assert!(check_complete(&events, &[insert(6, "a"), insert(7, "last")]).is_err());
    }

    #[test]
    fn a_skipped_or_refused_row_is_found() {
        let insert = |start_ms, key: &str| Call {
            key: key.to_owned(),
            ..Call::done(start_ms, start_ms + 5, Action::Insert)
        };
        let inserts = [insert(1, "early"), insert(10, "a"), insert(12, "b"), insert(20, "c")];
        let inserts = [&inserts[..], &[insert(30, "refused").refused()]].concat();
        let is_valid = |keys: &[&str], is_ordered| {
            let keys = keys.iter().map(|key| (*key).to_owned()).collect();
            let events = Events { table: 0, node: 0, since: Moment::at(5), is_open: true, keys };
            check_received(&events, &inserts, is_ordered).is_ok()
        };
        assert!(is_valid(&["b", "a", "c"], true));
        assert!(!is_valid(&["a", "c", "b"], true));
        assert!(is_valid(&["a", "c", "b"], false));
        assert!(!is_valid(&["refused"], false));
    }
}
