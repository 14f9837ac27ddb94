//! What a backup covers, and the labels of its tables.
//!
//! A table's *label* is its name. In a cluster backup, a local table has the label `node/name`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::archive::{Span, Tracks};
use crate::error::BackupError;

/// Stands for an unknown set of tables in [`Coverage::missing`].
pub(crate) const ALL_TABLES: &str = "*";

/// Which tables a backup is meant to contain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// The tables that one node can reach. This works without a quorum, but the tables may show different instants.
    Node,
    /// All replicated tables, the strong ones at one instant, and the local tables of every reachable node.
    #[default]
    Cluster,
}

/// A request for a backup. By default, that is a complete backup of the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct NewBackup {
    /// The name. By default it is derived from the cluster or node, and the time.
    pub name: Option<String>,
    /// The tables to include. The default is all tables.
    pub tables: Option<Vec<String>>,
    /// The scope. The default is `cluster`. Outside a cluster, both scopes are the same.
    pub scope: Scope,
    /// Whether to leave out unavailable tables instead of failing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub allow_partial: bool,
}

/// The scope of a backup, and the tables that it lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Coverage {
    /// The scope.
    #[serde(skip_serializing_if = "Scope::is_node")]
    pub scope: Scope,
    /// The labels of the missing tables. `node/*` means all local tables of a node, and `*` any replicated table.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// The stamps between which it shows the tables that have history.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) spans: BTreeMap<String, Span>,
    /// In a segment of the archive, what that has of each table.
    #[serde(skip_serializing_if = "Tracks::is_empty")]
    pub(crate) tracks: Tracks,
}

/// The coverage of a file whose header states none.
impl Default for Coverage {
    fn default() -> Self {
        let (missing, spans, tracks) = Default::default();
        Self { scope: Scope::Node, missing, spans, tracks }
    }
}

impl Scope {
    /// Whether this is [`Scope::Node`].
    #[must_use]
    pub fn is_node(&self) -> bool {
        *self == Self::Node
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(if self.is_node() { "node" } else { "cluster" })
    }
}

impl FromStr for Scope {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self, BackupError> {
        match text {
            "node" => Ok(Self::Node),
            "cluster" => Ok(Self::Cluster),
            _ => Err(BackupError::Unsupported(format!("unknown backup scope {text:?}; use cluster or node"))),
        }
    }
}

pub(crate) fn label(node: Option<&str>, table: &str) -> String {
    node.map_or_else(|| table.to_owned(), |node| format!("{node}/{table}"))
}

/// Lists missing tables for a message.
pub(crate) fn missing_text(labels: &[String]) -> String {
    let text =
        |label: &String| if label == ALL_TABLES { "the replicated tables".to_owned() } else { label.clone() };
    Vec::from_iter(labels.iter().map(text)).join(", ")
}

pub(crate) fn node_of_label(label: &str) -> Option<&str> {
    label.rsplit_once('/').map(|(node, _)| node)
}

/// The table name in an entry of [`BackupMeta::tables`](crate::BackupMeta::tables), without any `node/` prefix.
#[must_use]
pub fn table_of_label(label: &str) -> &str {
    label.rsplit_once('/').map_or(label, |(_, table)| table)
}
