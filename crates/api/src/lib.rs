//! The types of the JSON API. They are separate from the node's own types, so field names are stable within
//! `/api/v1`.
//!
//! Readers must ignore unknown fields.

mod alarm;
mod audit;
mod backup;
mod change;
mod cluster;
mod diagnostics;
mod error_code;
mod history;
mod logs;
mod measurements;
mod process;
mod records;
mod role;
mod rolling_restart;
mod servers;

pub use alarm::{Acknowledgement, Alarm, AlarmAction, AlarmEntry, AlarmHistory, Alarms, Incident, Severity};
pub use audit::{Audit, AuditEntry, Session};
pub use backup::{Backup, BackupList, BackupStatus, Imported, NewBackup, Restore, Uploaded};
pub use change::{Cancelled, Change, Changes};
pub use cluster::{
    ActionState, ClusterReport, ClusterTable, ClusterTableSummary, ClusterTables, DefaultCopies,
    DefaultCopiesChosen, Leave, LocalKeys, NewCopy, NodeReport, Replica, ReplicaSet,
};
pub use diagnostics::{
    BigKeys, ChangedNodes, Crash, Crashes, KeyAmount, LogLevel, Performance, SlowOperation, SlowQuery, Trace,
    TraceEvent, TraceRequest,
};
pub use error_code::ErrorCode;
pub use history::{MetricsHistory, MetricsSeries, SeriesName, SeriesValues};
pub use logs::{LogLine, Logs, MissingNode};
pub use measurements::{Lag, Replication, Resources};
pub use process::{
    EndProcess, EndedProcess, GlobalName, Process, ProcessDetails, ProcessGroup, ProcessName, Processes, Tree,
};
pub use records::Records;
pub use role::{Role, RoleSpec};
pub use rolling_restart::{NodeToRestart, RestartNode, RollingRestart};
pub use servers::{ChosenWork, ServerBacklog, ServerType, ServerTypes, ServerWork, Work};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum body size of a mutating request, in bytes.
pub const BODY_BYTES_MAX: usize = 4 << 20;

/// `GET /api/v1/status`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// The node's name.
    pub name: String,
    /// The version of the program.
    pub version: String,
    /// Whether clients should be sent here.
    pub ready: bool,
    /// The current failures, one line each.
    pub failures: Vec<String>,
    /// Seconds since the node started.
    pub uptime_s: u64,
    /// The uptime in milliseconds.
    pub uptime_ms: u64,
    /// The cluster members that this node cannot reach.
    pub unreachable: Vec<String>,
    /// The unreachable members whose messages still arrive.
    #[serde(default)]
    pub heard: Vec<String>,
    /// The unreachable members whose messages a simulated one-way split blocks at this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cut_inbound: Vec<String>,
    /// The placement of tables that do not set one, once the node knows it.
    #[serde(default)]
    pub default_copies: Option<String>,
    /// The most detailed level that any module logs: `off`, `error`, `warn`, `info`, `debug` or `trace`.
    #[serde(default)]
    pub log_level: String,
    /// The long-running table changes on this node.
    #[serde(default)]
    pub changes: Vec<Change>,
    /// Whether a password is required.
    #[serde(default)]
    pub protected: bool,
    /// The address for Redis clients, if any.
    pub resp: Option<String>,
    /// The number of connected Redis clients.
    pub clients: u64,
    /// Commands executed since the start.
    pub commands: u64,
    /// The number of tables, including the databases in use.
    pub tables: u64,
    /// Rows of all tables.
    pub rows: u64,
    /// Bytes of all rows.
    pub bytes: u64,
    /// Commits since the start.
    pub commits: u64,
    /// Transactions that were retried after a conflict, since the start.
    pub conflicts: u64,
    /// The number of open snapshots.
    pub snapshots_open: u64,
    /// The resident memory of the process, if the operating system reports it.
    pub resident_bytes: Option<u64>,
    /// The backup status, if the node can take backups.
    #[serde(default)]
    pub backups: Option<BackupStatus>,
    /// The data directory, if there is one.
    #[serde(default)]
    pub disc: Option<Disc>,
    /// What the node uses of its machine.
    #[serde(default)]
    pub resources: Resources,
    /// Its part in replication, if it is in a cluster.
    #[serde(default)]
    pub replication: Option<Replication>,
}

