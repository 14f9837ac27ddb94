//! Connects the catalog to the control plane (`mnemon_control`): submits jobs, runs their attempts, and converts
//! between their outcomes and table errors.

pub(super) mod changes;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use mnemon_control::{
    AttemptId, Failure, Job, JobChange, JobId, JobLog, JobReply, JobSpec, Outcome, Progress, Verdict,
    run_attempt, wait,
};
use mnemon_store::{SchemaJob, StoreError};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::migration::Reshaping;
use super::{Admin, LayoutChange};
use crate::error::TableError;
use crate::router::remote::RemoteError;
use crate::schema::Schema;

/// The goal of a job that any node can run. The job stores it as JSON.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum JobGoal {
    /// Creates a partitioned table.
    Create(Box<Schema>),
    Reshape(Box<Reshaping>),
    /// Has no tag, because it is the only goal that versions below format level 15 have stored.
    #[serde(untagged)]
    Layout(LayoutChange),
}

/// Encodes an error as the outcome of a job.
impl From<TableError> for Failure {
    fn from(cause: TableError) -> Self {
        Self { message: cause.to_string(), error: serde_json::to_vec(&RemoteError::from(cause)).ok() }
    }
}

/// The behaviour of a submission if the table already has a job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IfBusy {
    Wait,
    GiveUp,
}

impl Admin {
    pub(super) fn job_log(&self, table: &str) -> Result<Arc<dyn JobLog>, TableError> {
        self.allocator(table)?
            .job_log()
            .ok_or_else(|| TableError::Loading { table: table.to_owned(), percent: 0 })
    }

    /// The unfinished job of a table, as far as this node knows.
    #[must_use]
    pub fn job_of(&self, table: &str) -> Option<Job> {
        self.job_log(table).ok()?.jobs().borrow().of_table(table).cloned()
    }

    /// Cancels any job that is creating a table. Returns whether it did, and no table has the name.
    pub(super) async fn cancel_creation(&self, table: &str) -> Result<bool, TableError> {
        let goal = self.job_of(table).and_then(|job| job.spec.goal);
        Ok(goal.is_some_and(|goal| matches!(serde_json::from_slice(&goal), Ok(JobGoal::Create(_))))
            && self.cancel_job(table).await? == Some(true)
            && self.directory().user_replica(table).is_none()
            && !self.directory().is_replicated(table))
    }

    /// Submits a job whose first attempt runs on `node`. Returns `None` if the table already has a job.
    pub(super) async fn submit_goal(
        &self,
        name: &str,
        goal: &JobGoal,
        node: String,
    ) -> Result<Option<JobId>, TableError> {
        let description = match goal {
            JobGoal::Create(_) => "create".to_owned(),
            JobGoal::Reshape(_) => "transform".to_owned(),
            JobGoal::Layout(change) => change.to_string(),
        };
        let goal = Some(serde_json::to_vec(goal).map_err(|cause| TableError::BadSchema(cause.to_string()))?);
        let spec = JobSpec {
            table: name.to_owned(),
            description,
            goal,
            resumes: !self.directory().is_partition(name),
        };
        Ok(self.submit_job(spec, node).await?.map(|(job, _)| job))
    }

    async fn submit_job(
        &self,
        spec: JobSpec,
        node: String,
    ) -> Result<Option<(JobId, AttemptId)>, TableError> {
        let reply = self.job_log(&spec.table)?.change_job(JobChange::Submit(spec, node)).await?;
        Ok(if let JobReply::Submitted(job, attempt) = reply { Some((job, attempt)) } else { None })
    }

