//! The job that transforms a strong replicated table. It needs a closure, so it ends with the
//! node that submits it. `reshaping.rs` has the transformations that any node can run.
//!
//! A partitioned table gets new partitions, and the switch in the main group completes the job. An unpartitioned
//! table switches in its own group, which cannot check the job. That switch is therefore proposed only after the job
//! has ended, when it can no longer be cancelled.

use std::sync::Arc;

use mnemon_control::{AttemptId, Verdict};
use mnemon_store::SchemaJob;
use tokio::sync::oneshot;

use super::staging::{Staging, aborted};
use super::target::Target;
use super::{Copying, Migration};
use crate::admin::Admin;
use crate::admin::alter::record_change::RowMapping;
use crate::admin::jobs::IfBusy;
use crate::admin::lifecycle::reservation::{Claim, Replaces};
use crate::directory::Moving;
use crate::error::TableError;
use crate::router::remote::StagingStep;
use crate::schema::{Consistency, Schema};
use crate::table::Table;

/// A requested transformation.
struct Rewrite {
    /// The schema that the caller has seen.
    source: Schema,
    /// The new schema. The layout is always kept.
    schema: Schema,
    mapping: RowMapping,
}

/// The result of the steps before the switch.
struct Filled {
    records: u64,
    /// Set if the submitter must still switch the table.
    staging: Option<Staging>,
}

impl Admin {
    /// Rewrites every record of a table whose schema is `source`. Returns the number of records. Continues if the
    /// future is dropped.
    pub(crate) async fn transform_replicated(
        &self,
        source: Schema,
        schema: Schema,
        mapping: RowMapping,
    ) -> Result<u64, TableError> {
        if source.is_eventual() {
            return Err(TableError::fixed_attributes(source.name()));
        }
        let name = source.name();
        self.await_earlier_job(name).await?;
        self.allocator(name)?;
        self.directory.get(name)?;
        let task = tokio::spawn(self.shared().run_rewrite(Rewrite { source, schema, mapping }));
        task.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())))
    }

    async fn run_rewrite(self: Arc<Self>, rewrite: Rewrite) -> Result<u64, TableError> {
        let (name, (report, mut reported)) = (rewrite.source.name().to_owned(), oneshot::channel());
        let work = |admin: Arc<Self>, attempt, progress: Arc<SchemaJob>| async move {
            admin.attempt_rewrite(rewrite, attempt, &progress, report).await.map(|()| Verdict::Done)
        };
        let job = self.start_own_job(&name, "transform".to_owned(), IfBusy::Wait, work).await?;
        let job = job.ok_or_else(|| TableError::Transforming(name.clone()))?;
        let ended = self.job_result(&name, job).await.map(drop);
        // An attempt that has not reported by now cannot switch.
        reported.close();
        let result = match (ended, reported.try_recv()) {
            (Ok(()), Ok(Ok(Filled { records, staging: Some(staging) }))) => {
                self.switch_staged(&name, &staging).await.map(|()| records)
            }
            (ended, Ok(Ok(Filled { records, staging: None }))) => ended.map(|()| records),
            // The log has only the text of some errors that a closure can return.
            (Err(TableError::Elsewhere(_)), Ok(Err(cause))) => Err(cause),
            (Ok(()) | Err(TableError::OutcomeUnknown(_)), _) => Err(aborted()),
            (Err(cause), _) => Err(cause),
        };
        self.settle_job(&name, job, result).await
    }

    async fn switch_staged(&self, name: &str, staging: &Staging) -> Result<(), TableError> {
        staging.run(StagingStep::Switch).await?;
        self.refresh_schema(name).await;
        Ok(())
    }

    /// Creates a target with the table's own layout. A partitioned table is marked as moving.
    pub(super) async fn target_in_place(
        &self,
        table: &Table,
        after: &Schema,
        attempt: AttemptId,
    ) -> Result<(Target<'_>, Option<Moving<'_>>), TableError> {
        if after.partitions().is_none() {
            return Ok((Target::Staged(Staging::open(table, after).await?), None));
        }
        let claim = Claim { replaces: Replaces::ReplicatedTable, attempt: Some(attempt) };
        Ok((
            Target::Partitions(self.create_partitions(after, claim).await?),
            Some(self.directory.moving(after.name())),
        ))
    }

    /// Runs the job's only attempt. It reports before the switch, because the end of the job drops this future.
    async fn attempt_rewrite(
        &self,
        Rewrite { source, schema, mapping }: Rewrite,
        attempt: AttemptId,
        progress: &SchemaJob,
        report: oneshot::Sender<Result<Filled, TableError>>,
    ) -> Result<(), TableError> {
        let table = self.directory.get(source.name())?.newest_handle();
        let (before, version) = self.current_schema(&table).await?;
        if before != source || before.is_eventual() {
            return Err(TableError::Transforming(table.name()));
        }
        let after = with_layout_of(&before, &schema, version)?;
        let (target, _moving) = self.target_in_place(&table, &after, attempt).await?;
        let migration = Migration { admin: self, source: &table, before: &before, progress, attempt };
        // The previous job may have switched the table since its schema was read.
        migration.check_schema().await?;
        match migration.fill(Copying::new(target, Some(mapping))).await {
            Ok((Copying { target: Target::Staged(staging), .. }, records)) => {
                report.send(Ok(Filled { records, staging: Some(staging) })).map_err(|_| aborted())
            }
            filled => {
                let outcome = filled.as_ref().map(|&(_, records)| Filled { records, staging: None });
                report.send(outcome.map_err(Clone::clone)).map_err(|_| aborted())?;
                migration.switch(filled?.0).await
            }
        }
    }
}

/// Returns `schema` with the placement, storage and partition count of `present`.
pub(super) fn with_layout_of(present: &Schema, schema: &Schema, version: u64) -> Result<Schema, TableError> {
    let schema = schema.alter().version(version).consistency(Consistency::Strong);
    let schema = schema.placement(present.placement().clone()).storage(present.storage());
    match present.partitions() {
        Some(count) => schema.partitioned(count).build(),
        None => schema.unpartitioned().build(),
    }
}
