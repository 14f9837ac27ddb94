//! A row of an overlay while an operation is applied to it: no lock, index, counter or subscriber depends on it.

use crate::collection::Collection;
use crate::event::{Cause, FieldChange};
use crate::kind::Kind;
use crate::row::{IfShared, Row, StringEdit};
use crate::row_slot::RowSlot;

pub(super) struct OverlaySlot<'k> {
    pub(super) key: &'k [u8],
    pub(super) kind: Kind,
    pub(super) now_ms: u64,
    pub(super) row: Option<Row>,
}

impl RowSlot for OverlaySlot<'_> {
    fn key(&self) -> &[u8] {
        self.key
    }

    fn kind(&self) -> Kind {
        self.kind
    }

    /// Returns a placeholder, because a row gets its version only when it is committed.
    fn version(&self) -> u64 {
        0
    }

    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn row(&self) -> Option<&Row> {
        self.row.as_ref()
    }

    /// If the row is shared with its table, `Row` itself rejects the in-place change.
    fn row_in_place(&mut self) -> Option<&mut Row> {
        self.row.as_mut().filter(|row| !row.is_expired(self.now_ms))
    }

    fn put(&mut self, row: Row) -> Option<Row> {
        self.row.replace(row)
    }

    fn remove(&mut self, _: Cause) -> Option<Row> {
        self.row.take()
    }

    /// Also hides expired fields, because readers get the overlay's rows as they are.
    fn expire(&mut self) -> bool {
        self.row = self.row.take().and_then(|row| row.live_at(self.now_ms));
        self.row().is_some_and(|row| row.count_expired_fields(self.now_ms) > 0)
    }

    fn change_collection<R>(
        &mut self,
        empty: impl FnOnce() -> Collection,
        change: impl FnOnce(&mut Collection) -> R,
        _: impl FnOnce() -> Vec<FieldChange>,
    ) -> R {
        let (result, row) =
            Row::with_changed_collection(self.row.take(), (self.version(), self.key), empty, change);
        self.row = row;
        result
    }

    fn change_string(&mut self, len: usize, change: impl FnMut(&mut StringEdit<'_>)) {
        let old = self.row.take();
        self.row =
            Some(Row::with_changed_string(old, (self.version(), self.key), len, IfShared::Patch, change));
    }
}
