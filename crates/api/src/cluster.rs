//! The types of the JSON API that show a whole cluster from any of its nodes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Change, Status, Table, TableSummary};

/// `GET /api/v1/cluster`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterReport {
    /// The nodes that responded, by name.
    pub nodes: Vec<NodeReport>,
}

/// A node's report about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeReport {
    /// Its name.
    pub name: String,
    /// The version that it runs.
    pub version: String,
    /// The members that it cannot reach.
    pub unreachable: Vec<String>,
    /// Why it is not ready. Absent if it is ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<String>,
    /// The long-running table changes on this node.
    pub changes: Vec<Change>,
    /// Its whole status.
    pub status: Status,
}

/// `GET /api/v1/cluster/tables?limit=N&after=NAME`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterTables {
    /// The tables, sorted by name. Local tables that have the same name on different nodes are never split
    /// across pages.
    pub tables: Vec<ClusterTableSummary>,
    /// The `after` value for the next page, if there is one.
    pub next: Option<String>,
}

/// A table in the cluster-wide list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterTableSummary {
    /// The table's sizes, counting one replica of each partition.
    #[serde(flatten)]
    pub summary: TableSummary,
    /// The nodes that hold a replica of the table or of one of its partitions.
    pub nodes: Vec<String>,
    /// Whether it is a local table of another node. Only that node can read its records.
    pub is_foreign: bool,
    /// Whether at least one replica of every partition responded. If not, the sizes are too low.
    pub is_complete: bool,
    /// `ram`, `disc` or `disc_only`. Empty if unknown.
    #[serde(default)]
    pub storage: String,
    /// A description of its copies, partitions and consistency. Empty if unknown.
    #[serde(default)]
    pub layout: String,
}

/// `GET /api/v1/cluster/tables/NAME`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterTable {
    /// Its schema, and the sizes of one copy.
    #[serde(flatten)]
    pub table: Table,
    /// The replicas of each partition. An unpartitioned table has one entry, named after the table.
    pub placement: Vec<ReplicaSet>,
}

/// The copies of a table or partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaSet {
    /// The table or partition.
    pub name: String,
    /// The leader. Local and eventual tables have none.
    pub leader: Option<String>,
    /// The copies, by node.
    pub replicas: Vec<Replica>,
}

/// A copy of a table or partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Replica {
    /// The node that should hold it.
    pub node: String,
    /// The number of rows. Absent if the node does not respond or is still receiving them.
    pub rows: Option<u64>,
}

/// `POST /api/v1/tables/NAME/copies`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewCopy {
    /// The node that receives a copy.
    pub to: String,
    /// For a move, the node that drops its copy afterwards.
    #[serde(default)]
    pub from: Option<String>,
}

/// The response to a potentially long-running action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActionState {
    /// Whether the action has finished. If not, it continues and its result is written to the audit log.
    pub ended: bool,
}

/// The body of `POST /api/v1/leave`, `POST /api/v1/start-leave` and `POST /api/v1/nodes/NAME/remove`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Leave {
    /// Whether the node leaves even if it has rows in local tables that were not declared local.
    #[serde(default)]
    pub accept_data_loss: bool,
}

/// The body of `POST /api/v1/default-copies`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DefaultCopies {
    /// `all`, `local` or a number of nodes.
    pub copies: String,
}

/// `POST /api/v1/default-copies`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DefaultCopiesChosen {
    /// The new default.
    pub copies: String,
    /// The databases that were not replicated, because they have keys.
    pub local_databases: Vec<LocalKeys>,
}

/// A local database that has keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LocalKeys {
    /// The name of the database.
    pub database: String,
    /// One of the nodes that have keys in it.
    pub node: String,
}
