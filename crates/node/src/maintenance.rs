//! Background table maintenance, with one process per job: deleting expired rows and following the system
//! clock, ending abandoned subscriptions, and closing overdue snapshots.

use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::ChildSpec;
use mnemon_store::RetiredRows;
use mnemon_table::Catalog;
use tokio::time::MissedTickBehavior;

use crate::heartbeat::Heartbeat;
use crate::tree::supervisor;

/// A pass over the tables. Returns the rows that remain to be freed.
type Pass = fn(&Catalog) -> RetiredRows;

const WORK: [(&str, &str, Pass); 3] = [
    ("expiry", "tables::Expiry", expire),
    ("subscriptions", "tables::Subscriptions", end_subscriptions),
    ("snapshots", "tables::Snapshots", |catalog| catalog.maintenance().close_snapshots()),
];

fn expire(catalog: &Catalog) -> RetiredRows {
    let rows = catalog.maintenance().expire_rows();
    if rows > 0 {
        tracing::trace!(rows, "expired rows were deleted");
    }
    catalog.maintenance().follow_clock(rows);
    RetiredRows::default()
}

fn end_subscriptions(catalog: &Catalog) -> RetiredRows {
    catalog.maintenance().end_subscriptions();
    catalog.maintenance().maintain_histories();
    RetiredRows::default()
}

/// The maintenance supervisor and the heartbeats of its processes.
pub(crate) fn child(catalog: &Arc<Catalog>, interval: Duration) -> (ChildSpec, Vec<Arc<Heartbeat>>) {
    let (mut spec, mut heartbeats) = (supervisor(), Vec::new());
    for (id, module, pass) in WORK {
        let heartbeat = Arc::new(Heartbeat::new(interval));
        heartbeats.push(heartbeat.clone());
        let catalog = catalog.clone();
        let work = move |_| work(id, catalog.clone(), pass, interval, heartbeat.clone());
        spec = spec.child(ChildSpec::process(id, module, work));
    }
    (ChildSpec::supervisor("tables", spec), heartbeats)
}

async fn work(
    id: &'static str,
    catalog: Arc<Catalog>,
    pass: Pass,
    interval: Duration,
    heartbeat: Arc<Heartbeat>,
) {
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let catalog = catalog.clone();
        // Large batches take milliseconds, which must not block the embedding program's tasks.
        match mnemon_platform::spawn_blocking(move || pass(&catalog)).await {
            Ok(mut retired) => {
                heartbeat.beat();
                // This runtime has allocated the rows. Freeing them on another thread would pause it for longer.
                while retired.free_some() {
                    heartbeat.beat();
                    tokio::task::yield_now().await;
                }
            }
            Err(stopped) => {
                tracing::error!(work = id, cause = %stopped, "a maintenance pass failed; retrying at the next interval");
            }
        }
    }
}
