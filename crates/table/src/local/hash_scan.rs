//! Hash scans: the raw rows of a `set` in hash order, starting from a cursor.
//!
//! A cursor (a "place") is a key's hash truncated to 53 bits, so that every client can represent it as a
//! number. It needs no server state and stays valid as the table grows or shrinks, and on every store with the
//! same hash seed. Rows that exist throughout a scan are always returned.
//!
//! The lowest bits of a returned cursor are zero, so that the scan of a partitioned database can add the partition's
//! number and the partition count without losing any part of the position.

use std::ops::Bound;

use mnemon_store::{Before, Row, Snapshot, Source};

use super::view::{CurrentView, SnapshotView, Span, View as _, Walk};
use super::{LocalRef, LocalTable};
use crate::directory::PARTITIONS_MAX;
use crate::error::TableError;
use crate::search::MidCommit;
use crate::table::{Table, TableVersionRef};

/// Number of hash bits omitted from a cursor.
const OMITTED_HASH_BITS: u32 = 11;
/// Number of low bits that are zero in a returned cursor.
const SPARE_BITS: u32 = 2 * PARTITIONS_MAX.next_power_of_two().trailing_zeros();
const HASH_LEN: usize = 8;

/// Which state of the rows a scan sees.
#[derive(Clone, Copy, Debug)]
pub enum State<'a> {
    /// Each row as it is when the scan reaches it.
    Present,
    /// The rows as of the snapshot.
    Snapshot(&'a Snapshot),
    /// The rows partway through a commit, after the given number of operations.
    InCommit(&'a Before, usize),
}

/// One page of a scan.
#[derive(Debug, Default)]
pub struct HashScanPage {
    /// The rows of this page, excluding expired ones.
    pub rows: Vec<Row>,
    /// The cursor of the next page, or `None` at the end.
    pub next: Option<u64>,
}

impl Table {
    /// Returns about `count` rows starting at cursor `from` (0 is the beginning). Rows with the same cursor
    /// are returned together, so a scan always makes progress. O(count), locking one page at a time.
    ///
    /// # Errors
    /// `SnapshotExpired` when the state is too old to be read, or belongs to another group; the errors of
    /// [`local`](crate::TableVersion::local).
    ///
    /// ```
    /// # use mnemon_store::{Expiry, Op, SystemClock, When};
    /// # use mnemon_table::{Catalog, State};
    /// let catalog = Catalog::local(Box::new(SystemClock));
    /// let table = catalog.database(0);
    /// # let (expiry, when) = (Expiry::Never, When::Always);
    /// # let put = Op::Put { key: b"k"[..].into(), body: b"v"[..].into(), expiry, when, over_bytes_only: false };
    /// # table.local()?.submit(&put).ready();
    /// let scanned = table.hash_scan(State::Present, 0, 10)?;
    /// assert_eq!((scanned.rows.len(), scanned.next), (1, None));
    /// # Ok::<(), mnemon_table::TableError>(())
    /// ```
    pub fn hash_scan(&self, state: State<'_>, from: u64, count: usize) -> Result<HashScanPage, TableError> {
        let table = self.version_in(state)?;
        let count = count.max(1);
        let mut scanned = HashScanPage::default();
        let mut last = None;
        // Read one extra row to find the next cursor.
        table.scan_pages(state, from, &mut |row| {
            if scanned.rows.len() >= count {
                let at = table.place_of(row.key());
                let before = *last.get_or_insert_with(|| {
                    scanned.rows.last().map_or(0, |row: &Row| table.place_of(row.key()))
                });
                if at > before {
                    scanned.next = Some(at);
                    return false;
                }
            }
            scanned.rows.push(row.clone());
            true
        })?;
        Ok(scanned)
    }

    /// Visits the rows starting at cursor `from` until `visit` returns `false`.
    ///
    /// # Errors
    /// Same as [`Table::hash_scan`].
    pub fn scan_each(
        &self,
        state: State<'_>,
        from: u64,
        visit: &mut dyn FnMut(&Row) -> bool,
    ) -> Result<(), TableError> {
        self.version_in(state)?.scan_pages(state, from, visit)
    }

    /// Returns the table version that holds the rows of `state`. A snapshot must be read from the store that
    /// it was opened on, because commit clocks of different stores are not comparable.
    fn version_in(&self, state: State<'_>) -> Result<LocalRef<'_>, TableError> {
        match state {
            State::Present => LocalRef::new(TableVersionRef::Here(self)),
            State::Snapshot(snapshot) => self.as_of(snapshot),
            State::InCommit(before, _) => self.as_of(&before.snapshot),
        }
    }
}

impl LocalTable {
    /// Implements [`Table::scan_each`].
    fn scan_pages(
        &self,
        state: State<'_>,
        from: u64,
        visit: &mut dyn FnMut(&Row) -> bool,
    ) -> Result<(), TableError> {
        // A cursor beyond the last hash has no rows.
        let Some(hash) = from.checked_mul(1 << OMITTED_HASH_BITS) else { return Ok(()) };
        let from = Bound::Included(hash.to_be_bytes().to_vec());
        let span = Span { source: Source::Rows, from, to: Bound::Unbounded, reverse: false };
        let visit = &mut |row: &Row| if visit(row) { Walk::On } else { Walk::Stop };
        let store = self.store();
        match state {
            State::Present => CurrentView(store).walk(self, &span, visit),
            State::Snapshot(snapshot) => SnapshotView::new(store, snapshot).walk(self, &span, visit),
            State::InCommit(before, ahead) => {
                MidCommit::new(store, before, self, ahead)?.walk(self, &span, visit)
            }
        }
    }
}

/// The cursor of a row with this position in its store.
pub(super) fn cursor_at(position: &[u8]) -> u64 {
    let hash = position.first_chunk::<HASH_LEN>().copied().map_or(0, u64::from_be_bytes);
    (hash >> (OMITTED_HASH_BITS + SPARE_BITS)) << SPARE_BITS
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use mnemon_store::{Cause, Expiry, LocalReplica, ManualClock, Op, Store, StoreConfig, TableOp, When};

    use super::*;
    use crate::catalog::Catalog;
    use crate::search::tests::commit_around;

    fn put(number: u32) -> Op<'static> {
        Op::Put {
            key: number.to_string().into_bytes().into(),
            body: b"v"[..].into(),
            expiry: Expiry::Never,
            when: When::Always,
            over_bytes_only: false,
        }
    }

    fn catalog() -> Catalog {
        Catalog::local(Box::new(ManualClock::at(1)))
    }

    fn keys(rows: &[Row]) -> BTreeSet<Vec<u8>> {
        rows.iter().map(|row| row.key().to_vec()).collect()
    }

    #[test]
    fn scan_order_does_not_depend_on_page_size() {
        let catalog = catalog();
        let table = catalog.database(0);
        for number in 0..3_000 {
            table.local().unwrap().submit(&put(number)).ready();
        }
        let walk = |count: usize| {
            let (mut from, mut found) = (Some(0), Vec::new());
            while let Some(place) = from {
                let scanned = table.hash_scan(State::Present, place, count).unwrap();
                assert!(scanned.rows.len() >= count || scanned.next.is_none(), "{count}");
                found.extend(scanned.rows.iter().map(|row| row.key().to_vec()));
                from = scanned.next;
            }
            found
        };
        let all = walk(usize::MAX);
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), 3_000);
        for count in [1, 2, 10, 200, 201, 1_000] {
            assert!(walk(count) == all, "{count}");
        }
    }

    #[test]
    fn a_cursor_is_valid_in_every_group_with_any_shard_count() {
        let local = catalog();
        let group = |shards: usize| {
            let config = StoreConfig { shards, ..local.group_store(Box::new(ManualClock::at(1))) };
            Catalog::with_replica(config, |config| Arc::new(LocalReplica::new(Store::new(config))))
        };
        let (narrow, wide) = (group(1), group(512));
        let tables = [local.database(0), narrow.database(0), wide.database(0)];
        for table in &tables {
            (0..3_000).for_each(|number| drop(table.local().unwrap().submit(&put(number)).ready()));
        }
        let mut rows = Vec::new();
        let mut from = Some(0);
        for table in tables.iter().cycle() {
            let Some(place) = from else { break };
            let scanned = table.hash_scan(State::Present, place, 7).unwrap();
            rows.extend(scanned.rows);
            from = scanned.next;
        }
        assert_eq!((rows.len(), keys(&rows).len()), (3_000, 3_000));
    }

    #[test]
    fn a_scan_misses_no_rows_while_the_table_grows() {
        let catalog = catalog();
        let table = catalog.database(0);
        (0..2_000).for_each(|number| drop(table.local().unwrap().submit(&put(number)).ready()));
        let (mut met, mut from, mut extra) = (BTreeSet::new(), Some(0), 10_000);
        while let Some(place) = from {
            let scanned = table.hash_scan(State::Present, place, 10).unwrap();
            assert!(scanned.rows.len() < 15 && scanned.next.is_none_or(|next| next > place));
            met.extend(keys(&scanned.rows));
            from = scanned.next;
            (extra..extra + 30).for_each(|number| drop(table.local().unwrap().submit(&put(number)).ready()));
            extra += 30;
        }
        assert!((0..2_000_u32).all(|number| met.contains(number.to_string().as_bytes())));
    }

    #[test]
    fn a_scan_in_a_commit_sees_the_operations_ahead_of_it() {
        let catalog = catalog();
        let table = catalog.database(3);
        (0..5).for_each(|number| drop(table.local().unwrap().submit(&put(number)).ready()));
        let on_table = |op| TableOp { table: table.id(), op };
        let delete = Op::Delete { key: b"0"[..].into(), cause: Cause::Delete, version: 0 };
        let field = |field: &'static [u8]| (field.into(), b"v"[..].into());
        let make = Op::FieldPut { key: b"h"[..].into(), fields: vec![field(b"f")], when: When::Always };
        let unmake = Op::FieldDelete { key: b"h"[..].into(), fields: vec![b"f"[..].into()] };
        let ops = [delete, make, unmake, Op::Clear, put(9)].map(on_table).into();
        let applied = commit_around(&catalog, Vec::new(), ops).unwrap();
        let before = applied.before.unwrap();
        let found = |ahead| table.hash_scan(State::InCommit(&before, ahead), 0, 100).unwrap().rows;
        assert_eq!(found(0).len(), 5);
        assert!(!keys(&found(1)).contains(&b"0"[..]));
        assert!(keys(&found(2)).contains(&b"h"[..]));
        assert!(!keys(&found(3)).contains(&b"h"[..]));
        assert!(found(4).is_empty());
        assert_eq!(keys(&found(5)), BTreeSet::from([b"9".to_vec()]));
    }

    #[test]
    fn a_scan_rejects_the_snapshot_of_another_store() {
        let (own, other) = (catalog(), catalog());
        let table = own.database(0);
        drop(table.local().unwrap().submit(&put(1)).ready());
        let count = TableOp { table: other.database(0).id(), op: Op::Count };
        let applied = commit_around(&other, Vec::new(), vec![count]).unwrap();
        let before = applied.before.unwrap();
        for state in [State::Snapshot(&before.snapshot), State::InCommit(&before, 0)] {
            assert!(table.hash_scan(state, 0, 10).is_err());
            assert!(table.scan_each(state, 0, &mut |_| true).is_err());
        }
    }

    #[test]
    fn a_cursor_past_the_end_returns_no_rows() {
        let catalog = catalog();
        let table = catalog.database(0);
        drop(table.local().unwrap().submit(&put(1)).ready());
        for place in [1 << 53, u64::MAX] {
            let scanned = table.hash_scan(State::Present, place, 10).unwrap();
            assert!(scanned.rows.is_empty() && scanned.next.is_none());
        }
    }
}
