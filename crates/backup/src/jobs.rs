//! Background jobs, which outlive the request that started them and are polled by ID.
//!
//! Invariant: both the list of jobs and the number of running jobs are bounded.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::watch;

use crate::coverage::NewBackup;
use crate::error::BackupError;
use crate::past::Moment;
use crate::restore::{Renaming, RestorePlan};
use crate::service::Backups;

/// The maximum number of jobs in the list.
const JOBS_MAX: usize = 64;
/// The maximum number of concurrent jobs. Backups and restores run one at a time.
const RUNNING_MAX: usize = 4;

/// The work that a job performs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Task {
    /// Takes a backup with [`Backups::create_with`].
    Create(NewBackup),
    /// Verifies the named backup with [`Backups::verify`].
    Verify(String),
    /// Restores the named backup with [`Backups::restore`].
    Restore(String, RestorePlan),
    /// Schedules a restore of the named backup with [`Backups::restore_at_next_start`].
    RestoreAtNextStart(String, RestorePlan),
    /// Describes a restore of the named backup with [`Backups::preview`].
    Preview(String, RestorePlan),
    /// Completes the upload of the named backup with [`Backups::finish_upload`].
    FinishUpload(String),
    /// Restores one table of the named backup with [`Backups::restore_as`].
    RestoreAs(String, Renaming),
    /// Writes a backup of an earlier moment with [`Backups::create_at`].
    CreateAt(Moment),
}

/// The state of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// The job is running.
    #[default]
    Running,
    /// The job succeeded.
    Done,
    /// The job failed.
    Failed,
}

/// A background job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Job {
    /// The job ID, from 1.
    pub id: u64,
    /// A description of the job.
    pub what: String,
    /// The current state.
    pub state: JobState,
    /// The result, once the job has succeeded.
    pub result: Option<Value>,
    /// The upper-case error code, if the job has failed.
    pub error: Option<String>,
    /// The error message, if the job has failed.
    pub message: Option<String>,
    /// The progress of a running backup or restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<JobProgress>,
}

/// How much of its file a job has written or read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct JobProgress {
    /// The bytes so far. A restore counts from 0 again after it has verified the file.
    pub bytes: u64,
    /// The approximate total, which is known only for a restore that has verified the file.
    pub total_bytes: Option<u64>,
}

/// The jobs of a node, the newest last.
#[derive(Debug)]
pub(crate) struct Jobs {
    list: Mutex<List>,
    /// Counts the jobs that have finished.
    ended: watch::Sender<u64>,
}

impl Default for Jobs {
    fn default() -> Self {
        Self { list: Mutex::default(), ended: watch::channel(0).0 }
    }
}

#[derive(Debug, Default)]
struct List {
    last: u64,
    jobs: VecDeque<Job>,
}

impl Jobs {
    fn begin(&self, what: String, progress: Option<JobProgress>) -> Result<Job, BackupError> {
        let mut list = self.list.lock();
        let mut running = list.jobs.iter().filter(|job| job.state == JobState::Running);
        if let Some(other) = running.nth(RUNNING_MAX - 1) {
            return Err(BackupError::Busy(other.what.clone()));
        }
        if list.jobs.len() >= JOBS_MAX
            && let Some(place) = list.jobs.iter().position(|job| job.state != JobState::Running)
        {
            list.jobs.remove(place);
        }
        list.last += 1;
        let job = Job { id: list.last, what, progress, ..Job::default() };
        list.jobs.push_back(job.clone());
        Ok(job)
    }

    fn end(&self, id: u64, outcome: Result<Value, BackupError>) {
        let mut list = self.list.lock();
        let Some(job) = list.jobs.iter_mut().find(|job| job.id == id) else { return };
        job.progress = None;
        match outcome {
            Ok(result) => {
                job.state = JobState::Done;
                job.result = Some(result);
            }
            Err(cause) => {
                job.state = JobState::Failed;
                job.error = Some(cause.word().to_owned());
                job.message = Some(cause.to_string());
            }
        }
        self.ended.send_modify(|ended| *ended += 1);
    }

