//! Measurements of a replica for operators.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use mnemon_disc::log::{Counters, LogStatistics};
use mnemon_platform::waits::{Wait, report_sync_time};
use parking_lot::Mutex;

use crate::RaftReplica;
use crate::log_position::LogPosition;
use crate::member::Member;
use crate::members::MemberId;
use crate::shared::Shared;

/// How far a follower is behind its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerLag {
    /// The number of entries that it has not acknowledged.
    pub entries: u64,
    /// How long the leader has been waiting for a sampled entry, or had to wait for the previous sample.
    pub ms: u64,
    /// The index of the sampled entry, and the time at which it was the last in the log.
    sample: Option<(u64, u64)>,
}

impl FollowerLag {
    fn update(&mut self, matched: u64, last: u64, now_ms: u64) {
        self.entries = last.saturating_sub(matched);
        let (index, since_ms) = *self.sample.get_or_insert((last, now_ms));
        let waited_ms = now_ms.saturating_sub(since_ms);
        if self.entries == 0 {
            *self = Self::default();
        } else if matched < index {
            self.ms = self.ms.max(waited_ms);
        } else {
            (self.ms, self.sample) = (waited_ms, Some((last, now_ms)));
        }
    }
}

#[derive(Default)]
pub(crate) struct Statistics {
    /// Unset for a RAM replica.
    pub(crate) log: OnceLock<Arc<Counters>>,
    /// On the leader, the number of entries by which the slowest active member lags.
    ahead: AtomicU64,
    followers: Mutex<BTreeMap<MemberId, FollowerLag>>,
    pub(crate) entries_built: AtomicU64,
    elections_won: AtomicU64,
    last_term_led: AtomicU64,
}

impl Shared {
    /// Updates the measurements. The engine calls this on each tick.
    pub(crate) fn measure(&self, member: &Member) {
        let (statistics, LogPosition { term, index: last }) = (&self.statistics, member.log().last_entry());
        statistics.ahead.store(member.max_follower_lag(), Relaxed);
        let mut followers = statistics.followers.lock();
        if !member.is_leader() {
            return followers.clear();
        }
        if statistics.last_term_led.swap(term, Relaxed) != term {
            statistics.elections_won.fetch_add(1, Relaxed);
        }
        let (before, now_ms) = (std::mem::take(&mut *followers), self.store.monotonic_ms());
        for (number, matched) in member.match_indexes().filter(|(_, matched)| *matched < last) {
            let lag = before.get(&number).copied().unwrap_or_default();
            followers.entry(number).or_insert(lag).update(matched, last, now_ms);
        }
    }
}

impl RaftReplica {
    /// The replication lag in entries: the larger of this member's unapplied entries and, on the leader, the
    /// lag of the slowest reachable member.
    #[must_use]
    pub fn lag(&self) -> u64 {
        let unapplied = self.last_entry().index.saturating_sub(self.applied());
        unapplied.max(self.shared.statistics.ahead.load(Relaxed))
    }

    /// Whether this replica has a proposal or a log entry that it has not applied. This needs no reply from the engine,
    /// so it also works while the disk is stalled.
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        self.last_entry().index > self.applied() || self.shared.proposals.lock().oldest().is_some()
    }

    /// On the leader, the members that lack entries, by ID.
    #[must_use]
    pub fn follower_lags(&self) -> BTreeMap<MemberId, FollowerLag> {
        self.shared.statistics.followers.lock().clone()
    }

    /// How often this replica has become the leader since it was opened.
    #[must_use]
    pub fn elections_won(&self) -> u64 {
        self.shared.statistics.elections_won.load(Relaxed)
    }

    /// The entries with proposals that this replica has appended as the leader since it was opened.
    #[must_use]
    pub fn entries_built(&self) -> u64 {
        self.shared.statistics.entries_built.load(Relaxed)
    }

    /// The counters of this replica's log. They are zero for a RAM replica.
    #[must_use]
    pub fn log_statistics(&self) -> LogStatistics {
        self.shared.statistics.log.get().map(|log| log.read()).unwrap_or_default()
    }

    /// Awaits a reply of the engine, and attributes the wait to the leader and to this replica's disk.
    pub(crate) fn metered<F: Future + Unpin>(&self, reply: F) -> impl Future<Output = F::Output> + use<F> {
        let log = self.shared.statistics.log.get().cloned();
        async move {
            let before_us = log.as_ref().map_or(0, |log| log.sync_us());
            let reply = Wait::Leader.during(reply).await;
            log.inspect(|log| report_sync_time(log.sync_us() - before_us));
            reply
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_that_stays_two_seconds_behind_shows_that_lag_until_it_catches_up() {
        let mut lag = FollowerLag::default();
        for tick in 0..100_u64 {
            lag.update(tick.saturating_sub(20), tick, tick * 100);
            assert!(tick <= 20 || (lag.entries, lag.ms) == (20, 2_000), "{tick}: {lag:?}");
        }
        lag.update(100, 100, 10_000);
        assert_eq!((lag.entries, lag.ms), (0, 0));
    }
}
