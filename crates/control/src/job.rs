//! A job and its states. The main group's log and snapshots store these types with postcard, so the order of
//! fields and variants is part of the format.

use mnemon_store::TableId;
use serde::{Deserialize, Serialize};

/// Identifies a job within its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct JobId(pub u64);

/// An attempt's ID, unique across all jobs. Later attempts have higher IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AttemptId(pub u64);

impl AttemptId {
    /// The ID of the fence that this attempt sets after it has lifted `lifted` others. The IDs differ, so that a
    /// delayed request to lift one fence cannot lift the next.
    #[must_use]
    pub fn fence(self, lifted: u8) -> u64 {
        self.0 | (u64::from(lifted) << (u64::BITS - u8::BITS))
    }

    /// Whether a fence belongs to this attempt.
    #[must_use]
    pub fn owns_fence(self, fence: u64) -> bool {
        fence & (u64::MAX >> u8::BITS) == self.0
    }
}

/// A requested change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// The table, database or partition, or `@` and the name of a node. Each has at most one unfinished job.
    pub table: String,
    /// A description for operators.
    pub description: String,
    /// The encoded goal, or `None` if the job needs something that only its submitter has, such as a local table.
    /// The submitter then runs the job itself.
    pub goal: Option<Vec<u8>>,
    /// Whether an interrupted attempt is followed by another. Requires a goal.
    pub resumes: bool,
}

/// A change that the cluster has accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// Its ID.
    pub id: JobId,
    /// The requested change.
    pub spec: JobSpec,
    /// When it was submitted, in milliseconds since the epoch.
    pub since_ms: u64,
    /// Its state.
    pub state: JobState,
    /// The last report of the current or final attempt.
    pub progress: Progress,
    /// Whether the change may have taken effect, so that the job can no longer fail or be cancelled.
    pub is_decided: bool,
    /// The number of interrupted attempts.
    pub interruptions: u32,
    /// Why the last of them was interrupted.
    pub last_error: Option<String>,
}

/// The state of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobState {
    /// The job waits for the reconciler to assign it to a node.
    Queued,
    /// A node is working on the job.
    Running(Attempt),
    /// The job has ended.
    Ended(Outcome),
}

/// One run of a job, on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// Its ID, which is also the ID of its fences.
    pub id: AttemptId,
    /// The name of its node.
    pub node: String,
    /// The number of entries that the node has logged for it, or 0 if it has not started.
    pub reports: u64,
    /// The table or placeholder that it has reserved in the main group.
    pub reservation: Option<TableId>,
}

/// How far an attempt has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The current phase.
    pub phase: String,
    /// Rows processed in this phase.
    pub done: u64,
    /// The estimated number of rows in this phase, or 0 if it does not count rows.
    pub total: u64,
}

/// How a job has ended. It has had an effect only if it is `Done`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The goal was reached.
    Done,
    /// An attempt has failed, and the job was not resumed.
    Failed(Failure),
    /// The job was cancelled, or its table was dropped.
    Cancelled,
}

/// Why an attempt has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// A message for operators.
    pub message: String,
    /// The encoded error, if the attempt's own node has reported the failure.
    pub error: Option<Vec<u8>>,
}

impl Job {
    /// The current attempt.
    #[must_use]
    pub fn attempt(&self) -> Option<&Attempt> {
        if let JobState::Running(attempt) = &self.state { Some(attempt) } else { None }
    }

    /// The outcome, once the job has ended.
    #[must_use]
    pub fn outcome(&self) -> Option<&Outcome> {
        if let JobState::Ended(outcome) = &self.state { Some(outcome) } else { None }
    }
}

impl std::fmt::Display for JobId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
