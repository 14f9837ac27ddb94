//! What a table removes by itself: rows whose time has passed, and rows that make room for others.
//!
//! They go as deletes in commits, so that all copies drop the same ones. A local table deletes each in a commit of its own, at once.
//! Where the copies have to agree first, one node proposes many in one commit and waits for no answer: its next pass
//! looks whether it has come. A row that has stayed is known to the eviction policy again then.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

use mnemon_store::{Applied, Cause, Commit, CommitResult, Op, Outcome, Row, StoreError, TableOp};
use parking_lot::Mutex;

use super::TableVersion;

/// Rows that one pass of eviction takes out beyond the bound's excess, so that a full cache does not evict at every
/// write.
const EVICTION_BATCH: usize = 16;

/// Rows that one proposal removes to make room.
const PROPOSED_EVICTIONS: usize = 64;

/// How long a pass over the expired rows of a table lasts, about.
const EXPIRY_PASS_MS: u64 = 100;

/// Removals that were proposed and are not answered yet, in their order.
#[derive(Default)]
pub(super) struct Removals(Mutex<VecDeque<Removal>>);

struct Removal {
    cause: Cause,
    keys: Vec<Box<[u8]>>,
    /// What the rows take in memory.
    bytes: u64,
    answer: CommitResult<Result<Applied, StoreError>>,
}

