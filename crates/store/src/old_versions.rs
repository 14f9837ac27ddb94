//! Before-images (MVCC): old versions of changed rows that open snapshots can still read.
//!
//! A writer that replaces or deletes a row while a snapshot is open stores the old row here, tagged with the
//! clock of the superseding commit. Inserting a new row stores nothing: if a reader at clock `s` finds a row
//! newer than `s` and no old version, the row did not exist. A cleared map is kept as a whole, so clearing
//! stays O(1).

use std::collections::BTreeMap;
use std::ops::Bound;

use mnemon_disc::DiscError;
use smallvec::SmallVec;

use crate::row::Row;
use crate::rows::{PAGE_ROWS, Position, Rows, ScanStep, Span};
use crate::snapshot::Retention;

/// Overhead per old version: its entry in the tree.
const OLD_VERSION_OVERHEAD: usize = 64;
/// The most that an old version of a collection counts, because it usually shares nearly all elements with the current
/// one. Otherwise each write to a collection above the limit for before-images would close all snapshots.
const COLLECTION_BYTES_MAX: usize = 16 << 20;

fn bytes_of(row: &Row) -> usize {
    let most = if row.is_collection() { COLLECTION_BYTES_MAX } else { usize::MAX };
    row.memory().min(most) + OLD_VERSION_OVERHEAD
}

struct OldVersion {
    /// The clock of the commit that replaced or removed the row.
    until: u64,
    row: Row,
}

struct Cleared {
    until: u64,
    rows: Rows,
    bytes: usize,
}

/// The before-images of one map.
#[derive(Default)]
pub(crate) struct OldVersions {
    /// Oldest first under each position.
    rows: BTreeMap<Position, SmallVec<OldVersion, 1>>,
    cleared: Vec<Cleared>,
    bytes: usize,
    /// The clock of the last commit that stored an old version.
    newest: u64,
}

impl OldVersions {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.cleared.is_empty()
    }

    /// Bytes held, estimated; a row that is also held elsewhere counts here too.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn keep(&mut self, position: Position, row: Row, until: u64) {
        self.bytes += bytes_of(&row);
        self.newest = until;
        self.rows.entry(position).or_default().push(OldVersion { until, row });
    }

    pub(crate) fn keep_cleared(&mut self, rows: Rows, until: u64, bytes: usize) {
        self.bytes += bytes;
        self.newest = until;
        self.cleared.push(Cleared { until, rows, bytes });
    }

    /// Returns the old row that was at `position` at `clock`. Call this only if the current row is newer than
    /// `clock` or was deleted.
    pub(crate) fn at(&self, position: &[u8], clock: u64) -> Result<Option<Row>, DiscError> {
        let old_version = self
            .rows
            .get(position)
            .and_then(|old_versions| old_versions.iter().find(|old_version| old_version.until > clock))
            .map(|old_version| (old_version.until, old_version.row.clone()));
        let mut cleared = None;
        for map in self.cleared.iter().filter(|map| map.until > clock) {
            if let Some(row) = map.rows.at_position(position)? {
                cleared = Some((map.until, row));
                break;
            }
        }
        let found = match (old_version, cleared) {
            (Some(one), Some(other)) => Some(if one.0 <= other.0 { one } else { other }),
            (one, other) => one.or(other),
        };
        Ok(found.map(|(_, row)| row).filter(|row| row.version() <= clock))
    }

    /// Positions that have old versions, at most about a page of them.
    pub(crate) fn walk(&self, span: Span<'_>) -> Result<Vec<ScanStep>, DiscError> {
        let cleared = self.cleared.iter().map(|cleared| cleared.rows.walk(span, None));
        let mut walks = cleared.collect::<Result<Vec<ScanStep>, DiscError>>()?;
        if !span.is_empty() && !self.rows.is_empty() {
            let range = self.rows.range::<[u8], _>((span.from, span.to));
            let first = |(position, old_versions): (&Position, &SmallVec<OldVersion, 1>)| {
                old_versions.first().map(|old_version| (position.clone(), old_version.row.clone()))
            };
            let found: Vec<_> = if span.reverse {
                range.rev().take(PAGE_ROWS).filter_map(first).collect()
            } else {
                range.take(PAGE_ROWS).filter_map(first).collect()
            };
            let stopped_at =
                if found.len() == PAGE_ROWS { found.last().map(|last| last.0.clone()) } else { None };
            walks.push(ScanStep { found, stopped_at });
        }
        Ok(walks)
    }

    /// Drops unneeded versions from the page of positions after `from`. Returns the position at which to
    /// continue, and the dropped versions for the caller to free after releasing the lock.
    pub(crate) fn purge(
        &mut self,
        retention: &Retention,
        from: Option<&Position>,
    ) -> (Option<Position>, Dropped) {
        let mut dropped = Dropped::default();
        if retention.can_drop_all_up_to(self.newest) {
            dropped.all = std::mem::take(self);
            return (None, dropped);
        }
        let needed = |version: u64, until: u64| retention.keeps(version, until);
        let start = from.map_or(Bound::Unbounded, Bound::Excluded);
        let mut page: Vec<Position> = Vec::new();
        for (position, old_versions) in
            self.rows.range_mut::<Position, _>((start, Bound::Unbounded)).take(PAGE_ROWS)
        {
            for old_version in extract_unneeded(old_versions, needed) {
                self.bytes = self.bytes.saturating_sub(bytes_of(&old_version.row));
                dropped.old_versions.push(old_version);
            }
            page.push(position.clone());
        }
        for position in &page {
            if self.rows.get(position).is_some_and(|old_versions| old_versions.is_empty()) {
                self.rows.remove(position);
            }
        }
        if from.is_none() {
            // Treat a cleared map as having version 0, so that it is kept for every snapshot before `until`.
            let (keep, drop): (Vec<_>, Vec<_>) = std::mem::take(&mut self.cleared)
                .into_iter()
                .partition(|cleared| retention.keeps(0, cleared.until));
            let freed: usize = drop.iter().map(|cleared| cleared.bytes).sum();
            self.bytes = self.bytes.saturating_sub(freed);
            self.cleared = keep;
            dropped.cleared = drop;
        }
        let next = if page.len() == PAGE_ROWS { page.pop() } else { None };
        (next, dropped)
    }
}

