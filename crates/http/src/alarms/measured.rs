//! Measurements for alarms: resource usage, latencies and queue lengths.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;

use mnemon_otp::ProcessTree;
use mnemon_platform::system;

use super::forecast::{self, Trend};
use super::limits::{AlarmLimit, AlarmLimits};
use crate::api::{Alarm, Severity};
use crate::history::Machine;
use crate::monitored_node::{Load, MonitoredNode};

/// The interval between measurements. A measurement visits every process and file descriptor, so it runs less
/// often than the other alarm checks.
const MEASURE_EVERY_MS: u64 = 10_000;
/// Hysteresis: the fraction of its threshold that a value must fall below to end the alarm.
const HYSTERESIS_FACTOR: f64 = 0.95;
/// The minimum share of the machine's CPU usage that this process must cause for a CPU alarm.
const MIN_OWN_CPU_SHARE: f64 = 0.25;
/// Linux counts CPU time in hundredths of a second.
const TICKS_PER_SECOND: f64 = 100.0;
/// A disk with this many free bytes is not considered full, regardless of the percentage.
const AMPLE_FREE_BYTES: f64 = 20e9;
const HOUR_MS: f64 = 3_600_000.0;
const DAY_MS: f64 = 24.0 * HOUR_MS;

/// The conditions from the latest measurement.
#[derive(Default)]
pub(super) struct Measured {
    before: Option<Totals>,
    alarms: Vec<Alarm>,
    /// The disk, the memory of the process, and the memory of the rows.
    trends: [Trend; 3],
}

/// A snapshot of cumulative counters.
#[derive(Clone, Copy, Default)]
struct Totals {
    clock_ms: u64,
    /// The machine's busy CPU time and total CPU time.
    processors: Option<(f64, f64)>,
    /// The CPU time of this process.
    own_seconds: f64,
    syncs: u64,
    sync_seconds: f64,
    refused: u64,
    /// Clients rejected at the connection limit, or disconnected because too many replies were queued for
    /// them.
    shed: u64,
    evicted: u64,
}

/// A measured value to compare with its thresholds.
struct Reading {
    name: &'static str,
    subject: String,
    value: f64,
    text: String,
    cure: &'static str,
    /// Overrides the thresholds configured for `name`.
    limit: Option<AlarmLimit>,
}

impl Measured {
    /// Returns the current conditions, and measures them again if a measurement is due.
    pub(super) fn alarms(&mut self, node: &dyn MonitoredNode, limits: &AlarmLimits) -> Vec<Alarm> {
        let clock_ms = node.catalog().monotonic_ms();
        let is_due =
            self.before.is_none_or(|before| clock_ms.saturating_sub(before.clock_ms) >= MEASURE_EVERY_MS);
        if is_due {
            let machine = Machine::read(node.disc().map(|disc| disc.directory).as_deref());
            let now = Totals::read(node, limits, clock_ms, &machine);
            let mut readings = levels(node, limits);
            let was_full = self.alarms.iter().any(|alarm| alarm.name == "disc_full");
            readings.extend(machine.disc.and_then(|disc| disc_usage_reading(disc, was_full, limits)));
            readings.extend(self.before.iter().flat_map(|before| now.since(before)));
            readings.extend(self.forecasts(node, clock_ms, &machine));
            self.before = Some(now);
            self.apply_thresholds(readings, limits);
            self.alarms.extend(failed_backup(node));
        }
        self.alarms.clone()
    }

    fn forecasts(&mut self, node: &dyn MonitoredNode, clock_ms: u64, machine: &Machine) -> Vec<Reading> {
        let bytes = |(used, total): (u64, u64)| (used as f64, total as f64);
        let held = machine.memory.and(system::resident_bytes().zip(system::memory_limit())).map(bytes);
        let rows =
            node.max_memory().map(|limit| bytes((node.catalog().maintenance().unevictable_bytes(), limit)));
        let resources = [
            ("disc_filling", "", "the data directory's disk will be full", machine.disc),
            ("memory_filling", "", "the process will reach its memory limit", held),
            ("memory_filling", "rows", "the rows will reach max_memory", rows),
        ];
        let forecasts = resources.into_iter().zip(&mut self.trends).filter_map(
            |((name, subject, what, usage), trend)| {
                let value = trend.minutes_left(clock_ms, usage?)?;
                let text = format!("at the current rate, {what} in {}", forecast::describe(value));
                let cure = "Check the Tables page for a table that is growing. Delete data, or add capacity.";
                Some(Reading { name, subject: subject.to_owned(), value, text, cure, limit: None })
            },
        );
        forecasts.collect()
    }

