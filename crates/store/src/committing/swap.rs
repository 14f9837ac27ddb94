//! Swaps the rows of two tables, like Redis's `SWAPDB`. This is one step of a commit, regardless of the
//! number of rows.
//!
//! Invariants: rows move shard by shard with their before-images and expiry times, while all shards of both
//! tables are locked. Rows keep their versions, so a caller that compares versions must also check the last
//! swap (`Check::Swapped`). An older snapshot follows a table's rows to their current location.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::{LockSet, RowLocations};
use crate::commit::Commit;
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::event::{Change, TableId};
use crate::kind::Kind;
use crate::op::{Op, Outcome};
use crate::row_guard::CommitContext;
use crate::shard::Shard;
use crate::snapshot::Retention;
use crate::store::Store;
use crate::versioned::Versioned;

/// The minimum number of swaps remembered per table. The history is needed to check whether a key that was read
/// as absent has existed since.
const MIN_SWAP_HISTORY: usize = 16;

/// Records where a swap moved a replica's rows.
#[derive(Clone, Copy)]
struct Moved {
    /// The commit's clock and the number of the swap within that commit.
    at: (u64, u32),
    to: TableId,
}

/// The swap history of a replica.
#[derive(Default)]
pub(crate) struct Swaps {
    /// The clock of the last swap, or 0 if there was none.
    last: AtomicU64,
    history: Mutex<SwapHistory>,
}

#[derive(Default)]
struct SwapHistory {
    /// The swaps that open snapshots need, plus the most recent `MIN_SWAP_HISTORY` swaps, oldest first.
    moves: VecDeque<Moved>,
    /// The clock of the latest swap that was dropped from `moves`.
    forgotten: u64,
}

impl SwapHistory {
    /// Drops the oldest swaps while they are `unneeded`, always keeping the last few.
    fn shorten(&mut self, unneeded: impl Fn(&Moved) -> bool) {
        while self.moves.len() > MIN_SWAP_HISTORY
            && let Some(first) = self.moves.front().filter(|first| unneeded(first))
        {
            self.forgotten = first.at.0;
            self.moves.pop_front();
        }
    }
}

impl Swaps {
    /// Replaces the history with the clock of the last swap, as a group's snapshot has recorded it.
    pub(crate) fn reset(&self, last: u64) {
        *self.history.lock() = SwapHistory { moves: VecDeque::new(), forgotten: last };
        self.last.store(last, Ordering::SeqCst);
    }

    /// Returns the first swap after `moment`, which is a commit clock and a swap number within that commit.
    fn after(&self, moment: (u64, u32)) -> Option<Moved> {
        self.history.lock().moves.iter().find(|moved| moved.at > moment).copied()
    }

    /// Records a swap. All shards must be locked.
    fn note(&self, moved: Moved, is_seen: bool) {
        let mut history = self.history.lock();
        history.moves.push_back(moved);
        // If no older snapshot is open (`is_seen` is false), only the minimum history is needed.
        history.shorten(|_| !is_seen);
        // Store this last, so that a reader that sees the clock also finds the record.
        self.last.store(moved.at.0, Ordering::SeqCst);
    }

    /// Drops the swaps that no open snapshot needs.
    pub(crate) fn purge(&self, retention: &Retention) {
        self.history.lock().shorten(|moved| !retention.keeps(0, moved.at.0));
    }

    /// Returns the clock and number of every swap after `clock`, or `None` if some are no longer remembered.
    fn since(&self, clock: u64) -> Option<Vec<(u64, u32)>> {
        if self.last.load(Ordering::SeqCst) <= clock {
            return Some(Vec::new());
        }
        let history = self.history.lock();
        let moments = history.moves.iter().map(|moved| moved.at).filter(|at| at.0 > clock);
        (history.forgotten <= clock).then(|| moments.collect())
    }
}

impl TableReplica {
    /// Returns the clock of the last commit that swapped this table with another, or 0 if none has. Call this
    /// before reading rows, and use the result in [`crate::Check::Swapped`].
    #[must_use]
    pub fn swapped(&self) -> u64 {
        self.swaps.last.load(Ordering::SeqCst)
    }

    /// Records that the log contains swaps up to this clock.
    pub(crate) fn record_swap_clock(&self, clock: u64) {
        self.swaps.last.fetch_max(clock, Ordering::SeqCst);
    }

    /// Whether both replicas store their rows in the same way, so that they can be swapped.
    fn can_swap_with(&self, other: &Self) -> bool {
        let plain = |copy: &Self| {
            copy.spec().kind == Kind::Set
                && !copy.bounds.are_defined()
                && !copy.is_disc_only()
                && !copy.has_indexes()
        };
        plain(self) && plain(other) && self.disc().is_some() == other.disc().is_some()
    }
}

impl Store {
    /// Reads a shard of the rows that a replica held at `clock`, following later swaps. `clock` must belong
    /// to an open snapshot.
    ///
    /// # Errors
    /// `SnapshotExpired`.
    pub(crate) fn shard_as_of<R>(
        &self,
        copy: &TableReplica,
        number: usize,
        clock: u64,
        read: impl FnOnce(&Shard) -> R,
    ) -> Result<R, StoreError> {
        loop {
            let moved = self.moved(copy, (clock, u32::MAX))?;
            let (home, since) = moved.as_ref().map_or((copy, clock), |(home, since)| (&**home, *since));
            let shard = home.shards[number].read();
            // No swap can happen while one of the shards is locked.
            if home.swapped() <= since {
                return Ok(read(&shard));
            }
        }
    }

