//! The series that every node has: their names, units, descriptions and computation.

mod breakdown;

use super::histogram::Histogram;
use super::sample::Sample;
use breakdown::{BY_FAMILY, BY_LIMIT};

/// How a value is computed from samples. A function returns `None` if the node lacks the measurement.
pub(super) enum Measure {
    /// A gauge.
    Level(fn(&Sample) -> Option<f64>),
    /// The increase of a counter per second.
    Rate(fn(&Sample) -> Option<f64>),
    /// A percentage of the events since the previous sample. The function returns the part and the total.
    Share(fn(&Sample) -> Option<(f64, f64)>),
    /// The percentage of a resource in use. The function returns the used amount and the total.
    Used(fn(&Sample) -> Option<(f64, f64)>),
    /// A quantile of the durations since the previous sample.
    Quantile(f64, fn(&Sample) -> Option<&Histogram>),
}

/// A series.
pub(super) struct Series {
    pub(super) name: &'static str,
    pub(super) group: &'static str,
    pub(super) unit: &'static str,
    pub(super) help: &'static str,
    pub(super) measure: Measure,
}

impl Series {
    /// The current value, or NaN if there is none. `before` is the previous sample, which most measures need.
    pub(super) fn value(&self, now: &Sample, before: Option<&Sample>) -> f32 {
        let value = match self.measure {
            Measure::Level(read) => read(now),
            Measure::Used(read) => read(now).and_then(|(part, all)| percent(part, all)),
            Measure::Rate(read) => before.and_then(|before| {
                let passed_ms = now.monotonic_ms.checked_sub(before.monotonic_ms).filter(|ms| *ms > 0)?;
                let more = read(now)? - read(before)?;
                // A decrease means that the counter was reset.
                (more >= 0.0).then(|| more * 1e3 / passed_ms as f64)
            }),
            Measure::Share(read) => before.and_then(|before| {
                let ((part, all), (part_before, all_before)) = (read(now)?, read(before)?);
                percent(part - part_before, all - all_before)
            }),
            Measure::Quantile(share, read) => {
                before.and_then(|before| read(now)?.quantile_since(read(before)?, share))
            }
        };
        value.map_or(f32::NAN, |value| value as f32)
    }

    /// Whether downsampling takes the maximum instead of the mean. A mean of percentiles is meaningless.
    pub(super) fn downsamples_by_max(&self) -> bool {
        matches!(self.measure, Measure::Quantile(..))
    }
}

fn percent(part: f64, all: f64) -> Option<f64> {
    (part >= 0.0 && all > 0.0).then(|| (part * 100.0 / all).min(100.0))
}

const COMMANDS: &str = "Commands";
const TABLES: &str = "Tables";
const LOG: &str = "Log";
const NODE: &str = "Node";
const MACHINE: &str = "Machine";

pub(super) const COUNT: &str = "count";
pub(super) const BYTES: &str = "bytes";
const PER_SECOND: &str = "per second";
const BYTES_PER_SECOND: &str = "bytes per second";
const SECONDS: &str = "seconds";
const PERCENT: &str = "percent";

/// The number of series per node, excluding per-table series.
pub(super) const NODE_SERIES: usize = TOTALS.len() + BY_FAMILY.len() + BY_LIMIT.len();

/// All series in display order. Names must never change, because files from older versions contain them.
pub(super) fn all() -> impl Iterator<Item = &'static Series> {
    TOTALS.iter().chain(BY_FAMILY).chain(BY_LIMIT)
}

