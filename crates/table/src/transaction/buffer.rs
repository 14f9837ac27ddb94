//! Runs the reads and writes by key of an attempt on the coordinator, so that a write needs no message.
//!
//! The buffer handles only steps that succeed. Anything else, such as a search, an error or a table that is moving, needs
//! sessions. The attempt then repeats the buffered steps in them (`sites.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_store::{Commit, Kind, Overlay, Row, TableId, TableOp};
use mnemon_term::Record;

use super::attempt::op_for;
use super::cross_group::PointReads;
use super::serve::{Action, Mark};
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::object::objects;
use crate::prepared::Prepared;
use crate::router::Destination;
use crate::router::remote::{Read, Reply, Write};
use crate::schema::Schema;
use crate::table::Table;
use crate::table_version::TableVersion;

/// A step that has run in the buffer.
pub(super) struct Step {
    pub(super) table: Arc<Table>,
    pub(super) to: Destination,
    pub(super) action: Prepared<Action>,
    /// The number of marks before it.
    pub(super) marks: usize,
}

/// Its methods fail with `Transforming`, without any effect, if the attempt needs sessions.
#[derive(Default)]
pub(super) struct Buffer {
    pub(super) reads: PointReads,
    pub(super) steps: Vec<Step>,
    /// The handles, each with the schema that it had when it was first used.
    tables: BTreeMap<TableId, (Arc<Table>, Arc<Schema>)>,
    /// The rows that were read or written, under the IDs of their handles.
    overlay: Overlay,
    savepoints: Vec<usize>,
    applied_marks: usize,
}

impl Buffer {
    /// Runs an action on one key. `marks` are all marks of the attempt. The caller adds the step to `steps`.
    pub(super) async fn run(
        &mut self,
        catalog: &Catalog,
        table: &TableVersion,
        to: &Destination,
        action: Prepared<&Action>,
        marks: &[Mark],
    ) -> Result<Reply, TableError> {
        let needs_sessions = || TableError::Transforming(table.name());
        let key =
            table.key_of_action(action.value).filter(|_| self.add_table(table)).ok_or_else(needs_sessions)?;
        self.apply_marks(marks);
        let is_blind = matches!(action.value, Action::Write(Write::Put { .. } | Write::Delete(_)));
        if !is_blind && self.overlay.row(table.id(), &key).is_none() {
            let stored = self.reads.read(catalog, table, to, &key).await?;
            self.overlay.load(table.id(), &key, stored);
        }
        if !self.add_table(table) || table.check_epoch(action.schema_epoch).is_err() {
            return Err(needs_sessions());
        }
        let row = self.overlay.row(table.id(), &key).flatten();
        match action.value {
            Action::Read(Read::Lookup(_)) => {
                let mut reply = Reply::of_objects(&row.map(objects).unwrap_or_default())?;
                reply.offset_versions(table.version_offset(to.epoch()));
                Ok(reply)
            }
            Action::Write(write) if !table.is_read_only() => {
                let (reply, written) = result_of(table, &key, row, write).ok_or_else(needs_sessions)?;
                written.into_iter().for_each(|row| self.overlay.write(table.id(), &key, row));
                Ok(reply)
            }
            _ => Err(needs_sessions()),
        }
    }

    /// Returns whether the buffer can handle a table. Only the node that commits to a bounded table evicts its rows.
    fn add_table(&mut self, table: &TableVersion) -> bool {
        let (_, schema) =
            self.tables.entry(table.id()).or_insert_with(|| (table.owner(), Arc::clone(&table.schema())));
        is_unchanged(table, schema)
            && table.is_transactional()
            && table.kind() != Kind::Bag
            && !table.is_database()
            && schema.max_entries().or(schema.max_bytes()).is_none()
    }

    fn apply_marks(&mut self, marks: &[Mark]) {
        for mark in &marks[std::mem::replace(&mut self.applied_marks, marks.len())..] {
            match *mark {
                Mark::Begin => self.savepoints.push(self.overlay.savepoint()),
                Mark::End { depth, rolls_back } => {
                    let ended = self.savepoints.drain(depth.min(self.savepoints.len())..).rev();
                    ended.for_each(|savepoint| self.overlay.close_savepoint(savepoint, rolls_back));
                }
            }
        }
    }

    /// Builds the attempt's commit.
    pub(super) async fn commit(
        &mut self,
        catalog: &Catalog,
        marks: &[Mark],
    ) -> Result<Commit<'_>, TableError> {
        self.apply_marks(marks);
        let mut written = Vec::new();
        for (entry, _) in self.overlay.writes() {
            let table = self.tables[&entry.table].0.first_version();
            written.push((table, table.destination_of_row(entry.key())));
        }
        self.reads.locate(catalog, &written).await?;
        if let Some((table, _)) =
            self.tables.values().find(|(table, schema)| !is_unchanged(table.first_version(), schema))
        {
            return Err(TableError::Transforming(table.name()));
        }
        let mut ops = Vec::with_capacity(written.len());
        for ((entry, row), (_, to)) in self.overlay.writes().zip(&written) {
            let table = self.reads.stored_table(to).ok_or(TableError::Conflict)?;
            ops.push(TableOp { table, op: op_for(entry.key(), row) });
        }
        Ok(Commit { checks: self.reads.checks(), ops, ..Commit::default() })
    }
}

/// Whether a handle still describes the table as it did. Otherwise its name may belong to another table by now.
fn is_unchanged(table: &TableVersion, schema: &Arc<Schema>) -> bool {
    Arc::ptr_eq(&table.schema(), schema)
        && !table.is_dropped()
        && table.current().first_version().id() == table.id()
}

/// The reply to a write and, if it changes the key, the new row. Returns `None` if the write fails.
fn result_of(
    table: &TableVersion,
    key: &[u8],
    row: Option<&Row>,
    write: &Write,
) -> Option<(Reply, Option<Option<Row>>)> {
    if let Write::Put { record, .. } | Write::InsertNew(record) | Write::DeleteObject(record) = write {
        table.record_key(record.as_ref()).ok()?;
    }
    let put = |record: &Record, expires_at| Some(Some(Row::bytes(0, expires_at, key, record.as_bytes())));
    let written = match write {
        Write::Put { record, ttl_ms } => put(record, table.expires_at(*ttl_ms)),
        Write::InsertNew(_) if row.is_some() => return Some((Reply::Flag(false), None)),
        Write::InsertNew(record) => put(record, table.default_expires_at()),
        Write::Delete(_) => Some(None),
        Write::DeleteObject(record) => row.filter(|row| row.body() == record.as_bytes()).map(|_| None),
        Write::Count { key, attribute, by } => {
            let (sum, record, expires_at) = table.counted(row, key, *attribute, *by).ok()?;
            return Some((Reply::Count(sum), put(&record, expires_at)));
        }
        Write::PutIf { .. } => return None,
    };
    Some((Reply::Flag(true), written))
}
