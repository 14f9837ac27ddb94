//! Restores a backup: the whole file is verified first, then the tables are filled one by one.
//!
//! Invariant: nothing is changed until every byte of the file is verified and every record is known to fit
//! its destination table. Strong replicated tables, and created or recreated local ones, are filled separately
//! and switched atomically. Other tables are filled in place (see `mnemon_table::BulkLoad`). The local tables of other
//! nodes are restored last, and only then checked against those nodes' tables.

mod checking;
mod forwarding;
mod homes;
mod memory;
mod plan;
mod preview;
mod renaming;

use std::io::Read;

use mnemon_store::Row;
use mnemon_table::schema::Schema;
use mnemon_table::{BulkLoad, Catalog, Rekeying, RestoreInto, RowReplacement, TableError};
use serde::{Deserialize, Serialize};

use crate::create::Progress;
use crate::error::BackupError;
use crate::format::BackedTable;
use crate::reader::{BackupReader, Part};
use checking::{Action, admit, check, decide};
pub(crate) use checking::{check_caught_up, check_for_next_start};
use homes::Homes;
use plan::Partitions;
pub use plan::{Mode, RestorePlan};
pub use preview::PlannedTable;
pub(crate) use preview::{count_rows, preview};
pub use renaming::Renaming;

/// The result of a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Restored {
    /// The tables that were restored.
    pub tables: Vec<RestoredTable>,
    /// The tables of the backup that were skipped.
    pub skipped: Vec<String>,
}

/// A table that was restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RestoredTable {
    /// Its name in the backup.
    pub name: String,
    /// The mode that was used.
    pub mode: Mode,
    /// Whether the restore created the table.
    pub made: bool,
    /// The number of rows taken from the backup, including expired ones.
    pub rows: u64,
}

/// Restores a backup. `open` must open it at its beginning, and is called once for each pass over the file.
/// The file is read with blocking I/O on the calling task, so call this where blocking is acceptable.
///
/// # Errors
/// Before anything is changed: `Corrupt`, `UnknownFormat`, `Io`, `NotInBackup`, `Misfit`, `Table`. Later: `Incomplete`.
pub async fn restore<R: Read + Send>(
    catalog: &Catalog,
    open: impl FnMut() -> Result<BackupReader<R>, BackupError>,
    plan: &RestorePlan,
    progress: &Progress,
) -> Result<Restored, BackupError> {
    restore_noting(
        (catalog, &catalog.router().member_name().unwrap_or_default()),
        open,
        plan,
        progress,
        &NoJournal,
    )
    .await
}

/// Records the progress of an in-place restore for crash recovery. `begin` is called before a table is
/// modified, and what it records must survive a crash. `end` is called once the table is complete, though not
/// necessarily durable.
pub(crate) trait RestoreJournal: Sync {
    fn begin(&self, backup: [u8; 16], table: &str, mode: Mode) -> Result<(), BackupError>;
    fn end(&self) -> Result<(), BackupError>;
}

/// Does not record restore progress. Used for tables that do not survive a crash, and for a restore that is
/// being repeated after a crash.
pub(crate) struct NoJournal;

impl RestoreJournal for NoJournal {
    fn begin(&self, _: [u8; 16], _: &str, _: Mode) -> Result<(), BackupError> {
        Ok(())
    }

    fn end(&self) -> Result<(), BackupError> {
        Ok(())
    }
}

/// Like [`restore`], but reports each in-place restore to `notes` for crash recovery. `node` is this node's name.
pub(crate) async fn restore_noting<R: Read + Send>(
    (catalog, node): (&Catalog, &str),
    open: impl FnMut() -> Result<BackupReader<R>, BackupError>,
    plan: &RestorePlan,
    progress: &Progress,
    notes: &dyn RestoreJournal,
) -> Result<Restored, BackupError> {
    restore_into((catalog, None, node), open, plan, progress, notes).await
}

