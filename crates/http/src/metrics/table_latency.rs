//! The number and latency of the commands on each table.

use mnemon_table::Catalog;
use mnemon_table::diagnostics::LATENCY_BOUNDS_US;

use crate::access::TableRights;
use crate::exposition::{Exposition, Kind};

pub(super) fn write_table_latencies(catalog: &Catalog, rights: TableRights<'_>, text: &mut Exposition) {
    let help = "Latency of the commands of Redis clients, estimated from 1 in 64 of them.";
    let mut metric = text.metric("mnemon_table_command_duration_seconds", Kind::Histogram, help);
    let bounds = LATENCY_BOUNDS_US.map(|us| (us as f64 / 1e6).to_string());
    for (table, latencies) in catalog.diagnostics.latencies.totals(|table| catalog.get(table).is_ok()) {
        if !rights.reads(&table) {
            continue;
        }
        for (kind, latency) in ["read", "write"].into_iter().zip(latencies) {
            let (table, kind, mut total) = (("table", table.as_str()), ("kind", kind), 0);
            for (bound, count) in bounds.iter().map(String::as_str).chain(["+Inf"]).zip(latency.counts) {
                total += count;
                metric.sample("_bucket", &[table, kind, ("le", bound)], total);
            }
            metric.sample("_sum", &[table, kind], latency.sum.as_secs_f64());
            metric.sample("_count", &[table, kind], total);
        }
    }
}
