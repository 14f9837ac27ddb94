//! JSON API types for finding the cause of slow or failing requests.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::MissingNode;

/// `GET /api/v1/performance`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Performance {
    /// The newest entries of all slow logs, newest first.
    pub slow: Vec<SlowOperation>,
    /// The slow queries by shape, with the highest total duration first.
    pub slow_queries: Vec<SlowQuery>,
    /// The keys with the most commands in the last 30 to 60 seconds, estimated from samples.
    pub hot_keys: Vec<KeyAmount>,
    /// The keys with the most transaction conflicts in that time.
    pub conflicts: Vec<KeyAmount>,
    /// The nodes that did not reply.
    pub missing: Vec<MissingNode>,
}

/// A slow command. The time that no wait accounts for is execution.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SlowOperation {
    /// The node that received it.
    pub node: String,
    /// When it ended, in milliseconds since the epoch.
    pub time_ms: u64,
    /// Its name.
    pub command: String,
    /// Its table.
    pub table: Option<String>,
    /// Its first key.
    pub key: Option<String>,
    /// The client's address.
    pub client: String,
    /// Its duration.
    pub took_us: u64,
    /// The wait for rows that another commit or transaction held.
    pub lock_us: u64,
    /// The wait for a leader, and for its agreement with a quorum.
    pub leader_us: u64,
    /// The wait for the node to which it was forwarded.
    pub network_us: u64,
    /// The wait for the receiving node's disk.
    pub disk_us: u64,
}

/// The slow queries on one table that differ only in their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SlowQuery {
    /// The table.
    pub table: String,
    /// The condition and sort order, with `?` for each value.
    pub shape: String,
    /// How the last one found its records, such as `full scan` or `index age`.
    pub plan: String,
    /// Their number.
    pub count: u64,
    /// Their total duration.
    pub total_us: u64,
    /// The duration of the slowest.
    pub longest_us: u64,
    /// When the last one ended, in milliseconds since the epoch.
    pub last_ms: u64,
}

/// A key with a measurement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyAmount {
    /// Its table or database.
    pub table: String,
    /// The key as text. Long keys are truncated.
    pub key: String,
    /// A number of commands, conflicts or bytes.
    pub amount: u64,
    /// The nodes that have reported it.
    pub nodes: Vec<String>,
}

/// `GET /api/v1/big-keys`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BigKeys {
    /// The largest rows, with their sizes in bytes.
    pub keys: Vec<KeyAmount>,
    /// The number of rows examined, counting each replica.
    pub scanned: u64,
    /// The number of rows that there was no time for.
    pub skipped: u64,
    /// The nodes that did not reply.
    pub missing: Vec<MissingNode>,
}

/// `POST /api/v1/trace`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TraceRequest {
    /// Identifies the trace among those of its user. Repeat the request within 10 seconds to continue it.
    pub id: String,
    /// Traces only this node.
    pub node: String,
    /// Traces only operations on this table or database.
    pub table: String,
    /// Traces only operations whose text or client contains this, ignoring case.
    pub text: String,
    /// Traces only operations that take at least this long.
    pub slower_than_us: u64,
}

/// The operations since the previous request of a trace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Trace {
    /// Whether this request has started the trace on some node.
    pub is_new: bool,
    /// The operations, oldest first.
    pub events: Vec<TraceEvent>,
    /// The number of matching operations that exceeded the limit of 500 per node and request.
    pub dropped: u64,
    /// The nodes that did not reply.
    pub missing: Vec<MissingNode>,
}

/// A command, or an attempt of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TraceEvent {
    /// The node that received it.
    pub node: String,
    /// When it ended, in milliseconds since the epoch.
    pub time_ms: u64,
    /// Its duration.
    pub took_us: u64,
    /// The client's address. Empty for a transaction.
    pub client: String,
    /// Its tables.
    pub tables: Vec<String>,
    /// The command with its abbreviated arguments, or a description of the transaction.
    pub text: String,
    /// `ok`, `error`, `blocked` or `conflict`.
    pub outcome: String,
}

/// `POST /api/v1/log-level`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LogLevel {
    /// A level, or a list such as `info,mnemon_replica=debug`.
    pub level: String,
    /// Changes only this node.
    pub node: String,
}

/// The result of a change on several nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ChangedNodes {
    /// The nodes that have applied it.
    pub nodes: Vec<String>,
    /// The nodes that have refused it or did not reply.
    pub missing: Vec<MissingNode>,
}

/// `GET /api/v1/crashes?node=NAME`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Crashes {
    /// The node's last 100 crashes since it started, newest first.
    pub crashes: Vec<Crash>,
}

/// A process that has panicked, failed or been killed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Crash {
    /// When it exited, in milliseconds since the epoch.
    pub time_ms: u64,
    /// Its pid.
    pub pid: String,
    /// Its child ID, registered name or module.
    pub name: String,
    /// Its exit reason.
    pub reason: String,
    /// Its supervisor's pid.
    pub supervisor: Option<String>,
    /// That supervisor's reaction: `restart`, `no_restart` or `escalate`.
    pub action: Option<String>,
}
