//! JSON API types for browsing a table.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /api/v1/tables/NAME/records`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Records {
    /// The JSON text of each record. They are strings so that large integers survive any JSON parser.
    pub records: Vec<String>,
    /// Whether further records match.
    pub has_more: bool,
}