    fn apply_thresholds(&mut self, readings: Vec<Reading>, limits: &AlarmLimits) {
        let before: BTreeMap<(String, String), Severity> = std::mem::take(&mut self.alarms)
            .into_iter()
            .map(|alarm| ((alarm.name, alarm.subject), alarm.severity))
            .collect();
        self.alarms = readings
            .into_iter()
            .filter_map(|of| {
                let raised = before.get(&(of.name.to_owned(), of.subject.clone())).copied();
                let limit = of.limit.unwrap_or_else(|| limits.of(of.name));
                let severity = severity(
                    of.value,
                    (limit.warning, limit.critical),
                    raised,
                    super::limits::is_falling(of.name),
                )?;
                let cure = of.cure.to_owned();
                Some(Alarm {
                    name: of.name.to_owned(),
                    subject: of.subject,
                    text: of.text,
                    cure,
                    severity,
                    ..Alarm::default()
                })
            })
            .collect();
    }
}

/// The severity of a value. A raised alarm keeps its severity until the value is clearly below the threshold.
/// `is_falling` means that lower values are worse.
fn severity(
    value: f64,
    (warning, critical): (Option<f64>, Option<f64>),
    raised: Option<Severity>,
    is_falling: bool,
) -> Option<Severity> {
    let is_at = |limit: Option<f64>, severity: Severity| {
        limit.is_some_and(|limit| {
            if is_falling {
                value <= limit
            } else if raised >= Some(severity) {
                value >= limit * HYSTERESIS_FACTOR
            } else {
                value >= limit
            }
        })
    };
    let is_critical = is_at(critical, Severity::Critical);
    (is_critical || is_at(warning, Severity::Warning)).then_some(if is_critical {
        Severity::Critical
    } else {
        Severity::Warning
    })
}

impl Totals {
    fn read(node: &dyn MonitoredNode, limits: &AlarmLimits, clock_ms: u64, machine: &Machine) -> Self {
        let disc = node.disc().unwrap_or_default();
        let refused = node.counts().unwrap_or_default().refused;
        let refused_at = |names: [&str; 2]| -> u64 {
            refused.iter().filter(|(limit, _)| names.contains(limit)).map(|(_, count)| count).sum()
        };
        // This sums over all tables, so skip it unless the alarm is enabled.
        let is_counted = !limits.of("evictions").is_off();
        let tables = if is_counted { node.catalog().directory().tables_here() } else { Vec::new() };
        Self {
            clock_ms,
            processors: machine.processors,
            own_seconds: system::cpu_seconds().unwrap_or_default(),
            syncs: disc.syncs,
            sync_seconds: disc.sync_seconds,
            refused: refused_at(["memory", "client_memory"]),
            shed: refused_at(["clients", "output"]),
            evicted: tables.iter().map(|table| table.recent_info().evicted).sum(),
        }
    }

