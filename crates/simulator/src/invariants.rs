//! The invariants of every run. Each is checked by the file of the same name; `conformance.rs` is in the
//! parent directory, and `scripts/scale.rs` checks the idle traffic.

pub(crate) mod alarms;
pub(crate) mod archive;
pub(crate) mod availability;
pub(crate) mod backups;
pub(crate) mod balances;
pub(crate) mod billing;
pub(crate) mod catch_up;
pub(crate) mod connection_order;
pub(crate) mod continuity;
pub(crate) mod convergence;
mod counters;
pub(crate) mod durability;
pub(crate) mod events;
mod expiry;
pub(crate) mod feeds;
mod fetches;
pub(crate) mod leftovers;
mod linearizability;
pub(crate) mod losses;
pub(crate) mod no_crashes;
mod queues;
pub(crate) mod quorum_check;
pub(crate) mod readiness;
mod serializability;
pub(crate) mod servers;
pub(crate) mod settings;
pub(crate) mod termination;
pub(crate) mod uniqueness;
pub(crate) mod upgrades;

use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::history::Call;
use crate::report::Violation;
use crate::tables::Table;
use crate::timeline;

/// A property of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Invariant {
    /// Acknowledged rows are present, and refused or deleted rows are absent.
    Durability,
    /// Reads and writes of one key are linearizable.
    Linearizability,
    /// A counter counts each increment once.
    Counters,
    /// Transactions and scripts are strictly serializable.
    Serializability,
    /// A queue delivers each value once.
    Queues,
    /// A row exists until its TTL has passed, and no longer.
    Expiry,
    /// A value whose load began before an acknowledged write or delete of its key is not cached.
    Fetches,
    /// A subscriber receives every change, unless it receives `lagged`. Only a drop ends its
    /// subscription.
    Events,
    /// All nodes return the same rows once writes have stopped.
    Convergence,
    /// All nodes and partitions end with the same indexes, TTL and bounds.
    Settings,
    /// After the faults, every table is readable and writable through every node. No request fails with
    /// `NOCOPY`, or with `NOTABLE` for a table that was never dropped.
    Availability,
    /// After the faults, every operation ends.
    Termination,
    /// Stopping a node that `mnemon check quorum` allows to fail does not interrupt the service.
    QuorumCheck,
    /// A restarted node is not ready before it has its replicas.
    Readiness,
    /// After the faults, every replica becomes current, or an alarm names the true cause.
    CatchUp,
    /// A table that is out of service has an alarm.
    Alarms,
    /// A table that has lost an acknowledged row has the alarm `data_lost`.
    Losses,
    /// Without faults, a graceful restart or a change of the layout fails no request on the other nodes.
    Continuity,
    /// No job, lock, replica or group is left behind.
    Leftovers,
    /// The cluster ends at the highest format level that all its nodes support.
    Upgrades,
    /// No task panics, no node exits with an error, and no node stops making progress.
    NoCrashes,
    /// Each script of the conformance suite gives its expected result.
    Conformance,
    /// The idle traffic per node does not grow with the cluster.
    IdleTraffic,
    /// A cluster backup has every table, shows the strong ones at one instant, and pauses writers only briefly.
    Backups,
    /// A transfer between two tables takes effect once, and no reader, backup or restore keeps a part of it.
    Balances,
    /// The commands of a connection take effect in the order in which they were sent.
    ConnectionOrder,
    /// No two rows have the same value in a unique index.
    Uniqueness,
    /// A feed has each change once and in order on all replicas, or reports a loss that has a cause. No change appears at a
    /// closed stamp, and a consumer counts each once.
    Feeds,
    /// The archive shows each table as its history does, and is current unless its alarm is raised.
    Archive,
    /// Durable servers apply each call, message and timer once and in order, and perform each effect at least once.
    Servers,
}

/// The result of a check, with the evidence of a violation.
type Checked = Result<(), String>;
/// A check of the calls on one key.
type Check = fn(&[Call]) -> Checked;

impl Invariant {
    /// Ends the run with a violation.
    pub(crate) fn violated(self, table: Option<&Table>, message: String) -> ! {
        timeline::finish(Some(Violation {
            invariant: self,
            table: table.map(|table| table.name.clone()),
            message,
        }))
    }

    fn require(self, table: &Table, checked: Checked) {
        if let Err(message) = checked {
            self.violated(Some(table), message);
        }
    }
}

/// Checks the invariants that need only the history.
pub(crate) fn check_history(cluster: &Cluster) {
    let checks: [(_, Check); _] = [
        (Invariant::Linearizability, linearizability::check),
        (Invariant::Counters, counters::check),
        (Invariant::Serializability, serializability::check),
        (Invariant::Queues, queues::check),
        (Invariant::Fetches, fetches::check),
    ];
    backups::check(cluster);
    balances::check(cluster);
    connection_order::check(cluster);
    for table in &cluster.tables {
        for calls in cluster.history.by_key(table, false) {
            checks.iter().for_each(|(invariant, check)| invariant.require(table, check(&calls)));
            if !cluster.calm.has_clock_jumped.get() {
                Invariant::Expiry.require(table, expiry::check(&calls));
            }
        }
    }
}
