//! Histograms of command latency by table.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

/// The upper bounds of the buckets, in microseconds.
pub const LATENCY_BOUNDS_US: [u64; 9] = [10, 100, 500, 2_000, 10_000, 50_000, 200_000, 1_000_000, 5_000_000];
/// Further tables share the name [`OTHER`].
const TABLES_MAX: usize = 200;
const OTHER: &str = "(other)";

/// The latencies of one table.
#[derive(Clone, Debug, Default)]
pub struct TableLatency {
    /// The commands in each bucket, and finally those that took longer.
    pub counts: [u64; LATENCY_BOUNDS_US.len() + 1],
    /// Their total duration.
    pub sum: Duration,
}

/// For each table, the latencies of its reads and of its writes.
#[derive(Debug, Default)]
pub struct TableLatencies(Mutex<BTreeMap<String, [TableLatency; 2]>>);

impl TableLatencies {
    /// Records a sample that represents `weight` commands.
    pub fn record(&self, table: String, is_write: bool, took: Duration, weight: u8) {
        let mut tables = self.0.lock();
        let fits = tables.len() < TABLES_MAX || tables.contains_key(&table);
        let latency = &mut tables.entry(if fits { table } else { OTHER.to_owned() }).or_default()
            [usize::from(is_write)];
        latency.counts[LATENCY_BOUNDS_US.partition_point(|us| Duration::from_micros(*us) < took)] +=
            u64::from(weight);
        latency.sum += took * u32::from(weight);
    }

    /// The totals since the node started. Forgets the tables for which `exists` is false.
    pub fn totals(&self, exists: impl Fn(&str) -> bool) -> BTreeMap<String, [TableLatency; 2]> {
        let mut totals = self.0.lock().clone();
        for (dropped, _) in totals.extract_if(.., |table, _| table != OTHER && !exists(table)) {
            self.0.lock().remove(&dropped);
        }
        totals
    }
}
