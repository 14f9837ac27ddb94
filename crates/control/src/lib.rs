//! The control plane: jobs that change a cluster, and that survive the node which requested them.
//!
//! 1. A command submits a [`Job`] to the main group's log, and [waits](wait) for its outcome.
//! 2. One node at a time [runs](run_attempt) an *attempt* of the job, and reports its progress to the log.
//! 3. The [reconciler](reconcile), on the main group's leader, ends attempts whose node is silent, and assigns
//!    interrupted jobs to another node.
//!
//! Invariant: an attempt can take effect only while the log lists it as current. It builds its result under a
//! reserved name. The entry that opens this name also completes the job, and any entry that ends the attempt drops
//! the reservation. A job therefore takes effect at most once, and needs no rollback. If the final step is not such an
//! entry, [`JobChange::Decide`] precedes it, and the next attempt first finds out whether it was applied.
//!
//! The main group also records the [`Deletions`] that its changes leave to the data groups.
//!
//! This crate does not interpret a job's goal, and does not depend on a consensus library.

mod format_level;
mod garbage;
mod job;
mod job_log;
mod jobs;
mod reconciler;
mod runner;
mod waiting;

pub use format_level::FormatLevel;
pub use garbage::{Deletions, Garbage, GarbageLog};
pub use job::{Attempt, AttemptId, Failure, Job, JobId, JobSpec, JobState, Outcome, Progress};
pub use job_log::JobLog;
pub use jobs::{JobChange, JobReply, Jobs, Verdict};
pub use reconciler::{FENCE_LIMIT, reconcile};
pub use runner::{run_assigned, run_attempt};
pub use waiting::wait;
