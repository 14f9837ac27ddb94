//! Replay of logged operations.

use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::event::Reporting;
use crate::lock::lock_indexes;
use crate::op::{Op, OpError, Outcome};
use crate::row::Row;
use crate::row_guard::{CommitContext, RowGuard};
use crate::rows::Position;
use crate::store::Store;

impl Store {
    /// Reapplies a logged operation with its original clock and time. The replica must be loading and
    /// otherwise unused, so no index, subscriber or snapshot refers to its rows.
    ///
    /// # Errors
    /// Errors from disk-only rows. Their indexes are also on disk and are updated during replay.
    pub(crate) fn reapply(
        &self,
        copy: &TableReplica,
        context: &mut CommitContext,
        op: &Op<'_>,
    ) -> Result<Result<Outcome, OpError>, StoreError> {
        let Some(key) = op.key() else {
            if matches!(op, Op::Clear) {
                if let Some(recording) = &mut context.recording {
                    let shards = Vec::from_iter(copy.shards.iter().map(|shard| shard.read()));
                    recording.clear(copy, &Vec::from_iter(shards.iter().map(|shard| &**shard)));
                }
                copy.clear_without_events(context.version);
            }
            return Ok(Ok(Outcome::Int(0)));
        };
        let at = copy.at(key);
        let any_disc_only = copy.is_disc_only();
        let found_row = if any_disc_only { Some(copy.load_row(key)?) } else { None };
        let shard = &mut copy.shards[copy.shard_of(at)].write();
        if let (Some(found_row), Some((rows, _))) = (&found_row, shard.disc_only_mut()) {
            rows.pin(key, found_row).map_err(|cause| copy.read_failed(&cause))?;
        }
        let indexes = if any_disc_only { copy.indexes_to_update() } else { None };
        let mut indexes = lock_indexes(indexes.as_deref());
        let mut guard =
            RowGuard { copy, shard, indexes: &mut indexes, at, context, reporting: Reporting::Off };
        // An operation that failed originally fails again and changes nothing.
        let outcome = guard.apply(op);
        shard.release();
        Ok(outcome)
    }
}

impl TableReplica {
    /// Inserts a row loaded from disk.
    pub(crate) fn restore(&self, row: Row) {
        let mut shard = {
            let at = self.at(row.key());
            self.shard(at).write()
        };
        let before = shard.bytes();
        let key: Position = Position::from(row.key());
        let old = shard.put(self.at(&key), row, None);
        self.count(i64::from(old.is_none()), shard.bytes() as i64 - before as i64);
    }

    /// Drops all rows of a replica that is not otherwise in use.
    pub(crate) fn clear_without_events(&self, clock: u64) {
        for shard in &self.shards {
            let mut shard = shard.write();
            self.count(-(shard.len() as i64), -(shard.bytes() as i64));
            drop(shard.clear(None, clock));
        }
        if self.is_disc_only() {
            // In-memory tables have no indexes yet.
            for index in self.indexes().iter() {
                drop(index.entries.write().clear(None, clock, 0));
            }
        }
    }
}