/// The data directory in `GET /api/v1/status`. Counters start at zero when the node starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Disc {
    /// The path of the directory.
    pub directory: String,
    /// The size of the log on disk.
    pub log_bytes: u64,
    /// Syncs of the log.
    pub syncs: u64,
    /// Entries made durable by these syncs. Divide by `syncs` for the mean group commit size.
    pub synced_entries: u64,
    /// The most entries that one sync made durable.
    pub largest_group: u64,
    /// Mean duration of a sync.
    pub sync_mean_us: u64,
    /// The longest sync.
    pub sync_longest_us: u64,
    /// How long it took to load all tables at startup. Absent while loading.
    pub load_ms: Option<u64>,
    /// Log entries replayed at startup.
    pub replayed_entries: u64,
    /// Completed checkpoints.
    pub checkpoints: u64,
    /// Failed checkpoints.
    pub failed_checkpoints: u64,
    /// Time since the last checkpoint completed.
    pub checkpoint_age_s: Option<u64>,
    /// The duration of the last checkpoint.
    pub checkpoint_ms: Option<u64>,
}

/// `GET /api/v1/tables?limit=N&after=NAME`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Tables {
    /// The tables, by name.
    pub tables: Vec<TableSummary>,
    /// The `after` value for the next page, if there is one.
    pub next: Option<String>,
}

/// A table in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TableSummary {
    /// Its name.
    pub name: String,
    /// `set`, `ordered_set` or `bag`.
    pub kind: String,
    /// The number of rows, including expired rows that are not yet deleted.
    pub rows: u64,
    /// Bytes of the rows.
    pub bytes: u64,
    /// Rows that have a time to live.
    pub expiring: u64,
    /// Rows deleted on expiry since the start.
    pub expired: u64,
    /// Rows deleted to keep the table within its bounds, since the start.
    pub evicted: u64,
    /// Live subscriptions.
    pub subscribers: u64,
    /// Why the table is unusable, including the affected file. Absent if it is intact.
    #[serde(default)]
    pub damage: Option<String>,
}

/// `GET /api/v1/tables/NAME`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Table {
    /// The table's name, kind and sizes.
    #[serde(flatten)]
    pub summary: TableSummary,
    /// The attributes, the key first.
    pub attributes: Vec<Attribute>,
    /// `rw` or `ro`.
    pub access: String,
    /// `ram`, `disc` or `disc_only`.
    pub storage: String,
    /// `local`, `all`, a number of nodes, or their names.
    #[serde(default)]
    pub copies: String,
    /// Whether the table is eventually consistent: each copy accepts writes without a leader.
    #[serde(default)]
    pub eventual: bool,
    /// Whether it refuses to be dropped, cleared or restored.
    #[serde(default)]
    pub protected: bool,
    /// The default time to live of a row.
    pub ttl_ms: Option<u64>,
    /// The maximum number of rows.
    pub max_entries: Option<u64>,
    /// The maximum total size of the rows.
    pub max_bytes: Option<u64>,
    /// The version of its schema.
    pub schema_version: u64,
    /// The long-running changes in progress on this table.
    #[serde(default)]
    pub changes: Vec<Change>,
    /// Whether the calling user may write its records over HTTP.
    #[serde(default)]
    pub writable: bool,
    /// Whether the sizes omit records on nodes that did not respond.
    #[serde(default)]
    pub is_partial: bool,
}

/// An attribute of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Attribute {
    /// Its name, followed by a colon and its type unless any value is allowed.
    pub name: String,
    /// Whether there is an index on it.
    pub indexed: bool,
}

