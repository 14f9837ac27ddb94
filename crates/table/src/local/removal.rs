//! Expiry and eviction of rows.
//!
//! Rows are removed by ordinary delete commits, so that all replicas remove the same ones. A local table
//! deletes each row immediately in a separate commit. In a replicated table, one node proposes a batch
//! without waiting and checks the result on its next pass. A row that was not deleted is returned to the
//! eviction policy.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

use mnemon_store::op::FieldExpiryStep;
use mnemon_store::{Applied, Cause, Commit, CommitResult, Op, Outcome, Row, StoreError, TableOp};
use parking_lot::Mutex;

use super::{Evictor, LocalTable};

/// Maximum number of rows that one eviction pass removes from a local table.
const EVICTION_BATCH: usize = 16;

/// Maximum number of evictions per proposal.
const PROPOSED_EVICTIONS: usize = 64;

/// Maximum number of unanswered proposals before eviction waits. Lowering a bound can leave millions of victims.
const MAX_PENDING_REMOVALS: usize = 1_024;

/// The age from which an unanswered proposal shows that the table has no quorum.
const STALLED_MS: u64 = 3_000;

/// Maximum number of expired fields that one operation removes from a hash.
const PURGED_FIELDS: u32 = 1_024;

/// The approximate time limit of one expiry pass over a table.
pub(crate) const EXPIRY_PASS_MS: u64 = 100;

/// Proposed removals that are awaiting their results, in proposal order.
#[derive(Default)]
pub(super) struct Removals(Mutex<VecDeque<Removal>>);

struct Removal {
    cause: Cause,
    keys: Vec<Box<[u8]>>,
    /// The memory used by the rows.
    bytes: u64,
    /// The monotonic time of the proposal.
    since_ms: u64,
    answer: CommitResult<Result<Applied, StoreError>>,
}

impl Removal {
    /// Polls the result. For each key, yields whether its row is known to have been removed.
    fn poll(&mut self) -> Poll<Vec<bool>> {
        // No waker is needed, because the next pass polls again.
        let context = &mut Context::from_waker(Waker::noop());
        let cause = self.cause;
        Pin::new(&mut self.answer).poll(context).map(|answer| {
            let outcomes = answer.map(|applied| applied.outcomes).unwrap_or_default();
            let mut outcomes = outcomes.into_iter();
            let is_gone = |outcome| match outcome {
                Some(Ok(Outcome::Removed(row))) => row.is_some() || cause == Cause::Expired,
                _ => false,
            };
            self.keys.iter().map(|_| is_gone(outcomes.next())).collect()
        })
    }
}

impl Removals {
    /// Proposes the eviction of rows of this table, and returns how many. The others are returned to the policy.
    pub(super) fn propose_victims(&self, table: &LocalTable, rows: &[Row]) -> usize {
        let mut removals = self.0.lock();
        let has_room = removals.len() < MAX_PENDING_REMOVALS;
        let (victims, kept): (Vec<_>, Vec<_>) =
            rows.iter().cloned().partition(|row| has_room && !table.is_locked(row));
        if !victims.is_empty() {
            removals.push_back(table.propose_removal(&victims, Cause::Evicted, table.store().now_ms()));
        }
        drop(removals);
        kept.iter().for_each(|row| table.copy().keep(row.key()));
        victims.len()
    }

    /// The bytes of the rows whose removal is not yet answered, unless finding out would block.
    pub(super) fn pending_bytes(&self, table: &LocalTable) -> Option<u64> {
        let mut removals = self.0.try_lock()?;
        if !table.copy().is_held() {
            table.settle_removals(&mut removals);
        }
        Some(removals.iter().map(|removal| removal.bytes).sum())
    }

    pub(super) fn are_stalled(&self, monotonic_ms: u64) -> bool {
        let is_overdue = |first: &Removal| monotonic_ms.saturating_sub(first.since_ms) > STALLED_MS;
        self.0
            .try_lock()
            .is_some_and(|all| all.len() >= MAX_PENDING_REMOVALS || all.front().is_some_and(is_overdue))
    }
}

impl LocalTable {
    /// Evicts rows while the table is over its bounds, or the node is over its memory limit.
    #[inline]
    pub(crate) fn evict_if_over_limit(&self, near: Option<&[u8]>) {
        if self.copy().is_over_bounds() {
            self.evict(near.unwrap_or_default());
        } else if Evictor::excess(self) > 0
            && let Some(evictor) = self.evictor.upgrade()
        {
            evictor.evict(self);
        }
    }

