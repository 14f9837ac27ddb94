//! The metrics of the data directory.

use crate::exposition::{Exposition, Kind};
use crate::monitored_node::DiscStatistics;

/// A metric without labels: its name, type, help text and the function that reads its value.
type Single = (&'static str, Kind, &'static str, fn(&DiscStatistics) -> f64);

const SINGLES: [Single; 8] = [
    ("mnemon_disc_log_bytes", Kind::Gauge, "Size of the log on disk in bytes.", |facts| {
        facts.log_bytes as f64
    }),
    ("mnemon_disc_log_waiting_bytes", Kind::Gauge, "Bytes waiting to be written to the log.", |facts| {
        facts.waiting_bytes as f64
    }),
    ("mnemon_disc_log_entries_total", Kind::Counter, "Entries written to the log.", |facts| {
        facts.log_entries as f64
    }),
    ("mnemon_disc_log_written_bytes_total", Kind::Counter, "Bytes written to the log.", |facts| {
        facts.log_written_bytes as f64
    }),
    (
        "mnemon_disc_synced_entries_total",
        Kind::Counter,
        "Entries made durable by syncs; divide by the number of syncs for the mean group commit size.",
        |facts| facts.synced_entries as f64,
    ),
    (
        "mnemon_disc_largest_group",
        Kind::Gauge,
        "Largest number of entries made durable by one sync.",
        |facts| facts.largest_group as f64,
    ),
    ("mnemon_disc_checkpoints_total", Kind::Counter, "Completed checkpoints.", |facts| {
        facts.checkpoints as f64
    }),
    ("mnemon_disc_checkpoint_failures_total", Kind::Counter, "Failed checkpoints.", |facts| {
        facts.failed_checkpoints as f64
    }),
];

pub(super) fn write_disc_metrics(facts: &DiscStatistics, text: &mut Exposition) {
    for (name, kind, help, value) in SINGLES {
        text.single(name, kind, help, value(facts));
    }
    write_sync_metrics(facts, text);
    if let Some(seconds) = facts.load_seconds {
        let help = "Time taken to load all tables at startup.";
        text.single("mnemon_disc_load_seconds", Kind::Gauge, help, seconds);
    }
    if let Some(last) = &facts.last_checkpoint {
        let help = "Time since the last checkpoint completed.";
        text.single("mnemon_disc_checkpoint_age_seconds", Kind::Gauge, help, last.age_s);
        let help = "Duration of the last checkpoint.";
        text.single("mnemon_disc_checkpoint_seconds", Kind::Gauge, help, last.took_seconds);
    }
}

fn write_sync_metrics(facts: &DiscStatistics, text: &mut Exposition) {
    let help = "Log sync latency.";
    let mut metric = text.metric("mnemon_disc_sync_duration_seconds", Kind::Histogram, help);
    // The sync count and the buckets are not updated atomically, so a sync that has just finished may be
    // missing from either.
    let longer = facts.syncs.saturating_sub(facts.sync_buckets.iter().map(|bucket| bucket.count).sum());
    metric.histogram(&[], &facts.sync_buckets, longer, facts.sync_seconds);
}
