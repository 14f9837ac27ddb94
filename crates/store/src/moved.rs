//! A copy whose rows have been moved to another one: what the new one has to know, and what becomes of the old one.

use crate::copy::TableReplica;
use crate::shard::Shard;

impl TableReplica {
    /// Notes that any row may have been removed up to this clock, elsewhere: an absence here is as young as that.
    pub fn note_removals(&self, clock: u64) {
        for shard in &self.shards {
            shard.write().rows.note_removals(clock);
        }
        for index in self.indexes().iter() {
            index.entries.write().note_removals(clock);
        }
    }

    /// Frees the rows of a copy that was moved and is write-locked for good: from here on the caller that reads it is told `NoTable`. O(rows).
    pub fn retire(&self) {
        self.mark_gone();
        self.set_indexes(Vec::new());
        for shard in &self.shards {
            let empty = shard.read().rows.rows.emptied();
            // Freed when the lock is gone.
            let old = {
                let mut shard = shard.write();
                self.stir();
                std::mem::replace(&mut *shard, Shard::new(empty, None))
            };
            drop(old);
        }
    }
}
