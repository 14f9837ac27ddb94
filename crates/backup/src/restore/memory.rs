//! Estimates whether the rows of a restore fit in this node's memory.

use mnemon_table::Catalog;
use mnemon_table::schema::{Placement, Schema, Storage};

/// About the bytes that a row needs in memory in addition to those in a backup.
const ROW_OVERHEAD: u64 = 32;

/// How the restore of one table affects this node's memory.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Footprint {
    /// The fraction of the rows that this node would hold in memory.
    share: f64,
}

impl Footprint {
    pub(super) fn of(catalog: &Catalog, schema: &Schema) -> Self {
        let nodes = catalog.router().member_names().len().max(1) as f64;
        let share = match schema.placement() {
            _ if schema.storage() == Storage::DiscOnly => 0.0,
            Placement::Count(copies) if schema.partitions().is_some() => f64::from(*copies) / nodes,
            _ => 1.0,
        };
        Self { share: share.min(1.0) }
    }
}

/// The size of this node's rows after each table of a restore. The old rows stay until all tables are filled.
pub(super) struct MemoryEstimate {
    bytes: u64,
    /// `None` once it has been exceeded.
    limit: Option<u64>,
}

impl MemoryEstimate {
    pub(super) fn new(catalog: &Catalog) -> Self {
        let limits = [catalog.diagnostics.max_memory(), mnemon_platform::system::memory_limit()];
        Self { bytes: row_bytes(catalog), limit: limits.into_iter().flatten().min() }
    }

    /// Adds a table of the backup. Returns a warning if it is the first that does not fit.
    pub(super) fn add(&mut self, footprint: Footprint, rows: u64, bytes: u64) -> Option<String> {
        let added = ((bytes + rows * ROW_OVERHEAD) as f64 * footprint.share) as u64;
        self.bytes += added;
        let limit = self.limit.take_if(|limit| added > 0 && self.bytes > *limit)?;
        Some(format!(
            "the old and new rows would need about {:.1} MiB on this node, but its memory limit is {:.1} MiB",
            mebibytes(self.bytes),
            mebibytes(limit)
        ))
    }
}

fn row_bytes(catalog: &Catalog) -> u64 {
    let tables = catalog.directory().tables_here().into_iter();
    tables.map(|table| table.recent_info().memory_bytes as u64).sum()
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}
