//! Decides how each table is restored, and verifies a backup against the existing tables.

use std::io::Read;
use std::sync::Arc;

use mnemon_store::group::MAX_COMMIT_BYTES;
use mnemon_store::{Row, StoreError, Value};
use mnemon_table::Rekeying;
use mnemon_table::schema::{Consistency, Placement, Schema};
use mnemon_table::{Catalog, Table, TableError};

use super::homes::Homes;
use super::{Mode, RestorePlan};
use crate::coverage::Scope;
use crate::create::Progress;
use crate::entry::check_row;
use crate::error::BackupError;
use crate::format::BackedTable;
use crate::reader::{BackupReader, Part, RowBlock};

/// How to restore a table, given the tables that exist now.
pub(super) enum Action {
    Skip,
    /// Create the table, or recreate it.
    New {
        replaces: bool,
    },
    /// Fill the existing table. Records must fit `schema`.
    Existing {
        clear: bool,
        is_eventual: bool,
        schema: Box<Schema>,
    },
}

/// A selected table whose rows have been verified.
pub(super) struct Checked {
    pub(super) table: BackedTable,
    pub(super) action: Action,
}

impl Checked {
    /// Fails if `present` is a later schema of this table, for which the rows may be wrong.
    pub(super) fn check_unchanged(&self, present: &Schema) -> Result<(), BackupError> {
        match &self.action {
            Action::Existing { schema, .. }
                if schema.name() == present.name() && !schema.has_records_of(present) =>
            {
                let cause = "the table was changed while the backup was being verified; retry the restore";
                Err(BackupError::Misfit { table: present.name().to_owned(), cause: cause.to_owned() })
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn decide(catalog: &Catalog, table: &BackedTable, mode: Mode) -> Result<Action, BackupError> {
    if mode == Mode::Skip || has_live_locks(catalog, table.name()) {
        return Ok(Action::Skip);
    }
    let misfit =
        |cause: &str| Err(BackupError::Misfit { table: table.name().to_owned(), cause: cause.to_owned() });
    // A lost table counts as missing, because its latest schema was lost with its rows.
    let present = catalog.get(table.name()).ok();
    let present =
        present.filter(|present| present.is_database() || !catalog.directory().is_lost(table.name()));
    present.as_ref().map_or(Ok(()), |present| present.check_unprotected())?;
    match present {
        Some(present) if present.is_database() != table.database => {
            misfit("a numbered database (db0…db15) and a user table cannot replace each other")
        }
        Some(present)
            if mode != Mode::Recreate
                || table.database
                || present.partitions().is_some()
                || present.schema().is_eventual() =>
        {
            if mode == Mode::Keep && !present.is_remote() {
                // Keeping existing rows requires a readable table, so fail if the table is damaged.
                present.check_open()?;
            }
            let schema = present.schema().clone();
            if schema.kind() != table.schema.kind() {
                return misfit(&format!(
                    "the existing table is of kind {:?}, but the one in the backup is of kind {:?}",
                    schema.kind(),
                    table.schema.kind()
                ));
            }
            if schema.migrations() != table.schema.migrations() {
                return misfit(
                    "the existing table and the backup have different migrations; drop the table and restore it \
                     again, and the program will apply the missing ones",
                );
            }
            Ok(Action::existing(&present, mode != Mode::Keep))
        }
        _ if table.database => misfit("this node has no numbered database of that name"),
        present => {
            if !catalog.has_place_for(table.schema.storage()) {
                return misfit("the table needs disk storage, but this node has no data directory");
            }
            Ok(Action::New { replaces: present.is_some() })
        }
    }
}

/// Whether a table holds the locks of running programs, which a restore must not release or give out again.
pub(super) fn has_live_locks(catalog: &Catalog, name: &str) -> bool {
    let holds_locks = |table: Arc<Table>| {
        table.schema().annotation() == Some(Schema::LOCKS_ANNOTATION) && table.damage().is_none()
    };
    !catalog.directory().is_lost(name) && catalog.get(name).is_ok_and(holds_locks)
}

/// Verifies a backup for a restore at the next start. Returns the backup's ID.
pub(crate) fn check_for_next_start<R: Read>(
    catalog: &Catalog,
    reader: BackupReader<R>,
    plan: &RestorePlan,
    progress: &Progress,
) -> Result<[u8; 16], BackupError> {
    if reader.coverage().scope == Scope::Cluster {
        let cause = "a cluster backup cannot be restored at the next start; restore it while the nodes are running, or use a node backup";
        return Err(BackupError::Unsupported(cause.to_owned()));
    }
    check_local_tables(catalog, &reader.header().meta.tables, plan)?;
    let id = reader.header().id;
    check(catalog, reader, (plan, &Homes::default()), progress).map(|_| id)
}

/// Rejects a plan that restores replicated tables, because a restore at startup runs before the node rejoins
/// the cluster.
fn check_local_tables(catalog: &Catalog, tables: &[String], plan: &RestorePlan) -> Result<(), BackupError> {
    let is_shared = |name: &&String| {
        let table = catalog.get(name);
        plan.mode_of(name) != Mode::Skip && table.is_ok_and(|table| table.is_remote() || table.is_shared())
    };
    tables.iter().find(is_shared).map_or(Ok(()), |name| {
        let cause = format!(
            "table {name:?} is replicated and cannot be restored at the next start; restore it \
             while the nodes are running, or select other tables"
        );
        Err(BackupError::Unsupported(cause))
    })
}

/// Restricts a node that has not caught up with its cluster to restoring local tables that it already has. Any other
/// table would become local, and could hide a replicated one.
pub(crate) fn check_caught_up<R: Read>(
    catalog: &Catalog,
    open: impl FnOnce() -> Result<BackupReader<R>, BackupError>,
    plan: &RestorePlan,
) -> Result<(), BackupError> {
    if !catalog.directory().awaits_groups() {
        return Ok(());
    }
    let mut reader = open()?;
    while let Some(part) = reader.next_part()? {
        if let Part::Table(table) = part
            && plan.mode_of(reader.label()) != Mode::Skip
            && (*table.schema.placement() != Placement::Local || catalog.get(table.name()).is_err())
        {
            let cause = format!(
                "cannot restore table {:?}, because this node has not caught up with its cluster; retry when the \
                 node is ready, or select only its existing local tables",
                reader.label()
            );
            return Err(TableError::from(StoreError::NoQuorum(cause)).into());
        }
    }
    Ok(())
}

/// Verifies the whole file without changing anything. Returns the tables that this node restores.
pub(super) fn check<R: Read>(
    catalog: &Catalog,
    mut reader: BackupReader<R>,
    (plan, homes): (&RestorePlan, &Homes),
    progress: &Progress,
) -> Result<Vec<Checked>, BackupError> {
    let (mut tables, mut rekeying) = (Vec::new(), None);
    while let Some(part) = reader.next_part()? {
        match part {
            Part::Table(table) => {
                let (table, mode) = homes.adapt(catalog, reader.label(), *table, plan)?;
                let action = decide(catalog, &table, mode)?;
                rekeying = action.rekeying(&table);
                tables.push(Checked { table, action });
            }
            Part::Rows(block) => {
                let Some(Checked { table, action }) = tables.last() else { continue };
                for row in block.rows() {
                    admit(table, action, &mut rekeying, &block, row?)?;
                }
                progress.note(0, reader.offset());
                progress.check()?;
            }
            Part::TableEnd { .. } => {}
        }
    }
    plan.check_names(&reader)?;
    tables.retain(|checked| !matches!(checked.action, Action::Skip));
    Ok(tables)
}

impl Action {
    pub(super) fn existing(table: &Table, clear: bool) -> Self {
        let is_eventual = table.consistency() == Consistency::Eventual;
        Self::Existing { clear, is_eventual, schema: Box::new(Schema::clone(&table.schema())) }
    }

    /// Adds to the rows that a strong table has already received.
    pub(super) fn merging(schema: &Schema) -> Self {
        Self::Existing { clear: false, is_eventual: false, schema: Box::new(schema.clone()) }
    }

    /// The conversion of the backup's keys, if the existing table encodes them differently.
    pub(super) fn rekeying(&self, table: &BackedTable) -> Option<Rekeying> {
        let Self::Existing { schema, .. } = self else { return None };
        Rekeying::between(&table.schema, schema)
    }
}

/// Checks that a row is valid for its table in the backup and for the existing table. Returns the row to store.
pub(super) fn admit(
    table: &BackedTable,
    action: &Action,
    rekeying: &mut Option<Rekeying>,
    block: &RowBlock,
    mut row: Row,
) -> Result<Row, BackupError> {
    check_row(&table.schema, table.database, &row).map_err(|what| block.corrupt(&what))?;
    if let Some(rekeying) = rekeying {
        row = rekeying.convert(&row).map_err(|cause| BackupError::Misfit {
            table: table.name().to_owned(),
            cause: format!("{cause}; to keep the backup's own keys, recreate the table from it"),
        })?;
    }
    match action {
        Action::Existing { is_eventual: true, .. } if !is_mergeable(&row) => Err(BackupError::Misfit {
            table: table.name().to_owned(),
            cause: "an eventual table cannot store a list, sorted set, stream, expiring field or row above 32 MiB; \
                    make the table strongly consistent first"
                .to_owned(),
        }),
        Action::Existing { schema, .. } => fits(table, schema, &row).map(|()| row),
        Action::New { .. } | Action::Skip => Ok(row),
    }
}

/// Whether an eventual table accepts a row. It is cleared before it is filled, so a later refusal would leave it incomplete.
fn is_mergeable(row: &Row) -> bool {
    let fits = |bytes: usize| row.key().len() + bytes <= MAX_COMMIT_BYTES;
    match row.value() {
        Value::Bytes(body) => fits(body.len()),
        Value::Collection(collection) => collection.is_mergeable() && fits(collection.memory()),
    }
}

/// Checks that a row of the backup is valid for the existing table.
fn fits(table: &BackedTable, present: &Schema, row: &Row) -> Result<(), BackupError> {
    // A `disc_only` table has additional limits.
    if present.attributes() == table.schema.attributes() && !present.has_disc_only_replica() {
        return Ok(());
    }
    check_row(present, table.database, row)
        .map_err(|cause| BackupError::Misfit { table: table.name().to_owned(), cause })
}
