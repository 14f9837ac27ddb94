//! JSON API types for current and past alarms.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The severity of an alarm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Clients are served; an operator should look soon.
    #[default]
    Warning,
    /// Clients are refused, or will be soon.
    Critical,
}

impl Severity {
    /// The name used in JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// `GET /api/v1/alarms`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Alarms {
    /// The active alarms. Empty if the node is healthy.
    pub alarms: Vec<Alarm>,
    /// The summary of those alarms that unreachable nodes have caused, if there are several.
    #[serde(default)]
    pub incident: Option<Incident>,
}

/// Several alarms with one cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Incident {
    /// The highest severity of its alarms.
    pub severity: Severity,
    /// The cause and its effect.
    pub text: String,
    /// How long it has lasted, if known.
    pub since_s: Option<u64>,
    /// The tables that are unavailable.
    pub tables: Vec<String>,
    /// What to do.
    pub next_step: String,
    /// The commands that start the stopped nodes.
    pub commands: Vec<String>,
    /// The positions of its alarms in the list of active alarms.
    pub alarms: Vec<usize>,
}

/// A persistent problem.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Alarm {
    /// The kind of alarm: `network_split`, `node_down`, …, or the name of a `/healthz` check.
    pub name: String,
    /// How long it has been active, if known.
    pub since_s: Option<u64>,
    /// A description of the problem and its effect.
    pub text: String,
    /// The affected node, table or process, if there can be several alarms of this kind.
    pub subject: String,
    /// The severity.
    pub severity: Severity,
    /// The suggested remedy. Empty if `text` already contains it.
    pub cure: String,
    /// The command that applies the remedy, to be run on the subject's machine. Empty if there is none.
    pub command: String,
    /// The node that raised it.
    pub node: String,
    /// The acknowledgement, if any.
    pub acknowledged: Option<Acknowledgement>,
}

/// An operator's acknowledgement of an alarm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Acknowledgement {
    /// The user.
    pub user: String,
    /// The user's comment.
    pub comment: String,
    /// When, in milliseconds since 1970.
    pub time_ms: u64,
}

/// `GET /api/v1/alarms/history?limit=N`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AlarmHistory {
    /// The alarms of all nodes known to the queried node, oldest first.
    pub entries: Vec<AlarmEntry>,
}

/// An alarm that was raised.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlarmEntry {
    /// The nodes that raised it. Several nodes can detect the same node as down.
    pub nodes: Vec<String>,
    /// The kind of alarm: `network_split`, `node_down`, …, or the name of a `/healthz` check.
    pub name: String,
    /// The affected node, table or process, if there can be several alarms of this kind.
    pub subject: String,
    /// The severity.
    pub severity: Severity,
    /// A description of the problem and its effect.
    pub text: String,
    /// The suggested remedy. Empty if `text` already contains it.
    pub cure: String,
    /// When it was raised, in milliseconds since 1970.
    pub raised_ms: u64,
    /// When it ended on the last of the nodes that raised it, or `None` if it is still active.
    pub cleared_ms: Option<u64>,
    /// The user who cleared it. Empty if the node cleared it.
    pub cleared_by: String,
    /// The acknowledgement, if any.
    pub acknowledged: Option<Acknowledgement>,
}

/// `POST /api/v1/alarms/acknowledge`, `POST /api/v1/alarms/clear`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AlarmAction {
    /// The alarm's name.
    pub name: String,
    /// Its subject.
    pub subject: String,
    /// A comment for other operators.
    pub comment: String,
}
