//! The types of the JSON API about log lines.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /api/v1/logs?level=warn&text=TEXT&node=NAME&limit=N`, and `&before=` or `&after=` for another page.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Logs {
    /// The log lines, newest first.
    pub lines: Vec<LogLine>,
    /// Nodes whose lines are missing from the result.
    pub missing: Vec<MissingNode>,
    /// The `before=` cursor for older lines. Absent if there are none.
    pub older: Option<String>,
    /// The `after=` cursor for lines logged from now on. Absent on pages of older lines.
    pub newer: Option<String>,
}

/// A line of a node's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// The node that logged it.
    pub node: String,
    /// The time on that node's clock, in milliseconds since 1970.
    pub time_ms: u64,
    /// `error`, `warn`, `info`, `debug` or `trace`.
    pub level: String,
    /// The module that logged it.
    pub target: String,
    /// The message, and its fields as `name=value`.
    pub text: String,
}

/// A node that could not be queried.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingNode {
    /// Its name.
    pub node: String,
    /// The reason.
    pub cause: String,
}
