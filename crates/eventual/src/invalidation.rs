//! Reports deletions that removed nothing to the other nodes, which may be loading the key.
//!
//! Such a deletion invalidates the key's lease on every node. It leaves no tombstone, so it does not delete a
//! write that has yet to arrive, and anti-entropy does not repeat it.

use mnemon_store::{Cause, Op};

use crate::eventual_replica::EventualReplica;
use crate::table::{LocalWrite, Locked};

impl EventualReplica {
    /// Queues an invalidation if `op`, which has no change to replicate, is an explicit deletion.
    pub(crate) fn queue_invalidation(&self, locked: &mut Locked<'_>, op: &Op<'_>, time_ms: u64) {
        if !matches!(op, Op::Delete { cause: Cause::Delete, .. } | Op::DeleteObject { .. }) {
            return;
        }
        self.flag_pending_writes(locked.table);
        let (table, key) = (locked.table.number(), Some(locked.key.into()));
        let timestamp = self.clock.tick(time_ms);
        locked.shard.news.push(LocalWrite { table, key, timestamp, names: None, is_invalidation: true });
    }
}