/// `GET /api/v1/clients?limit=N&after=ID`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Clients {
    /// The clients, ordered by ID.
    pub clients: Vec<Client>,
    /// The `after` value for the next page, if there is one.
    pub next: Option<u64>,
}

/// A Redis client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Client {
    /// Its ID, as returned by `CLIENT ID`.
    pub id: u64,
    /// Its remote address.
    pub address: String,
    /// The name that the client has set.
    pub name: String,
    /// The authenticated user.
    pub user: String,
    /// Its database.
    pub database: u64,
    /// The version of the protocol, 2 or 3.
    pub protocol: u8,
    /// Seconds since it connected.
    pub age_s: u64,
    /// Seconds since its last command.
    pub idle_s: u64,
    /// Its last command.
    pub command: String,
}

/// The body of an error response (status 400 or higher).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Failure {
    /// An upper-case error code, the same as in RESP: `NOTABLE`, `NOAUTH`, ….
    pub error: String,
    /// A description of the failure and a suggested remedy.
    pub message: String,
}

/// `GET /api/v1/nodes`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Nodes {
    /// The members of the cluster, oldest first. Empty if the node is not in a cluster.
    pub nodes: Vec<Node>,
    /// The format level of the cluster. Absent if the node is not in a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format_level: Option<u16>,
}

/// A member of the cluster, as seen by the queried node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Its permanent ID, a UUID.
    pub id: String,
    /// Its cluster address.
    pub address: String,
    /// As seen by the queried node: `up`, `down` (the machine responds but the node is not running) or
    /// `silent` (no response).
    pub state: String,
    /// Whether it is running, but its disk has stopped completing syncs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stalled: bool,
    /// Whether its messages arrive, although the queried node cannot reach it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_heard: bool,
    /// Whether a simulated one-way split blocks its messages to the queried node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cut_inbound: bool,
    /// `leader`, `voter` or `follower`. A follower holds the replicated tables but does not vote.
    pub role: String,
    /// Whether it is the queried node.
    pub is_this: bool,
    /// The command that starts it, without secrets. Empty if unknown.
    #[serde(default)]
    pub start: String,
}

impl Node {
    /// Whether it can take part in a quorum.
    #[must_use]
    pub fn is_working(&self) -> bool {
        self.state == "up" && !self.is_stalled
    }
}

/// `GET /api/v1/splits`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Splits {
    /// At most 100 splits, oldest first.
    pub splits: Vec<Split>,
}

/// A network split, as seen by one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Split {
    /// The nodes that became silent.
    pub nodes: Vec<String>,
    /// When they fell silent, in milliseconds since 1970.
    pub began_ms: u64,
    /// How long the split lasted, or has lasted so far.
    pub lasted_ms: u64,
    /// Whether the nodes are reachable again.
    pub is_over: bool,
    /// Writes that this node rejected during the split for lack of a quorum.
    pub refused_writes: u64,
}

/// `POST /api/v1/cut-off`, on nodes of `mnemon lab`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CutOff {
    /// The nodes that this node can no longer reach. It can reach all others.
    pub nodes: Vec<String>,
    /// Whether those nodes still receive this node's messages.
    #[serde(default)]
    pub one_way: bool,
}

/// `POST /api/v1/leave`, `POST /api/v1/nodes/NAME/forget`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LetGo {
    /// The node that is no longer a member.
    pub name: String,
}

/// `POST /api/v1/start-leave`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaveStarted {
    /// The node that is leaving.
    pub name: String,
    /// The ID of its job in `GET /api/v1/changes`.
    pub job: u64,
}

/// `GET /api/v1/placement`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Placement {
    /// The tables that are placed on a subset of the nodes, grouped by that subset.
    pub groups: Vec<Group>,
}

