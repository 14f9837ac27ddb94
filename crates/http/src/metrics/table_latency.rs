//! The number and latency of the commands on each table.

use mnemon_table::Catalog;
use mnemon_table::diagnostics::LATENCY_BOUNDS_US;

use crate::access::TableRights;
use crate::exposition::{Exposition, Kind};
use crate::monitored_node::Bucket;

pub(super) fn write_table_latencies(catalog: &Catalog, rights: TableRights<'_>, text: &mut Exposition) {
    let help = "Latency of the commands of Redis clients, estimated from 1 in 64 of them.";
    let mut metric = text.metric("mnemon_table_command_duration_seconds", Kind::Histogram, help);
    for (table, latencies) in catalog.diagnostics.latencies.totals(|table| catalog.get(table).is_ok()) {
        if !rights.reads(&table) {
            continue;
        }
        for (kind, latency) in ["read", "write"].into_iter().zip(latencies) {
            let [counts @ .., longer] = latency.counts;
            let bucket = |(us, count)| Bucket { up_to_seconds: us as f64 / 1e6, count };
            let buckets = Vec::from_iter(LATENCY_BOUNDS_US.into_iter().zip(counts).map(bucket));
            metric.histogram(
                &[("table", &table), ("kind", kind)],
                &buckets,
                longer,
                latency.sum.as_secs_f64(),
            );
        }
    }
}
