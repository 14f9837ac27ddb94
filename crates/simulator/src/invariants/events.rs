//! A subscriber receives every change in order, unless it is told that it has lagged, and never receives a
//! refused write.

use std::collections::BTreeMap;

use super::Invariant;
use crate::cluster::Cluster;
use crate::history::{Action, Call};
use crate::machine;
use crate::workloads::subscriptions::Events;

/// Checks the events of one subscription against the inserted rows.
pub(crate) fn check(cluster: &Cluster, events: &Events) {
    let (table, subscriber) = (&cluster.tables[events.table], machine::name(events.node));
    let calls = [false, true].map(|is_eventual| cluster.history.by_key(table, is_eventual)).concat().concat();
    let inserts = calls.iter().filter(|call| call.action == Action::Insert);
    let mut awaited: BTreeMap<&str, &Call> = inserts.map(|call| (call.key.as_str(), call)).collect();
    for key in &events.keys {
        let Some(received) = awaited.remove(key.as_str()) else { continue };
        if received.is_refused() {
            Invariant::Events
                .violated(Some(table), format!("a subscriber on {subscriber} received {received}"));
        }
        // A transformation or a restore writes old rows again, in any order.
        if table.was_unordered.get() || !received.is_done() || received.start < events.since {
            continue;
        }
        let is_skipped =
            |call: &&&Call| call.era == received.era && call.start > events.since && call.precedes(received);
        if let Some(skipped) = awaited.values().find(is_skipped) {
            let since = events.since;
            let message =
                format!("a subscriber on {subscriber} since {since} received {received} without {skipped}");
            Invariant::Events.violated(Some(table), message);
        }
    }
}
