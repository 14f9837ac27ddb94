//! Series that split a total: commands by their family, refusals by their limit.

use super::{Measure, PER_SECOND, PERCENT, SECONDS, Series, series};

macro_rules! by_family {
    ($($family:literal),*) => {
        [$(
            series(
                concat!("commands:", $family),
                "Commands by family",
                PER_SECOND,
                "Commands of this family, estimated from those that were timed.",
                Measure::Rate(|of| Some(of.families.get($family)?.durations.count() as f64)),
            ),
            series(
                concat!("latency_p99:", $family),
                "Latency by family",
                SECONDS,
                "99 % of this family's commands ran no longer.",
                Measure::Quantile(0.99, |of| Some(&of.families.get($family)?.durations)),
            ),
            series(
                concat!("command_time:", $family),
                "Time by family",
                PERCENT,
                "Time that this family's commands ran; 100 % is a second each second.",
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
    "server", "transactions", "table"
};

pub(super) const BY_LIMIT: &[Series] = &by_limit! {
    "clients": "Connections refused because there were too many.",
    "request": "Clients closed for a request that was too large or malformed.",
    "output": "Clients cut off because too many replies waited for them.",
    "stalled": "Clients cut off because they read no replies.",
    "idle": "Clients closed because they were idle.",
    "memory": "Commands refused at max_memory.",
    "client_memory": "Clients cut off at max_client_memory.",
};