    /// Whether a key that was absent at `clock` may have existed at any time since. Unlike
    /// [`TableReplica::may_have_changed`], this follows table swaps. There are no false negatives. False
    /// positives occur only after many swaps or deletions, or if the key was later added to the swapped-out
    /// rows.
    #[must_use]
    pub fn may_have_been(&self, copy: &TableReplica, key: &[u8], clock: u64) -> bool {
        let Some(moments) = copy.swaps.since(clock) else { return true };
        if moments.is_empty() {
            return copy.may_have_changed(key, clock);
        }
        let (at, now_ms) = (copy.at(key), self.now_ms());
        let looks = |moment: (u64, u32), look: &dyn Fn(&Versioned) -> bool| match self.moved(copy, moment) {
            Ok(moved) => {
                let home = moved.as_ref().map_or(copy, |(home, _)| &**home);
                look(&home.shard(at).read().rows)
            }
            Err(_) => true,
        };
        let begun = (clock, u32::MAX);
        looks(begun, &|rows| rows.may_have_changed(at, clock).unwrap_or(true))
            || moments
                .into_iter()
                .any(|moment| looks(moment, &|rows| rows.may_have_had_row(at, moment.0, now_ms)))
    }

    /// Returns the replica that now holds the rows that `copy` held at `moment`, and the clock of their last
    /// move. Returns `None` if they have not moved.
    fn moved(
        &self,
        copy: &TableReplica,
        mut moment: (u64, u32),
    ) -> Result<Option<(Arc<TableReplica>, u64)>, StoreError> {
        let clock = moment.0;
        let mut home: Option<Arc<TableReplica>> = None;
        loop {
            let of = home.as_deref().unwrap_or(copy);
            let last = of.swapped();
            if last < clock {
                return Ok(home.map(|home| (home, moment.0)));
            }
            match of.swaps.after(moment) {
                Some(moved) => {
                    moment = moved.at;
                    let replaced = StoreError::SnapshotExpired("its rows were replaced after it was opened");
                    // A database that has left the group and returned has its old ID, but not these rows.
                    let next = self.copy(moved.to).ok().filter(|next| next.created_at_clock() < moved.at.0);
                    home = Some(next.ok_or(replaced)?);
                }
                None if last <= moment.0 => return Ok(home.map(|home| (home, moment.0))),
                None => {
                    return Err(StoreError::SnapshotExpired("its tables were swapped after it was opened"));
                }
            }
        }
    }
}

impl RowLocations<'_> {
    /// Returns the pairs of replicas that a commit swaps.
    pub(super) fn swaps<'s>(&'s self, commit: &'s Commit<'_>) -> impl Iterator<Item = (usize, usize)> + 's {
        commit.ops.iter().zip(&self.ops).filter_map(|(op, location)| {
            let Op::Swap { with } = op.op else { return None };
            Some((location.copy, self.copies.iter().position(|copy| copy.id() == with)?))
        })
    }
}

impl LockSet<'_, '_> {
    /// Like `mark_swaps`, and also rejects swaps of tables that cannot be written.
    pub(super) fn prepare_swaps(
        &self,
        commit: &Commit<'_>,
        locations: &RowLocations<'_>,
        clock: u64,
    ) -> Result<(), StoreError> {
        for (one, other) in locations.swaps(commit) {
            self.copies[one].check_writable()?;
            self.copies[other].check_writable()?;
        }
        self.mark_swaps(commit, locations, clock)
    }

    /// Rejects swaps of unlike tables. A checkpoint that includes the commit must write both tables, so both are
    /// marked as changed before the clock advances.
    pub(super) fn mark_swaps(
        &self,
        commit: &Commit<'_>,
        locations: &RowLocations<'_>,
        clock: u64,
    ) -> Result<(), StoreError> {
        for (one, other) in locations.swaps(commit) {
            let (one, other) = (self.copies[one], self.copies[other]);
            if !one.can_swap_with(other) {
                return Err(StoreError::Unlike(one.id(), other.id()));
            }
            for copy in [one, other].into_iter().filter(|copy| copy.disc().is_some()) {
                copy.last_logged.fetch_max(clock + 1, Ordering::SeqCst);
            }
        }
        Ok(())
    }

    pub(super) fn swap_rows(&mut self, one: usize, with: TableId, context: &mut CommitContext) -> Outcome {
        let Some(other) =
            self.copies.iter().position(|copy| copy.id() == with && copy.id() != self.copies[one].id())
        else {
            return Outcome::Changed(false);
        };
        let (here, there) = (self.copies[one], self.copies[other]);
        for number in 0..here.shard_count() {
            self.shards.swap_rows((one, other), number, context.version);
        }
        here.swap_totals(there);
        context.swaps += 1;
        if let Some(recording) = &mut context.recording {
            [here.id(), with].into_iter().for_each(|table| recording.replace_rows(table));
        }
        let at = (context.version, context.swaps);
        here.swaps.note(Moved { at, to: there.id() }, context.keeping.is_some());
        there.swaps.note(Moved { at, to: here.id() }, context.keeping.is_some());
        here.arrivals.notify_all_keys();
        there.arrivals.notify_all_keys();
        if context.report_all || here.is_subscribed() || there.is_subscribed() {
            context.changes.push(Change::Swapped { table: here.id(), with });
        }
        Outcome::Changed(true)
    }
}