    /// The readings derived from counter changes since `before`.
    fn since(&self, before: &Self) -> Vec<Reading> {
        let mut readings = Vec::new();
        let mut read = |name, value: f64, text, cure| {
            readings.push(Reading { name, subject: String::new(), value, text, cure, limit: None });
        };
        if let Some(((worked, all), (worked_before, all_before))) = self.processors.zip(before.processors)
            && all > all_before
            // Load from other programs does not raise an alarm for this node.
            && TICKS_PER_SECOND * (self.own_seconds - before.own_seconds) >= MIN_OWN_CPU_SHARE * (worked - worked_before)
        {
            let percent = 100.0 * (worked - worked_before) / (all - all_before);
            let text = format!("the machine's CPU usage is {percent:.0} %, which increases latency");
            read(
                "cpu",
                percent,
                text,
                "Find slow commands on the Performance page or with SLOWLOG GET. Optimise them or add nodes.",
            );
        }
        let syncs = self.syncs.saturating_sub(before.syncs);
        if syncs > 0 {
            let ms = 1e3 * (self.sync_seconds - before.sync_seconds) / syncs as f64;
            let text = format!("log syncs take {ms:.0} ms, which delays every write that waits for the disk");
            read(
                "slow_syncs",
                ms,
                text,
                "Check what else uses the disk, or move the data directory to a faster one.",
            );
        }
        let refused = self.refused.saturating_sub(before.refused);
        let text = format!("{refused} commands or clients were refused in 10 s because of a memory limit");
        read(
            "out_of_memory",
            refused as f64,
            text,
            "Delete unneeded data, or raise max_memory or max_client_memory.",
        );
        let shed = self.shed.saturating_sub(before.shed);
        read(
            "overload",
            shed as f64,
            format!(
                "{shed} clients were refused or disconnected in 10 s: too many connections or unread replies"
            ),
            "Check the Clients page. Pool connections, spread them over more nodes, or raise max_clients.",
        );
        let seconds = self.clock_ms.saturating_sub(before.clock_ms).max(1) as f64 / 1e3;
        let evicted = self.evicted.saturating_sub(before.evicted) as f64 / seconds;
        let text =
            format!("{evicted:.0} rows per second are evicted to keep tables within their size limits");
        read(
            "evictions",
            evicted,
            text,
            "If the evicted rows are still needed, raise the limits of these tables; T.INFO shows them.",
        );
        readings
    }
}

/// The readings of current resource usage.
fn levels(node: &dyn MonitoredNode, limits: &AlarmLimits) -> Vec<Reading> {
    let share = |(used, all): (f64, f64)| 100.0 * used / all.max(1.0);
    let mut readings = Vec::new();
    let mut read = |name, value: f64, text: String, cure| {
        readings.push(Reading { name, subject: String::new(), value, text, cure, limit: None });
    };
    let held = system::resident_bytes().zip(system::memory_limit());
    if let Some(percent) = held.map(|(held, most)| share((held as f64, most as f64))) {
        let text = format!(
            "the process uses {percent:.0} % of its memory limit; the operating system kills it at the limit"
        );
        read(
            "memory",
            percent,
            text,
            "Delete unneeded data, set max_memory below the available memory, or add memory.",
        );
    }
    let files = system::open_files().zip(system::max_files());
    if let Some(percent) = files.map(|(open, most)| share((open as f64, most as f64))) {
        let text = format!(
            "{percent:.0} % of the process's file descriptors are in use; at the limit, clients cannot connect"
        );
        read(
            "descriptors",
            percent,
            text,
            "Raise the limit (LimitNOFILE, ulimit -n), or find clients that do not close their connections.",
        );
    }
    let load = node.load();
    let text = format!("the node has {} processes", load.processes);
    read(
        "many_processes",
        load.processes as f64,
        text,
        "Run mnemon ctl tree to see what starts the processes and whether they exit.",
    );
    if let Some(lag) = load.replication_lag {
        let text =
            format!("a node is {lag} log entries behind in replication, so its reads are delayed or stale");
        read("replication", lag as f64, text, "Find the slow node and check its disk, CPU and network.");
    }
    if let Some(age_ms) = node.backups().and_then(|backups| backups.newest_age_ms()) {
        let hours = age_ms as f64 / HOUR_MS;
        let text = format!("the last backup is {hours:.0} hours old; later writes are not backed up");
        read(
            "backup_old",
            hours,
            text,
            "Run mnemon ctl status to see why no backup was taken. Take one with mnemon ctl backup create.",
        );
    }
    readings.extend(
        node.max_memory().map(|limit| row_memory(node.catalog().maintenance().unevictable_bytes(), limit)),
    );
    readings.extend(node.disc().map(|disc| log_length(disc.log_bytes, disc.extra_log_bytes)));
    readings.extend(queue(node, load, limits));
    readings.extend(certificates(node.certificates(), node.catalog().now_ms(), limits));
    readings
}

/// The size of all rows as a percentage of `limit`. A replica cannot refuse the writes that other nodes have
/// accepted, so the rows can exceed the limit although this node has refused nothing.
fn row_memory(bytes: u64, limit: u64) -> Reading {
    let value = 100.0 * bytes as f64 / limit as f64;
    Reading {
        name: "max_memory",
        subject: String::new(),
        value,
        text: format!(
            "rows use {value:.0} % of max_memory; above the limit, this node refuses commands that need \
             memory, but its replicas still apply writes from other nodes"
        ),
        cure: "Delete unneeded data, move replicas to other nodes, or raise max_memory.",
        limit: None,
    }
}