    fn get(&self, id: u64) -> Option<Job> {
        self.list.lock().jobs.iter().find(|job| job.id == id).cloned()
    }
}

impl Backups {
    /// Starts a background job. [`Backups::job`] returns its state.
    ///
    /// # Errors
    /// `Busy` if too many jobs are running.
    pub fn start(self: &Arc<Self>, task: Task) -> Result<Job, BackupError> {
        let has_progress =
            matches!(task, Task::Create(_) | Task::CreateAt(_) | Task::Restore(..) | Task::RestoreAs(..));
        let job = self.jobs().begin(task.what(), has_progress.then(JobProgress::default))?;
        let (own, id) = (self.clone(), job.id);
        self.runtime().spawn(async move {
            let outcome = own.perform(task).await;
            own.jobs().end(id, outcome);
        });
        Ok(job)
    }

    /// The state of a job, or `None` if the ID is unknown or has dropped out of the list.
    #[must_use]
    pub fn job(&self, id: u64) -> Option<Job> {
        let (mut job, running) = (self.jobs().get(id)?, self.progress());
        // Only one backup or restore runs at a time.
        if let Some(progress) = &mut job.progress {
            *progress = JobProgress { bytes: running.bytes(), total_bytes: running.total_bytes() };
        }
        Some(job)
    }

    /// Waits up to `within` for a job to finish, then returns its state.
    pub async fn job_ended(&self, id: u64, within: Duration) -> Option<Job> {
        let mut ended = self.jobs().ended.subscribe();
        let wait = async {
            // `changed` cannot fail, because `self` owns the sender.
            while self.job(id).is_some_and(|job| job.state == JobState::Running)
                && ended.changed().await.is_ok()
            {}
        };
        // Return the current state even after a timeout.
        let _ = tokio::time::timeout(within, wait).await;
        self.job(id)
    }

    async fn perform(self: &Arc<Self>, task: Task) -> Result<Value, BackupError> {
        match task {
            Task::Create(wanted) => self.create_with(wanted).await.map(as_json),
            Task::CreateAt(moment) => self.create_at(moment).await.map(as_json),
            Task::Preview(name, plan) => self.preview(&name, plan).await.map(as_json),
            Task::FinishUpload(name) => self.finish_upload(&name).await.map(as_json),
            Task::Verify(name) => self.verify(&name).await.map(as_json),
            Task::Restore(name, plan) => self.restore(&name, plan).await.map(as_json),
            Task::RestoreAs(name, renaming) => self.restore_as(&name, renaming).await.map(as_json),
            Task::RestoreAtNextStart(name, plan) => {
                self.restore_at_next_start(&name, plan).await.map(|()| as_json(true))
            }
        }
    }
}

impl Task {
    fn what(&self) -> String {
        match self {
            Self::RestoreAs(backup, Renaming { table, name }) => {
                format!("restore {table} of {backup} as {name}")
            }
            Self::Create(NewBackup { name, .. }) => {
                name.as_ref().map_or_else(|| "backup".to_owned(), |name| format!("backup {name}"))
            }
            Self::CreateAt(Moment { at, .. }) => format!("backup as of {at}"),
            Self::Preview(name, _) => format!("plan the restore of {name}"),
            Self::FinishUpload(name) => format!("upload {name}"),
            Self::Verify(name) => format!("verify {name}"),
            Self::Restore(name, _) => format!("restore {name}"),
            Self::RestoreAtNextStart(name, _) => format!("check {name}"),
        }
    }
}

/// Converts a job's result to JSON. This cannot fail, because results contain only numbers, strings and
/// lists.
pub(crate) fn as_json(value: impl Serialize) -> Value {
    serde_json::to_value(value).unwrap_or(Value::Null)
}
