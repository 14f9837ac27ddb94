//! The job that transforms a strong replicated table without a closure, so that any node can resume it.
//!
//! Invariant: the records are converted at most once. An unpartitioned table switches in its own group, which cannot
//! check the job. Its attempt therefore fences the table, decides the job, and only then switches. The next attempt of
//! a decided job waits until that fence is gone. The schema then shows whether the switch was applied.

use mnemon_control::{AttemptId, Job, JobChange, Verdict};
use mnemon_store::SchemaJob;
use serde::{Deserialize, Serialize};

use super::rewriting::with_layout_of;
use super::{Copying, Migration};
use crate::admin::Admin;
use crate::admin::alter::record_change::{one_by_one, row_mapping};
use crate::admin::jobs::JobGoal;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::rekeying::Rekeying;
use crate::router::remote::Request;
use crate::router::row_transfer::random_number;
use crate::schema::{Reshape, Schema};

/// The goal of such a job.
#[derive(Serialize, Deserialize)]
pub(in crate::admin) struct Reshaping {
    /// Identifies the job in the new schema. A job ID would be ambiguous in a table from another cluster's backup.
    id: u64,
    /// The schema that the caller has seen.
    source: Schema,
    schema: Schema,
    /// The encoded [`Reshape`], or `None` if the records are unchanged. JSON cannot represent all its constants.
    columns: Option<Vec<u8>>,
}

impl Admin {
    /// Submits the job and waits for it. Returns the number of records.
    pub(crate) fn reshape_replicated(
        &self,
        source: Schema,
        schema: Schema,
        reshape: Option<Reshape>,
    ) -> Boxed<'_, u64> {
        Box::pin(async move {
            let (name, columns) = (&source.name().to_owned(), reshape.map(Reshape::encode).transpose()?);
            let goal = JobGoal::Reshape(Box::new(Reshaping { id: random_number(), source, schema, columns }));
            let job = loop {
                self.await_earlier_job(name).await?;
                // If the table is unavailable, fail without leaving a job behind.
                self.directory.get(name)?.count_rows().await?;
                if let Some(job) = self.submit_goal(name, &goal, self.first_runner(name, None)?).await? {
                    break job;
                }
            };
            let last_report = self.settle_job(name, job, self.job_result(name, job).await).await?;
            self.refresh_schema(name).await;
            Ok(last_report.total)
        })
    }

    /// Runs an attempt of the job.
    pub(in crate::admin) async fn attempt_reshape(
        &self,
        (job, goal): (&Job, Reshaping),
        attempt: AttemptId,
        progress: &SchemaJob,
    ) -> Result<Verdict, TableError> {
        if job.is_decided {
            match self.settle_decision(&goal, attempt, progress).await {
                Ok(false) => {}
                settled => return Ok(verdict_after_decision(settled.map(drop))),
            }
        }
        let Reshaping { id, source, schema, columns } = goal;
        let table = self.directory.get(source.name())?.newest_handle();
        let (before, version) = self.current_schema(&table).await?;
        if before.is_reshaped_by(id) {
            // A forced recovery of the main group has lost the decision.
            return Ok(Verdict::Done);
        }
        if before != source {
            return Ok(Verdict::Failed(TableError::Transforming(table.name()).into()));
        }
        let mut after = with_layout_of(&before, &schema, version)?;
        let is_staged = after.partitions().is_none();
        if is_staged {
            after.set_reshaped_by(id);
        }
        let reshape = columns.as_deref().map(Reshape::decode).transpose()?;
        let mapping =
            reshape.map(|reshape| row_mapping(schema, one_by_one(move |record| reshape.apply(record))));
        let (target, _moving) = self.target_in_place(&table, &after, attempt).await?;
        let migration = Migration { admin: self, source: &table, before: &before, progress, attempt };
        // The previous job may have switched the table since its schema was read.
        migration.check_schema().await?;
        let rekeying = Rekeying::between(&before, &after);
        let (filled, records) = migration.fill(Copying { rekeying, ..Copying::new(target, mapping) }).await?;
        self.report_records(source.name(), records, attempt, progress).await?;
        if !is_staged {
            return migration.switch(filled).await.map(|()| Verdict::Done);
        }
        let switch = async {
            self.job_log(source.name())?.record(JobChange::Decide(attempt)).await?;
            migration.switch(filled).await
        };
        Ok(verdict_after_decision(switch.await))
    }

    /// Returns whether an earlier attempt has switched the table. If not, reverses its decision.
    async fn settle_decision(
        &self,
        goal: &Reshaping,
        attempt: AttemptId,
        progress: &SchemaJob,
    ) -> Result<bool, TableError> {
        let name = goal.source.name();
        if !self.directory().is_lost(name) {
            self.directory.get(name)?.ask(Request::SettleStaging).await?;
            let table = self.directory.get(name)?.newest_handle();
            if self.current_schema(&table).await?.0.is_reshaped_by(goal.id) {
                let records = table.count_rows().await?;
                return self.report_records(name, records, attempt, progress).await.map(|()| true);
            }
        }
        self.job_log(name)?.record(JobChange::Undecide(attempt)).await?;
        Ok(false)
    }

    /// Logs the number of records as the job's final progress, which its submitter reads.
    async fn report_records(
        &self,
        name: &str,
        records: u64,
        attempt: AttemptId,
        progress: &SchemaJob,
    ) -> Result<(), TableError> {
        progress.enter("switching", records);
        progress.advance(records);
        Ok(self.job_log(name)?.record(JobChange::Report(attempt, progress.progress().into())).await?)
    }
}

/// A decided job must not fail, because its switch may have been applied.
fn verdict_after_decision(result: Result<(), TableError>) -> Verdict {
    result.map_or_else(|cause| Verdict::Interrupted(cause.into()), |()| Verdict::Done)
}