const TOTALS: &[Series] = &[
    series(
        "commands",
        COMMANDS,
        PER_SECOND,
        "Commands received from Redis clients.",
        Measure::Rate(|of| Some(of.counts.as_ref()?.commands as f64)),
    ),
    series(
        "latency_p50",
        COMMANDS,
        SECONDS,
        "Median command latency.",
        Measure::Quantile(0.5, |of| Some(&of.latencies)),
    ),
    series(
        "latency_p99",
        COMMANDS,
        SECONDS,
        "99th percentile command latency.",
        Measure::Quantile(0.99, |of| Some(&of.latencies)),
    ),
    series(
        "latency_p99.9",
        COMMANDS,
        SECONDS,
        "99.9th percentile command latency.",
        Measure::Quantile(0.999, |of| Some(&of.latencies)),
    ),
    series(
        "errors",
        COMMANDS,
        PER_SECOND,
        "Error replies to Redis clients.",
        Measure::Rate(|of| Some(of.counts.as_ref()?.errors as f64)),
    ),
    series(
        "hit_rate",
        COMMANDS,
        PERCENT,
        "Key lookups that found the key.",
        Measure::Share(|of| {
            let counts = of.counts.as_ref()?;
            Some((counts.hits as f64, (counts.hits + counts.misses) as f64))
        }),
    ),
    series(
        "hits",
        COMMANDS,
        PER_SECOND,
        "Key lookups that found the key.",
        Measure::Rate(|of| Some(of.counts.as_ref()?.hits as f64)),
    ),
    series(
        "misses",
        COMMANDS,
        PER_SECOND,
        "Key lookups that did not find the key.",
        Measure::Rate(|of| Some(of.counts.as_ref()?.misses as f64)),
    ),
    series(
        "clients",
        COMMANDS,
        COUNT,
        "Connected Redis clients.",
        Measure::Level(|of| Some(of.counts.as_ref()?.connected as f64)),
    ),
    series(
        "connections",
        COMMANDS,
        PER_SECOND,
        "Connections accepted from Redis clients.",
        Measure::Rate(|of| Some(of.counts.as_ref()?.accepted as f64)),
    ),
    series(
        "refused",
        COMMANDS,
        PER_SECOND,
        "Connections, requests and clients refused or disconnected by a limit.",
        Measure::Rate(|of| Some(of.counts.as_ref()?.refused.iter().map(|(_, count)| *count as f64).sum())),
    ),
    series(
        "received_bytes",
        COMMANDS,
        BYTES_PER_SECOND,
        "Bytes read from Redis clients.",
        Measure::Rate(|of| Some(of.counts.as_ref()?.bytes_in as f64)),
    ),
    series(
        "sent_bytes",
        COMMANDS,
        BYTES_PER_SECOND,
        "Bytes written to Redis clients.",
        Measure::Rate(|of| Some(of.counts.as_ref()?.bytes_out as f64)),
    ),
    series(
        "commits",
        TABLES,
        PER_SECOND,
        "Commits, including expiry and eviction.",
        Measure::Rate(|of| Some(of.commits as f64)),
    ),
    series(
        "conflicts",
        TABLES,
        PER_SECOND,
        "Attempts that were repeated after a conflict or a move.",
        Measure::Rate(|of| Some(of.conflicts as f64)),
    ),
    series("rows", TABLES, COUNT, "Rows in all tables.", Measure::Level(|of| Some(of.rows as f64))),
    series(
        "bytes",
        TABLES,
        BYTES,
        "Memory used by the rows of all tables.",
        Measure::Level(|of| Some(of.bytes as f64)),
    ),
    series(
        "snapshots",
        TABLES,
        COUNT,
        "Open snapshots, which keep old rows in memory.",
        Measure::Level(|of| Some(of.snapshots as f64)),
    ),
    series(
        "expired",
        TABLES,
        PER_SECOND,
        "Rows deleted because they expired.",
        Measure::Rate(|of| Some(of.expired as f64)),
    ),
    series(
        "evicted",
        TABLES,
        PER_SECOND,
        "Rows evicted to keep tables within their size limits.",
        Measure::Rate(|of| Some(of.evicted as f64)),
    ),
    series(
        "log_bytes",
        LOG,
        BYTES,
        "Size of the log on disk.",
        Measure::Level(|of| Some(of.disc.as_ref()?.log_bytes as f64)),
    ),
    series(
        "log_written_bytes",
        LOG,
        BYTES_PER_SECOND,
        "Bytes written to the log.",
        Measure::Rate(|of| Some(of.disc.as_ref()?.log_written_bytes as f64)),
    ),
    series(
        "log_waiting_bytes",
        LOG,
        BYTES,
        "Bytes waiting to be written to the log.",
        Measure::Level(|of| Some(of.disc.as_ref()?.waiting_bytes as f64)),
    ),
    series(
        "log_entries",
        LOG,
        PER_SECOND,
        "Entries written to the log.",
        Measure::Rate(|of| Some(of.disc.as_ref()?.log_entries as f64)),
    ),
    series("syncs", LOG, PER_SECOND, "Log syncs.", Measure::Rate(|of| Some(of.disc.as_ref()?.syncs as f64))),
    series(
        "sync_p50",
        LOG,
        SECONDS,
        "Median log sync latency.",
        Measure::Quantile(0.5, |of| Some(&of.syncs)),
    ),
    series(
        "sync_p99",
        LOG,
        SECONDS,
        "99th percentile log sync latency.",
        Measure::Quantile(0.99, |of| Some(&of.syncs)),
    ),
    series(
        "sync_p99.9",
        LOG,
        SECONDS,
        "99.9th percentile log sync latency.",
        Measure::Quantile(0.999, |of| Some(&of.syncs)),
    ),
    series(
        "checkpoint_duration",
        LOG,
        SECONDS,
        "Duration of the last checkpoint.",
        Measure::Level(|of| Some(of.disc.as_ref()?.last_checkpoint?.took_seconds)),
    ),
    series(
        "checkpoint_written_bytes",
        LOG,
        BYTES,
        "Bytes written by the last checkpoint.",
        Measure::Level(|of| Some(of.disc.as_ref()?.last_checkpoint?.bytes as f64)),
    ),
    series(
        "nodes_unreachable",
        NODE,
        COUNT,
        "Members of the cluster that this node cannot reach.",
        Measure::Level(|of| Some(of.unreachable as f64)),
    ),
    series(
        "replication_lag",
        NODE,
        COUNT,
        "Replication lag: log entries that this node has yet to apply or, where it is the leader, that the slowest reachable replica has yet to receive.",
        Measure::Level(|of| of.load.replication_lag.map(|lag| lag as f64)),
    ),
    series(
        "leaders",
        NODE,
        COUNT,
        "Replication groups that this node leads.",
        Measure::Level(|of| Some(of.replication.as_ref()?.leaders as f64)),
    ),
    series(
        "elections",
        NODE,
        PER_SECOND,
        "Elections that this node has won.",
        Measure::Rate(|of| Some(of.replication.as_ref()?.elections_won as f64)),
    ),
    series(
        "forwarded",
        NODE,
        PER_SECOND,
        "Requests forwarded to other nodes.",
        Measure::Rate(|of| Some(of.replication.as_ref()?.forwarded as f64)),
    ),
    series(
        "jobs",
        NODE,
        PER_SECOND,
        "Jobs submitted to the cluster.",
        Measure::Rate(|of| Some(of.replication.as_ref()?.jobs_submitted as f64)),
    ),
    series(
        "processes",
        NODE,
        COUNT,
        "Processes on the node, including one per client.",
        Measure::Level(|of| Some(of.load.processes as f64)),
    ),
    series(
        "waiting_messages",
        NODE,
        COUNT,
        "Messages queued in all mailboxes.",
        Measure::Level(|of| Some(of.load.waiting_messages as f64)),
    ),
    series(
        "longest_mailbox",
        NODE,
        COUNT,
        "Messages queued in the fullest mailbox.",
        Measure::Level(|of| Some(of.load.longest_mailbox as f64)),
    ),
    series(
        "memory",
        NODE,
        BYTES,
        "Resident memory of the node.",
        Measure::Level(|of| Some(of.resident_bytes? as f64)),
    ),
    series(
        "cpu",
        NODE,
        PERCENT,
        "CPU usage of the node; 100 % is one core.",
        Measure::Rate(|of| Some(of.processor_seconds? * 100.0)),
    ),
    series(
        "cpu_wait",
        NODE,
        PERCENT,
        "Time that the node's threads waited for a CPU; 100 % is one thread that always waits.",
        Measure::Rate(|of| Some(of.cpu_wait_seconds? * 100.0)),
    ),
    series(
        "descriptors",
        NODE,
        COUNT,
        "Open file descriptors of the node.",
        Measure::Level(|of| Some(of.descriptors? as f64)),
    ),
    series(
        "machine_cpu",
        MACHINE,
        PERCENT,
        "CPU usage of the machine; 100 % is all cores.",
        Measure::Share(|of| of.machine.processors),
    ),
    series(
        "machine_memory",
        MACHINE,
        PERCENT,
        "Memory in use on the machine.",
        Measure::Used(|of| of.machine.memory),
    ),
    series(
        "machine_memory_free",
        MACHINE,
        BYTES,
        "Memory available on the machine.",
        Measure::Level(|of| of.machine.memory.map(|(used, all)| all - used)),
    ),
    series(
        "machine_disc",
        MACHINE,
        PERCENT,
        "Used space on the data directory's disk.",
        Measure::Used(|of| of.machine.disc),
    ),
    series(
        "machine_disc_free",
        MACHINE,
        BYTES,
        "Free space on the data directory's disk.",
        Measure::Level(|of| of.machine.disc.map(|(used, all)| all - used)),
    ),
];

const fn series(
    name: &'static str,
    group: &'static str,
    unit: &'static str,
    help: &'static str,
    measure: Measure,
) -> Series {
    Series { name, group, unit, help, measure }
}