fn extract_unneeded(all: &mut SmallVec<OldVersion, 1>, needed: impl Fn(u64, u64) -> bool) -> Vec<OldVersion> {
    let (keep, unneeded): (Vec<_>, Vec<_>) =
        std::mem::take(all).into_iter().partition(|old| needed(old.row.version(), old.until));
    all.extend(keep);
    unneeded
}

/// Old versions that are no longer needed, to be dropped without holding a lock.
#[derive(Default)]
pub(crate) struct Dropped {
    #[allow(dead_code, reason = "held only to be dropped later")]
    all: OldVersions,
    old_versions: Vec<OldVersion>,
    #[allow(dead_code, reason = "held only to be dropped later")]
    cleared: Vec<Cleared>,
}

#[cfg(test)]
mod tests {
    use crate::clock::ManualClock;
    use crate::config::StoreConfig;
    use crate::copy::TableOptions;
    use crate::event::TableId;
    use crate::kind::Kind;
    use crate::op::{Expiry, Op, When};
    use crate::snapshot::Snapshot;
    use crate::store::Store;

    #[test]
    fn a_write_to_a_collection_above_the_limit_for_before_images_does_not_close_a_snapshot() {
        let snapshot_bytes_max = super::COLLECTION_BYTES_MAX + (1 << 20);
        let store =
            Store::new(StoreConfig { snapshot_bytes_max, ..StoreConfig::new(Box::new(ManualClock::at(0))) });
        let copy = store.create(TableId(1), TableOptions::new(Kind::Set)).unwrap();
        let put = |field: &[u8], value: &[u8]| {
            let op = Op::FieldPut {
                key: b"k"[..].into(),
                fields: vec![(field.into(), value.into())],
                when: When::Always,
            };
            store.commit_one(&copy, 0, &op).unwrap().1.unwrap();
        };
        put(b"large", &vec![0; snapshot_bytes_max]);
        let snapshot = store.snapshot(1_000);
        put(b"small", b"value");
        store.maintain_snapshots();
        snapshot.check().unwrap();
    }

    #[test]
    fn a_hot_row_keeps_one_old_version_per_snapshot() {
        for kind in [Kind::Set, Kind::OrderedSet] {
            let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(0))));
            let copy = store.create(TableId(1), TableOptions::new(kind)).unwrap();
            let put = |body: &[u8]| {
                let (expiry, when) = (Expiry::Never, When::Always);
                let op =
                    Op::Put { key: b"k"[..].into(), body: body.into(), expiry, when, over_bytes_only: false };
                store.commit_one(&copy, 0, &op).unwrap().1.unwrap();
            };
            put(b"one");
            let first = store.snapshot(1_000);
            put(b"two");
            let kept = copy.old_versions_bytes();
            assert!(kept > 0);
            (0..100).for_each(|_| put(b"six"));
            assert_eq!(copy.old_versions_bytes(), kept, "no snapshot sees what came in between");
            let second = store.snapshot(1_000);
            (0..100).for_each(|_| put(b"ten"));
            assert_eq!(copy.old_versions_bytes(), 2 * kept);
            let seen =
                |snapshot: &Snapshot| store.get_at(&copy, b"k", snapshot).unwrap().unwrap().body().to_vec();
            assert_eq!((seen(&first), seen(&second)), (b"one".to_vec(), b"six".to_vec()));
            drop(second);
            put(b"old");
            store.maintain_snapshots();
            assert_eq!(copy.old_versions_bytes(), kept);
            assert_eq!(seen(&first), b"one");
        }
    }
}