    /// Submits a job that only this node can run, and runs `work` in a task as its only attempt. Returns `None` if
    /// it gives up.
    pub(super) async fn start_own_job<F>(
        &self,
        name: &str,
        description: String,
        if_busy: IfBusy,
        work: impl FnOnce(Arc<Self>, AttemptId, Arc<SchemaJob>) -> F + Send + 'static,
    ) -> Result<Option<JobId>, TableError>
    where
        F: Future<Output = Result<Verdict, TableError>> + Send,
    {
        let (log, allocator, name) = (self.job_log(name)?, self.allocator(name)?, name.to_owned());
        let (admin, node, (reply, submission)) = (self.shared(), allocator.own_name(), oneshot::channel());
        let spec = JobSpec { table: name.clone(), description, goal: None, resumes: false };
        tokio::spawn(async move {
            let submit = async {
                loop {
                    match admin.submit_job(spec.clone(), node.clone()).await {
                        Ok(None) if if_busy == IfBusy::Wait => admin.await_earlier_job(&name).await?,
                        submitted => return submitted,
                    }
                }
            };
            // If the outcome is unknown, the job never starts, and the reconciler ends it.
            let submitted = submit.await.map_err(TableError::before_switch);
            drop(reply.send(submitted.clone()));
            let Ok(Some((job, attempt))) = submitted else { return };
            let progress = Arc::new(SchemaJob::default());
            let work = admin.judge(job, &spec, work(admin.clone(), attempt, progress.clone()));
            run_attempt(&*log, attempt, &progress, work).await;
            if !log.jobs().borrow().is_current(attempt) {
                admin.reopen_if_not_replaced(&name);
            }
        });
        Ok(submission.await.map_err(|_| StoreError::Closed)??.map(|(job, _)| job))
    }

