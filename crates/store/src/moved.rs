//! Support for moving rows to another replica: the state that the new replica needs, and retirement of the
//! old one.

use crate::copy::TableReplica;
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

    /// Frees the rows of a replica that was moved and is permanently write-locked. Readers then get
    /// `NoTable`. O(rows).
    pub fn retire(&self) {
        self.mark_gone();
        self.set_indexes(Vec::new());
        for shard in &self.shards {
            let empty = shard.read().rows.rows.emptied();
            // Free the rows after releasing the lock.
            let old = {
                let mut shard = shard.write();
                self.invalidate_totals();
                std::mem::replace(&mut *shard, Shard::new(empty, None))
            };
            drop(old);
        }
    }
}
