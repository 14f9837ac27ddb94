//! Server counters, with one set per thread so that threads share no cache line. Each set also holds the
//! state that the thread's clients share.

mod commands;
mod errors;
mod latency;

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;

use crate::coalescing::Coalescing;
use crate::executor::Lookups;
use crate::limit::{Limit, LimitCounters};
use crate::syncing::Syncing;
use crate::wakeup_queue::WakeupQueue;
pub(crate) use commands::CommandCounters;
pub use commands::CommandTotals;
use errors::ErrorCounts;
pub use latency::FamilyLatency;
use latency::Latencies;

/// The counters and shared client state of one I/O thread, padded to separate cache lines.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct ThreadStats {
    pub(crate) commands: AtomicU64,
    pub(crate) accepted: AtomicU64,
    pub(crate) connected: AtomicUsize,
    pub(crate) bytes_in: AtomicU64,
    pub(crate) bytes_out: AtomicU64,
    pub(crate) hits: AtomicU64,
    pub(crate) misses: AtomicU64,
    pub(crate) per_command: CommandCounters,
    pub(crate) latencies: Latencies,
    pub(crate) coalescing: Coalescing,
    pub(crate) syncing: Syncing,
    pub(crate) wakeup_queue: WakeupQueue,
}

impl ThreadStats {
    /// Adds to a counter. Only the owning thread writes it, so a load and a store replace the slower atomic
    /// addition.
    pub(crate) fn count(counter: &AtomicU64, by: u64) {
        counter.store(counter.load(Relaxed).wrapping_add(by), Relaxed);
    }
}

/// The counters of a server.
#[derive(Debug)]
pub struct Stats {
    threads: Box<[ThreadStats]>,
    pub(crate) limits: LimitCounters,
    pub(crate) errors: ErrorCounts,
    /// The lookups of routed calls, which may run on any thread.
    routed_hits: AtomicU64,
    routed_misses: AtomicU64,
    pub(crate) script_runs: AtomicU64,
    /// The time of the last sample, the totals at that time, and the computed rates.
    sampled: Mutex<(u64, Rates, Rates)>,
}

/// Rates per second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Rates {
    pub(crate) commands: u64,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
}

/// Sums over all threads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    /// Commands executed since the start.
    pub commands: u64,
    /// Runs of scripts, including repeated ones and those for other nodes.
    pub script_runs: u64,
    /// Connections accepted since the start.
    pub accepted: u64,
    /// Connections that are open.
    pub connected: usize,
    /// Bytes read from clients.
    pub bytes_in: u64,
    /// Bytes written to clients.
    pub bytes_out: u64,
    /// Reads of a key that existed.
    pub hits: u64,
    /// Reads of a key that did not exist.
    pub misses: u64,
    /// Error replies other than redirections.
    pub errors: u64,
    /// Clients disconnected for exceeding their output limit.
    pub overflowed: u64,
    /// Clients disconnected because they stopped reading.
    pub stalled: u64,
    /// Clients disconnected by the idle timeout.
    pub idle: u64,
    /// Clients evicted because total client memory exceeded its limit and their buffers were the largest.
    pub evicted: u64,
    /// Connections refused because there were too many.
    pub rejected: u64,
    /// Clients disconnected for an oversized or malformed request.
    pub bad_requests: u64,
    /// Commands rejected because memory was short.
    pub out_of_memory: u64,
}

impl Stats {
    /// Counters for this many threads, at least one.
    #[must_use]
    pub fn new(threads: usize) -> Self {
        Self {
            threads: (0..threads.max(1)).map(|_| ThreadStats::default()).collect(),
            limits: LimitCounters::default(),
            errors: ErrorCounts::default(),
            routed_hits: AtomicU64::default(),
            routed_misses: AtomicU64::default(),
            script_runs: AtomicU64::default(),
            sampled: Mutex::default(),
        }
    }

    /// The counters of the thread with this index, or of the first thread if the index is out of range.
    pub(crate) fn thread(&self, number: usize) -> &ThreadStats {
        self.threads.get(number).or(self.threads.first()).expect("there is at least one")
    }

    pub(crate) fn threads(&self) -> &[ThreadStats] {
        &self.threads
    }

    /// Takes the lookups of a routed call, which count on the node that has the rows.
    pub(crate) fn count_routed(&self, lookups: &mut Lookups) {
        if let Some(Lookups { hits, misses }) = lookups.take() {
            self.routed_hits.fetch_add(hits, Relaxed);
            self.routed_misses.fetch_add(misses, Relaxed);
        }
    }

