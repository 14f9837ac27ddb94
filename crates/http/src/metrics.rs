//! `/metrics`: the names, units, descriptions and sources of all metrics.
//!
//! Invariants: label cardinality is bounded (command families, limits, checks, and the first
//! [`TABLE_LABELS_MAX`] tables, with the remaining tables summed). A counter never decreases while the node
//! runs.

mod cluster;
mod data_directory;
mod servers;
mod table_latency;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use mnemon_backup::Backups;
use mnemon_platform::system;
use mnemon_table::{Catalog, Table, TableError, TableInfo};

use crate::access::TableRights;
use crate::api::Severity;
use crate::exposition::{Exposition, Kind};
use crate::history::Machine;
use crate::monitored_node::{Check, Counts, Latency, MonitoredNode};
use crate::servers::Measured;

/// The maximum number of tables that get their own `table` label. The oldest tables are chosen, so that
/// labels are stable unless a table is dropped. All other tables are summed under `(other)`, which is not a
/// valid table name.
pub const TABLE_LABELS_MAX: usize = 1_000;

const OTHER: &str = "(other)";

/// The HTTP server's own counters.
#[derive(Debug, Default)]
pub(crate) struct HttpStats {
    ok: AtomicU64,
    refused: AtomicU64,
    failed: AtomicU64,
    /// Connections rejected at the connection limit.
    pub(crate) rejected: AtomicU64,
}

impl HttpStats {
    /// Counts a response.
    pub(crate) fn count(&self, status: u16) {
        let counter = match status {
            ..400 => &self.ok,
            400..500 => &self.refused,
            _ => &self.failed,
        };
        counter.fetch_add(1, Relaxed);
    }
}

/// All metrics as text. Omits tables that the caller may not read. O(tables × shards).
pub(crate) fn expose(
    node: &dyn MonitoredNode,
    http: &HttpStats,
    servers: &[Measured],
    rights: TableRights<'_>,
) -> String {
    let mut text = Exposition::default();
    write_node_metrics(node, &mut text);
    write_check_metrics(&node.checks(), &mut text);
    write_alarm_metrics(node, rights, &mut text);
    cluster::write_cluster_metrics(node, &mut text);
    table_latency::write_table_latencies(node.catalog(), rights, &mut text);
    write_commit_metrics(node, &mut text);
    let tables = node.catalog().directory().tables_here();
    let readable = Vec::from_iter(tables.iter().filter(|table| rights.reads(&table.name())).cloned());
    write_table_metrics(&readable, &mut text);
    write_damage_metrics(node.catalog(), rights, &mut text);
    let help = "Running or queued table changes: index builds, transforms, and moves between RAM and disk.";
    // Every node lists all jobs, but counts only its own.
    let changes = node.catalog().admin().changes();
    let own =
        changes.iter().filter(|change| change.job.is_none() || change.node.as_deref() == Some(node.name()));
    text.single("mnemon_table_changes", Kind::Gauge, help, own.count());
    if let Some(facts) = node.disc() {
        data_directory::write_disc_metrics(&facts, &mut text);
    }
    if let Some(counts) = node.counts() {
        write_resp_metrics(&counts, &mut text);
        write_latency_metrics(&counts.latencies, &mut text);
    }
    if let Some(backups) = node.backups() {
        write_backup_metrics(backups, &mut text);
    }
    servers::write_server_metrics(servers, &mut text);
    write_http_metrics(http, &mut text);
    write_limit_metrics(node, &mut text);
    write_process_metrics(node, &mut text);
    text.into_text()
}

fn write_node_metrics(node: &dyn MonitoredNode, text: &mut Exposition) {
    let labels = [("node", node.name()), ("version", node.version())];
    text.metric("mnemon_build_info", Kind::Gauge, "Always 1; the labels name the node and its version.")
        .sample("", &labels, 1);
    let uptime_s = node.catalog().monotonic_ms().saturating_sub(node.started_ms()) as f64 / 1e3;
    text.single("mnemon_uptime_seconds", Kind::Gauge, "Time since the node started.", uptime_s);
    let clock = node.catalog().clock_status();
    let help = "How far the system clock is ahead of the node's time.";
    text.single("mnemon_clock_ahead_seconds", Kind::Gauge, help, clock.ahead_ms as f64 / 1e3);
    let help = "Times the node's clock was stepped to match the system clock.";
    text.single("mnemon_clock_steps_total", Kind::Counter, help, clock.steps);
}

fn write_check_metrics(checks: &[Check], text: &mut Exposition) {
    let mut metric =
        text.metric("mnemon_check_ok", Kind::Gauge, "1 if the /readyz check passes, otherwise 0.");
    for check in checks {
        metric.sample("", &[("check", check.name)], u8::from(check.failure.is_none()));
    }
}

