//! The format level, which lets nodes of two versions share a cluster during a rolling upgrade.
//!
//! Invariant: a log entry or request that a level above [`FormatLevel::OLDEST`] introduces is used only after the main
//! group has committed that level. The level never decreases.

use serde::{Deserialize, Serialize};

/// A version of the log entries, snapshots and messages that nodes exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FormatLevel(pub u16);

impl FormatLevel {
    /// The lowest level at which this version runs. A cluster that was stored below it is raised to it at its start.
    pub const OLDEST: Self = Self(18);
    /// Adds the default placement that a cluster stores, reports of damaged replicas, events without values, large
    /// rows in pieces, searches within an attempt, and the checks that a write or a snapshot fits on a node.
    /// Schemas store the history of their definitions.
    pub const SAFE_DEFAULTS: Self = Self(19);
    /// The highest level that this version supports.
    pub const NEWEST: Self = Self(19);

    /// For replay: from this level on, a moving group records its old nodes.
    pub const GROUP_SOURCES: Self = Self(16);
    /// For replay: from this level on, the main group records lost data and failovers.
    pub const LOSSES: Self = Self(18);
}

impl Default for FormatLevel {
    /// The level of a log that has never raised it. Replay depends on this value.
    fn default() -> Self {
        Self(5)
    }
}

impl std::fmt::Display for FormatLevel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