/// Tables that are placed on the same subset of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Group {
    /// Their names.
    pub tables: Vec<String>,
    /// The names in `tables` that belong to partitions.
    pub partitions: std::collections::BTreeSet<String>,
    /// The nodes that should hold copies, except for `learners`.
    pub nodes: Vec<String>,
    /// The nodes with a RAM replica, if other replicas are on disk. They cannot keep the tables available.
    #[serde(default)]
    pub learners: Vec<String>,
    /// The nodes that the tables are moving away from, and that have not deleted their replicas yet.
    #[serde(default)]
    pub sources: Vec<String>,
    /// The nodes in `nodes` that are reachable.
    pub up: Vec<String>,
    /// The reachable nodes that have not confirmed a current replica, for example because they are still
    /// receiving the rows.
    pub catching_up: Vec<String>,
    /// How many of `nodes` must be up to guarantee that the tables are available.
    pub needed: usize,
    /// The partitions in `tables` that are waiting to be moved, each with its destination nodes.
    #[serde(default)]
    pub moving: std::collections::BTreeMap<String, Vec<String>>,
    /// Whether the placements of the tables ask for only one copy, and that copy is not being moved.
    #[serde(default)]
    pub is_single_copy: bool,
}

impl Group {
    /// All nodes that should hold copies, including the learners.
    pub fn holders(&self) -> Vec<String> {
        [&self.nodes[..], &self.learners].concat()
    }

    /// How many more of its nodes may fail, or `None` if too many have already failed.
    pub fn spare(&self) -> Option<usize> {
        let spare = self.up.len().checked_sub(self.needed.max(1))?;
        Some(spare.saturating_sub(self.catching_up.len()))
    }

    /// Whether removing a node may lose acknowledged writes, because too few other replicas are current.
    pub fn depends_on(&self, name: &str) -> bool {
        let current = self.up.iter().filter(|node| *node != name && !self.catching_up.contains(node));
        self.nodes.iter().chain(&self.sources).any(|node| node == name)
            && current.count() < self.needed.max(1)
    }
}

/// Whether the cluster and the tables of `groups` stay available if any one node fails. `mnemon check quorum` reports
/// this for the tables that are meant to have several copies.
#[must_use]
pub fn tolerates_a_failure(nodes: &[Node], groups: &[Group]) -> bool {
    let voters = nodes.iter().filter(|node| node.role != "follower");
    let up = voters.clone().filter(|node| node.is_working()).count();
    up > voters.count() / 2 + 1 && groups.iter().all(|group| group.spare().is_some_and(|spare| spare > 0))
}

/// `GET /api/v1/recovery`: the data that would survive a recovery from the nodes that are running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Recovery {
    /// The members of the cluster.
    pub members: Vec<Survivor>,
    /// Tables of which no reachable node has a copy.
    pub without_copy: Vec<String>,
}

/// A member of a cluster that has lost its quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Survivor {
    /// Its name.
    pub name: String,
    /// Whether this is the queried node.
    pub is_this: bool,
    /// The term and index of its last log entry, or `None` if it is unreachable. The highest value marks the
    /// most complete log.
    // OpenAPI 3.0 has no tuples.
    #[schemars(with = "Option<[u64; 2]>")]
    pub last_entry: Option<(u64, u64)>,
}

/// `POST /api/v1/recover`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Recover {
    /// The name of the queried node. It stays a member, with all nodes that it can reach.
    pub keep: String,
}

/// `POST /api/v1/login`: the response sets a cookie that replaces the password until `POST /api/v1/logout`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Login {
    /// The user, `default` if none is named.
    #[serde(default)]
    pub user: String,
    /// The password.
    pub password: String,
}

/// `POST /api/v1/command`: runs a Redis command with the calling user's permissions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Command {
    /// The selected database.
    #[serde(default)]
    pub database: usize,
    /// The command's name and arguments.
    pub words: Vec<String>,
}

/// The reply to a command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CommandAnswer {
    /// Numbers, strings, arrays and objects. Pairs are two-element arrays, and binary data is written as
    /// `{"$hex": "ff01"}`. An error is returned with status 409 instead.
    pub answer: serde_json::Value,
}
