//! Tracking and cancellation of long-running table changes.
//!
//! Invariants: a change is listed from its request until it ends, including while it is queued. A cancelled
//! change leaves the table unchanged. If it is too late to cancel, the caller is informed.

use std::sync::Arc;

use mnemon_control::{Job, Outcome};
use mnemon_store::{SchemaJob, StoreError};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::admin::Admin;
use crate::boxed::Boxed;
use crate::error::TableError;

/// The phase of a queued change.
const WAITING: &str = "waiting for its turn";

/// A running or queued table change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableChange {
    /// The name of the table. For a detached leave, `@` and the name of the node.
    pub table: String,
    /// The requested change, such as `add index age`, `transform` or `storage disc`.
    pub what: String,
    /// The current phase.
    pub phase: &'static str,
    /// The rows processed in this phase. A leave counts partitions.
    pub done: u64,
    /// The estimated total of this phase, or 0 if it is unknown.
    pub total: u64,
    /// When the change was requested, in milliseconds since the epoch.
    pub since_ms: u64,
    /// Milliseconds since the change was requested.
    pub age_ms: u64,
    /// Whether the change was cancelled and is being rolled back.
    pub is_cancelled: bool,
    /// The ID of the cluster's job, or `None` for a change that only this node lists.
    pub job: Option<u64>,
    /// The node that is running the job.
    pub node: Option<String>,
    /// Why the job was last interrupted.
    pub last_error: Option<String>,
    /// Whether the job moves a partition for rebalancing. If such a job fails, the cluster plans the move again.
    pub is_rebalancing: bool,
}

/// The running and queued changes.
#[derive(Default)]
pub(crate) struct Changes(Mutex<Vec<Arc<Change>>>);

pub(crate) struct Change {
    table: String,
    what: String,
    since_ms: u64,
    /// The request time on the monotonic clock.
    started_ms: u64,
    job: Arc<SchemaJob>,
    ended: watch::Sender<bool>,
}

/// A guard that keeps a change listed until it is dropped.
pub(crate) struct ChangeGuard<'c> {
    changes: &'c Changes,
    change: Arc<Change>,
}

impl Admin {
    /// Returns the cluster's jobs, and then the changes that are running or queued on this node, each oldest first.
    #[must_use]
    pub fn changes(&self) -> Vec<TableChange> {
        let (now_ms, mut changes) = (self.local.store().monotonic_ms(), Vec::new());
        if let Ok(log) = self.job_log("") {
            changes
                .extend(log.jobs().borrow().unfinished().map(|job| self.show_job(job, log.store().now_ms())));
        }
        changes.extend(self.in_progress.0.lock().iter().map(|change| change.show(now_ms)));
        changes
    }

    /// Returns the cluster's recent jobs that have failed or were cancelled, in the order in which they ended.
    #[must_use]
    pub fn failed_jobs(&self) -> Vec<TableChange> {
        let Ok(log) = self.job_log("") else { return Vec::new() };
        let show = |job: &Job| {
            let shown = self.show_job(job, log.store().now_ms());
            match job.outcome()? {
                Outcome::Done => None,
                Outcome::Cancelled => Some(TableChange { phase: "cancelled", is_cancelled: true, ..shown }),
                Outcome::Failed(failure) => {
                    Some(TableChange { phase: "failed", last_error: Some(failure.message.clone()), ..shown })
                }
            }
        };
        log.jobs().borrow().ended().iter().filter_map(show).collect()
    }

    fn show_job(&self, job: &Job, now_ms: u64) -> TableChange {
        let phase = match job.attempt() {
            None => "waiting to retry",
            Some(_) if job.progress.phase.is_empty() => "starting",
            Some(_) => self.router.causes.intern(job.progress.phase.clone()),
        };
        TableChange {
            table: job.spec.table.clone(),
            what: job.spec.description.clone(),
            phase,
            done: job.progress.done,
            total: job.progress.total,
            since_ms: job.since_ms,
            age_ms: now_ms.saturating_sub(job.since_ms),
            is_cancelled: false,
            job: Some(job.id.0),
            node: job.attempt().map(|attempt| attempt.node.clone()),
            last_error: job.last_error.clone(),
            is_rebalancing: self.directory().is_partition(&job.spec.table),
        }
    }

