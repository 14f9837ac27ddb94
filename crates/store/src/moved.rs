//! Support for moving rows to another replica: the state that the new replica needs, and retirement of the
//! old one.

use std::sync::Arc;

use crate::copy::TableReplica;
use crate::retired_rows::RetiredRows;
use crate::shard::Shard;

impl TableReplica {
    /// Records that the table's previous replica may have deleted any key up to `clock`, so that older reads
    /// that found a key absent fail validation.
    pub fn record_removals(&self, clock: u64) {
        for shard in &self.shards {
            shard.write().rows.record_removals(clock);
        }
        for index in self.indexes().iter() {
            index.entries.write().record_removals(clock);
        }
    }

    /// Empties a replica that was moved and is permanently write-locked, and adds its rows to `retired`. Readers then
    /// get `NoTable`. Disk-only rows are released at once, which may block.
    pub fn retire(&self, retired: &mut RetiredRows) {
        let (rows, indexes) = (self.len(), self.indexes().to_vec());
        self.mark_gone();
        self.set_indexes(Vec::new());
        // An index that is still being read is freed by its reader.
        let unused = indexes.into_iter().filter_map(Arc::into_inner);
        let mut parts =
            Vec::from_iter(unused.filter_map(|index| index.entries.into_inner().rows.into_drain()));
        for shard in &self.shards {
            let empty = shard.read().rows.rows.emptied();
            let old = {
                let mut shard = shard.write();
                self.invalidate_totals();
                std::mem::replace(&mut *shard, Shard::new(empty, None))
            };
            parts.extend(old.into_drains());
        }
        retired.add(rows, parts);
    }
}