    /// Runs an attempt that the log has assigned to this node.
    pub fn run_job(self: Arc<Self>, job: Job, attempt: AttemptId) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let spec = &job.spec;
            let Ok(log) = self.job_log(&spec.table) else { return };
            let progress = SchemaJob::default();
            let work = async {
                let goal = serde_json::from_slice(spec.goal.as_deref().unwrap_or_default());
                match goal.map_err(|cause| TableError::BadSchema(cause.to_string()))? {
                    JobGoal::Create(schema) => self.attempt_creation(&schema, attempt).await,
                    _ if !self.directory().is_replicated(&spec.table) => {
                        Err(TableError::NoTable(spec.table.clone()))
                    }
                    JobGoal::Reshape(goal) => {
                        Box::pin(self.attempt_reshape((&job, *goal), attempt, &progress)).await
                    }
                    JobGoal::Layout(change) => {
                        let result =
                            self.attempt_layout_change((&spec.table, &change), attempt, &progress).await;
                        if result.is_err() {
                            self.undecide_if_move_is_undone((&spec.table, &change), attempt).await?;
                        }
                        result
                    }
                }
            };
            run_attempt(&*log, attempt, &progress, self.judge(job.id, spec, work)).await;
        })
    }

    /// Runs the work of an attempt, and decides whether another attempt could succeed if it fails.
    async fn judge(
        &self,
        job: JobId,
        spec: &JobSpec,
        work: impl Future<Output = Result<Verdict, TableError>>,
    ) -> Verdict {
        let (table, what) = (&spec.table, &spec.description);
        tracing::info!(%job, table, what, "table change started");
        let members = self.router.member_names();
        // The verdict follows the attempt's steps in the log, so it counts only if the switch has not taken effect.
        let cause = match work.await.map_err(|cause| cause.before_switch().after_routing()) {
            Ok(verdict) => return verdict,
            // The target, a reservation or a replica of this attempt was removed.
            Err(TableError::Store(StoreError::NoTable(_) | StoreError::Cancelled | StoreError::Closed)) => {
                TableError::Transforming(table.clone())
            }
            Err(TableError::NoTable(_)) if self.directory.get(table).is_ok() => {
                TableError::Transforming(table.clone())
            }
            // The attempt may have chosen that node. The next one plans with the remaining nodes.
            Err(TableError::BadSchema(_)) if self.has_removed_any(table, &members).await => {
                TableError::Transforming(table.clone())
            }
            Err(cause) => cause,
        };
        tracing::warn!(%job, table, what, %cause, "table change failed");
        // Repeating a copy would keep a full disk or memory full.
        let is_transient = cause.is_retryable()
            && !matches!(cause, TableError::DiscFull(_) | TableError::OutOfMemory(_))
            && !self.directory().has_lost_rows(table);
        if is_transient { Verdict::Interrupted(cause.into()) } else { Verdict::Failed(cause.into()) }
    }

    /// Whether one of these nodes is no longer a member. Another node may have seen the removal before this one.
    async fn has_removed_any(&self, table: &str, nodes: &[String]) -> bool {
        if let Ok(log) = self.job_log(table) {
            drop(log.read().await);
        }
        let members = self.router.member_names();
        nodes.iter().any(|node| !members.contains(node))
    }

    /// Waits until a job has ended, and the reachable nodes have applied its result.
    pub(super) async fn await_job(&self, table: &str, job: JobId) -> Result<(), TableError> {
        self.settle_job(table, job, self.job_result(table, job).await).await.map(drop)
    }

    /// Cleans up after a job that has ended with `result`, and waits until the reachable nodes have applied that.
    pub(super) async fn settle_job<T>(
        &self,
        table: &str,
        job: JobId,
        result: Result<T, TableError>,
    ) -> Result<T, TableError> {
        if !matches!(result, Err(TableError::OutcomeUnknown(_))) {
            // The leader's cleanup repeats this if it fails.
            drop(self.drop_leftovers().await);
            self.groups().wait_for_nodes().await;
        }
        result.inspect(|_| tracing::info!(%job, table, "table change completed"))
    }

    /// Waits until this node has applied the end of a job. Returns its final progress.
    pub(super) async fn job_result(&self, table: &str, job: JobId) -> Result<Progress, TableError> {
        let log = self.job_log(table).map_err(|cause| cause.after_partial("the job was submitted"))?;
        let (outcome, progress) = wait(&*log, job).await.map_err(|cause| {
            StoreError::OutcomeUnknown(format!(
                "job {job} on table {table:?} has not finished, and may continue in the background; follow it with \
                 `Node::changes` (command: T.CHANGES), or stop it with `Node::cancel_change` (command: T.CANCEL). \
                 Its last problem was: {cause}"
            ))
        })?;
        match outcome {
            Outcome::Done => Ok(progress),
            Outcome::Cancelled => Err(TableError::Cancelled(table.to_owned())),
            Outcome::Failed(Failure { message, error }) => {
                Err(match error.and_then(|error| serde_json::from_slice(&error).ok()) {
                    Some(error) => self.router.restore_error(error, table),
                    None => {
                        StoreError::NoQuorum(format!("the change was aborted and had no effect: {message}"))
                            .into()
                    }
                })
            }
        }
    }

    /// Catches up with the main group, and waits for the end of any job that a table has.
    ///
    /// # Errors
    /// `NoQuorum`; `Transforming` if that job is stalled.
    pub(super) async fn await_earlier_job(&self, table: &str) -> Result<(), TableError> {
        let Ok(log) = self.job_log(table) else { return Ok(()) };
        log.read().await?;
        while let Some(job) = self.job_of(table) {
            wait(&*log, job.id).await.map_err(|_| TableError::Transforming(table.to_owned()))?;
        }
        Ok(())
    }

    /// Cancels a table's job, unless it is decided. Returns its ID, or `None` if the table has no job.
    pub(super) async fn request_cancellation(&self, table: &str) -> Result<Option<JobId>, TableError> {
        let Some(job) = self.job_of(table) else { return Ok(None) };
        self.job_log(table)?.change_job(JobChange::Cancel(job.id)).await?;
        Ok(Some(job.id))
    }

    /// Cancels a table's job and waits for its end. Returns `None` if it has none, and `Some(false)` if the job has
    /// taken effect.
    pub(super) async fn cancel_job(&self, table: &str) -> Result<Option<bool>, TableError> {
        let Some(job) = self.request_cancellation(table).await? else { return Ok(None) };
        // An interrupted job can reverse its decision, so only its end shows whether it takes effect.
        match self.job_result(table, job).await {
            Err(unknown @ TableError::OutcomeUnknown(_)) => Err(unknown),
            result => Ok(Some(result.is_err())),
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::{pin_json, pin_json_text};

    use super::*;
    use crate::schema::{Placement, Storage};

    #[test]
    fn a_layout_goal_has_the_same_encoding_at_every_format_level() {
        for placement in
            [Placement::All, Placement::Count(2), Placement::Mixed(vec![("n1".to_owned(), Storage::Ram)])]
        {
            let change = LayoutChange { placement: Some(placement), ..LayoutChange::default() };
            let old = serde_json::to_vec(&change).unwrap();
            assert!(matches!(serde_json::from_slice(&old), Ok(JobGoal::Layout(read)) if read == change));
            assert_eq!(serde_json::to_vec(&JobGoal::Layout(change)).unwrap(), old);
        }
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_json::<RemoteError>("job_error");
        pin_json::<LayoutChange>("layout_change");
        include_str!("../../tests/formats/job_goals.jsonl").lines().for_each(pin_json_text::<JobGoal>);
    }
}
