//! An operation's view of the row under one key.
//!
//! Operations are written once against [`RowSlot`]. They run on a locked row of a table (`row_guard.rs`) and on a private row of
//! an overlay (`overlay/slot.rs`). The provided methods suit a row that nothing else depends on.

use crate::collection::Collection;
use crate::event::{Cause, FieldChange};
use crate::kind::Kind;
use crate::op::{Expiry, Op, OpError};
use crate::row::{Row, StringEdit};

/// Mutable access to the row under one key, which may be absent.
pub(crate) trait RowSlot {
    fn key(&self) -> &[u8];

    /// The kind of the table.
    fn kind(&self) -> Kind;

    /// The version that written rows get.
    fn version(&self) -> u64;

    fn now_ms(&self) -> u64;

    /// The row, even if it has expired.
    fn row(&self) -> Option<&Row>;

    /// The row, if its bytes may be changed in place.
    fn row_in_place(&mut self) -> Option<&mut Row>;

    /// Writes a row and returns the one that it replaces.
    fn put(&mut self, row: Row) -> Option<Row>;

    fn remove(&mut self, cause: Cause) -> Option<Row>;

    /// Deletes the row if it has expired, so that later code sees only live rows. Returns whether a live row still
    /// stores expired fields.
    fn expire(&mut self) -> bool;

    /// Modifies the row's collection, creating it with `empty` if necessary. The row is deleted if the
    /// collection ends up empty. `fields` returns the changes to report to subscribers of a hash.
    fn change_collection<R>(
        &mut self,
        empty: impl FnOnce() -> Collection,
        change: impl FnOnce(&mut Collection) -> R,
        fields: impl FnOnce() -> Vec<FieldChange>,
    ) -> R;

    /// Changes the row's collection in place if `is_wanted` accepts it, that is possible, and rows are not
    /// reported. Otherwise returns `change` unused.
    fn change_in_place<R, F>(
        &mut self,
        _is_wanted: impl FnOnce(&Collection) -> bool,
        change: F,
    ) -> Result<R, F>
    where
        F: FnOnce(&mut Collection) -> R,
    {
        Err(change)
    }

    /// Whether a write may replace the row without looking at it.
    fn is_plain_set(&self) -> bool {
        self.kind() != Kind::Bag
    }

    /// Whether changes are reported with their rows and fields.
    fn reports_rows(&self) -> bool {
        false
    }

    /// The expiry of the row to be written.
    fn expiry(&self, wanted: Expiry) -> Option<u64> {
        match wanted {
            Expiry::Never => None,
            Expiry::At(at_ms) => Some(at_ms),
            Expiry::Keep => self.row().and_then(Row::expires_at),
        }
    }

    /// Changes parts of the row's string, which is first created or padded with zeros to at least `len` bytes.
    fn change_string(&mut self, len: usize, change: impl FnMut(&mut StringEdit<'_>));

    /// The row for [`Op::Reinsert`], given the one that its planner has seen.
    ///
    /// # Errors
    /// `Missing` if the operation does not follow a deletion, or if an overlay gets a decoded one, which lacks that row.
    fn removed_row(&mut self, planned: Option<&Row>) -> Result<Option<Row>, OpError> {
        planned.cloned().map(Some).ok_or(OpError::Missing)
    }

    /// Writes a value of plain bytes.
    fn put_bytes(&mut self, body: &[u8], expires_at: Option<u64>) {
        self.replace_bytes(body, expires_at);
    }

    /// Writes a value of plain bytes and returns the row that it replaces.
    fn replace_bytes(&mut self, body: &[u8], expires_at: Option<u64>) -> Option<Row> {
        self.put(Row::bytes(self.version(), expires_at, self.key(), body))
    }

    /// Frees a row that was replaced.
    fn free(&mut self, _old: Option<Row>) {}

    /// Records a read for the eviction policy.
    fn record_access(&self, _row: &Row) {}

    /// Reports a write to the leases and change trackers of the key.
    fn begin_write(&mut self, _op: &Op<'_>) {}

    /// Wakes the clients that are next in line for the key.
    fn wake(&self) {}
}
