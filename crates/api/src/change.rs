//! Long-running table changes.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /api/v1/changes`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Changes {
    /// The running and queued changes, oldest first.
    pub changes: Vec<Change>,
    /// The jobs that have failed or were cancelled, among the last 64 of the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<Change>,
}

/// A table change in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Change {
    /// The table. For a detached leave, `@` and the name of the node.
    pub table: String,
    /// The requested change: `add index age`, `transform`, `storage disc, …`.
    pub what: String,
    /// The current phase.
    pub phase: String,
    /// The rows processed in this phase. A leave counts partitions.
    pub done: u64,
    /// The estimated total of this phase, or 0 if it is unknown.
    pub total: u64,
    /// Seconds since the change was requested.
    pub age_s: u64,
    /// Whether it was cancelled and is being rolled back.
    pub cancelled: bool,
    /// The ID of the cluster's job, which every node lists. Absent for a change that only this node lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<u64>,
    /// The node that is running the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Why the job was last interrupted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// Whether the job moves a partition for rebalancing. If such a job fails, the cluster plans the move again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rebalancing: bool,
}

impl Change {
    /// What `done` and `total` count.
    #[must_use]
    pub fn unit(&self) -> &'static str {
        if self.table.starts_with('@') { "partitions" } else { "rows" }
    }
}

impl fmt::Display for Change {
    /// Formats the progress: `add index age: indexing, 400 of 1000 rows (40 %), running for 3 s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { what, phase, done, total, age_s, .. } = self;
        write!(f, "{what}: {phase}")?;
        if *total > 0 {
            let percent = (u128::from(*done) * 100 / u128::from(*total)).min(100);
            write!(f, ", {done} of {total} {} ({percent} %)", self.unit())?;
        }
        write!(f, ", running for {age_s} s")?;
        if self.cancelled { f.write_str(", cancelled and rolling back") } else { Ok(()) }
    }
}

/// `POST /api/v1/tables/NAME/cancel-change`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Cancelled {
    /// Whether a change was or is being rolled back. `false` if the change has completed.
    pub cancelled: bool,
    /// Whether the rollback has finished. If not, `GET /api/v1/changes` shows its progress.
    pub ended: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_reports_its_progress() {
        let (table, what) = ("orders".to_owned(), "add index age".to_owned());
        let indexing = Change {
            table,
            what,
            phase: "indexing".to_owned(),
            done: 400,
            total: 1_000,
            age_s: 3,
            cancelled: false,
            job: None,
            node: None,
            last_error: None,
            rebalancing: false,
        };
        assert_eq!(indexing.to_string(), "add index age: indexing, 400 of 1000 rows (40 %), running for 3 s");
        let cancelled = Change { done: 0, total: 0, cancelled: true, ..indexing };
        let text = "add index age: indexing, running for 3 s, cancelled and rolling back";
        assert_eq!(cancelled.to_string(), text);
    }
}
