//! Measurements that help an operator find out why requests are slow. Front ends record them, and the HTTP API reads
//! them.
//!
//! Invariant: each has a fixed memory limit, whatever the clients send.

mod frequent;
mod keys;
mod latency;
mod trace;

use mnemon_store::{StoreError, TableId};

use frequent::Frequent;
pub use keys::{BigKeys, KeyReport, key_text};
pub use latency::{LATENCY_BOUNDS_US, TableLatencies, TableLatency};
pub use trace::{TraceEvent, TraceFilter, Tracer};

/// The measurements of one node.
#[derive(Debug, Default)]
pub struct Diagnostics {
    /// The live traces.
    pub tracer: Tracer,
    /// The sampled commands on each table.
    pub latencies: TableLatencies,
    hot_keys: Frequent<(String, String)>,
    conflicts: Frequent<(TableId, Option<Box<[u8]>>)>,
}

impl Diagnostics {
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
