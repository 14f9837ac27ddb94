//! Passes the rows of a backup to the job that restores a strong replicated table (`rewriting.rs`).

use mnemon_store::{Kind, Row, SchemaJob};
use tokio::sync::mpsc;

use super::Copying;
use super::rewriting::{NewRows, Rewrite, RewriteTask, join};
use crate::admin::Admin;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::router::row_stream::RowChange;
use crate::schema::{Consistency, Schema};
use crate::table::Table;

/// The state of a table into which the rows of a backup are restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreInto {
    /// The table keeps its schema and its other rows. It rejects writes while the backup is read.
    PresentRows,
    /// The table keeps only its schema.
    EmptyTable,
    /// The table keeps only its layout, and takes the schema of the backup.
    NewTable,
}

/// Restores a table atomically. The table is unchanged, and stays in use, until [`finish`](Self::finish) succeeds.
#[derive(Debug)]
#[must_use = "the table is unchanged until this is finished"]
pub struct RowReplacement {
    /// Batches of rows, followed by `None`.
    batches: mpsc::Sender<Option<Vec<Row>>>,
    task: RewriteTask,
}

/// The job's end of a [`RowReplacement`].
pub(super) struct Backup {
    batches: mpsc::Receiver<Option<Vec<Row>>>,
    kind: Kind,
}

impl Admin {
    /// Starts to restore an existing table. The caller must have validated the rows against `schema`.
    ///
    /// Returns `None` if the table must be restored with a [`BulkLoad`](crate::BulkLoad) instead: it is local or
    /// eventual, or rows that it should keep are lost.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`; `Transforming` if another job is changing the table.
    pub fn replace_rows<'f>(
        &'f self,
        schema: &'f Schema,
        into: RestoreInto,
    ) -> Boxed<'f, Option<RowReplacement>> {
        Box::pin(async move {
            let name = schema.name();
            if !self.directory().is_replicated(name)
                || into == RestoreInto::PresentRows && self.directory().has_lost_rows(name)
            {
                return Ok(None);
            }
            let table = self.directory.get(name)?;
            if table.consistency() == Consistency::Eventual {
                return Ok(None);
            }
            let (batches, received) = mpsc::channel(1);
            let (backup, schema) = (Backup { batches: received, kind: schema.kind() }, schema.clone());
            let rewrite = match into {
                RestoreInto::PresentRows => {
                    Rewrite { source: schema, schema: None, rows: NewRows::Merged(backup) }
                }
                RestoreInto::EmptyTable => {
                    Rewrite { source: schema, schema: None, rows: NewRows::Restored(backup) }
                }
                RestoreInto::NewTable => Rewrite {
                    source: Schema::clone(&table.schema()),
                    schema: Some(schema),
                    rows: NewRows::Restored(backup),
                },
            };
            Ok(Some(RowReplacement { batches, task: self.start_rewrite(rewrite).await? }))
        })
    }
}

impl Backup {
    /// Writes all rows to the target.
    pub(super) async fn load(
        mut self,
        table: &Table,
        copying: &mut Copying<'_>,
        progress: &SchemaJob,
    ) -> Result<(), TableError> {
        progress.enter("loading records", 0);
        while let Some(mut rows) =
            self.batches.recv().await.ok_or_else(|| TableError::Cancelled(table.name()))?
        {
            progress.advance(rows.len() as u64);
            let now_ms = table.now_ms();
            rows.retain(|row| !row.is_expired(now_ms));
            match self.kind {
                Kind::Bag => copying.target.add_to_bags(table, &rows).await?,
                _ => copying.write(table, rows.into_iter().map(RowChange::Put).collect()).await?,
            }
        }
        copying.write_deferred(table).await
    }
}

impl RowReplacement {
    /// Adds rows. Returns `false` if the job has failed; [`finish`](Self::finish) then returns its error.
    pub async fn put(&self, rows: Vec<Row>) -> bool {
        self.batches.send(Some(rows)).await.is_ok()
    }

    /// Leaves the table unchanged. Unlike dropping, this waits for the end of the job, which may block writes.
    pub async fn abandon(self) {
        drop(self.batches);
        drop(self.task.await);
    }

    /// Switches the table to the new rows.
    ///
    /// # Errors
    /// After `OutcomeUnknown`, the table has either all old rows or all new ones. Otherwise it is unchanged.
    pub fn finish(mut self) -> Boxed<'static, ()> {
        Box::pin(async move {
            // If the job has already ended, its outcome says why.
            drop(self.batches.send(None).await);
            join(&mut self.task).await.map(drop)
        })
    }
}