    /// The totals. O(threads); not an atomic snapshot.
    #[must_use]
    pub fn totals(&self) -> Totals {
        let mut totals = Totals {
            overflowed: self.limits.hits(Limit::Output),
            stalled: self.limits.hits(Limit::Stalled),
            idle: self.limits.hits(Limit::Idle),
            evicted: self.limits.hits(Limit::ClientMemory),
            rejected: self.limits.hits(Limit::Clients),
            bad_requests: self.limits.hits(Limit::Request),
            out_of_memory: self.limits.hits(Limit::Memory),
            script_runs: self.script_runs.load(Relaxed),
            hits: self.routed_hits.load(Relaxed),
            misses: self.routed_misses.load(Relaxed),
            errors: self
                .errors
                .all()
                .iter()
                .filter(|(word, _)| *word != "MOVED")
                .map(|(_, count)| count)
                .sum(),
            ..Totals::default()
        };
        for thread in &self.threads {
            totals.commands += thread.commands.load(Relaxed);
            totals.accepted += thread.accepted.load(Relaxed);
            totals.connected += thread.connected.load(Relaxed);
            totals.bytes_in += thread.bytes_in.load(Relaxed);
            totals.bytes_out += thread.bytes_out.load(Relaxed);
            totals.hits += thread.hits.load(Relaxed);
            totals.misses += thread.misses.load(Relaxed);
        }
        totals
    }

    /// The call statistics of each command that has been called. O(threads × commands).
    #[must_use]
    pub fn commands(&self) -> Vec<CommandTotals> {
        CommandCounters::sum(self.threads.iter().map(|thread| &thread.per_command))
    }

    /// The 50th, 99th and 99.9th percentile of each command that was timed. O(threads × commands).
    pub(crate) fn percentiles_ns(&self) -> Vec<(&'static str, [u64; 3])> {
        CommandCounters::percentiles_ns(self.threads.iter().map(|thread| &thread.per_command))
    }

    /// How long commands took, by family, since the start. O(threads × families).
    #[must_use]
    pub fn latencies(&self) -> Vec<FamilyLatency> {
        Latencies::sum(self.threads.iter().map(|thread| &thread.latencies))
    }

    /// Resets the cumulative `INFO` counters. The count of open connections is kept.
    pub(crate) fn reset(&self) {
        self.limits.reset();
        self.errors.reset();
        self.routed_hits.store(0, Relaxed);
        self.routed_misses.store(0, Relaxed);
        for thread in &self.threads {
            let plain = [&thread.commands, &thread.accepted, &thread.bytes_in, &thread.bytes_out];
            plain.iter().chain(&[&thread.hits, &thread.misses]).for_each(|counter| counter.store(0, Relaxed));
            thread.per_command.reset();
        }
    }

    /// Per-second rates since the previous sample. Samples are at least 100 ms apart.
    pub(crate) fn rates(&self, now_ms: u64) -> Rates {
        let Totals { commands, bytes_in, bytes_out, .. } = self.totals();
        let now = Rates { commands, bytes_in, bytes_out };
        let mut sampled = self.sampled.lock();
        let (then_ms, before, rates) = *sampled;
        let elapsed_ms = now_ms.saturating_sub(then_ms);
        if elapsed_ms < 100 {
            return rates;
        }
        let rate = |now: u64, before: u64| {
            if then_ms == 0 { 0 } else { now.saturating_sub(before).saturating_mul(1000) / elapsed_ms }
        };
        let rates = Rates {
            commands: rate(now.commands, before.commands),
            bytes_in: rate(now.bytes_in, before.bytes_in),
            bytes_out: rate(now.bytes_out, before.bytes_out),
        };
        *sampled = (now_ms, now, rates);
        rates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_cover_the_time_since_the_last_sample() {
        let stats = Stats::new(2);
        assert_eq!(stats.rates(1_000), Rates::default());
        ThreadStats::count(&stats.thread(0).commands, 50);
        ThreadStats::count(&stats.thread(1).commands, 150);
        ThreadStats::count(&stats.thread(1).bytes_in, 1_000);
        assert_eq!(stats.rates(1_050), Rates::default());
        assert_eq!(stats.rates(1_500), Rates { commands: 400, bytes_in: 2_000, bytes_out: 0 });
        assert_eq!(stats.rates(1_550).commands, 400);
        assert_eq!(stats.rates(2_500), Rates::default());
        assert_eq!(stats.totals().commands, 200);
    }
}
