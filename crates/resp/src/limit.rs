//! Counts how often clients hit limits, and logs each limit at most once per second.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The limits that clients can hit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Limit {
    /// Too many clients.
    Clients,
    /// A request, argument or inline line is too long, or the request is malformed.
    Request,
    /// A client's unread output is too large.
    Output,
    /// A client has stopped reading its replies.
    Stalled,
    /// A client has been idle for too long.
    Idle,
    /// Rows exceed the memory limit.
    Memory,
    /// Client buffers exceed their total memory limit.
    ClientMemory,
}

const COUNT: usize = 7;

#[derive(Debug, Default)]
struct Counter {
    hits: AtomicU64,
    /// When this limit was last logged.
    last_logged_ms: AtomicU64,
    /// Number of hits since this limit was last logged.
    unlogged_hits: AtomicU64,
}

/// The number of hits of each limit.
#[derive(Debug, Default)]
pub(crate) struct LimitCounters([Counter; COUNT]);

/// Minimum interval between log lines for the same limit.
const LOG_INTERVAL_MS: u64 = 1_000;

impl LimitCounters {
    fn of(&self, limit: Limit) -> &Counter {
        let [clients, request, output, stalled, idle, memory, client_memory] = &self.0;
        match limit {
            Limit::Clients => clients,
            Limit::Request => request,
            Limit::Output => output,
            Limit::Stalled => stalled,
            Limit::Idle => idle,
            Limit::Memory => memory,
            Limit::ClientMemory => client_memory,
        }
    }

    /// The number of hits of a limit.
    pub(crate) fn hits(&self, limit: Limit) -> u64 {
        self.of(limit).hits.load(Relaxed)
    }

    /// Resets the hit counts.
    pub(crate) fn reset(&self) {
        self.0.iter().for_each(|counter| counter.hits.store(0, Relaxed));
    }

    /// Counts a hit by `who`, and logs it unless the same limit was logged recently.
    pub(crate) fn hit(&self, limit: Limit, who: &dyn std::fmt::Display, now_ms: u64) {
        self.hit_times(limit, 1, who, now_ms);
    }

    /// Like `hit`, for at least one hit.
    pub(crate) fn hit_times(&self, limit: Limit, times: u64, who: &dyn std::fmt::Display, now_ms: u64) {
        let counter = self.of(limit);
        counter.hits.fetch_add(times, Relaxed);
        let last_logged_ms = counter.last_logged_ms.load(Relaxed);
        let turn = last_logged_ms == 0 || now_ms.saturating_sub(last_logged_ms) >= LOG_INTERVAL_MS;
        if !turn || counter.last_logged_ms.compare_exchange(last_logged_ms, now_ms, Relaxed, Relaxed).is_err()
        {
            counter.unlogged_hits.fetch_add(times, Relaxed);
            return;
        }
        let unlogged_hits = counter.unlogged_hits.swap(0, Relaxed) + times - 1;
        let what = match limit {
            Limit::Clients => "rejected a new connection because the maxclients limit is reached",
            Limit::Request => "disconnected a client because its request was malformed or too large",
            Limit::Output => {
                "disconnected a client because its unread replies exceeded client-output-buffer-limit"
            }
            Limit::Stalled => {
                "disconnected a client because it stopped reading replies for longer than \
                 client-write-timeout"
            }
            Limit::Idle => "disconnected a client because it was idle for longer than the timeout setting",
            Limit::Memory => "rejected a write because it would exceed maxmemory or use the memory-reserve",
            Limit::ClientMemory => {
                "disconnected a client because the buffers of all clients together \
                 exceeded maxmemory-clients"
            }
        };
        tracing::warn!(client = %who, also = unlogged_hits, "{what}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_hit_is_counted_but_logging_is_rate_limited() {
        let counters = LimitCounters::default();
        for now_ms in [1, 2, 3, 1_500, 1_600] {
            counters.hit(Limit::Idle, &"test", now_ms);
        }
        let idle = counters.of(Limit::Idle);
        assert_eq!(
            (counters.hits(Limit::Idle), idle.last_logged_ms.load(Relaxed), idle.unlogged_hits.load(Relaxed)),
            (5, 1_500, 1)
        );
        assert_eq!(counters.hits(Limit::Memory), 0);
        counters.reset();
        assert_eq!(counters.hits(Limit::Idle), 0);
    }
}
