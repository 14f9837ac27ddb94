//! Restores a backup: the whole file is verified first, and is then read again into a [`Restore`].
//!
//! Invariant: nothing is changed until every byte of the file is verified and every record is known to fit
//! its destination table. The local tables of other nodes are restored last, and only then checked against those
//! nodes' tables.

mod checking;
mod forwarding;
mod homes;
mod memory;
mod plan;
mod preview;
mod renaming;

use std::collections::BTreeSet;
use std::io::Read;

use mnemon_store::Row;
use mnemon_table::{Catalog, Rekeying, Restore, RestoreInto, TableError};
use serde::{Deserialize, Serialize};

use crate::create::Progress;
use crate::error::BackupError;
use crate::format::BackedTable;
use crate::reader::{BackupReader, Part};
use checking::{Action, Checked, admit, check, decide};
pub(crate) use checking::{check_caught_up, check_for_next_start};
use homes::Homes;
use plan::Partitions;
pub use plan::{Mode, RestorePlan};
pub use preview::{Obstacle, PlannedTable};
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
    let node = catalog.router().member_name().unwrap_or_default();
    restore_on((catalog, &node), open, plan, progress, Clients::Served).await
}

/// Whether the node serves clients during a restore.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clients {
    Served,
    /// The node is starting, and repeats the restore after a crash. It therefore need not keep the old rows.
    Waiting,
}

/// Like [`restore`]. `node` is this node's name.
pub(crate) async fn restore_on<R: Read + Send>(
    (catalog, node): (&Catalog, &str),
    open: impl FnMut() -> Result<BackupReader<R>, BackupError>,
    plan: &RestorePlan,
    progress: &Progress,
    clients: Clients,
) -> Result<Restored, BackupError> {
    restore_into((catalog, None, node), open, plan, progress, clients).await
}

/// Without `homes`, the tables return to their nodes under their own names.
async fn restore_into<R: Read + Send>(
    (catalog, homes, node): (&Catalog, Option<Homes>, &str),
    mut open: impl FnMut() -> Result<BackupReader<R>, BackupError>,
    plan: &RestorePlan,
    progress: &Progress,
    clients: Clients,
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
    let checked = check(catalog, reader, (plan, homes), progress)?;
    progress.begin_second_pass();
    let mut run = Run {
        catalog,
        reader: reopen()?,
        plan,
        homes,
        partitions,
        progress,
        checked: &checked,
        restore: Restore::new(catalog.admin()),
        created: BTreeSet::new(),
        label: String::new(),
        has_dropped: false,
        filled: Vec::new(),
        skipped: Vec::new(),
    };
    let result = run.all_tables(clients).await;
    let Run { restore, label: table, has_dropped, mut filled, skipped, .. } = run;
    filled.retain(|(name, _)| restore.done().contains(name));
    let mut restored = Restored { tables: filled.into_iter().map(|(_, table)| table).collect(), skipped };
    let sealed = has_dropped || restore.is_half_filled();
    restore.close().await;
    let result = match result {
        // The local tables of other nodes come last, so that a failure there does not affect the replicated ones.
        Ok(()) => {
            forwarding::restore_on_other_nodes(reopen, (plan, homes), catalog.limits(), &mut restored).await
        }
        Err(cause) => Err(Stop { table, cause, sealed }),
    };
    match result {
        Ok(()) => Ok(restored),
        Err(Stop { table, cause, sealed }) if !restored.tables.is_empty() || sealed => {
            let done = restored.tables.into_iter().map(|table| table.name).collect();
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
    reader: BackupReader<R>,
    plan: &'r RestorePlan,
    homes: &'r Homes,
    partitions: &'r Partitions,
    progress: &'r Progress,
    checked: &'r [Checked],
    restore: Restore<'r>,
    /// The missing tables that were created empty.
    created: BTreeSet<String>,
    /// The table that an error concerns.
    label: String,
    /// Whether a lost table was dropped.
    has_dropped: bool,
    /// The tables that have received their rows, each with its name on this node.
    filled: Vec<(String, RestoredTable)>,
    skipped: Vec<String>,
}

impl<R: Read> Run<'_, R> {
    async fn all_tables(&mut self, clients: Clients) -> Result<(), BackupError> {
        for checked in self.checked {
            checked.table.name().clone_into(&mut self.label);
            self.prepare(checked, clients).await?;
        }
        while let Some(part) = self.reader.next_part()? {
            // Ignore the rows and the end block of a skipped table.
            if let Part::Table(table) = part {
                self.reader.label().clone_into(&mut self.label);
                self.fill(*table).await?;
            }
        }
        let switched = self.restore.switch().await;
        let done = self.restore.done();
        if let Some((_, table)) = self.filled.iter().find(|(name, _)| !done.contains(name)) {
            self.label.clone_from(&table.name);
        }
        Ok(switched?)
    }

    /// Drops a lost table, gives an unused database the layout that it had, and lets the restore create a missing table.
    async fn prepare(
        &mut self,
        Checked { table, action }: &Checked,
        clients: Clients,
    ) -> Result<(), BackupError> {
        let admin = self.catalog.admin();
        let dropped = admin.drop_if_lost(table.name()).await;
        self.has_dropped |= matches!(dropped, Ok(true) | Err(TableError::OutcomeUnknown(_)));
        dropped?;
        if table.database && admin.should_place_database(&table.schema).await {
            admin.place_database(&table.schema).await?;
        }
        if !table.database && self.restore.prepare(&table.schema).await? {
            self.created.insert(table.name().to_owned());
        }
        // A unique index may still reject the backup. A table that cannot be cleared only needs more memory.
        if let (Clients::Waiting, Action::Existing { clear: true, schema, .. }) = (clients, action)
            && schema.index_specs().iter().all(|index| !index.is_unique)
        {
            drop(self.catalog.get(table.name())?.clear().await);
        }
        Ok(())
    }

    /// Passes the rows of a table to the restore, unless the table is skipped.
    async fn fill(&mut self, table: BackedTable) -> Result<(), BackupError> {
        let (table, mode) = self.homes.adapt(self.catalog, &self.label, table, self.plan)?;
        let (name, is_created) = (table.name(), mode != Mode::Skip && self.created.remove(table.name()));
        let action = match self.restore.schema_of(name) {
            // Local tables from several nodes are merged.
            Some(schema) if mode != Mode::Skip => Action::merging(schema),
            _ if is_created => Action::existing(&*self.catalog.get(name)?, true),
            _ => decide(self.catalog, &table, mode)?,
        };
        let (schema, into) = match &action {
            Action::Skip => {
                self.skipped.extend(self.homes.other_node(&self.label).is_none().then(|| self.label.clone()));
                return Ok(());
            }
            Action::New { .. } => (&table.schema, RestoreInto::NewTable),
            Action::Existing { clear: true, schema, .. } => (&**schema, RestoreInto::EmptyTable),
            Action::Existing { schema, .. } => (&**schema, RestoreInto::PresentRows),
        };
        self.checked.iter().try_for_each(|checked| checked.check_unchanged(schema))?;
        self.restore.begin(schema, into, self.partitions.get(name).map_or(&[], Vec::as_slice)).await?;
        let (mut rows, mut rekeying) = (0, action.rekeying(&table));
        while let Some(batch) = self.next_rows(&table, &action, &mut rekeying, rows)? {
            rows += self.restore.put(batch).await?;
        }
        self.restore.end().await?;
        let made = is_created || matches!(action, Action::New { replaces: false });
        self.filled.push((name.to_owned(), RestoredTable { name: self.label.clone(), mode, made, rows }));
        Ok(())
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
