//! The log index of the last write to each key, approximately. It decides whether a cache fill is outdated.
//!
//! A replica checks the lease of a fill against the entries that it has applied. A delete can be committed
//! after those and before the fill. If the key was absent, that delete leaves no trace in the rows, so every
//! replica looks it up here. Keys share slots: a lookup can report a write of another key, but never misses one.

use mnemon_store::{TableId, TableOp};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The number of slots and the hash function are part of the snapshot format.
const SLOTS: u16 = 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecentWrites {
    /// The index of the last write to any key of each slot. Empty until the first write.
    slots: Vec<u64>,
    /// The index of the last write to a whole table.
    any_key: u64,
}

fn slot(table: TableId, key: &[u8]) -> usize {
    (xxh3_64_with_seed(key, table.0.into()) % u64::from(SLOTS)) as usize
}

impl RecentWrites {
    /// Records the writes of the commit at log index `index`.
    pub(super) fn record(&mut self, ops: &[TableOp<'_>], index: u64) {
        self.slots.resize(SLOTS.into(), 0);
        for write in ops.iter().filter(|op| !op.op.is_read()) {
            match write.op.key() {
                Some(key) => self.slots[slot(write.table, key)] = index,
                None => self.any_key = index,
            }
        }
    }

    /// Whether the key may have been written after log index `index`.
    pub(super) fn may_have_changed(&self, table: TableId, key: &[u8], index: u64) -> bool {
        self.any_key > index || self.slots.get(slot(table, key)).is_some_and(|written| *written > index)
    }
}