    #[cold]
    fn evict(&self, near: &[u8]) {
        if !self.replica().deletes_expired() {
            return;
        }
        if !self.replica().answers_at_once() {
            return self.propose_evictions(near);
        }
        for _ in 0..EVICTION_BATCH {
            let Some(row) = self.copy().victim(near) else { return };
            self.evict_now(&row);
            if !self.copy().is_over_bounds() {
                return;
            }
        }
    }

    /// Returns whether the row was removed.
    pub(super) fn evict_now(&self, row: &Row) -> bool {
        let answer =
            self.replica().commit_one(self.copy(), self.store().now_ms(), &delete(row, Cause::Evicted));
        let is_removed = matches!(answer.ready(), Some(Ok((_, Ok(Outcome::Removed(Some(_)))))));
        if is_removed {
            self.stored.evicted.fetch_add(1, Ordering::Relaxed);
        } else {
            // The row was written concurrently, or the table is write-locked.
            self.copy().keep(row.key());
        }
        is_removed
    }

    /// Milliseconds until rows may need deleting, assuming no further writes. 0 means now, or as soon as the
    /// table is usable. O(1) if the table has not been written since the last call.
    pub(crate) fn next_removal_in(&self) -> u64 {
        // Call `next_due_ms` before any early return, because it also starts tracking new writes.
        let due_ms = self.copy().next_due_ms();
        let is_under_way = !self.replica().answers_at_once() && !self.stored.removals.0.lock().is_empty();
        if is_under_way || self.copy().is_over_bounds() || !self.copy().is_open() {
            return 0;
        }
        due_ms.map_or(u64::MAX, |at_ms| at_ms.saturating_sub(self.store().now_ms()))
    }

    /// Deletes expired rows, at most `limit` per shard at a time, until none are left or about 100 ms have
    /// passed. Returns the number deleted, including deletions that replicas have not confirmed yet. Reads do
    /// not depend on this, since they already treat expired rows as absent.
    pub fn expire(&self, limit: usize) -> usize {
        // Evict here too, because a write that had to queue behind a transaction skips its own eviction step.
        if self.copy().is_over_bounds() {
            self.evict(&[]);
        }
        if !self.replica().deletes_expired() {
            return self
                .stored
                .removals
                .0
                .try_lock()
                .map_or(0, |mut removals| self.settle_removals(&mut removals));
        }
        if !self.replica().answers_at_once() {
            return self.propose_expired(limit);
        }
        let now_ms = self.store().now_ms();
        let until_ms = self.store().monotonic_ms().saturating_add(EXPIRY_PASS_MS);
        self.evict_excess(until_ms);
        let mut gone = 0;
        let mut shards: Vec<usize> = (0..self.copy().shard_count()).collect();
        while !shards.is_empty() && self.store().monotonic_ms() < until_ms {
            shards.retain(|shard| {
                let due = self.copy().due(*shard, now_ms, limit);
                let (mut expired, mut is_purging) = (0, false);
                for row in due.iter().filter(|row| self.delete_expired(row, now_ms)) {
                    if row.is_expired(now_ms) {
                        expired += 1;
                    } else {
                        is_purging = true;
                    }
                }
                gone += expired;
                // If no row of the shard can be deleted now, leave it to the next pass.
                is_purging || (expired > 0 && due.len() >= limit)
            });
        }
        if gone > 0 {
            self.stored.expired.fetch_add(gone as u64, Ordering::Relaxed);
        }
        gone
    }

    /// Evicts until the table is within its bounds, no row can be evicted, or the monotonic time is `until_ms`.
    fn evict_excess(&self, until_ms: u64) {
        while self.copy().is_over_bounds() && self.store().monotonic_ms() < until_ms {
            let before = self.stored.evicted.load(Ordering::Relaxed);
            self.evict(&[]);
            if self.stored.evicted.load(Ordering::Relaxed) == before {
                return;
            }
        }
    }

    /// Deletes an expired row, or expired fields of a live one. Returns `true` if the commit was applied.
    fn delete_expired(&self, row: &Row, now_ms: u64) -> bool {
        matches!(self.replica().commit_one(self.copy(), now_ms, &expire(row, now_ms)).ready(), Some(Ok(_)))
    }

