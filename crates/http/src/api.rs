//! The types of the JSON API, apart from the node's own: what a field is called here stays so within `/api/v1`.
//!
//! Readers must ignore fields that they do not know.

mod alarm;
mod audit;
mod backup;
mod change;
mod cluster;
mod history;
mod logs;
mod process;
mod rolling_restart;

pub use alarm::{Acknowledgement, Alarm, AlarmAction, AlarmEntry, AlarmHistory, Alarms, Severity};
pub use audit::{Audit, AuditEntry, Session};
pub use backup::{Backup, BackupList, BackupStatus, Imported, NewBackup, Restore};
pub use change::{Cancelled, Change, Changes};
pub use cluster::{
    ActionState, ClusterReport, ClusterTable, ClusterTableSummary, ClusterTables, NewCopy, NodeReport,
    Replica, ReplicaSet,
};
pub use history::{MetricsHistory, MetricsSeries, SeriesName, SeriesValues};
pub use logs::{LogLine, Logs, MissingNode};
pub use process::{
    EndProcess, EndedProcess, GlobalName, Process, ProcessDetails, ProcessGroup, ProcessName, Processes, Tree,
};
pub use rolling_restart::{NodeToRestart, RestartNode, RollingRestart};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Bytes that the body of a request may have that changes something.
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
    /// What is wrong, a line each.
    pub failures: Vec<String>,
    /// Since the node started.
    pub uptime_s: u64,
    /// The same in milliseconds; absent in older versions.
    #[serde(default)]
    pub uptime_ms: Option<u64>,
    /// The members of its cluster that it cannot reach; absent in older versions.
    #[serde(default)]
    pub unreachable: Option<Vec<String>>,
    /// The long changes of tables that it runs.
    #[serde(default)]
    pub changes: Vec<Change>,
    /// Whether a password is asked for.
    #[serde(default)]
    pub protected: bool,
    /// Where Redis clients connect, if anywhere.
    pub resp: Option<String>,
    /// Redis clients that are connected.
    pub clients: u64,
    /// Commands executed since the start.
    pub commands: u64,
    /// Tables, the databases in use included.
    pub tables: u64,
    /// Rows of all tables.
    pub rows: u64,
    /// Bytes of all rows.
    pub bytes: u64,
    /// Commits since the start.
    pub commits: u64,
    /// Transactions that lost against others and had to run again, since the start.
    pub conflicts: u64,
    /// Snapshots that are open.
    pub snapshots_open: u64,
    /// Memory that the process holds, where the operating system tells.
    pub resident_bytes: Option<u64>,
    /// Backups, where the node can take any.
    #[serde(default)]
    pub backups: Option<BackupStatus>,
    /// The data directory, where there is one.
    #[serde(default)]
    pub disc: Option<Disc>,
}

/// The data directory in `GET /api/v1/status`; counters since the start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Disc {
    /// Where it is.
    pub directory: String,
    /// Bytes of the log as it lies on the disc.
    pub log_bytes: u64,
    /// Syncs of the log.
    pub syncs: u64,
    /// Entries that they made durable; divided by `syncs`, the size of a group.
    pub synced_entries: u64,
    /// The most entries that one sync made durable.
    pub largest_group: u64,
    /// Mean duration of a sync.
    pub sync_mean_us: u64,
    /// The longest sync.
    pub sync_longest_us: u64,
    /// How long loading all tables took at the start; absent while it goes on.
    pub load_ms: Option<u64>,
    /// Entries of the log that the start had to read.
    pub replayed_entries: u64,
    /// Checkpoints made.
    pub checkpoints: u64,
    /// Checkpoints that could not be made.
    pub failed_checkpoints: u64,
    /// Time since the last one was done.
    pub checkpoint_age_s: Option<u64>,
    /// How long it took.
    pub checkpoint_ms: Option<u64>,
}

/// `GET /api/v1/tables?limit=N&after=NAME`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Tables {
    /// The tables, by name.
    pub tables: Vec<TableSummary>,
    /// Where to go on with `after`, if there are more.
    pub next: Option<String>,
}

/// A table in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TableSummary {
    /// Its name.
    pub name: String,
    /// `set`, `ordered_set` or `bag`.
    pub kind: String,
    /// Rows, expired ones that are not yet deleted included.
    pub rows: u64,
    /// Bytes of the rows.
    pub bytes: u64,
    /// Rows that have a time to live.
    pub expiring: u64,
    /// Rows deleted because their time had passed, since the start.
    pub expired: u64,
    /// Rows deleted to keep the table within its bounds, since the start.
    pub evicted: u64,
    /// Live subscriptions.
    pub subscribers: u64,
    /// Why its rows cannot be used, with the file; absent while they can.
    #[serde(default)]
    pub damage: Option<String>,
}

/// `GET /api/v1/tables/NAME`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Table {
    /// Its sizes.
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
    /// Whether each copy takes writes by itself, without a leader.
    #[serde(default)]
    pub eventual: bool,
    /// How long a row lives unless its write says otherwise.
    pub ttl_ms: Option<u64>,
    /// The most rows it may hold.
    pub max_entries: Option<u64>,
    /// The most bytes its rows may take.
    pub max_bytes: Option<u64>,
    /// The version of its schema.
    pub schema_version: u64,
    /// Long changes of it that are under way.
    #[serde(default)]
    pub changes: Vec<Change>,
    /// Whether the user who asks may write its records over HTTP.
    #[serde(default)]
    pub writable: bool,
    /// Whether its sizes lack records on nodes that do not answer.
    #[serde(default)]
    pub is_partial: bool,
}

