//! A snapshot of a node's counters. Series values are computed from two snapshots.

use std::collections::HashMap;

use mnemon_platform::system;
use mnemon_store::TableId;

use super::histogram::Histogram;
use super::machine::Machine;
use crate::monitored_node::{Counts, DiscStatistics, Load, MonitoredNode};

/// The size of a table on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TableSize {
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) rows: u64,
}

/// Running totals of the rows that have expired or been evicted since the start, including rows of dropped
/// tables. A sum over the existing tables would decrease whenever a table is dropped.
#[derive(Debug, Default)]
pub(super) struct Removed {
    /// Expired and evicted rows of each table that has any.
    known: HashMap<TableId, (u64, u64)>,
    expired: u64,
    evicted: u64,
}

/// The latency statistics of one command family since the node started.
#[derive(Clone, Debug)]
pub(super) struct Family {
    pub(super) durations: Histogram,
    pub(super) seconds: f64,
}

/// A snapshot of the node. Counters are cumulative since its start.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    pub(super) monotonic_ms: u64,
    pub(super) counts: Option<Counts>,
    pub(super) latencies: Histogram,
    pub(super) families: HashMap<&'static str, Family>,
    pub(super) snapshots: usize,
    pub(super) unreachable: usize,
    pub(super) disc: Option<DiscStatistics>,
    pub(super) syncs: Histogram,
    pub(super) load: Load,
    pub(super) replication: Option<crate::api::Replication>,
    pub(super) commits: u64,
    pub(super) conflicts: u64,
    pub(super) rows: u64,
    pub(super) bytes: u64,
    pub(super) expired: u64,
    pub(super) evicted: u64,
    pub(super) processor_seconds: Option<f64>,
    pub(super) cpu_wait_seconds: Option<f64>,
    pub(super) resident_bytes: Option<u64>,
    pub(super) descriptors: Option<usize>,
    pub(super) machine: Machine,
}

impl Sample {
    /// Samples the node and every table. O(tables × shards + processes + descriptors).
    pub(super) fn read(node: &dyn MonitoredNode, removed: &mut Removed) -> (Self, Vec<TableSize>) {
        let catalog = node.catalog();
        let mut tables = Vec::new();
        let mut known = HashMap::new();
        for table in catalog.directory().tables_here() {
            let (id, info) = (table.id(), table.recent_info());
            if info.expired > 0 || info.evicted > 0 {
                let before = removed.known.get(&id).copied().unwrap_or_default();
                removed.expired += info.expired.saturating_sub(before.0);
                removed.evicted += info.evicted.saturating_sub(before.1);
                known.insert(id, (info.expired, info.evicted));
            }
            let (bytes, rows) = (info.memory_bytes as u64, info.size as u64);
            tables.push(TableSize { name: table.name(), bytes, rows });
        }
        removed.known = known;
        let (mut counts, mut disc) = (node.counts(), node.disc());
        // Move the latency buckets out of `counts`, because the sample also stores them as histograms.
        let latencies = counts.as_mut().map(|counts| std::mem::take(&mut counts.latencies));
        let syncs = disc.as_mut().map(|disc| (std::mem::take(&mut disc.sync_buckets), disc.syncs));
        let families = latencies.iter().flatten().map(|of| {
            let durations = Histogram::merge_families(std::slice::from_ref(of));
            (of.family, Family { durations, seconds: of.sum_seconds })
        });
        let sample = Self {
            families: families.collect(),
            snapshots: catalog.open_snapshots(),
            unreachable: node.nodes().iter().filter(|of| of.state != "up").count(),
            monotonic_ms: catalog.monotonic_ms(),
            latencies: Histogram::merge_families(&latencies.unwrap_or_default()),
            syncs: syncs.map(|(buckets, all)| Histogram::new(buckets, all)).unwrap_or_default(),
            machine: Machine::read(disc.as_ref().map(|disc| disc.directory.as_str())),
            counts,
            disc,
            load: node.load(),
            replication: node.replication(),
            commits: catalog.commits(),
            conflicts: catalog.conflicts(),
            rows: tables.iter().map(|table| table.rows).sum(),
            bytes: tables.iter().map(|table| table.bytes).sum(),
            expired: removed.expired,
            evicted: removed.evicted,
            processor_seconds: system::cpu_seconds(),
            cpu_wait_seconds: system::cpu_wait_seconds(),
            resident_bytes: system::resident_bytes(),
            descriptors: system::open_files(),
        };
        (sample, tables)
    }
}
