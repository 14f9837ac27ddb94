//! Metrics with their past.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /api/v1/metrics/series?node=NAME`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MetricsSeries {
    /// The node that has them.
    pub node: String,
    /// All there are.
    pub series: Vec<SeriesName>,
}

/// What can be asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SeriesName {
    /// Its name; for one of a table, the table's name stands behind a colon.
    pub name: String,
    /// What it belongs to: `Commands`, `Tables`, `Log`, `Node`, `Machine`, `Commands by family`, ….
    pub group: String,
    /// `count`, `bytes`, `seconds`, `percent`, `per second` or `bytes per second`.
    pub unit: String,
    /// What it means.
    pub help: String,
}

/// `GET /api/v1/metrics/history?series=NAME&from=MS&to=MS&node=NAME`
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MetricsHistory {
    /// The node whose they are.
    pub node: String,
    /// Its time, in milliseconds since 1970.
    pub now_ms: u64,
    /// The beginning of what was asked for.
    pub from_ms: u64,
    /// Its end.
    pub to_ms: u64,
    /// The usual distance between two times. The latest ones may stand closer.
    pub step_ms: u64,
    /// When each value was taken; it is about the time since the one before.
    pub times_ms: Vec<u64>,
    /// What was asked for, in that order.
    pub series: Vec<SeriesValues>,
}

/// A series over time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SeriesValues {
    /// Its name.
    pub name: String,
    /// What its values count.
    pub unit: String,
    /// A value for each time; `None` where there is none, as while the node did not run.
    pub values: Vec<Option<f32>>,
}