    /// Proposes enough evictions to bring the table within its limits, allowing for removals already
    /// proposed.
    fn propose_evictions(&self, near: &[u8]) {
        // If another thread holds the lock, leave the eviction to that thread or to the next pass.
        let Some(mut removals) = self.stored.removals.0.try_lock() else { return };
        self.settle_removals(&mut removals);
        let mut rows = removals.iter().map(|removal| removal.keys.len() as u64).sum();
        let mut bytes = removals.iter().map(|removal| removal.bytes).sum();
        let mut locked = Vec::new();
        while removals.len() < MAX_PENDING_REMOVALS {
            let mut victims = Vec::new();
            while victims.len().max(locked.len()) < PROPOSED_EVICTIONS
                && self.copy().is_over_bounds_without(rows, bytes)
            {
                let Some(row) = self.copy().victim(near) else { break };
                if self.is_locked(&row) {
                    locked.push(row);
                    continue;
                }
                rows += 1;
                bytes += row.memory() as u64;
                victims.push(row);
            }
            if victims.is_empty() {
                break;
            }
            removals.push_back(self.propose_removal(&victims, Cause::Evicted, self.store().now_ms()));
        }
        locked.iter().for_each(|row| self.copy().keep(row.key()));
    }

    /// Whether a transaction is prepared to write the row. Its removal would wait, and hold up the other rows of that commit.
    pub(super) fn is_locked(&self, row: &Row) -> bool {
        self.store().pending.covers(self.id(), Some(row.key()))
    }

    /// Proposes the deletion of expired rows, unless such a proposal is already pending.
    fn propose_expired(&self, limit: usize) -> usize {
        let Some(mut removals) = self.stored.removals.0.try_lock() else { return 0 };
        let gone = self.settle_removals(&mut removals);
        let is_expiry = |removal: &Removal| removal.cause == Cause::Expired;
        if !removals.iter().any(is_expiry) {
            let now_ms = self.store().now_ms();
            for shard in 0..self.copy().shard_count() {
                let mut due = self.copy().due(shard, now_ms, limit);
                due.retain(|row| !self.is_locked(row));
                if !due.is_empty() {
                    removals.push_back(self.propose_removal(&due, Cause::Expired, now_ms));
                }
            }
        }
        gone + removals
            .iter()
            .filter(|removal| is_expiry(removal))
            .map(|removal| removal.keys.len())
            .sum::<usize>()
    }

    fn propose_removal(&self, rows: &[Row], cause: Cause, time_ms: u64) -> Removal {
        let op = |row| if cause == Cause::Expired { expire(row, time_ms) } else { delete(row, cause) };
        let ops = rows.iter().map(|row| TableOp { table: self.id(), op: op(row) }).collect();
        let commit = Commit { time_ms, checks: Vec::new(), ops, with_before: false };
        Removal {
            cause,
            keys: rows.iter().map(|row| row.key().into()).collect(),
            bytes: rows.iter().map(|row| row.memory() as u64).sum(),
            since_ms: self.store().monotonic_ms(),
            answer: self.replica().commit(&commit),
        }
    }

    /// Accounts for completed removals. Returns the number of rows that expired.
    fn settle_removals(&self, removals: &mut VecDeque<Removal>) -> usize {
        let mut expired = 0;
        while let Some(removal) = removals.front_mut()
            && let Poll::Ready(gone) = removal.poll()
        {
            let count = gone.iter().filter(|gone| **gone).count();
            if removal.cause == Cause::Expired {
                expired += count;
                self.stored.expired.fetch_add(count as u64, Ordering::Relaxed);
            } else {
                self.stored.evicted.fetch_add(count as u64, Ordering::Relaxed);
                let stayed = removal.keys.iter().zip(gone).filter(|(_, gone)| !gone);
                stayed.for_each(|(key, _)| self.copy().keep(key));
            }
            removals.pop_front();
        }
        expired
    }
}

/// An operation that deletes the row unless it has been overwritten.
fn delete(row: &Row, cause: Cause) -> Op<'_> {
    Op::Delete { key: row.key().into(), cause, version: row.version() }
}

/// An operation that deletes an expired row, or some expired fields of a live one.
fn expire(row: &Row, now_ms: u64) -> Op<'_> {
    if row.is_expired(now_ms) {
        return delete(row, Cause::Expired);
    }
    Op::ChangeFieldExpiry { key: row.key().into(), step: FieldExpiryStep::Purge { limit: PURGED_FIELDS } }
}
