//! The types of the JSON API that show a whole cluster from any of its nodes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Change, Table, TableSummary};

/// `GET /api/v1/cluster`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterReport {
    /// The nodes that have answered, by name.
    pub nodes: Vec<NodeReport>,
}

/// What a node reports about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeReport {
    /// Its name.
    pub name: String,
    /// The version that it runs.
    pub version: String,
    /// The members that it cannot reach; absent if its version does not report them.
    pub unreachable: Option<Vec<String>>,
    /// The long changes of tables that it runs.
    pub changes: Vec<Change>,
}

/// `GET /api/v1/cluster/tables?limit=N&after=NAME`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterTables {
    /// The tables, by name. Local tables of the same name are on the same page.
    pub tables: Vec<ClusterTableSummary>,
    /// Where to go on with `after`, if there are more.
    pub next: Option<String>,
}

/// A table of any node in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterTableSummary {
    /// The sizes of one copy, summed over its partitions.
    #[serde(flatten)]
    pub summary: TableSummary,
    /// The nodes that have it, or a partition of it.
    pub nodes: Vec<String>,
    /// Whether it is a local table of another node, which alone can read its records.
    pub is_foreign: bool,
    /// Whether a copy of each partition has answered. Otherwise the sizes are too small.
    pub is_complete: bool,
}

/// `GET /api/v1/cluster/tables/NAME`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterTable {
    /// Its schema, and the sizes of one copy.
    #[serde(flatten)]
    pub table: Table,
    /// Its partitions; if it has none, one entry with the table's name.
    pub placement: Vec<ReplicaSet>,
}

/// The copies of a table or partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaSet {
    /// The table or partition.
    pub name: String,
    /// The node that leads. Local and eventual tables have none.
    pub leader: Option<String>,
    /// The copies, by node.
    pub replicas: Vec<Replica>,
}

/// A copy of a table or partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Replica {
    /// The node that is to have it.
    pub node: String,
    /// Its rows; absent while the node does not answer or is still getting them.
    pub rows: Option<u64>,
}

/// `POST /api/v1/tables/NAME/copies`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewCopy {
    /// The node that gets a copy.
    pub to: String,
    /// The node that gives its copy up afterwards, if the copy moves.
    #[serde(default)]
    pub from: Option<String>,
}

/// The answer to an action that may take long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActionState {
    /// Whether it is done. Otherwise it goes on, and the audit gets its result.
    pub ended: bool,
}
