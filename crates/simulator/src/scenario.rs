//! A scenario: everything that determines a run, as data that can be printed, stored and reduced.
//!
//! Operations and faults name nodes by position. A position is taken modulo the number of current members, so
//! a scenario stays valid when parts of it are removed.

mod file;
mod generate;
mod placement;
mod shop;
mod sweep;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use mnemon_table::schema::Storage;
pub use placement::{Copies, Placement};
pub use sweep::Sweep;

use crate::faults::Fault;
use crate::operations::Operation;
use crate::workloads::Workload;

/// The input of one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scenario {
    /// Determines all remaining choices: scheduling, latencies, IDs and the clients' requests.
    pub seed: u64,
    /// The initial number of nodes.
    pub nodes: usize,
    /// Settings of the nodes and of the simulated hardware.
    pub settings: Settings,
    /// The tables that are created first.
    pub tables: Vec<TableSpec>,
    /// The workloads that the clients run throughout.
    pub workloads: Vec<Workload>,
    /// The administrative operations.
    pub operations: Vec<PlannedOperation>,
    /// The injected faults.
    pub faults: Vec<PlannedFault>,
}

/// Settings that steer a run into rarely used code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// The resolution of the simulation. A message takes at least one tick.
    pub tick_ms: u64,
    /// The longest additional delay of a message.
    pub max_latency_ms: u64,
    /// How long a sync of a log takes.
    pub disk_latency_ms: u64,
    /// A small value truncates logs early, so that lagging replicas need snapshots.
    pub checkpoint_bytes: u64,
    /// A small value makes ordinary rows travel in pieces.
    #[serde(default)]
    pub max_message_bytes: Option<usize>,
    /// How long a node may be absent before its partitions are copied to other nodes.
    pub replace_after_s: u64,
    /// Whether the nodes found the cluster together, instead of joining the first.
    pub start_together: bool,
    /// Whether every node creates tables while it starts, as an embedding program does.
    pub create_at_start: bool,
    /// Whether the nodes support only format level 18, until a rolling restart upgrades them.
    #[serde(default)]
    pub start_on_old_version: bool,
    /// The number of slots for replica groups after which the cluster returns to the first free one.
    #[serde(default)]
    pub group_slots: Option<u32>,
    /// Whether each node has two I/O threads, each with its own groups and connections, instead of one.
    #[serde(default)]
    pub has_workers: bool,
    /// Whether the cluster has the usual default placement, so that its databases start on all nodes. Otherwise they
    /// start local.
    #[serde(default)]
    pub shares_databases: bool,
    /// Whether the nodes keep the archive.
    #[serde(default)]
    pub has_archive: bool,
    /// Whether durable servers keep no replies, which their checks must notice.
    #[serde(default)]
    pub skips_deduplication: bool,
    /// Whether their stock is in another group, so that their commits have two phases.
    #[serde(default)]
    pub separates_stock: bool,
    /// Set if they include accounts. A rolling restart installs the accounts' new release.
    #[serde(default)]
    pub billing: Option<Billing>,
    /// The mean pause between the calls of one client.
    pub think_ms: u64,
    /// How long the clients hardly pause after something has happened. Most races need a call in flight.
    #[serde(default)]
    pub burst_ms: u64,
    /// The number of rows with which each table starts.
    pub initial_rows: usize,
    /// The size of each of these rows.
    pub row_bytes: usize,
    /// The size of the rows that clients insert later. Checkpoints are rare unless the log grows as large as the table.
    #[serde(default)]
    pub insert_bytes: usize,
}

/// What happens to the accounts of durable servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Billing {
    /// The number of messages that end the process.
    pub fatal: u32,
    /// When the operator takes a backup, which is restored soon after.
    pub restore_after_ms: Option<u64>,
}

/// A table, or a numbered database if its name is `dbN`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSpec {
    /// Its name.
    pub name: String,
    /// Its initial placement.
    pub placement: Placement,
}

/// An administrative operation and its schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedOperation {
    /// The earliest start, counted from the start of the clients. Operations on one table run one at a time,
    /// and so do operations on nodes.
    pub at_ms: u64,
    /// The position of the node that receives the command.
    pub via: usize,
    /// The operation.
    pub operation: Operation,
}

/// A fault and its schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedFault {
    /// When it starts.
    pub trigger: Trigger,
    /// The nodes that it affects.
    pub target: Target,
    /// The fault.
    pub fault: Fault,
    /// How long it lasts.
    pub for_ms: u64,
}

/// The start of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trigger {
    /// A time in milliseconds, counted from the start of the clients.
    At(u64),
    /// A step of an operation. A step is a tick in which some node syncs a file. The fault is skipped if the
    /// operation has fewer steps.
    Step {
        /// The index of the operation.
        operation: usize,
        /// The number of steps since it began.
        step: u64,
    },
    /// A step after an operation has blocked writes to a table, shortly before it switches to a new copy. The fault
    /// is skipped if no table is fenced during the operation.
    Fenced {
        /// The index of the operation.
        operation: usize,
        /// The number of steps since the fence.
        step: u64,
    },
    /// A moment while the cluster recovers from another fault. The fault is skipped if too few others occur.
    Recovery {
        /// The number of faults that must have ended.
        ends: usize,
        /// The delay after the last of them.
        after_ms: u64,
    },
    /// A moment during a two-phase commit. If none occurs soon, the fault starts anyway.
    Commit {
        /// The commit is the first after this time.
        at_ms: u64,
        /// Whether the ticks count from its decision, or from when it is prepared.
        is_decided: bool,
        /// The delay in ticks.
        ticks: u64,
    },
}

/// The nodes that a fault affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// The node that received the most recent operation, or that runs the commit of a [`Trigger::Commit`].
    Coordinator,
    /// The leader of the main group.
    Leader,
    /// The members at these positions.
    Nodes(Vec<usize>),
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}, {} nodes, workloads {:?}", self.seed, self.nodes, self.workloads)?;
        writeln!(f, "  {:?}", self.settings)?;
        for TableSpec { name, placement } in &self.tables {
            writeln!(f, "  table {name}: {placement}")?;
        }
        for (index, PlannedOperation { at_ms, via, operation }) in self.operations.iter().enumerate() {
            writeln!(f, "  operation {index} at {at_ms} ms via position {via}: {operation:?}")?;
        }
        for PlannedFault { trigger, target, fault, for_ms } in &self.faults {
            writeln!(f, "  fault {fault:?} on {target:?} for {for_ms} ms, {trigger:?}")?;
        }
        Ok(())
    }
}
