//! Log statistics: counters that the writing threads update and any thread may read.

use std::sync::atomic::{AtomicU64, Ordering};

use mnemon_platform::Histogram;

/// The number of buckets in the latency histogram. Bucket `n` counts latencies below 2ⁿ µs.
pub const LATENCY_BUCKETS: usize = 32;

/// Counters since the log was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogStatistics {
    /// Entries written to the operating system.
    pub entries: u64,
    /// Bytes written to the operating system, including headers.
    pub bytes: u64,
    /// Batches written. Each contains all entries that were pending.
    pub batches: u64,
    /// Write calls for entries, by the committer and by waiting callers.
    pub writes: u64,
    /// Syncs that made entries durable.
    pub syncs: u64,
    /// Entries made durable by those syncs. Divide by `syncs` for the mean group commit size.
    pub synced_entries: u64,
    /// The most entries that one sync made durable.
    pub largest_group: u64,
    /// Microseconds spent in syncs.
    pub sync_us: u64,
    /// The longest sync in microseconds.
    pub longest_sync_us: u64,
    /// Histogram of sync latency. Bucket `n` counts syncs that took at least 2ⁿ⁻¹ µs and less than 2ⁿ µs.
    pub sync_classes: [u64; LATENCY_BUCKETS],
    /// Segments opened.
    pub segments_opened: u64,
}

impl LogStatistics {
    /// Adds the counters of another log.
    pub fn add(&mut self, other: &Self) {
        self.entries += other.entries;
        self.bytes += other.bytes;
        self.batches += other.batches;
        self.writes += other.writes;
        self.syncs += other.syncs;
        self.synced_entries += other.synced_entries;
        self.largest_group = self.largest_group.max(other.largest_group);
        self.sync_us += other.sync_us;
        self.longest_sync_us = self.longest_sync_us.max(other.longest_sync_us);
        self.sync_classes.iter_mut().zip(other.sync_classes).for_each(|(own, other)| *own += other);
        self.segments_opened += other.segments_opened;
    }
}

/// The live counters of a log.
#[derive(Debug, Default)]
pub struct Counters {
    entries: AtomicU64,
    bytes: AtomicU64,
    batches: AtomicU64,
    writes: AtomicU64,
    syncs: AtomicU64,
    synced_entries: AtomicU64,
    largest_group: AtomicU64,
    sync_us: AtomicU64,
    longest_sync_us: AtomicU64,
    sync_classes: Histogram<0, { LATENCY_BUCKETS as u8 - 1 }>,
    segments_opened: AtomicU64,
}

impl Counters {
    pub(crate) fn wrote(&self, entries: u64, bytes: u64) {
        self.batches.fetch_add(1, Ordering::Relaxed);
        self.entries.fetch_add(entries, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn count_write(&self) {
        self.writes.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn synced(&self, entries: u64, took_us: u64) {
        self.syncs.fetch_add(1, Ordering::Relaxed);
        self.synced_entries.fetch_add(entries, Ordering::Relaxed);
        self.largest_group.fetch_max(entries, Ordering::Relaxed);
        self.sync_us.fetch_add(took_us, Ordering::Relaxed);
        self.longest_sync_us.fetch_max(took_us, Ordering::Relaxed);
        self.sync_classes.record(took_us, 1);
    }

    pub(crate) fn opened_segment(&self) {
        self.segments_opened.fetch_add(1, Ordering::Relaxed);
    }

    /// Microseconds spent in syncs.
    pub fn sync_us(&self) -> u64 {
        self.sync_us.load(Ordering::Relaxed)
    }

    /// The current values.
    pub fn read(&self) -> LogStatistics {
        let value = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        LogStatistics {
            entries: value(&self.entries),
            bytes: value(&self.bytes),
            batches: value(&self.batches),
            writes: value(&self.writes),
            syncs: value(&self.syncs),
            synced_entries: value(&self.synced_entries),
            largest_group: value(&self.largest_group),
            sync_us: value(&self.sync_us),
            longest_sync_us: value(&self.longest_sync_us),
            sync_classes: Histogram::counts([&self.sync_classes]).try_into().expect("the sizes are equal"),
            segments_opened: value(&self.segments_opened),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_latency_is_counted_in_the_right_bucket() {
        let counters = Counters::default();
        for us in [0, 1, 130, u64::MAX] {
            counters.synced(3, us);
        }
        let read = counters.read();
        assert_eq!((read.syncs, read.synced_entries, read.largest_group), (4, 12, 3));
        for (class, count) in read.sync_classes.into_iter().enumerate() {
            assert_eq!(count, u64::from([0, 1, 8, LATENCY_BUCKETS - 1].contains(&class)), "class {class}");
        }
    }
}