/// Without `homes`, the tables return to their nodes under their own names.
async fn restore_into<R: Read + Send>(
    (catalog, homes, node): (&Catalog, Option<Homes>, &str),
    mut open: impl FnMut() -> Result<BackupReader<R>, BackupError>,
    plan: &RestorePlan,
    progress: &Progress,
    notes: &dyn RestoreJournal,
) -> Result<Restored, BackupError> {
    let reader = open()?;
    let id = reader.header().id;
    let mut reopen = || {
        let cause = "the backup was replaced while it was being verified; retry the restore";
        Some(open()?)
            .filter(|reader| reader.header().id == id)
            .ok_or_else(|| BackupError::Unsupported(cause.to_owned()))
    };
    let names = reader.header().meta.tables.clone();
    let (plan, partitions) = &plan.resolve_partitions(catalog, &names)?;
    for name in names.into_iter().filter(|_| homes.is_none()) {
        // Records are verified against the current schema, which other nodes may have changed.
        if plan.mode_of(&name) != Mode::Skip
            && !catalog.directory().is_lost(&name)
            && catalog.directory().check_table(&name).is_ok()
            && catalog.get(&name).is_ok_and(|table| table.is_remote())
        {
            catalog.open(&name).await?;
        }
    }
    let homes = &match homes {
        Some(homes) => homes,
        None => Homes::find((catalog, node), reader.coverage().scope, &mut reopen, plan).await?,
    };
    let epoch = catalog.schema_epoch();
    check(catalog, reader, (plan, homes), progress)?;
    progress.begin_second_pass();
    let reader = reopen()?;
    let restored = Restored::default();
    let mut run = Run {
        catalog,
        epoch,
        reader,
        plan,
        homes,
        partitions,
        progress,
        notes,
        restored,
        filling: Filling::Separately,
    };
    match run.all_tables(reopen).await {
        Ok(()) => Ok(run.restored),
        Err(Stop { table, cause, sealed }) if !run.restored.tables.is_empty() || sealed => {
            let done = run.restored.tables.into_iter().map(|table| table.name).collect();
            Err(BackupError::Incomplete { table, cause: cause.to_string(), done, sealed })
        }
        Err(Stop { cause, .. }) => Err(cause),
    }
}

/// Why a table could not be filled.
struct Stop {
    table: String,
    cause: BackupError,
    sealed: bool,
}

/// A restore in progress.
struct Run<'r, R> {
    catalog: &'r Catalog,
    /// The schema epoch from before the backup's records were validated. Used to detect schema changes since
    /// then.
    epoch: u64,
    reader: BackupReader<R>,
    plan: &'r RestorePlan,
    homes: &'r Homes,
    partitions: &'r Partitions,
    progress: &'r Progress,
    notes: &'r dyn RestoreJournal,
    restored: Restored,
    filling: Filling,
}

/// How the current table receives its rows.
enum Filling {
    Separately,
    /// In place. The table stays write-locked if the restore fails after its first change.
    UnderLock,
    /// In place, by ordinary commits, or after the lost table was dropped.
    ByCommits,
}