impl Removal {
    /// What each key has come to, once that is known: whether its row was removed, or `None` where nobody knows.
    fn poll(&mut self) -> Poll<Vec<bool>> {
        // The next pass looks again, so nobody has to be woken.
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

impl TableVersion {
    /// Evicts rows while the table is over its bounds.
    #[inline]
    pub(crate) fn make_room(&self, near: Option<&[u8]>) {
        if self.copy.is_over_bounds() {
            self.evict(near.unwrap_or_default());
        }
    }

    #[cold]
    fn evict(&self, near: &[u8]) {
        if !self.replica.deletes_expired() {
            return;
        }
        if !self.replica.answers_at_once() {
            return self.propose_evictions(near);
        }
        for _ in 0..EVICTION_BATCH {
            let Some(row) = self.copy.victim(near) else { return };
            let answer =
                self.replica.commit_one(&self.copy, self.store().now_ms(), &delete(&row, Cause::Evicted));
            if !matches!(answer.ready(), Some(Ok((_, Ok(Outcome::Removed(Some(_))))))) {
                // It was written meanwhile, or the table is sealed.
                self.copy.keep(row.key());
            } else {
                self.evicted.fetch_add(1, Ordering::Relaxed);
            }
            if !self.copy.is_over_bounds() {
                return;
            }
        }
    }

    /// In how many milliseconds there may be rows to delete, if nobody writes. 0: now, or as soon as the table can be used. O(1) for a table
    /// that nobody has written since the last call.
    pub(crate) fn next_removal_in(&self) -> u64 {
        // Asked in any case: from here on a write is noted.
        let due_ms = self.copy.next_due_ms();
        let is_under_way = !self.replica.answers_at_once() && !self.removals.0.lock().is_empty();
        if is_under_way || self.copy.is_over_bounds() || !self.copy.is_open() {
            return 0;
        }
        due_ms.map_or(u64::MAX, |at_ms| at_ms.saturating_sub(self.store().now_ms()))
    }

    /// Deletes rows whose time has passed, at most `limit` of a shard at a time, until none is left or about 100 ms are over. Returns
    /// how many went, and with them those whose deletion the other copies have not confirmed yet. Reads do not wait for this, to them
    /// such rows are absent already.
    pub fn expire(&self, limit: usize) -> usize {
        if !self.replica.deletes_expired() {
            return 0;
        }
        // Writes that have waited for a transaction leave this to others.
        self.make_room(None);
        if !self.replica.answers_at_once() {
            return self.propose_expired(limit);
        }
        let now_ms = self.store().now_ms();
        let until_ms = self.store().monotonic_ms().saturating_add(EXPIRY_PASS_MS);
        let mut gone = 0;
        let mut shards: Vec<usize> = (0..self.copy.shard_count()).collect();
        while !shards.is_empty() && self.store().monotonic_ms() < until_ms {
            shards.retain(|shard| {
                let due = self.copy.due(*shard, now_ms, limit);
                let expired = due.iter().filter(|row| self.delete_expired(row, now_ms)).count();
                gone += expired;
                // Where none can be deleted now, the next pass tries again.
                expired > 0 && due.len() >= limit
            });
        }
        if gone > 0 {
            self.expired.fetch_add(gone as u64, Ordering::Relaxed);
        }
        gone
    }

    /// Whether the row is gone, or was written anew meanwhile.
    fn delete_expired(&self, row: &Row, now_ms: u64) -> bool {
        matches!(
            self.replica.commit_one(&self.copy, now_ms, &delete(row, Cause::Expired)).ready(),
            Some(Ok(_))
        )
    }

    /// Proposes to delete as many rows as the table is over its bounds, those not counted that are about to go.
    fn propose_evictions(&self, near: &[u8]) {
        // Who finds it locked leaves the rest to its holder, or to the next pass.
        let Some(mut removals) = self.removals.0.try_lock() else { return };
        self.settle_removals(&mut removals);
        let mut rows = removals.iter().map(|removal| removal.keys.len() as u64).sum();
        let mut bytes = removals.iter().map(|removal| removal.bytes).sum();
        loop {
            let mut victims = Vec::new();
            while victims.len() < PROPOSED_EVICTIONS && self.copy.is_over_bounds_without(rows, bytes) {
                let Some(row) = self.copy.victim(near) else { break };
                rows += 1;
                bytes += row.memory() as u64;
                victims.push(row);
            }
            if victims.is_empty() {
                return;
            }
            removals.push_back(self.propose_removal(&victims, Cause::Evicted, self.store().now_ms()));
        }
    }

    /// Proposes to delete the rows whose time has passed, unless that is under way.
    fn propose_expired(&self, limit: usize) -> usize {
        let Some(mut removals) = self.removals.0.try_lock() else { return 0 };
        let gone = self.settle_removals(&mut removals);
        let is_expiry = |removal: &Removal| removal.cause == Cause::Expired;
        if !removals.iter().any(is_expiry) {
            let now_ms = self.store().now_ms();
            for shard in 0..self.copy.shard_count() {
                let due = self.copy.due(shard, now_ms, limit);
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
        let ops = rows.iter().map(|row| TableOp { table: self.id(), op: delete(row, cause) }).collect();
        let commit = Commit { time_ms, checks: Vec::new(), ops, with_before: false };
        Removal {
            cause,
            keys: rows.iter().map(|row| row.key().into()).collect(),
            bytes: rows.iter().map(|row| row.memory() as u64).sum(),
            answer: self.replica.commit(&commit),
        }
    }

    /// Counts what was removed, as far as that is known; how many rows had expired.
    fn settle_removals(&self, removals: &mut VecDeque<Removal>) -> usize {
        let mut expired = 0;
        while let Some(removal) = removals.front_mut()
            && let Poll::Ready(gone) = removal.poll()
        {
            let count = gone.iter().filter(|gone| **gone).count();
            if removal.cause == Cause::Expired {
                expired += count;
                self.expired.fetch_add(count as u64, Ordering::Relaxed);
            } else {
                self.evicted.fetch_add(count as u64, Ordering::Relaxed);
                let stayed = removal.keys.iter().zip(gone).filter(|(_, gone)| !gone);
                stayed.for_each(|(key, _)| self.copy.keep(key));
            }
            removals.pop_front();
        }
        expired
    }
}

/// Removes the row unless it was written anew.
fn delete(row: &Row, cause: Cause) -> Op<'_> {
    Op::Delete { key: row.key().into(), cause, version: row.version() }
}