/// Does not count the `extra_bytes` that are normal for large tables.
fn log_length(bytes: u64, extra_bytes: u64) -> Reading {
    let (value, size) = (bytes.saturating_sub(extra_bytes) as f64 / f64::from(1 << 20), bytes >> 20);
    Reading {
        name: "log_long",
        subject: String::new(),
        value,
        text: format!(
            "the write-ahead log has grown to {size} MiB; it uses disk space and must be replayed after a crash"
        ),
        cure: "Check the Logs page for failed checkpoints. Restore or drop damaged tables, which prevent log truncation.",
        limit: None,
    }
}

/// The disk usage reading for `used` of `all` bytes. Returns `None` if there is ample free space and the
/// thresholds are the defaults.
fn disc_usage_reading((used, all): (f64, f64), was_full: bool, limits: &AlarmLimits) -> Option<Reading> {
    let room = if was_full { AMPLE_FREE_BYTES / HYSTERESIS_FACTOR } else { AMPLE_FREE_BYTES };
    if all - used >= room && !limits.is_set("disc_full") {
        return None;
    }
    let percent = 100.0 * used / all.max(1.0);
    Some(Reading {
        name: "disc_full",
        subject: String::new(),
        value: percent,
        text: format!("the data directory's disk is {percent:.0} % full; writes are refused when it is full"),
        cure: "Free disk space: delete old backups first, then use T.CLEAR or T.DROP. Or move the directory \
         to a larger disk.",
        limit: None,
    })
}

/// The reading for the longest mailbox. Searches for the mailbox's process only if the length is high enough
/// for an alarm.
fn queue(node: &dyn MonitoredNode, load: Load, limits: &AlarmLimits) -> Option<Reading> {
    let limit = limits.of("queue");
    let least = limit.warning.or(limit.critical)? * HYSTERESIS_FACTOR;
    if (load.longest_mailbox as f64) < least {
        return None;
    }
    let mut trees: Vec<ProcessTree> = node.processes();
    let mut longest: Option<(u64, String)> = None;
    while let Some(tree) = trees.pop() {
        let process = tree.process;
        if longest.as_ref().is_none_or(|(most, _)| process.mailbox > *most) {
            let name = process.name.or(process.child).unwrap_or_else(|| process.pid.to_string());
            longest = Some((process.mailbox, name));
        }
        trees.extend(tree.children);
    }
    let (waiting, subject) = longest?;
    let text = format!("{waiting} messages are queued for the process {subject}, which cannot keep up");
    let cure = "Inspect the process with mnemon ctl tree. Make its callers wait for replies, or spread the work over several processes.";
    Some(Reading { name: "queue", subject, value: waiting as f64, text, cure, limit: None })
}

fn certificates(
    all: Vec<(PathBuf, Range<u64>)>,
    now_ms: u64,
    limits: &AlarmLimits,
) -> impl Iterator<Item = Reading> {
    all.into_iter().map(move |(path, valid)| {
        let days = (valid.end as f64 - now_ms as f64) / DAY_MS;
        let when = if days < 0.0 { "has expired".to_owned() } else { format!("expires in {days:.0} days") };
        let subject = path.display().to_string();
        Reading {
            name: "certificate",
            value: days,
            text: format!(
                "the certificate {subject} {when}; clients that verify certificates reject an expired one"
            ),
            subject,
            cure: "Replace it with a renewed certificate. The node reloads it without a restart.",
            limit: Some(limits.certificate_limit(valid.end.saturating_sub(valid.start) as f64 / DAY_MS)),
        }
    })
}

/// The alarm for a failed backup, which lasts until a backup succeeds.
fn failed_backup(node: &dyn MonitoredNode) -> Option<Alarm> {
    let cause = node.backups()?.statistics().failure?;
    Some(Alarm {
        name: "backup_failed".to_owned(),
        text: format!("the last backup failed: {cause}"),
        cure: "Fix the cause, then run mnemon ctl backup create.".to_owned(),
        ..Alarm::default()
    })
}

#[cfg(test)]
mod tests;