impl<R: Read> Run<'_, R> {
    /// Restores the local tables of other nodes last, so that a failure there does not affect the replicated ones.
    async fn all_tables(
        &mut self,
        reopen: impl FnOnce() -> Result<BackupReader<R>, BackupError>,
    ) -> Result<(), Stop> {
        while self.next_table().await? {}
        forwarding::restore_on_other_nodes(
            reopen,
            (self.plan, self.homes),
            self.catalog.limits(),
            &mut self.restored,
        )
        .await
    }

    /// Restores the next table of the file. Returns `false` at the end of the file.
    async fn next_table(&mut self) -> Result<bool, Stop> {
        let stop = |table: &str, cause, sealed| Stop { table: table.to_owned(), cause, sealed };
        let table = match self.reader.next_part() {
            Ok(Some(Part::Table(table))) => table,
            // Ignore the rows and the end block of a skipped table.
            Ok(Some(_)) => return Ok(true),
            Ok(None) => return Ok(false),
            Err(cause) => return Err(stop("", cause, false)),
        };
        let name = self.reader.label().to_owned();
        let prepared = self.prepare(*table).await;
        let (table, mode, action) =
            prepared.map_err(|cause| stop(&name, cause, self.is_half_filled(&name)))?;
        let (filled, made) = match &action {
            Action::Skip => {
                self.restored.skipped.extend(self.homes.other_node(&name).is_none().then_some(name));
                return Ok(true);
            }
            Action::Aside { replaces } => (self.fill_aside(&table, &action).await, !replaces),
            Action::InPlace { clear, .. } => (self.fill_in_place(&table, &action, *clear).await, false),
        };
        let rows = filled.map_err(|cause| stop(&name, cause, self.is_half_filled(table.name())))?;
        self.filling = Filling::Separately;
        self.restored.tables.push(RestoredTable { mode, name, made, rows });
        Ok(true)
    }

    /// Decides how the current table is restored. A lost table is dropped first, and an unused database gets the
    /// layout that it had.
    async fn prepare(&mut self, table: BackedTable) -> Result<(BackedTable, Mode, Action), BackupError> {
        let (table, mode) = self.homes.adapt(self.catalog, self.reader.label(), table, self.plan)?;
        if mode != Mode::Skip {
            let dropped = self.catalog.admin().drop_if_lost(table.name()).await;
            if matches!(dropped, Ok(true) | Err(TableError::OutcomeUnknown(_))) {
                self.filling = Filling::ByCommits;
            }
            dropped?;
        }
        if mode != Mode::Skip
            && table.database
            && self.catalog.admin().should_place_database(&table.schema).await
        {
            self.catalog.admin().place_database(&table.schema).await?;
        }
        decide(self.catalog, &table, mode).map(|action| (table, mode, action))
    }

    /// Whether a failed restore has left the current table with only some of its rows.
    fn is_half_filled(&self, name: &str) -> bool {
        match self.filling {
            Filling::Separately => false,
            Filling::UnderLock => {
                self.catalog.directory().replica(name).is_ok_and(|table| table.is_write_locked())
            }
            Filling::ByCommits => true,
        }
    }

    async fn fill_aside(&mut self, table: &BackedTable, action: &Action) -> Result<u64, BackupError> {
        if let Some(replacement) =
            self.catalog.admin().replace_rows(&table.schema, RestoreInto::NewTable).await?
        {
            return self.replace(replacement, table, action).await;
        }
        let mut bulk_load = self.catalog.admin().bulk_load_aside(table.schema.clone()).await?;
        if bulk_load.is_elsewhere() {
            // The table was created empty on its nodes, and is already visible.
            let action = Action::in_place(bulk_load.table(), true);
            drop(bulk_load);
            let filled = self.fill_in_place(table, &action, true).await;
            if filled.is_err() && self.catalog.admin().drop_table(table.name()).await.is_ok() {
                self.filling = Filling::Separately;
            }
            return filled;
        }
        let rows = self.fill(&mut bulk_load, table, action).await?;
        bulk_load.finish().await?;
        Ok(rows)
    }

    async fn replace(
        &mut self,
        replacement: RowReplacement,
        table: &BackedTable,
        action: &Action,
    ) -> Result<u64, BackupError> {
        let (mut count, mut rekeying) = (0, action.rekeying(table));
        loop {
            let rows = match self.next_rows(table, action, &mut rekeying, count) {
                Ok(Some(rows)) => rows,
                Ok(None) => break,
                Err(cause) => {
                    replacement.abandon().await;
                    return Err(cause);
                }
            };
            count += rows.len() as u64;
            if !replacement.put(rows).await {
                break;
            }
        }
        replacement.finish().await?;
        Ok(count)
    }

    async fn fill_in_place(
        &mut self,
        table: &BackedTable,
        action: &Action,
        clear: bool,
    ) -> Result<u64, BackupError> {
        let into = if clear { RestoreInto::EmptyTable } else { RestoreInto::PresentRows };
        if let Action::InPlace { schema, .. } = action
            && !self.partitions.contains_key(table.name())
            && let Some(replacement) = self.catalog.admin().replace_rows(schema, into).await?
        {
            return self.replace(replacement, table, action).await;
        }
        if let Action::InPlace { schema, .. } = action
            && let Some(mut successor) = self.catalog.admin().bulk_load_successor(schema, !clear).await?
        {
            let rows = self.fill(&mut successor, table, action).await?;
            return Ok(successor.finish().await.map(|_| rows)?);
        }
        let mut bulk_load = self.catalog.admin().bulk_load_in_place(table.name()).await?;
        let has_attributes = |schema: &Schema| {
            let present = bulk_load.table().schema();
            present.has_records_of(schema)
                && present.index_specs().iter().all(|index| !index.is_unique || schema.has_index(index))
        };
        let is_as_checked = matches!(action, Action::InPlace { schema, .. } if has_attributes(schema));
        if !is_as_checked || bulk_load.has_changed_since(self.epoch) {
            // The schema changed after the backup was validated against it. Nothing has been written yet, and
            // the bulk load prevents further schema changes, so this one check is enough.
            let cause =
                "the table was changed while the backup was being verified; retry the restore".to_owned();
            return Err(BackupError::Misfit { table: table.name().to_owned(), cause });
        }
        // Write a restore marker only for local tables. A replicated table cannot be restored at the next
        // start, and other nodes may have written to it by then.
        let notes: &dyn RestoreJournal = if bulk_load.is_elsewhere() { &NoJournal } else { self.notes };
        notes.begin(self.reader.header().id, self.reader.label(), self.plan.mode_of(self.reader.label()))?;
        self.filling = if bulk_load.is_elsewhere() { Filling::ByCommits } else { Filling::UnderLock };
        bulk_load.select_partitions(self.partitions.get(table.name()).map_or(&[], Vec::as_slice)).await?;
        if clear {
            bulk_load.clear().await?;
        }
        let rows = self.fill(&mut bulk_load, table, action).await?;
        // Remove the marker before allowing writes. Otherwise a restart would repeat the restore and discard
        // those writes.
        notes.end()?;
        bulk_load.finish().await?;
        Ok(rows)
    }

    async fn fill(
        &mut self,
        bulk_load: &mut BulkLoad<'_>,
        table: &BackedTable,
        action: &Action,
    ) -> Result<u64, BackupError> {
        let (mut count, mut rekeying) = (0, action.rekeying(table));
        while let Some(mut rows) = self.next_rows(table, action, &mut rekeying, count)? {
            rows.retain(|row| bulk_load.selects(row));
            bulk_load.put(&rows).await?;
            count += rows.len() as u64;
        }
        Ok(count)
    }

    /// Reports that `done` rows of the current table are loaded, and returns its next rows, if there are any.
    fn next_rows(
        &mut self,
        table: &BackedTable,
        action: &Action,
        rekeying: &mut Option<Rekeying>,
        done: u64,
    ) -> Result<Option<Vec<Row>>, BackupError> {
        self.progress.note(done, self.reader.offset());
        match self.reader.next_part()? {
            Some(Part::Rows(block)) => {
                // Check again, because the file may have been overwritten since it was verified.
                block
                    .rows()
                    .map(|row| admit(table, action, rekeying, &block, row?))
                    .collect::<Result<_, _>>()
                    .map(Some)
            }
            Some(Part::TableEnd { .. }) => Ok(None),
            _ => Err(self.reader.incomplete_table_error()),
        }
    }
}
