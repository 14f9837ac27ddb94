//! Disk-resident maps that may exceed memory: the rows of a `disc_only` table, its indexes and its expiry
//! queue.
//!
//! A map has three layers: changes since the last flush (`dirty`), changes being flushed (`flushing`), and
//! the on-disk tree. Before it changes anything, a writer loads the rows that it needs and pins them in
//! memory, so no later step can fail. Invariant: all maps of a table are frozen under the same locks and
//! written as one batch, so the tree always holds the table's state after some commit. Rows are ordered by
//! key bytes for every table kind.

mod compaction;
mod empty_ranges;
mod flush;
mod merge;
mod meta;
mod pending;
mod replicated;
mod saved_trees;
mod table;
mod write_buffer;

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_disc::DiscError;
use mnemon_disc::rows::{MAX_ROW_KEY_BYTES, RowTree};
use smallvec::SmallVec;

use crate::row::Row;
use crate::row_image;

use empty_ranges::EmptyRanges;
pub use flush::FlushReport;
pub(crate) use merge::{DiscLayer, ReadAhead, SalvagedEntry, check_all, decode_salvaged};
pub(crate) use meta::Meta;
pub(crate) use pending::Pending;
pub use saved_trees::SavedRows;
pub(crate) use table::{DiscOnlyTable, LoadedKey, OpenedTree};
pub(crate) use write_buffer::WriteBuffer;

/// Unflushed changes by key.
pub(crate) type Changes = BTreeMap<Box<[u8]>, Change>;
/// A key as stored in the tree.
pub(crate) type TreeKey = SmallVec<u8, 64>;

/// Memory overhead of a change, excluding its key and row.
const CHANGE_OVERHEAD: usize = 80;
/// Maximum length of a row key or index entry ([`entry_keys`](crate::entry_keys)) in a disk-only table. It
/// leaves room for the prefix that distinguishes them in the tree.
pub const MAX_KEY_BYTES: usize = MAX_ROW_KEY_BYTES - 16;
/// The record size up to which key lengths need no check. An encoded key is less than four times as long as its
/// term, so no key or index entry of such a record can exceed `MAX_KEY_BYTES`. Collations have no such bound.
pub const SHORT_RECORD_BYTES: usize = MAX_KEY_BYTES / 4;

/// What a map stores. The maps of a table share one tree, and each has its own key prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MapKind {
    Rows,
    /// Row keys, each prefixed with its expiry time.
    Expiry,
    /// The entries of an index, identified by its number within the table. Numbers are never reused, so a new
    /// index does not inherit the entries of a dropped one.
    Entries(u32),
}

impl MapKind {
    /// The common prefix of all keys in the map.
    pub(crate) fn prefix(self) -> TreeKey {
        let mut prefix = TreeKey::new();
        match self {
            Self::Rows => prefix.push(1),
            Self::Expiry => prefix.push(2),
            Self::Entries(number) => {
                prefix.push(3);
                prefix.extend(number.to_be_bytes());
            }
        }
        prefix
    }

    /// The first key after all keys in the map.
    fn end(self) -> TreeKey {
        let mut end = self.prefix();
        for place in (0..end.len()).rev() {
            if let Some(next) = end[place].checked_add(1) {
                end[place] = next;
                end.truncate(place + 1);
                return end;
            }
        }
        end
    }
}

/// The change to a row since the last flush.
pub(crate) struct Change {
    /// `None` if the row was deleted, in which case the flush writes a tombstone.
    pub(crate) row: Option<Row>,
    /// Whether the key was absent before this change, so that deleting the row needs no tombstone.
    is_new: bool,
}

impl Change {
    /// A tombstone.
    const GONE: Self = Self { row: None, is_new: false };
}

/// Changes that a flush writes.
#[derive(Clone)]
pub(crate) struct Frozen {
    pub(crate) changes: Arc<Changes>,
    bytes: usize,
}

/// One map of rows that may exceed memory.
pub(crate) struct DiscOnlyRows {
    holds: MapKind,
    /// Whether callers may rely on key order. This is false for a `set`, so validating a scan of a `set`
    /// checks all rows.
    pub(crate) is_ordered: bool,
    tree: Option<Arc<dyn RowTree>>,
    dirty: Changes,
    dirty_bytes: usize,
    /// The number of tombstones in `dirty`.
    tombstones: usize,
    flushing: Option<Frozen>,
    pinned: BTreeMap<Box<[u8]>, Row>,
    len: usize,
    /// Whether a key that is not found in memory can be assumed absent from the tree on insert. This is false
    /// while an index is being built.
    is_complete: bool,
    /// Key ranges that are known to be empty, which scans can skip.
    gaps: Arc<EmptyRanges>,
    /// Incremented whenever the tree changes, so that a reader can detect that its unlocked read is stale.
    tree_version: u64,
    pending: Arc<Pending>,
}

/// The result of looking up a row without holding its lock.
pub(crate) struct LoadedRow {
    tree_version: u64,
    /// The row from the tree. `Some(None)`: the row is absent. `None`: the tree was not read, because the key
    /// had an unflushed change.
    found: Option<Option<Row>>,
}

