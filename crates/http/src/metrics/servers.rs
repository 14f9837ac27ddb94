//! The backlog, failures and latency of each type of durable server.

use std::sync::atomic::Ordering::Relaxed;

use mnemon_table::diagnostics::{Backlog, Pending, QueueCounters, WorkKind};

use crate::exposition::{Exposition, Kind};
use crate::monitored_node::Bucket;
use crate::servers::Measured;

pub(super) fn write_server_metrics(types: &[Measured], text: &mut Exposition) {
    if types.is_empty() {
        return;
    }
    let backlogs = || types.iter().filter_map(|of| Some((of.name.as_str(), of.backlog?)));
    let mut write_pending = |name, help, value: fn(Pending) -> f64| {
        let mut metric = text.metric(name, Kind::Gauge, help);
        for (servers, Backlog { messages, timers, effects, .. }) in backlogs() {
            for (kind, pending) in WorkKind::ALL.into_iter().zip([messages, timers, effects]) {
                metric.sample("", &[("servers", servers), ("kind", kind.name())], value(pending));
            }
        }
    };
    let help = "Unfinished work in the cluster whose time has come.";
    write_pending("mnemon_servers_backlog", help, |pending| pending.count as f64);
    let help = "How long the oldest work of the backlog has waited.";
    write_pending("mnemon_servers_backlog_age_seconds", help, |pending| pending.age.as_secs_f64());

    let mut metric = text.metric("mnemon_servers_dead_letters", Kind::Gauge, "Dead letters in the cluster.");
    for (servers, backlog) in backlogs() {
        metric.sample("", &[("servers", servers)], backlog.dead_letters);
    }

    let kinds = || types.iter().flat_map(|of| WorkKind::ALL.map(|kind| (of, kind)));
    let help = "Failed attempts of handlers and effects on this node.";
    let mut metric = text.metric("mnemon_servers_failures_total", Kind::Counter, help);
    for (of, kind) in kinds() {
        let failures = of.counters.failures[kind as usize].load(Relaxed);
        metric.sample("", &[("servers", &of.name), ("kind", kind.name())], failures);
    }

    let help = "Time from when work was due until this node completed it.";
    let mut metric = text.metric("mnemon_servers_latency_seconds", Kind::Histogram, help);
    for (of, kind) in kinds() {
        let ([counts @ .., longer], sum) = *of.counters.latencies[kind as usize].lock();
        let bucket = |(ms, count)| Bucket { up_to_seconds: ms as f64 / 1e3, count };
        let buckets = Vec::from_iter(QueueCounters::BOUNDS_MS.into_iter().zip(counts).map(bucket));
        metric.histogram(
            &[("servers", &of.name), ("kind", kind.name())],
            &buckets,
            longer,
            sum.as_secs_f64(),
        );
    }
}