/// An attribute of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Attribute {
    /// Its name, and its type behind a colon unless any value is allowed.
    pub name: String,
    /// Whether there is an index on it.
    pub indexed: bool,
}

/// `GET /api/v1/clients?limit=N&after=ID`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Clients {
    /// The clients, by their numbers.
    pub clients: Vec<Client>,
    /// Where to go on with `after`, if there are more.
    pub next: Option<u64>,
}

/// A Redis client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Client {
    /// Its number, as `CLIENT ID` gives it.
    pub id: u64,
    /// Where it connects from.
    pub address: String,
    /// The name it has given itself.
    pub name: String,
    /// Whom it has authenticated as.
    pub user: String,
    /// Its database.
    pub database: u64,
    /// The version of the protocol, 2 or 3.
    pub protocol: u8,
    /// Since it connected.
    pub age_s: u64,
    /// Since its last command.
    pub idle_s: u64,
    /// Its last command.
    pub command: String,
}

/// What is answered instead of the above, with a status of 400 or more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Failure {
    /// An upper-case word, the same as in RESP: `NOTABLE`, `NOAUTH`, ….
    pub error: String,
    /// What failed and what to try.
    pub message: String,
}

/// `GET /api/v1/nodes`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Nodes {
    /// The members of the cluster, the oldest first; none when the node is in no cluster.
    pub nodes: Vec<Node>,
}

/// A member of the cluster, as the node sees it that is asked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Its lasting number, a UUID.
    pub id: String,
    /// Where the others reach it.
    pub address: String,
    /// As seen by the node that is asked: `up`; `down`, its machine answers and it does not run; `silent`, nothing answers.
    pub state: String,
    /// `leader`, `voter`, or `follower`, which has all tables and no vote.
    pub role: String,
    /// Whether it is the node that is asked.
    pub is_this: bool,
    /// The command that starts it, without secrets; empty where it is not known.
    #[serde(default)]
    pub start: String,
}

/// `GET /api/v1/splits`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Splits {
    /// The latest last, 100 at most.
    pub splits: Vec<Split>,
}

/// A network split, as one node has seen it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Split {
    /// The nodes of which nothing was heard.
    pub nodes: Vec<String>,
    /// When they fell silent, in milliseconds since 1970.
    pub began_ms: u64,
    /// How long it has lasted.
    pub lasted_ms: u64,
    /// Whether they were heard again.
    pub is_over: bool,
    /// Writes that this node has refused meanwhile, as too few nodes could be reached.
    pub refused_writes: u64,
}

/// `POST /api/v1/cut-off`, on nodes of `mnemon lab`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CutOff {
    /// The nodes that this one does not reach from now on; it reaches all others.
    pub nodes: Vec<String>,
    /// Whether they still hear this one.
    #[serde(default)]
    pub one_way: bool,
}

/// `POST /api/v1/leave`, `POST /api/v1/nodes/NAME/forget`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LetGo {
    /// The node that is no member any more.
    pub name: String,
}

/// `GET /api/v1/placement`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Placement {
    /// Tables that some nodes have, by the nodes that have them.
    pub groups: Vec<Group>,
}

/// Tables that are on the same nodes, and not on all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Group {
    /// Their names.
    pub tables: Vec<String>,
    /// The nodes that are to have copies.
    pub nodes: Vec<String>,
    /// Those of them that can be reached.
    pub up: Vec<String>,
    /// How many of them must be up for the tables to be usable, whichever fail. An older node does not say it.
    #[serde(default)]
    pub needed: usize,
    /// Partitions among the tables that move next, each with the nodes that it will be on.
    #[serde(default)]
    pub moving: std::collections::BTreeMap<String, Vec<String>>,
}

impl Group {
    /// How many more of its nodes may fail; `None`: too many have.
    pub fn spare(&self) -> Option<usize> {
        self.up.len().checked_sub(self.needed.max(1))
    }
}

/// `GET /api/v1/recovery`: what would be kept if the cluster went on with one of its nodes alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Recovery {
    /// The members of the cluster.
    pub members: Vec<Survivor>,
    /// Tables of which the asked node has no copy.
    pub without_copy: Vec<String>,
}

/// A member of a cluster that has lost its majority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Survivor {
    /// Its name.
    pub name: String,
    /// Whether this is the node that was asked.
    pub is_this: bool,
    /// Term and number of the last entry in its log; `None`: it cannot be reached. The highest has the most.
    pub last_entry: Option<(u64, u64)>,
}

/// `POST /api/v1/recover`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Recover {
    /// The name of the asked node, which alone goes on.
    pub keep: String,
}

/// `POST /api/v1/login`: the answer has a cookie, which stands for the password until `POST /api/v1/logout`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Login {
    /// The user, `default` if none is named.
    #[serde(default)]
    pub user: String,
    /// The password.
    pub password: String,
}

/// `POST /api/v1/command`: a command as Redis clients send it, with the rights of the user who asks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Command {
    /// The database that is selected.
    #[serde(default)]
    pub database: usize,
    /// The command's name and arguments.
    pub words: Vec<String>,
}

/// What the command answers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CommandAnswer {
    /// Numbers, texts, arrays and objects; pairs as arrays of two, bytes that are no text as `{"$hex": "ff01"}`. A refusal is answered with a status of 409 instead.
    pub answer: serde_json::Value,
}
