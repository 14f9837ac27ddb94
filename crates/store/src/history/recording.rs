//! Collects the changes of a commit, and adds them to the histories of its tables in one step.

use std::ops::Bound;

use smallvec::SmallVec;

use super::Change;
use crate::commit::{Check, Commit};
use crate::copy::TableReplica;
use crate::event::{Cause, TableId};
use crate::row::Row;
use crate::rows::{Position, Span};
use crate::shard::Shard;
use crate::stamp::Stamp;
use crate::store::Store;

/// A clear of more rows is not recorded, and the history starts again after it.
const MAX_CLEARED_ROWS: usize = 100_000;

/// The changes of a commit that involves a table with history.
pub(crate) struct Recording {
    pub(crate) stamp: Stamp,
    changes: SmallVec<Recorded, 1>,
    /// The tables whose rows were replaced without changes.
    replaced: Vec<TableId>,
}

struct Recorded {
    table: TableId,
    /// The key's first bytes, padded with zeros. They usually decide a comparison, and need no call of `memcmp`.
    prefix: u128,
    change: Change,
}

impl Recording {
    pub(crate) fn new(stamp: Stamp) -> Box<Self> {
        Box::new(Self { stamp, changes: SmallVec::new(), replaced: Vec::new() })
    }

    pub(crate) fn push(&mut self, table: TableId, cause: Cause, old: Option<Row>, new: Option<Row>) {
        let (change, mut prefix) = (Change { stamp: self.stamp, cause, old, new }, [0; _]);
        let length = change.key().len().min(prefix.len());
        prefix[..length].copy_from_slice(&change.key()[..length]);
        self.changes.push(Recorded { table, prefix: u128::from_be_bytes(prefix), change });
    }

    /// Notes that all rows of a table are replaced.
    pub(crate) fn replace_rows(&mut self, table: TableId) {
        self.replaced.push(table);
    }

    /// Notes that the rows of a table's shards are about to be cleared.
    pub(crate) fn clear(&mut self, copy: &TableReplica, shards: &[&Shard]) {
        if !copy.history.is_recording() {
            return;
        }
        let is_small = shards.iter().map(|shard| shard.len()).sum::<usize>() <= MAX_CLEARED_ROWS;
        let is_recorded = is_small
            && copy.damaged().is_none()
            && shards.iter().all(|shard| self.clear_shard(copy.id(), shard));
        if !is_recorded {
            self.replace_rows(copy.id());
        }
    }

    /// Returns `false` if a disk-only row cannot be read.
    fn clear_shard(&mut self, table: TableId, shard: &Shard) -> bool {
        let mut after: Option<Position> = None;
        loop {
            let from = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let Ok(page) =
                shard.rows.page(Span { from, to: Bound::Unbounded, reverse: false }, usize::MAX, None)
            else {
                return false;
            };
            page.rows.into_iter().for_each(|row| self.push(table, Cause::Clear, Some(row), None));
            after = page.stopped_at;
            if after.is_none() {
                return true;
            }
        }
    }

    /// Adds the changes of one table to its history. A change above `max_bytes` could not be sent to a reader.
    pub(crate) fn add_to(&mut self, copy: &TableReplica, max_bytes: usize) {
        let is_replaced = self.replaced.contains(&copy.id());
        if !is_replaced && self.changes.iter().all(|recorded| recorded.table != copy.id()) {
            return;
        }
        self.changes.sort_by(|one, other| {
            one.prefix.cmp(&other.prefix).then_with(|| one.change.key().cmp(other.change.key()))
        });
        let (mut net, mut last_prefix) = (SmallVec::<Change, 1>::with_capacity(self.changes.len()), 0);
        for Recorded { prefix, change, .. } in self.changes.extract_if(.., |of| of.table == copy.id()) {
            let may_repeat = std::mem::replace(&mut last_prefix, prefix) == prefix;
            match net.last_mut().filter(|last| may_repeat && last.key() == change.key()) {
                Some(last) if last.old.is_none() && change.new.is_none() => drop(net.pop()),
                Some(last) => (last.cause, last.new) = (change.cause, change.new),
                None => net.push(change),
            }
        }
        copy.history.change(|history| {
            if history.header.is_receiving {
                return;
            }
            history.header.revision += 1;
            if is_replaced || net.iter().any(|change| change.memory() > max_bytes) {
                history.lose_until(self.stamp);
            } else {
                history.add_in_order(&net);
            }
        });
    }
}

impl Store {
    /// Chooses the stamp of a commit that involves a table with history. The caller holds the sequencer.
    #[cold]
    pub(crate) fn begin_recording(&self, commit: Option<&Commit<'_>>, time_ms: u64) -> Box<Recording> {
        let agreed = commit.and_then(|commit| commit.checks.iter().find_map(Check::stamp));
        let mut recording = Recording::new(agreed.unwrap_or_else(|| self.last_stamp.get().next(time_ms)));
        recording.changes.reserve(commit.map_or(0, |commit| commit.ops.len()));
        recording
    }

    /// Makes the changes of a commit visible. The caller still holds the sequencer and the locks of the rows.
    #[inline(never)]
    pub(crate) fn finish_recording(&self, recording: &mut Recording, copies: &[&TableReplica]) {
        copies.iter().for_each(|copy| recording.add_to(copy, self.limits().change_bytes()));
        self.last_stamp.raise(recording.stamp);
        copies.iter().for_each(|copy| copy.history.changed.notify_waiters());
    }
}
