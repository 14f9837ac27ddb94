//! The interface to the log that stores the jobs.

use mnemon_store::{CommitResult, Group, NewTable, StoreError, TableId};
use tokio::sync::watch;

use crate::garbage::GarbageLog;
use crate::job::AttemptId;
use crate::jobs::{JobChange, JobReply, Jobs};

/// This node's replica of the main group. Its proposals are applied in the order of the calls.
pub trait JobLog: Group + GarbageLog {
    /// The jobs as this replica has applied them. The catalog reflects a job's effect before it is listed as done.
    fn jobs(&self) -> watch::Receiver<Jobs>;

    /// Proposes a change. Dropping the result does not withdraw it.
    fn change_job(&self, change: JobChange) -> CommitResult<Result<JobReply, StoreError>>;

    /// Like [`Group::reserve_table`], but opening the table completes the attempt's job, and the reservation ends
    /// with the attempt. Refused with `Cancelled` if the attempt has ended.
    fn reserve_for(&self, attempt: AttemptId, table: NewTable) -> CommitResult<Result<TableId, StoreError>>;
}

impl dyn JobLog {
    /// Logs a change on behalf of an attempt.
    ///
    /// # Errors
    /// `Cancelled` if the attempt has ended; `NoQuorum`, `OutcomeUnknown`.
    pub async fn record(&self, change: JobChange) -> Result<(), StoreError> {
        if self.change_job(change).await? == JobReply::Applied { Ok(()) } else { Err(StoreError::Cancelled) }
    }
}
