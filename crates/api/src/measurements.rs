//! JSON API types for a node's resources and its part in replication.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a node uses of its machine. A value is absent if the operating system does not report it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Resources {
    /// The CPU time of the process.
    pub cpu_ms: Option<u64>,
    /// The number of cores that it may use.
    pub cores: u64,
    /// The memory of its control group or machine.
    pub memory_limit_bytes: Option<u64>,
    /// The setting `max_memory`, which limits the size of its rows.
    pub max_memory_bytes: Option<u64>,
    /// The used space on the data directory's disk.
    pub disc_used_bytes: Option<u64>,
    /// The size of that disk.
    pub disc_total_bytes: Option<u64>,
}

/// A node's part in replication. Counters start at zero when the node starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Replication {
    /// The number of Raft groups of which it has a replica.
    pub replicas: u64,
    /// How many of them it leads.
    pub leaders: u64,
    /// How many of them have no leader that it knows of.
    pub leaderless: u64,
    /// Whether the main group has a leader.
    pub has_quorum: bool,
    /// How often it has become the leader of a group.
    pub elections_won: u64,
    /// The log entries that it has built as a leader.
    pub entries: u64,
    /// The writes to its connections to other nodes, including heartbeats.
    pub messages: u64,
    /// The lag of each other node in the groups that it leads.
    pub lags: Vec<Lag>,
    /// The requests that it has forwarded to other nodes. A batch of commands counts once.
    pub forwarded: u64,
    /// The forwarded requests that it has received.
    pub received: u64,
    /// The cluster's unfinished jobs.
    pub jobs: u64,
    /// The number of jobs that the cluster has ever had.
    pub jobs_submitted: u64,
}

/// How far a node is behind a leader, in the group where it lags most.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Lag {
    /// The node's name.
    pub node: String,
    /// The log entries that it has not acknowledged.
    pub entries: u64,
    /// How long it takes to acknowledge an entry, with a resolution of about 100 ms.
    pub ms: u64,
}
