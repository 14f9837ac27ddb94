//! The job that transforms or restores a strong replicated table. It needs a closure or a file, so it ends with the
//! node that submits it. `reshaping.rs` has the transformations that any node can run.
//!
//! A partitioned table gets new partitions, and the switch in the main group completes the job. An unpartitioned
//! table switches in its own group, which cannot check the job. That switch is therefore proposed only after the job
//! has ended, when it can no longer be cancelled.

use std::sync::Arc;

use mnemon_control::{AttemptId, Verdict};
use mnemon_store::SchemaJob;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::restoring::Backup;
use super::staging::{Staging, aborted};
use super::target::Target;
use super::{Copying, Migration};
use crate::admin::Admin;
use crate::admin::alter::record_change::RowMapping;
use crate::admin::jobs::IfBusy;
use crate::admin::lifecycle::reservation::{Claim, Replaces};
use crate::directory::Moving;
use crate::error::TableError;
use crate::router::remote::{FencePurpose, StagingStep};
use crate::schema::{Consistency, Schema};
use crate::table::Table;

/// The source of a table's new rows.
pub(super) enum NewRows {
    /// The present rows, converted.
    Mapped(RowMapping),
    /// Only the rows of a backup.
    Restored(Backup),
    /// The present rows, and then those of a backup.
    Merged(Backup),
}

/// A requested transformation or restore.
pub(super) struct Rewrite {
    /// The schema that the caller has seen.
    pub(super) source: Schema,
    /// The new schema, or `None` to keep the current one. The layout is always kept.
    pub(super) schema: Option<Schema>,
    pub(super) rows: NewRows,
}

/// The result of the steps before the switch.
struct Filled {
    records: u64,
    /// Set if the submitter must still switch the table.
    staging: Option<Staging>,
}

/// A rewrite that continues if this is dropped. Its result is the number of records that it has copied.
pub(super) type RewriteTask = JoinHandle<Result<u64, TableError>>;

pub(super) async fn join(task: &mut RewriteTask) -> Result<u64, TableError> {
    task.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())))
}

impl Admin {
    /// Rewrites every record of a table whose schema is `source`. Returns the number of records.
    pub(crate) async fn transform_replicated(
        &self,
        source: Schema,
        schema: Schema,
        mapping: RowMapping,
    ) -> Result<u64, TableError> {
        if source.is_eventual() {
            return Err(TableError::fixed_attributes(source.name()));
        }
        join(
            &mut self
                .start_rewrite(Rewrite { source, schema: Some(schema), rows: NewRows::Mapped(mapping) })
                .await?,
        )
        .await
    }

    /// Starts a rewrite in a task.
    ///
    /// # Errors
    /// `NoQuorum`; `Transforming` if another job of the table is stalled.
    pub(super) async fn start_rewrite(&self, rewrite: Rewrite) -> Result<RewriteTask, TableError> {
        let name = rewrite.source.name();
        self.await_earlier_job(name).await?;
        self.allocator(name)?;
        self.directory.get(name)?;
        Ok(tokio::spawn(self.shared().run_rewrite(rewrite)))
    }

    async fn run_rewrite(self: Arc<Self>, rewrite: Rewrite) -> Result<u64, TableError> {
        let (name, (report, mut reported)) = (rewrite.source.name().to_owned(), oneshot::channel());
        let description = if matches!(rewrite.rows, NewRows::Mapped(_)) { "transform" } else { "restore" };
        let work = |admin: Arc<Self>, attempt, progress: Arc<SchemaJob>| async move {
            admin.attempt_rewrite(rewrite, attempt, &progress, report).await.map(|()| Verdict::Done)
        };
        let job = self.start_own_job(&name, description.to_owned(), IfBusy::Wait, work).await?;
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
        Rewrite { source, schema, rows }: Rewrite,
        attempt: AttemptId,
        progress: &SchemaJob,
        report: oneshot::Sender<Result<Filled, TableError>>,
    ) -> Result<(), TableError> {
        let table = self.directory.get(source.name())?.newest_handle();
        let (before, version) = self.current_schema(&table).await?;
        let is_as_seen = match rows {
            NewRows::Mapped(_) => before == source,
            NewRows::Restored(_) | NewRows::Merged(_) => {
                before.kind() == source.kind() && before.has_records_of(&source)
            }
        };
        if !is_as_seen || before.is_eventual() {
            return Err(TableError::Transforming(table.name()));
        }
        let after = with_layout_of(&before, schema.as_ref().unwrap_or(&before), version)?;
        let (target, _moving) = self.target_in_place(&table, &after, attempt).await?;
        let migration = Migration { admin: self, source: &table, before: &before, progress, attempt };
        // The previous job may have switched the table since its schema was read.
        migration.check_schema().await?;
        match migration.fill_with(target, rows).await {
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

impl<'m> Migration<'m> {
    /// Fills the target and fences the source.
    async fn fill_with(&self, target: Target<'m>, rows: NewRows) -> Result<(Copying<'m>, u64), TableError> {
        let ((mut copying, records), backup) = match rows {
            NewRows::Mapped(mapping) => return self.fill(Copying::new(target, Some(mapping))).await,
            NewRows::Merged(backup) => (self.fill(Copying::new(target, None)).await?, backup),
            NewRows::Restored(backup) => ((Copying::new(target, None), 0), backup),
        };
        let mut groups = copying.target.groups(self.admin);
        // Staged rows are in the table's own group.
        groups.extend(self.admin.directory().group_of(self.before.name()).filter(|_| groups.is_empty()));
        self.await_quorum(groups.clone()).await?;
        backup.load(self.source, &mut copying, self.progress).await?;
        self.await_quorum(groups).await?;
        self.fence(&mut copying, FencePurpose::Discard).await?;
        self.check_schema().await.map(|()| (copying, records))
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