/// Reports only this node's alarms. Other nodes export their own.
fn write_alarm_metrics(node: &dyn MonitoredNode, rights: TableRights<'_>, text: &mut Exposition) {
    let alarms = node.alarm_log().map(|log| log.raised(node)).unwrap_or_default();
    let help = "Active alarms of this node: 1 is a warning, 2 is critical.";
    let mut metric = text.metric("mnemon_alarm", Kind::Gauge, help);
    let is_hidden = |subject: &str| {
        !rights.reads(subject) && !matches!(node.catalog().get(subject), Err(TableError::NoTable(_)))
    };
    for alarm in alarms.iter().filter(|alarm| alarm.subject.is_empty() || !is_hidden(&alarm.subject)) {
        let value = if alarm.severity == Severity::Critical { 2 } else { 1 };
        metric.sample("", &[("alarm", &alarm.name), ("subject", &alarm.subject)], value);
    }
}

fn write_commit_metrics(node: &dyn MonitoredNode, text: &mut Exposition) {
    let catalog = node.catalog();
    text.single(
        "mnemon_commits_total",
        Kind::Counter,
        "Commits, including expiry and eviction.",
        catalog.commits(),
    );
    text.single(
        "mnemon_transaction_conflicts_total",
        Kind::Counter,
        "Attempts that were repeated after a conflict or a move.",
        catalog.conflicts(),
    );
    let open = catalog.open_snapshots();
    text.single("mnemon_snapshots_open", Kind::Gauge, "Open snapshots.", open);
}

/// A per-table metric: its name, type, help text and the function that reads its value.
type PerTable = (&'static str, Kind, &'static str, fn(&TableInfo) -> u64);

const PER_TABLE: [PerTable; 6] = [
    ("mnemon_table_rows", Kind::Gauge, "Rows, including expired rows not yet deleted.", |info| {
        info.size as u64
    }),
    ("mnemon_table_bytes", Kind::Gauge, "Size of the rows in bytes.", |info| info.memory_bytes as u64),
    ("mnemon_table_expiring_rows", Kind::Gauge, "Rows that have a time to live.", |info| {
        info.expiring as u64
    }),
    ("mnemon_table_subscribers", Kind::Gauge, "Live subscriptions.", |info| info.subscribers as u64),
    ("mnemon_table_expired_total", Kind::Counter, "Rows deleted because they expired.", |info| info.expired),
    (
        "mnemon_table_evicted_total",
        Kind::Counter,
        "Rows evicted to keep the table within its size limits.",
        |info| info.evicted,
    ),
];

fn write_table_metrics(tables: &[Arc<Table>], text: &mut Exposition) {
    let help = "Tables, including numbered databases in use.";
    text.single("mnemon_tables", Kind::Gauge, help, tables.len());
    let mut oldest_first: Vec<&Arc<Table>> = tables.iter().collect();
    oldest_first.sort_by_key(|table| table.id());
    let rows: Vec<(String, TableInfo)> =
        oldest_first.iter().map(|table| (table.name(), table.recent_info())).collect();
    let (labelled, others) = rows.split_at(rows.len().min(TABLE_LABELS_MAX));
    for (name, kind, help, value) in PER_TABLE {
        let mut metric = text.metric(name, kind, help);
        for (table, info) in labelled {
            metric.sample("", &[("table", table)], value(info));
        }
        if !others.is_empty() {
            let sum: u64 = others.iter().map(|(_, info)| value(info)).sum();
            metric.sample("", &[("table", OTHER)], sum);
        }
    }
}

/// Writes the counts of unreadable data, and one sample per damaged table, up to the label limit.
fn write_damage_metrics(catalog: &Catalog, rights: TableRights<'_>, text: &mut Exposition) {
    let help = "Records that searches have left out because the program's Rust type cannot decode them.";
    text.single("mnemon_records_skipped_total", Kind::Counter, help, catalog.type_faults().skipped_records());
    let damaged = catalog.damaged();
    let help = "Tables that are unavailable because of a damaged file.";
    text.single("mnemon_tables_damaged", Kind::Gauge, help, damaged.len());
    let help = "Always 1; the label names a table that is unavailable because of a damaged file.";
    let mut metric = text.metric("mnemon_table_damaged", Kind::Gauge, help);
    for of in damaged.iter().filter(|of| rights.reads(&of.table)).take(TABLE_LABELS_MAX) {
        metric.sample("", &[("table", &of.table)], 1);
    }
}

fn write_resp_metrics(counts: &Counts, text: &mut Exposition) {
    let commands = counts.commands;
    text.single(
        "mnemon_resp_commands_total",
        Kind::Counter,
        "Commands received from Redis clients.",
        commands,
    );
    text.single("mnemon_resp_errors_total", Kind::Counter, "Error replies to Redis clients.", counts.errors);
    let help = "Runs of scripts, including repeated ones.";
    text.single("mnemon_script_runs_total", Kind::Counter, help, counts.script_runs);
    text.single("mnemon_keyspace_hits_total", Kind::Counter, "Key lookups that found the key.", counts.hits);
    let help = "Key lookups that did not find the key.";
    text.single("mnemon_keyspace_misses_total", Kind::Counter, help, counts.misses);
    text.single("mnemon_resp_clients", Kind::Gauge, "Connected Redis clients.", counts.connected);
    let accepted = counts.accepted;
    text.single("mnemon_resp_connections_total", Kind::Counter, "Connections accepted.", accepted);
    text.single(
        "mnemon_resp_received_bytes_total",
        Kind::Counter,
        "Bytes read from clients.",
        counts.bytes_in,
    );
    text.single("mnemon_resp_sent_bytes_total", Kind::Counter, "Bytes written to clients.", counts.bytes_out);
    let help = "Connections, requests and clients refused or disconnected by a limit.";
    let mut refused = text.metric("mnemon_resp_refused_total", Kind::Counter, help);
    for (limit, count) in &counts.refused {
        refused.sample("", &[("limit", limit)], count);
    }
}

