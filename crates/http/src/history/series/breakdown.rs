//! Series that break down a total: commands by command family, and refusals by the limit that caused them.

use super::{Measure, PER_SECOND, PERCENT, SECONDS, Series, series};

macro_rules! by_family {
    ($($family:literal),*) => {
        [$(
            series(
                concat!("commands:", $family),
                "Commands by family",
                PER_SECOND,
                "Commands of this family, estimated from a sample.",
                Measure::Rate(|of| Some(of.families.get($family)?.durations.count() as f64)),
            ),
            series(
                concat!("latency_p99:", $family),
                "Latency by family",
                SECONDS,
                "99th percentile latency of this family's commands.",
                Measure::Quantile(0.99, |of| Some(&of.families.get($family)?.durations)),
            ),
            series(
                concat!("command_time:", $family),
                "Time by family",
                PERCENT,
                "Time spent in this family's commands; 100 % is one second per second.",
                Measure::Rate(|of| Some(of.families.get($family)?.seconds * 100.0)),
            ),
        )*]
    };
}

macro_rules! by_limit {
    ($($limit:literal: $help:literal,)*) => {
        [$(series(
            concat!("refused:", $limit),
            "Refusals by limit",
            PER_SECOND,
            $help,
            Measure::Rate(|of| Some(of.counts.as_ref()?.refused.iter().find(|(limit, _)| *limit == $limit)?.1 as f64)),
        ),)*]
    };
}

pub(super) const BY_FAMILY: &[Series] = &by_family! {
    "string", "bitmap", "generic", "hash", "list", "set", "sorted-set", "stream", "scripting", "connection", "pubsub",
    "server", "transactions", "table", "hyperloglog"
};

pub(super) const BY_LIMIT: &[Series] = &by_limit! {
    "clients": "Connections refused at the connection limit.",
    "request": "Clients disconnected for an oversized or malformed request.",
    "output": "Clients disconnected because too many replies were queued for them.",
    "stalled": "Clients disconnected because they stopped reading replies.",
    "idle": "Clients disconnected because they were idle.",
    "memory": "Commands refused at max_memory.",
    "client_memory": "Clients disconnected at max_client_memory.",
};
