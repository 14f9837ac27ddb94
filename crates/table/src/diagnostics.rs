//! Measurements that help an operator find out why requests are slow. Front ends record them, and the HTTP API reads
//! them.
//!
//! Invariant: each has a fixed memory limit, whatever the clients send.

mod alarms;
mod audit;
mod frequent;
mod keys;
mod latency;
mod queues;
mod sampling;
mod slow;
mod trace;

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mnemon_store::{StoreError, TableId};
use tokio::time::Instant;

use crate::query::Query;
use crate::table_version::TableVersion;
pub use alarms::{Alarm, Alarms, RaisedAlarm};
pub use audit::{AuditQueue, AuditedChange, PendingAudit};
use frequent::Frequent;
pub use keys::{BigKeys, KeyReport, key_text};
pub use latency::{LATENCY_BOUNDS_US, TableLatencies, TableLatency};
pub use mnemon_platform::waits::{WaitMeter, WaitTimes};
pub use queues::{Backlog, Pending, QueueCounters, Queues, Work, WorkKind, WorkQueue};
pub use sampling::sample;
pub use slow::{SlowCall, SlowLog, SlowShape};
pub use trace::{TraceEvent, TraceFilter, Tracer};

/// The user and client under which the embedding program appears.
pub const PROGRAM: &str = "(program)";

/// The server's settings that matter for measurements.
#[derive(Debug)]
struct Limits {
    /// `u64::MAX` if no operation counts as slow.
    slow_after_us: AtomicU64,
    /// 0 if there is no limit.
    max_memory: AtomicU64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { slow_after_us: 10_000.into(), max_memory: 0.into() }
    }
}

/// The measurements of one node.
#[derive(Debug, Default)]
pub struct Diagnostics {
    limits: Limits,
    /// The alarms of the embedding program.
    pub alarms: Alarms,
    /// Its durable servers.
    pub queues: Queues,
    /// The changes for the audit log.
    pub audit: AuditQueue,
    /// The slow operations and queries.
    pub slow: SlowLog,
    /// The live traces.
    pub tracer: Tracer,
    /// The sampled commands on each table.
    pub latencies: TableLatencies,
    hot_keys: Frequent<(String, String)>,
    conflicts: Frequent<(TableId, Option<Box<[u8]>>)>,
}

impl crate::Table {
    /// The measurements of this table's node.
    #[doc(hidden)]
    #[must_use]
    pub fn diagnostics(&self) -> &Diagnostics {
        &self.router.diagnostics
    }
}

impl Diagnostics {
    /// Adopts the settings `slowlog_slower_than` and `max_memory`.
    pub fn set_limits(&self, slow_after_us: i64, max_memory: u64) {
        self.limits.slow_after_us.store(u64::try_from(slow_after_us).unwrap_or(u64::MAX), Relaxed);
        self.limits.max_memory.store(max_memory, Relaxed);
    }

    /// The limit on the size of the node's rows.
    pub fn max_memory(&self) -> Option<u64> {
        Some(self.limits.max_memory.load(Relaxed)).filter(|limit| *limit > 0)
    }

    /// The duration of an operation that ends now, if that makes it slow.
    pub fn slow_since(&self, began: Instant) -> Option<Duration> {
        Some(began.elapsed())
            .filter(|took| took.as_micros() >= self.limits.slow_after_us.load(Relaxed).into())
    }

    /// Counts a query that ends now, if it was slow.
    pub fn record_query(&self, table: &TableVersion, query: &Query, began: Instant) {
        if let Some(took) = self.slow_since(began) {
            self.slow.add_query(table, query, took);
        }
    }

    /// Records a sampled access that represents `weight` commands.
    pub fn record_access(&self, table: String, key: String, weight: u64) {
        self.hot_keys.add((table, key), weight);
    }

    /// Records a conflict on a row or, without a key, on a search.
    pub fn record_conflict(&self, table: TableId, key: Option<&[u8]>) {
        self.conflicts.add((table, key.map(|key| key[..key.len().min(keys::BYTES_MAX)].into())), 1);
    }

    /// Records the error of a commit if it is a conflict.
    pub(crate) fn record_error(&self, error: &StoreError) {
        if let StoreError::Conflict { table, key } = error {
            self.record_conflict(*table, key.as_deref());
        }
    }
}
