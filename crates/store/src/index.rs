//! A secondary index: attribute value → rows, changed under the same locks as the rows themselves.
//!
//! An entry's key is the encoded attributes followed by the primary key, and its value is the row. An index
//! read therefore takes one lock and returns a consistent set of rows, each with its version.
//!
//! All entries of a bag's key lead to the same row. In memory they therefore only count their records, and the index holds
//! the row once, by its key. A write then changes one entry.

use std::sync::atomic::{AtomicU64, Ordering};

use mnemon_term::RecordRef;
use parking_lot::RwLock;
use smallvec::SmallVec;

use crate::collection::Bag;
use crate::disc_only::DiscOnlyRows;
use crate::index_id::IndexId;
use crate::row::Row;
use crate::rows::{HashedKey, Position, Rows};
use crate::snapshot::VersionRetention;
use crate::versioned::Versioned;

const BUILDING: u64 = u64::MAX;

/// An index of a table.
pub(crate) struct Index {
    pub(crate) id: IndexId,
    pub(crate) entries: RwLock<Versioned>,
    /// The clock from which the index is complete.
    since: AtomicU64,
}

impl Index {
    pub(crate) fn new(id: IndexId) -> Self {
        Self::of(id, Rows::Index(std::collections::BTreeMap::new()))
    }

    /// Creates an index whose entries are on disk.
    pub(crate) fn disc_table(id: IndexId, entries: DiscOnlyRows) -> Self {
        Self::of(id, Rows::DiscOnly(Box::new(entries)))
    }

    fn of(id: IndexId, entries: Rows) -> Self {
        let entries = RwLock::new(Versioned::new(entries));
        Self { id, entries, since: AtomicU64::new(BUILDING) }
    }

    pub(crate) fn set_complete(&self, clock: u64) {
        self.since.store(clock, Ordering::SeqCst);
    }

    /// Whether the index was already complete at `clock`.
    pub(crate) fn serves(&self, clock: u64) -> bool {
        self.since.load(Ordering::SeqCst) <= clock && clock != BUILDING
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.since.load(Ordering::SeqCst) != BUILDING
    }
}

/// Returns a row's index keys: one key, or for a bag one per distinct value among its objects.
#[must_use]
pub fn entry_keys(row: &Row, id: &IndexId) -> SmallVec<SmallVec<u8, 40>, 1> {
    let mut keys = SmallVec::new();
    if let Some(bag) = row.as_bag() {
        keys.extend(bag.iter().filter_map(|body| entry_key(body, id, row.key())));
        keys.sort_unstable();
        keys.dedup();
    } else {
        keys.extend(row.as_bytes().and_then(|body| entry_key(body, id, row.key())));
    }
    keys
}

fn entry_key(body: &[u8], id: &IndexId, primary: &[u8]) -> Option<Position> {
    let mut bytes = Vec::with_capacity(32 + primary.len());
    id.encode_values(RecordRef::trusted(body), &mut bytes)?;
    bytes.extend_from_slice(primary);
    Some(Position::from_vec(bytes))
}

/// Replaces the index entries of a changed row.
pub(crate) fn replace(
    index: &Index,
    entries: &mut Versioned,
    old: Option<&Row>,
    new: Option<&Row>,
    keeping: Option<VersionRetention>,
    version: u64,
) {
    if let Some(row) =
        new.or(old).filter(|row| row.as_bag().is_some() && matches!(entries.rows, Rows::Index(_)))
    {
        return replace_bag(&index.id, entries, row.key(), new, keeping, version);
    }
    let old_keys = old.map(|row| entry_keys(row, &index.id)).unwrap_or_default();
    let new_keys = new.map(|row| entry_keys(row, &index.id)).unwrap_or_default();
    if let (Rows::DiscOnly(rows), Some(old)) = (&mut entries.rows, old) {
        old_keys.iter().for_each(|key| rows.hold(key, old));
    }
    for key in old_keys.iter().filter(|key| new_keys.binary_search(key).is_err()) {
        entries.remove(HashedKey { hash: 0, key }, keeping, version);
    }
    if let Some(new) = new {
        for key in &new_keys {
            entries.insert(HashedKey { hash: 0, key }, new.clone(), keeping);
        }
    }
}

/// Updates the entries for the records in which a bag differs from the one that the index has.
fn replace_bag(
    id: &IndexId,
    entries: &mut Versioned,
    key: &[u8],
    new: Option<&Row>,
    keeping: Option<VersionRetention>,
    version: u64,
) {
    let (at, bags, empty) = (HashedKey { hash: 0, key }, entries.bags_mut(), Bag::default());
    let old = match new {
        Some(new) => bags.insert(at, new.clone(), keeping),
        None => bags.remove(at, keeping, version),
    };
    let [old_bag, new_bag] = [old.as_ref(), new].map(|row| row.and_then(Row::as_bag).unwrap_or(&empty));
    old_bag.visit_changes(new_bag, |record, is_added| {
        let Some(position) = entry_key(record, id, key) else { return };
        let at = HashedKey { hash: 0, key: &position };
        // An entry keeps the version at which it was created, so snapshots need no copy of it when its count changes.
        let entry = entries.rows.get(at);
        let created = entry.or(new).map_or(version, Row::version);
        let count = entry.and_then(|entry| entry.body().try_into().ok()).map_or(0, u64::from_le_bytes);
        match if is_added { count + 1 } else { count.saturating_sub(1) } {
            0 => entries.remove(at, keeping, version),
            count => entries.rows.insert(at, Row::bytes(created, None, key, &count.to_le_bytes())),
        };
    });
}