fn write_latency_metrics(latencies: &[Latency], text: &mut Exposition) {
    let help =
        "Command latency, including waits. Fast commands are sampled 1 in 64 and weighted accordingly.";
    let mut metric = text.metric("mnemon_resp_command_duration_seconds", Kind::Histogram, help);
    for Latency { family, buckets, longer, sum_seconds } in latencies {
        metric.histogram(&[("family", family)], buckets, *longer, *sum_seconds);
    }
}

fn write_backup_metrics(backups: &Backups, text: &mut Exposition) {
    let statistics = backups.statistics();
    if let Some(newest_ms) = statistics.newest_ms {
        let help = "Time of the newest known backup, in seconds since the Unix epoch.";
        text.single("mnemon_backup_last_timestamp_seconds", Kind::Gauge, help, newest_ms as f64 / 1e3);
    }
    if let Some(age_ms) = backups.newest_age_ms() {
        let help = "Age of the newest known backup.";
        text.single("mnemon_backup_age_seconds", Kind::Gauge, help, age_ms as f64 / 1e3);
    }
    if let Some(last) = &statistics.last {
        let help = "Duration of the last backup.";
        let seconds = last.duration_ms as f64 / 1e3;
        text.single("mnemon_backup_last_duration_seconds", Kind::Gauge, help, seconds);
        text.single(
            "mnemon_backup_last_bytes",
            Kind::Gauge,
            "Size of the last backup file in bytes.",
            last.bytes,
        );
        text.single("mnemon_backup_last_rows", Kind::Gauge, "Rows in the last backup.", last.rows);
    }
    text.single("mnemon_backups_total", Kind::Counter, "Backups taken since startup.", statistics.taken);
    let help = "Backups that failed since startup.";
    text.single("mnemon_backup_failures_total", Kind::Counter, help, statistics.failed);
    let help = "Backups restored since startup.";
    text.single("mnemon_restores_total", Kind::Counter, help, statistics.restored);
}

fn write_http_metrics(stats: &HttpStats, text: &mut Exposition) {
    let mut answers =
        text.metric("mnemon_http_requests_total", Kind::Counter, "HTTP requests by response status.");
    for (code, counter) in [("2xx", &stats.ok), ("4xx", &stats.refused), ("5xx", &stats.failed)] {
        answers.sample("", &[("code", code)], counter.load(Relaxed));
    }
    let rejected = stats.rejected.load(Relaxed);
    let help = "HTTP connections closed at the connection limit.";
    text.single("mnemon_http_rejected_total", Kind::Counter, help, rejected);
}

fn write_limit_metrics(node: &dyn MonitoredNode, text: &mut Exposition) {
    let help = "The setting max_memory, or 0 if the size of the rows is not limited.";
    text.single("mnemon_max_memory_bytes", Kind::Gauge, help, node.max_memory().unwrap_or(0));
    if let Some(bytes) = system::memory_limit() {
        text.single("mnemon_memory_limit_bytes", Kind::Gauge, "Memory of the machine or the cgroup.", bytes);
    }
    if let Some((used, all)) = node.disc().and_then(|disc| Machine::read(Some(&disc.directory)).disc) {
        text.single(
            "mnemon_disc_free_bytes",
            Kind::Gauge,
            "Free space on the data directory's disk.",
            all - used,
        );
        text.single("mnemon_disc_size_bytes", Kind::Gauge, "Size of the data directory's disk.", all);
    }
}

fn write_process_metrics(node: &dyn MonitoredNode, text: &mut Exposition) {
    if let Some(count) = node.allocations() {
        text.single("mnemon_allocations_total", Kind::Counter, "Heap allocations of the process.", count);
    }
    if let Some(seconds) = system::cpu_wait_seconds() {
        let help = "Time that the threads of the process were ready to run but had no CPU.";
        text.single("mnemon_cpu_wait_seconds_total", Kind::Counter, help, seconds);
    }
    if let Some(seconds) = system::cpu_seconds() {
        text.single("process_cpu_seconds_total", Kind::Counter, "CPU time of the process.", seconds);
    }
    if let Some(bytes) = system::resident_bytes() {
        text.single("process_resident_memory_bytes", Kind::Gauge, "Resident memory of the process.", bytes);
    }
    if let Some(open) = system::open_files() {
        text.single("process_open_fds", Kind::Gauge, "File descriptors in use.", open);
    }
    if let Some(most) = system::max_files() {
        text.single("process_max_fds", Kind::Gauge, "Maximum number of file descriptors.", most);
    }
}