/// The in-memory state of a row.
pub(crate) enum CachedRow<'r> {
    Row(&'r Row),
    Gone,
    /// Unknown; the tree must be read.
    Nothing,
}

impl DiscOnlyRows {
    pub(crate) fn new(
        holds: MapKind,
        is_ordered: bool,
        tree: Option<Arc<dyn RowTree>>,
        pending: Arc<Pending>,
    ) -> Self {
        Self {
            holds,
            is_ordered,
            tree,
            dirty: Changes::new(),
            dirty_bytes: 0,
            tombstones: 0,
            flushing: None,
            pinned: BTreeMap::new(),
            len: 0,
            is_complete: true,
            gaps: Arc::default(),
            tree_version: 0,
            pending,
        }
    }

    /// Returns an empty map of the same kind, with no tree.
    pub(crate) fn emptied(&self) -> Self {
        let mut empty = Self::new(self.holds, self.is_ordered, None, self.pending.clone());
        empty.tree_version = self.tree_version + 1;
        empty.is_complete = self.is_complete;
        empty
    }

    /// Returns the number of table rows. Not maintained for an index.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn set_len(&mut self, len: usize) {
        self.len = len;
    }

    pub(crate) fn holds(&self) -> MapKind {
        self.holds
    }

    pub(crate) fn tree(&self) -> Option<&Arc<dyn RowTree>> {
        self.tree.as_ref()
    }

    /// Bytes of this map that are in memory.
    pub(crate) fn pending_bytes(&self) -> usize {
        self.dirty_bytes + self.flushing.as_ref().map_or(0, |frozen| frozen.bytes)
    }

    /// Tombstones that wait to be written.
    pub(crate) fn tombstones(&self) -> usize {
        self.tombstones
    }

    /// Sets whether the map now contains all of its entries.
    pub(crate) fn set_complete(&mut self, is_complete: bool) {
        self.is_complete = is_complete;
    }

    /// Looks up a row among the in-memory changes, ignoring pinned rows.
    fn changed(&self, key: &[u8]) -> CachedRow<'_> {
        let flushing = || self.flushing.as_ref().and_then(|frozen| frozen.changes.get(key));
        match self.dirty.get(key).or_else(flushing) {
            Some(Change { row: Some(row), .. }) => CachedRow::Row(row),
            Some(Change { row: None, .. }) => CachedRow::Gone,
            None => CachedRow::Nothing,
        }
    }

    /// Returns the row without reading the disk. The caller must have pinned it.
    pub(crate) fn get_pinned(&self, key: &[u8]) -> Option<&Row> {
        match self.changed(key) {
            CachedRow::Row(row) => Some(row),
            CachedRow::Gone => None,
            CachedRow::Nothing => self.pinned.get(key),
        }
    }

    /// Looks up the row in all layers. May read the disk while the caller holds the lock.
    pub(crate) fn find(&self, key: &[u8]) -> Result<Option<Row>, DiscError> {
        match self.changed(key) {
            CachedRow::Row(row) => Ok(Some(row.clone())),
            CachedRow::Gone => Ok(None),
            CachedRow::Nothing => self.tree.as_ref().map_or(Ok(None), |tree| read(&**tree, self.holds, key)),
        }
    }

    /// Starts a row lookup under the lock. Returns the row if it is in memory. Otherwise returns the tree,
    /// which the caller reads after releasing the lock.
    pub(crate) fn place(&self, key: &[u8]) -> Place {
        let tree_version = self.tree_version;
        match self.changed(key) {
            CachedRow::Row(row) => Place::Here(Some(row.clone()), tree_version),
            CachedRow::Gone => Place::Here(None, tree_version),
            CachedRow::Nothing => Place::Tree(self.tree.clone(), tree_version),
        }
    }

    /// Revalidates an unlocked lookup. Returns the current row, or `None` if the lookup is stale.
    pub(crate) fn confirm(&self, key: &[u8], found_row: &LoadedRow) -> Option<Option<Row>> {
        match self.changed(key) {
            CachedRow::Row(row) => Some(Some(row.clone())),
            CachedRow::Gone => Some(None),
            CachedRow::Nothing if found_row.tree_version == self.tree_version => found_row.found.clone(),
            CachedRow::Nothing => None,
        }
    }

    /// Pins a row in memory for the commit that holds the lock.
    ///
    /// # Errors
    /// Errors from the tree, which is read again if it was written since the lookup.
    pub(crate) fn pin(&mut self, key: &[u8], found_row: &LoadedRow) -> Result<(), DiscError> {
        if !matches!(self.changed(key), CachedRow::Nothing) {
            return Ok(());
        }
        let row = match self.confirm(key, found_row) {
            Some(row) => row,
            None => self.find(key)?,
        };
        if let Some(row) = row {
            self.pinned.insert(key.into(), row);
        }
        Ok(())
    }

    /// Pins `row` at `key` without reading the tree, for an index entry whose row is known.
    pub(crate) fn hold(&mut self, key: &[u8], row: &Row) {
        if matches!(self.changed(key), CachedRow::Nothing) {
            self.pinned.insert(key.into(), row.clone());
        }
    }

    /// Unpins all rows.
    pub(crate) fn release(&mut self) {
        self.pinned.clear();
    }

    pub(crate) fn insert(&mut self, key: &[u8], row: Row) -> Option<Row> {
        let old = self.get_pinned(key).cloned();
        self.len += usize::from(old.is_none());
        let is_new = match self.dirty.get(key) {
            Some(change) => change.is_new,
            None => old.is_none() && self.is_complete,
        };
        self.gaps.fill(key);
        self.change(key, Some(Change { row: Some(row), is_new }));
        old
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Row> {
        let old = self.get_pinned(key).cloned()?;
        self.len = self.len.saturating_sub(1);
        // A row that is inserted and deleted between two flushes needs no tombstone.
        let is_new = self.dirty.get(key).is_some_and(|change| change.is_new);
        self.change(key, (!is_new).then_some(Change::GONE));
        Some(old)
    }

    /// Records a change, replacing any earlier one for this key. `None` marks the row as unchanged.
    fn change(&mut self, key: &[u8], change: Option<Change>) {
        self.pinned.remove(key);
        let cost = |change: &Change| {
            // While an index is built, only its entries keep their rows in memory.
            let own =
                if self.holds == MapKind::Expiry { 0 } else { change.row.as_ref().map_or(0, Row::memory) };
            key.len() + CHANGE_OVERHEAD + own
        };
        let is_tombstone = |change: &Change| usize::from(change.row.is_none());
        let (more, one_more) = change.as_ref().map_or((0, 0), |change| (cost(change), is_tombstone(change)));
        let old = match change {
            Some(change) => self.dirty.insert(key.into(), change),
            None => self.dirty.remove(key),
        };
        let (less, one_less) = old.as_ref().map_or((0, 0), |old| (cost(old), is_tombstone(old)));
        self.tombstones = self.tombstones + one_more - one_less;
        self.dirty_bytes = (self.dirty_bytes + more).saturating_sub(less);
        self.pending.add(more);
        self.pending.sub(less);
    }

    /// Freezes the current changes for a flush and returns them. No other changes may be frozen.
    pub(crate) fn freeze(&mut self) -> Arc<Changes> {
        let bytes = std::mem::take(&mut self.dirty_bytes);
        self.tombstones = 0;
        let changes = Arc::new(std::mem::take(&mut self.dirty));
        self.flushing = Some(Frozen { changes: changes.clone(), bytes });
        changes
    }

    /// Whether `changes` is the currently frozen set.
    pub(crate) fn is_flushing(&self, changes: &Arc<Changes>) -> bool {
        self.flushing.as_ref().is_some_and(|frozen| Arc::ptr_eq(&frozen.changes, changes))
    }

    /// Releases the frozen changes after they have been written to `tree`.
    pub(crate) fn finish_flush(&mut self, tree: &Arc<dyn RowTree>) -> Option<Frozen> {
        self.tree_version += 1;
        self.tree = Some(tree.clone());
        let frozen = self.flushing.take();
        self.pending.sub(frozen.as_ref().map_or(0, |frozen| frozen.bytes));
        frozen
    }
}

