//! Transforms or restores a partitioned table by filling new partitions, so that all change at once. These jobs need
//! a closure or a file, so they end with the node that submits them.

use std::sync::Arc;

use mnemon_control::{AttemptId, JobId, Verdict};
use mnemon_store::{Row, SchemaJob};
use tokio::sync::{mpsc, oneshot};

use super::{Fencing, Migration, Target};
use crate::catalog::reservation::{Claim, Replaces};
use crate::catalog::{Catalog, FencePurpose, RowMapping};
use crate::error::TableError;
use crate::schema::{Consistency, Schema};
use crate::table::Table;

/// Replaces all rows of a partitioned table. The table is unchanged, and stays in use, until
/// [`finish`](Self::finish) succeeds. Writes made until then are discarded with the old rows.
#[derive(Debug)]
#[must_use = "the table is unchanged until this is finished"]
pub struct RowReplacement<'c> {
    catalog: &'c Catalog,
    name: String,
    job: JobId,
    /// Batches of rows, followed by `None`.
    batches: mpsc::Sender<Option<Vec<Row>>>,
}

impl Catalog {
    /// Rewrites every record of a partitioned table whose schema is `source`. Returns the number of records.
    pub(crate) async fn transform_partitioned(
        &self,
        source: Schema,
        schema: Schema,
        mapping: RowMapping,
    ) -> Result<u64, TableError> {
        let (name, (report, mut reported)) = (source.name().to_owned(), oneshot::channel());
        if source.is_eventual() {
            return Err(TableError::eventual(&name));
        }
        self.await_earlier_job(&name).await?;
        let transform = |catalog: Arc<Self>, attempt, progress: Arc<SchemaJob>| async move {
            let table = catalog.routed_table(source.name())?.newest_handle();
            let (before, version) = catalog.current_schema(&table).await?;
            table.check_schema_is(&source)?;
            let after = schema
                .alter()
                .version(version)
                .placement(before.placement().clone())
                .storage(before.storage());
            let after = after.partitioned(before.partitions().unwrap_or(1)).build()?;
            let target = catalog.next_partitions(&after, attempt).await?;
            let _moving = catalog.moving(source.name());
            let fencing = Fencing::MainGroup(attempt);
            let migration = Migration {
                catalog: &catalog,
                source: &table,
                before: &before,
                progress: &progress,
                fencing,
            };
            let filled = migration.fill(target, Some(mapping)).await;
            drop(report.send(filled.as_ref().map(|(_, records)| *records).map_err(Clone::clone)));
            migration.switch(filled?.0).await.map(|()| Verdict::Done)
        };
        let job = self.start_own_job(&name, "transform".to_owned(), transform).await?;
        let ended = self.await_job(&name, job.ok_or_else(|| TableError::Transforming(name.clone()))?).await;
        match (ended, reported.try_recv()) {
            // The log has only the text of some errors that a closure can return.
            (Ok(()) | Err(TableError::Elsewhere(_)), Ok(Err(cause))) | (Err(cause), _) => Err(cause),
            (Ok(()), records) => records.unwrap_or(Ok(0)),
        }
    }

    /// Starts to replace all rows of a strong partitioned table or database, even if partitions are lost. The caller
    /// must have validated the rows against `checked`. Returns `None` for any other table.
    ///
    /// # Errors
    /// `NoQuorum`; `Transforming` if another job is changing the table.
    pub async fn replace_rows(&self, checked: &Schema) -> Result<Option<RowReplacement<'_>>, TableError> {
        let (name, checked) = (checked.name().to_owned(), checked.clone());
        if self.partitions_of(&name).is_none_or(|of| of.partition_layout.consistency != Consistency::Strong) {
            return Ok(None);
        }
        self.await_earlier_job(&name).await?;
        let (batches, received) = mpsc::channel(1);
        let restore = |catalog: Arc<Self>, attempt, progress: Arc<SchemaJob>| async move {
            let table = catalog.routed_table(checked.name())?.newest_handle();
            if table.partitions().is_none() || table.schema().attributes() != checked.attributes() {
                return Err(TableError::Transforming(table.name()));
            }
            catalog.restore_partitions(&table, received, attempt, &progress).await.map(|()| Verdict::Done)
        };
        let job = self.start_own_job(&name, "restore".to_owned(), restore).await?;
        let job = job.ok_or_else(|| TableError::Transforming(name.clone()))?;
        Ok(Some(RowReplacement { catalog: self, name, job, batches }))
    }

    async fn restore_partitions(
        &self,
        table: &Table,
        mut batches: mpsc::Receiver<Option<Vec<Row>>>,
        attempt: AttemptId,
        progress: &SchemaJob,
    ) -> Result<(), TableError> {
        let (name, (before, version)) = (table.name(), self.current_schema(table).await?);
        let mut target = self.next_partitions(&before.alter().version(version).build()?, attempt).await?;
        let _moving = self.moving(&name);
        progress.enter("loading records", 0);
        while let Some(rows) = batches.recv().await.ok_or_else(|| TableError::Cancelled(name.clone()))? {
            progress.advance(rows.len() as u64);
            target.load(table, rows).await?;
        }
        let fence = self.fence(&name, attempt.0, FencePurpose::Discard).await?;
        if self.current_schema(table).await?.0 != before {
            return Err(TableError::Transforming(name));
        }
        target.switch(Some(fence)).await
    }

    async fn next_partitions(&self, schema: &Schema, attempt: AttemptId) -> Result<Target<'_>, TableError> {
        let claim = Claim { replaces: Replaces::ReplicatedTable, attempt: Some(attempt) };
        self.create_partitions(schema, claim).await.map(Target::Partitions)
    }
}

impl RowReplacement<'_> {
    /// Adds rows.
    ///
    /// # Errors
    /// The error of the job, which has had no effect.
    pub async fn put(&self, rows: Vec<Row>) -> Result<(), TableError> {
        match self.batches.send(Some(rows)).await {
            Ok(()) => Ok(()),
            Err(_) => self.catalog.await_job(&self.name, self.job).await.map_err(TableError::before_switch),
        }
    }

    /// Switches the table to the new rows.
    ///
    /// # Errors
    /// After `OutcomeUnknown`, the table has either all old rows or all new ones. Otherwise it is unchanged.
    pub async fn finish(self) -> Result<(), TableError> {
        // If the job has already ended, its outcome says why.
        drop(self.batches.send(None).await);
        self.catalog.await_job(&self.name, self.job).await
    }
}
