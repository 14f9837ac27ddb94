//! An attempt's reads of this node's replicas, apart from the keys in its overlay. `consistent.rs` keeps the
//! reads of a closure consistent.

use std::collections::HashSet;
use std::ops::Bound;

use mnemon_store::{Check, IndexId, Row, Scan, Seen, Snapshot, Source, Store, TableId, TableOp};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::TransactionOptions;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::router::Destination;

#[derive(Default)]
pub(super) struct ReplicaReads {
    /// The commit clock at which the reads of a closure were current.
    pub(super) clock: u64,
    /// The store's schema epoch before the closure's tables were last known to be current.
    pub(super) schema_epoch: u64,
    pub(super) scans: Vec<ScanRead>,
    pub(super) scanned: usize,
    pub(super) listings: Vec<Listing>,
    /// Whether the rows of the current scan are left out of `scanned`.
    pub(super) is_unlimited: bool,
    /// Whether a row may come from a replica that has not caught up.
    pub(super) may_be_stale: bool,
    /// The earliest expiry among the rows read.
    pub(super) first_expiry: Option<u64>,
    pub(super) schemas: SmallVec<ReadSchema, 2>,
    /// For each database used, the commit clock at which its rows were last swapped with another's.
    pub(super) swapped: SmallVec<(TableId, u64), 1>,
    /// The snapshot of a read-only transaction.
    pub(super) snapshot: Option<Snapshot>,
    /// The tables to which transactions were prepared to write when the snapshot was opened.
    unsettled: Vec<TableId>,
}

/// The schema version of a table that a closure has used.
pub(super) struct ReadSchema {
    pub(super) table: TableId,
    pub(super) version: u64,
    /// The table ID that stays the same across moves.
    pub(super) lasting: TableId,
    /// Whether the table was write-locked when `version` was read. Only the holder of that lock may commit writes with
    /// such a version.
    pub(super) is_write_locked: bool,
}

/// A database whose keys commands have listed or counted.
pub(super) struct Listing {
    pub(super) table: TableId,
    /// The commit clock before the first such command.
    pub(super) clock: u64,
    /// What to lock, if the database is in a Raft group.
    pub(super) lock: Option<Destination>,
    /// The listed keys that have an expiry.
    pub(super) expiring: HashSet<Box<[u8]>>,
}

/// A scan in the read set.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct ScanRead {
    pub(super) table: TableId,
    pub(super) range: ScanRange,
    pub(super) seen: Vec<Seen>,
}

/// A part of a table's rows, or of one of its indexes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ScanRange {
    pub(super) index: Option<IndexId>,
    pub(super) from: Bound<Box<[u8]>>,
    pub(super) to: Bound<Box<[u8]>>,
}

impl ScanRange {
    pub(super) fn scan(&self) -> Scan {
        let source = self.index.clone().map_or(Source::Rows, Source::Index);
        Scan::new(source, self.from.as_ref().map(|key| &**key), self.to.as_ref().map(|key| &**key), false)
    }
}

impl ScanRead {
    pub(super) fn check<'c>(&self) -> Check<'c> {
        let Self { table, range: ScanRange { index, from, to }, seen } = self.clone();
        Check::Scan { table, index, from, to, seen }
    }
}

impl ReplicaReads {
    /// Starts a closure on the present state of a store.
    #[inline]
    pub(super) fn begin(&mut self, store: &Store, options: TransactionOptions) {
        // Every commit updates the current clock, so reading it would contend with them. A slightly stale clock is safe:
        // a row that is newer advances it, and any other row had the same value when the attempt started.
        self.clock = store.recent_clock();
        self.schema_epoch = store.schema_epoch();
        if options.read_only {
            let pending = store.pending.read();
            (self.snapshot, self.unsettled) =
                (Some(store.snapshot(options.deadline_ms)), pending.tables().into_vec());
        }
    }

    /// Adds a table's schema. Returns `false` if the table is not as the attempt has seen it, or as its snapshot shows it.
    #[inline]
    pub(super) fn add_table(&mut self, table: &LocalTable) -> bool {
        let version = table.schema_version();
        if let Some(noted) = self.schemas.iter().find(|noted| noted.table == table.id()) {
            return noted.version == version;
        }
        // If the table was used before its rows moved, the buffered writes target the old location.
        let lasting = table.lasting_id();
        if self.schemas.iter().any(|noted| noted.lasting == lasting) || self.unsettled.contains(&table.id()) {
            return false;
        }
        // `Store::set_schema_version` locks the table before it sets the version, so this order cannot see the lock's
        // version but miss the lock.
        self.schemas.push(ReadSchema {
            table: table.id(),
            version,
            lasting,
            is_write_locked: table.is_write_locked(),
        });
        if table.is_database() {
            self.swapped.push((table.id(), table.swapped()));
        }
        true
    }

    /// Reads a row of a database for a command. Only the commit validates it.
    #[inline]
    pub(super) fn read_unchecked(
        &mut self,
        table: &LocalTable,
        key: &[u8],
    ) -> Result<Option<Row>, TableError> {
        self.record_swap(table);
        // The log delays the validation until a prepared transaction is resolved.
        self.may_be_stale |= table.is_locked_by_writer(Some(key));
        table.row(key)
    }

    /// Call this before the keys of a database are listed or counted.
    pub(super) fn add_listing(&mut self, table: &LocalTable) -> &mut Listing {
        self.record_swap(table);
        let known = self.listings.iter().position(|listing| listing.table == table.id());
        let position = known.unwrap_or_else(|| {
            self.listings.push(Listing {
                table: table.id(),
                clock: table.store().settled_clock(table.copy()),
                lock: table.id().is_shared().then(|| Destination::whole(table.name())),
                expiring: HashSet::new(),
            });
            self.listings.len() - 1
        });
        &mut self.listings[position]
    }

    /// The tables that were scanned or listed.
    pub(super) fn whole_tables(&self) -> impl Iterator<Item = TableId> {
        self.scans.iter().map(|scan| scan.table).chain(self.listings.iter().map(|listing| listing.table))
    }

    #[inline]
    fn record_swap(&mut self, table: &LocalTable) {
        if self.swapped.iter().all(|(known, _)| *known != table.id()) {
            self.swapped.push((table.id(), table.swapped()));
        }
    }

    #[inline]
    pub(super) fn record_expiry(&mut self, row: &Row) {
        if let Some(at_ms) = row.expires_at() {
            self.first_expiry = Some(self.first_expiry.map_or(at_ms, |first| first.min(at_ms)));
        }
    }

    /// A table that these operations write, and that was write-locked when the attempt first used it.
    #[inline]
    pub(super) fn locked_table_among(&self, ops: &[TableOp<'_>]) -> Option<TableId> {
        let locked = self.schemas.iter().filter(|noted| noted.is_write_locked);
        locked.map(|noted| noted.table).find(|table| ops.iter().any(|op| op.table == *table))
    }
}