impl Drop for DiscOnlyRows {
    fn drop(&mut self) {
        self.pending.sub(self.pending_bytes());
    }
}

/// Where a lookup finds a row: in memory, or in the on-disk tree.
pub(crate) enum Place {
    Here(Option<Row>, u64),
    Tree(Option<Arc<dyn RowTree>>, u64),
}

impl Place {
    /// Looks up the row, on disk if necessary.
    pub(crate) fn look(self, holds: MapKind, key: &[u8]) -> Result<LoadedRow, DiscError> {
        Ok(match self {
            Self::Here(_, tree_version) => LoadedRow { tree_version, found: None },
            Self::Tree(None, tree_version) => LoadedRow { tree_version, found: Some(None) },
            Self::Tree(Some(tree), tree_version) => {
                LoadedRow { tree_version, found: Some(read(&*tree, holds, key)?) }
            }
        })
    }
}

/// Returns the tree key for a key of a map.
pub(crate) fn tree_key(holds: MapKind, key: &[u8]) -> TreeKey {
    let mut full = holds.prefix();
    full.extend(key);
    full
}

fn read(tree: &dyn RowTree, holds: MapKind, key: &[u8]) -> Result<Option<Row>, DiscError> {
    tree.get(&tree_key(holds, key))?.map(|bytes| decode(&bytes)).transpose()
}

/// Decodes a row from the tree. Its checksum was valid, so a decoding failure is a bug in the writer.
pub(crate) fn decode(bytes: &[u8]) -> Result<Row, DiscError> {
    row_image::decode(bytes).map_err(|cause| DiscError::Corrupt {
        file: "rows".to_owned(),
        offset: 0,
        what: cause.to_string(),
    })
}
