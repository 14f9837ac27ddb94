//! The writes of a closure. The commit writes the final row of each key, except in a bag, where it repeats the operations.

use mnemon_store::{Cause, Expiry, Kind, Op, Row, TableOp, When};
use mnemon_term::RecordRef;

use super::Attempt;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::view::View as _;
use crate::table_version::TableVersion;
use crate::transaction::consistent::AttemptView;

/// The state to roll back to if a nested transaction fails.
pub(super) struct Savepoint {
    overlay: usize,
    ops: usize,
}

/// The records of one table, as an attempt sees them.
pub(crate) struct Records<'r> {
    pub(crate) attempt: &'r mut Attempt<'static>,
    pub(crate) table: &'r TableVersion,
    /// This node's replica. Without one, the rows that are read must be in the overlay.
    pub(crate) replica: Option<&'r LocalTable>,
}

impl Attempt<'_> {
    /// Begins a nested transaction, and returns its depth.
    pub(crate) fn savepoint(&mut self) -> usize {
        self.savepoints.push(Savepoint { overlay: self.overlay.savepoint(), ops: self.ops.len() });
        self.savepoints.len() - 1
    }

    /// Ends the nested transactions beyond `depth`, and rolls back their writes if `rolls_back` is set.
    pub(crate) fn leave(&mut self, depth: usize, rolls_back: bool) {
        for savepoint in self.savepoints.drain(depth.min(self.savepoints.len())..).rev() {
            self.overlay.close_savepoint(savepoint.overlay, rolls_back);
            if rolls_back {
                self.ops.truncate(savepoint.ops);
            }
        }
    }
}

impl Records<'_> {
    /// Returns the row under a key, and adds the key to the read set.
    #[inline]
    pub(crate) fn row(&mut self, key: &[u8]) -> Result<Option<Row>, TableError> {
        if let Some(replica) = self.replica {
            return AttemptView { store: replica.store(), attempt: self.attempt }.row(replica, key);
        }
        // A concurrent rollback may have removed the row.
        let row = self.attempt.overlay.row(self.table.id(), key).map(Option::<&Row>::cloned);
        row.ok_or_else(|| self.attempt.mark_conflict(self.table.id(), Some(key)))
    }

    #[inline]
    pub(crate) fn write(
        &mut self,
        key: &[u8],
        record: RecordRef<'_>,
        expires_at: Option<u64>,
    ) -> Result<(), TableError> {
        let body = record.as_bytes();
        if self.table.kind() != Kind::Bag {
            self.set_row(key, Some(Row::bytes(0, expires_at, key, body)));
            return Ok(());
        }
        let row = self.row(key)?;
        self.attempt.overlay.load(self.table.id(), key, row);
        self.change_bag(put_op(key, body, expires_at));
        Ok(())
    }

    #[inline]
    pub(crate) fn delete(&mut self, key: &[u8]) {
        if self.table.kind() == Kind::Bag { self.change_bag(delete_op(key)) } else { self.set_row(key, None) }
    }

    pub(crate) fn delete_object(&mut self, key: &[u8], record: RecordRef<'_>) -> Result<(), TableError> {
        let (row, body) = (self.row(key)?, record.as_bytes());
        if self.table.kind() != Kind::Bag {
            if row.is_some_and(|row| row.body() == body) {
                self.delete(key);
            }
            return Ok(());
        }
        let bag = row.as_ref().and_then(Row::as_bag);
        if bag.is_some_and(|bag| bag.contains(body)) {
            self.attempt.overlay.load(self.table.id(), key, row);
            self.change_bag(Op::DeleteObject { key: key.into(), body: body.into() });
        }
        Ok(())
    }

    #[inline]
    fn set_row(&mut self, key: &[u8], row: Option<Row>) {
        self.attempt.has_final_rows = true;
        self.attempt.overlay.write(self.table.id(), key, row);
    }

    fn change_bag(&mut self, op: Op<'_>) {
        // Time 0 disables expiry here. The attempt conflicts instead if a row that it has read expires.
        if self.attempt.overlay.apply(self.table.id(), Kind::Bag, &op, 0).is_ok() {
            self.attempt.ops.push(TableOp { table: self.table.id(), op: op.into_owned() });
        }
    }
}

/// The operation that gives a key this row, or deletes it.
#[inline]
pub(super) fn op_for<'a>(key: &'a [u8], row: Option<&'a Row>) -> Op<'a> {
    row.map_or_else(|| delete_op(key), |row| put_op(key, row.body(), row.expires_at()))
}

fn put_op<'a>(key: &'a [u8], body: &'a [u8], expires_at: Option<u64>) -> Op<'a> {
    let expiry = expires_at.map_or(Expiry::Never, Expiry::At);
    Op::Put { key: key.into(), body: body.into(), expiry, when: When::Always, over_bytes_only: false }
}

pub(super) fn delete_op(key: &[u8]) -> Op<'_> {
    Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 }
}
