//! JSON API types for the metrics history.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /api/v1/metrics/series?node=NAME`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MetricsSeries {
    /// The node that records them.
    pub node: String,
    /// All available series.
    pub series: Vec<SeriesName>,
}

/// A series that can be queried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SeriesName {
    /// Its name. For a per-table series, a colon and the table name are appended.
    pub name: String,
    /// Its group: `Commands`, `Tables`, `Log`, `Node`, `Machine`, `Commands by family`, ….
    pub group: String,
    /// `count`, `bytes`, `seconds`, `percent`, `per second` or `bytes per second`.
    pub unit: String,
    /// Its description.
    pub help: String,
}

/// `GET /api/v1/metrics/history?series=NAME&from=MS&to=MS&node=NAME`
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MetricsHistory {
    /// The node that recorded the values.
    pub node: String,
    /// The node's current time, in milliseconds since 1970.
    pub now_ms: u64,
    /// The start of the requested range.
    pub from_ms: u64,
    /// The end of the requested range.
    pub to_ms: u64,
    /// The normal interval between samples. The most recent samples may be closer together.
    pub step_ms: u64,
    /// The time of each sample. A sample covers the interval since the previous one.
    pub times_ms: Vec<u64>,
    /// The requested series, in request order.
    pub series: Vec<SeriesValues>,
}

/// A series over time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SeriesValues {
    /// Its name.
    pub name: String,
    /// The unit of its values.
    pub unit: String,
    /// One value per sample time, or `None` for a gap, such as while the node was down.
    pub values: Vec<Option<f32>>,
}