    /// Cancels a table's changes and waits for them to end. Returns `true` if one was rolled back: it leaves
    /// no trace in RAM or on disk, and its caller receives `Cancelled`. Returns `false` if it was too late
    /// and the change takes effect.
    ///
    /// # Errors
    /// `NoChange` if the table has no running or queued change; `NoQuorum` or `OutcomeUnknown` for a job.
    pub fn cancel_change<'f>(&'f self, table: &'f str) -> Boxed<'f, bool> {
        Box::pin(async move {
            let of_table: Vec<Arc<Change>> =
                self.in_progress.0.lock().iter().filter(|change| change.table == table).cloned().collect();
            // Cancel all before waiting, so that a queued change does not start when its predecessor ends.
            let cancelled: Vec<bool> = of_table.iter().map(|change| change.job.cancel()).collect();
            let job = self.cancel_job(table).await?;
            if of_table.is_empty() && job.is_none() {
                return Err(TableError::NoChange(table.to_owned()));
            }
            for change in &of_table {
                // An error means that the sender was dropped, so the change has ended in that case too.
                drop(change.ended.subscribe().wait_for(|ended| *ended).await);
            }
            Ok(cancelled.contains(&true) || job == Some(true))
        })
    }

    /// Lists a change until the returned guard is dropped.
    pub(crate) fn register_change(&self, table: &str, what: String) -> ChangeGuard<'_> {
        let job = Arc::new(SchemaJob::default());
        job.enter(WAITING, 0);
        let (since_ms, ended) = (self.local.store().now_ms(), watch::Sender::new(false));
        let started_ms = self.local.store().monotonic_ms();
        let change = Arc::new(Change { table: table.to_owned(), what, since_ms, started_ms, job, ended });
        self.in_progress.0.lock().push(change.clone());
        ChangeGuard { changes: &self.in_progress, change }
    }
}

impl Change {
    fn show(&self, now_ms: u64) -> TableChange {
        let progress = self.job.progress();
        TableChange {
            table: self.table.clone(),
            what: self.what.clone(),
            phase: progress.phase,
            done: progress.done,
            total: progress.total,
            since_ms: self.since_ms,
            age_ms: now_ms.saturating_sub(self.started_ms),
            is_cancelled: self.job.is_cancelled(),
            job: None,
            node: None,
            last_error: None,
            is_rebalancing: false,
        }
    }
}

impl ChangeGuard<'_> {
    pub(crate) fn job(&self) -> &Arc<SchemaJob> {
        &self.change.job
    }

    /// Checks that the change has not been cancelled.
    ///
    /// # Errors
    /// `Cancelled`.
    pub(crate) fn check_cancelled(&self) -> Result<(), TableError> {
        self.job().check().map_err(|cancelled| self.explain(cancelled.into()))
    }

    /// Called when the change leaves the queue and starts.
    ///
    /// # Errors
    /// `Cancelled`.
    pub(crate) fn begin(&self) -> Result<(), TableError> {
        self.check_cancelled()?;
        let (table, what) = (&self.change.table, &self.change.what);
        debug_assert!(
            self.changes.0.lock().iter().any(|listed| Arc::ptr_eq(listed, &self.change)),
            "a change is listed until it ends"
        );
        tracing::info!(table, what, "table change started");
        Ok(())
    }

    /// Logs the outcome and adds the table name to an error.
    pub(crate) fn end<T>(&self, outcome: Result<T, TableError>) -> Result<T, TableError> {
        let (table, what) = (&self.change.table, &self.change.what);
        match outcome {
            Ok(answer) => {
                tracing::info!(table, what, "table change completed");
                Ok(answer)
            }
            Err(cause) => {
                let cause = self.explain(cause);
                tracing::warn!(table, what, %cause, "table change failed");
                Err(cause)
            }
        }
    }

    fn explain(&self, cause: TableError) -> TableError {
        match cause {
            TableError::Store(StoreError::Cancelled) => TableError::Cancelled(self.change.table.clone()),
            TableError::Store(StoreError::KeyTooLong { bytes, limit, .. }) => {
                TableError::key_too_long(&self.change.table, bytes, limit)
            }
            TableError::Store(StoreError::Eventual(_)) => TableError::eventual(&self.change.table),
            other => other,
        }
    }
}

impl Drop for ChangeGuard<'_> {
    fn drop(&mut self) {
        self.changes.0.lock().retain(|change| !Arc::ptr_eq(change, &self.change));
        self.change.ended.send_replace(true);
    }
}
