//! JSON API types for rolling restarts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /api/v1/rolling-restart?since=TIME`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RollingRestart {
    /// The queried node's clock, in milliseconds since 1970. Pass it as `since=` for a rolling restart that
    /// begins now.
    pub now_ms: u64,
    /// All nodes, in the order in which to restart them.
    pub nodes: Vec<NodeToRestart>,
    /// The node to restart now; absent when all were restarted.
    pub next: Option<String>,
    /// The reasons why restarting the node `next` now is unsafe. Empty if it is safe.
    pub risks: Vec<String>,
}

/// A node in a rolling restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeToRestart {
    /// Its name.
    pub name: String,
    /// `leader`, `voter`, `follower`; empty for a node without a cluster.
    pub role: String,
    /// The version that it runs. Absent while it does not respond.
    pub version: Option<String>,
    /// Its uptime.
    pub uptime_s: Option<u64>,
    /// Whether it has started since the rolling restart began.
    pub is_restarted: bool,
    /// The reason why it cannot serve clients, if any.
    pub problem: Option<String>,
    /// Instructions for restarting the node.
    pub how: String,
    /// The command that restarts the node. Empty if it is unknown.
    pub command: String,
    /// The number of rows that a restart erases, by table. They are only in the memory of this node.
    #[serde(default)]
    pub erased_rows: std::collections::BTreeMap<String, u64>,
}

impl NodeToRestart {
    /// Names the rows that a restart erases, if there are any.
    #[must_use]
    pub fn loss(&self) -> Option<String> {
        let describe = |(table, rows): (&String, &u64)| {
            format!("{rows} {} of {table}", if *rows == 1 { "row" } else { "rows" })
        };
        let rows = Vec::from_iter(self.erased_rows.iter().map(describe)).join(", ");
        (!rows.is_empty())
            .then(|| format!("a restart of {} erases what only its memory holds: {rows}", self.name))
    }
}

/// `POST /api/v1/rolling-restart/NAME`: records in the audit log that a node is about to be restarted. Fails
/// with `NOTSAFE` while the restart is unsafe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestartNode {
    /// Whether to proceed even if the restart is unsafe.
    #[serde(default)]
    pub anyway: bool,
}
