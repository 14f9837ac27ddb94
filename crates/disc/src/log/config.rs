//! The settings of a log.

use super::frame;
use super::segment;

/// The size of a new log's segments, unless `segment_bytes` is smaller.
const INITIAL_SEGMENT_BYTES: u64 = 1 << 20;

/// Log configuration.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// Maximum size of a segment, which is preallocated in full. A new log starts with segments of at most
    /// 1 MiB, and doubles the size of new ones whenever a segment fills up. Larger segments are switched less
    /// often (each switch costs three syncs, about 400 µs); smaller ones free space sooner. Default 16 MiB;
    /// 1 KiB to 1 GiB.
    pub segment_bytes: u64,
    /// Number of preallocated spare segments, not counting the one reserved for entries that free space (see
    /// [`Purpose`](super::Purpose)). More spares absorb longer bursts without waiting for preallocation; each
    /// uses up to `segment_bytes` of disk space. Default 1; at least 1.
    pub spares: usize,
    /// Maximum bytes waiting to be written. This bounds memory use when the disk is slower than the writers.
    /// Default 64 MiB. An entry larger than half the limit is accepted when the backlog is at most half the
    /// limit.
    pub max_buffered_bytes: u64,
    /// Maximum size of an entry. Default 1 GiB; at most 4 GiB − 1.
    pub max_entry_bytes: u64,
    /// Maximum delay, in milliseconds, before an entry with no waiter is written to the operating system.
    /// Default 2.
    pub write_delay_ms: u64,
    /// Interval between attempts to allocate space when the disk is full, in milliseconds. Default 200.
    pub retry_ms: u64,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 16 << 20,
            spares: 1,
            max_buffered_bytes: 64 << 20,
            max_entry_bytes: 1 << 30,
            write_delay_ms: 2,
            retry_ms: 200,
        }
    }
}

impl LogConfig {
    /// The size of a new log's segments.
    pub(crate) fn initial_segment_bytes(&self) -> u64 {
        self.segment_bytes.min(INITIAL_SEGMENT_BYTES)
    }

    /// Clamps every value to its limits.
    pub(crate) fn within_limits(mut self) -> Self {
        self.segment_bytes =
            self.segment_bytes.clamp(segment::MIN_LEN, segment::MAX_LEN) & !(frame::ALIGN as u64 - 1);
        self.spares = self.spares.clamp(1, 1024);
        self.max_entry_bytes = self.max_entry_bytes.min(u64::from(u32::MAX));
        self.write_delay_ms = self.write_delay_ms.clamp(1, 1000);
        self.retry_ms = self.retry_ms.clamp(1, 60_000);
        self
    }
}
