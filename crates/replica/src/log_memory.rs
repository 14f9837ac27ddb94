//! Divides a node's memory for Raft logs among its replicas.
//!
//! A replica may use up to `snapshot_bytes` while the node's budget has room, and otherwise its equal share of that
//! budget. All logs together therefore stay below twice the budget, apart from entries that are not applied yet.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::timing::Timing;

/// The node's budget, as a multiple of `snapshot_bytes`.
const BUDGET_FACTOR: u64 = 2;
/// The most reads of evicted entries at a time. Each holds a log segment in memory.
const READS_MAX: u64 = 2;

/// The memory that the Raft logs of a node's replicas use.
#[derive(Debug, Default)]
pub struct LogMemory {
    replicas: AtomicU64,
    bytes: AtomicU64,
    reads: AtomicU64,
}

/// The sizes to which a log in memory is reduced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogLimits {
    /// While no member lags.
    pub(crate) retained: u64,
    pub(crate) most: u64,
}

/// One replica's part of a [`LogMemory`].
pub(crate) struct LogShare {
    memory: Arc<LogMemory>,
    timing: Timing,
    bytes: u64,
}

impl LogShare {
    pub(crate) fn new(memory: Arc<LogMemory>, timing: Timing) -> Self {
        memory.replicas.fetch_add(1, Relaxed);
        Self { memory, timing, bytes: 0 }
    }

    pub(crate) fn set_bytes(&mut self, bytes: u64) {
        self.memory.bytes.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
        self.bytes = bytes;
    }

    pub(crate) fn limits(&self) -> LogLimits {
        let budget = self.timing.snapshot_bytes.saturating_mul(BUDGET_FACTOR);
        let share = budget / self.memory.replicas.load(Relaxed);
        let unused = budget.saturating_sub(self.memory.bytes.load(Relaxed).saturating_sub(self.bytes));
        LogLimits {
            retained: self.timing.retained_log_bytes().min(share / 2),
            most: unused.max(share).min(self.timing.snapshot_bytes),
        }
    }

    /// Returns `None` while too many other replicas are reading.
    pub(crate) fn begin_read(&self) -> Option<ReadPermit> {
        let permit = ReadPermit(self.memory.clone());
        (self.memory.reads.fetch_add(1, Relaxed) < READS_MAX).then_some(permit)
    }
}

impl Drop for LogShare {
    fn drop(&mut self) {
        self.set_bytes(0);
        self.memory.replicas.fetch_sub(1, Relaxed);
    }
}

/// Counts as a running read until it is dropped.
pub(crate) struct ReadPermit(Arc<LogMemory>);

impl Drop for ReadPermit {
    fn drop(&mut self) {
        self.0.reads.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_groups_with_lagging_members_share_one_budget() {
        let memory = Arc::new(LogMemory::default());
        let timing = Timing { snapshot_bytes: 64_000, ..Timing::default() };
        let mut shares = Vec::from_iter((0..100).map(|_| LogShare::new(memory.clone(), timing)));
        assert_eq!(shares[0].limits().most, 64_000);
        for share in &mut shares {
            share.set_bytes(share.limits().most);
        }
        assert!(memory.bytes.load(Relaxed) <= 2 * BUDGET_FACTOR * 64_000);
        assert_eq!(shares[99].limits(), LogLimits { retained: 640, most: 1_280 });

        let permits = Vec::from_iter(shares.iter().filter_map(LogShare::begin_read));
        assert_eq!(permits.len() as u64, READS_MAX);
        drop(permits);
        shares.truncate(1);
        assert_eq!(shares[0].limits(), LogLimits { retained: 4_000, most: 64_000 });
        assert!(shares[0].begin_read().is_some());
    }
}
