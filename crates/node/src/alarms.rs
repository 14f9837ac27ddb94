//! Checks the node's alarm conditions once per second and sends alarms to the other nodes.

mod responses;
mod sharing;

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_http::{AlarmLimit, AlarmLimits, AlarmLog, AlarmRule};
use mnemon_otp::ChildSpec;
use mnemon_table::history::HistoryAlarms;
use tokio::time::MissedTickBehavior;

use crate::config::NodeBuilder;
use crate::error::NodeError;
use crate::node_monitor::NodeMonitor;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const HISTORY_INTERVAL: Duration = Duration::from_secs(5);

impl NodeBuilder {
    /// Sets the threshold of an alarm. Default: see `docs/reference/alarms.md` in the repository.
    #[must_use]
    pub fn alarm(mut self, limit: AlarmLimit) -> Self {
        self.servers.operators.alarms.push(limit);
        self
    }

    /// Runs an action when this node raises an alarm, at most once in 30 minutes.
    pub fn on_alarm(mut self, rule: AlarmRule) -> Self {
        self.servers.operators.rules.push(rule);
        self
    }
}

/// Opens the alarm log, loading earlier alarms if there is a data directory.
///
/// # Errors
/// `Data`, only on an internal error.
pub(crate) async fn open(
    directory: Option<PathBuf>,
    set: &[AlarmLimit],
    backups_every: Option<Duration>,
) -> Result<Arc<AlarmLog>, NodeError> {
    let limits = AlarmLimits::new(set, backups_every);
    let opened = mnemon_platform::spawn_blocking(move || AlarmLog::open(directory.as_deref(), limits)).await;
    opened.map(Arc::new).map_err(|stopped| NodeError::Data(stopped.to_string()))
}

/// The process that checks and shares alarms.
pub(crate) fn child(monitor: &Arc<NodeMonitor>) -> ChildSpec {
    // A weak reference, so that the process does not keep a dropped node alive.
    let monitor = Arc::downgrade(monitor);
    let work = move |_| {
        let (looking, sharing) = (look(monitor.clone()), share_periodically(monitor.clone()));
        let (responding, histories) = (responses::respond(monitor.clone()), check_histories(monitor.clone()));
        async move {
            tokio::join!(looking, sharing, responding, histories);
        }
    };
    ChildSpec::process("alarms", "node::Alarms", work)
}

/// Stores the audit entries of the last second.
pub(crate) async fn stop(monitor: &Arc<NodeMonitor>) {
    let monitor = monitor.clone();
    let collected = mnemon_platform::spawn_blocking(move || monitor.audit.collect(&monitor.catalog));
    // A stalled disk must not delay the shutdown. The entries are in the node's log too.
    drop(tokio::time::timeout(CHECK_INTERVAL, collected).await);
}

async fn look(monitor: Weak<NodeMonitor>) {
    let mut ticks = tokio::time::interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(monitor) = monitor.upgrade() else { return };
        // The check does disk I/O, which must not block the embedding program's tasks.
        let check = move || {
            monitor.audit.collect(&monitor.catalog);
            monitor.alarms.look(&*monitor);
        };
        if let Err(stopped) = mnemon_platform::spawn_blocking(check).await {
            tracing::error!(cause = %stopped, "alarm check failed; retrying at the next interval");
        }
    }
}

/// Runs separately from the other checks, because it asks the tables' replicas.
async fn check_histories(monitor: Weak<NodeMonitor>) {
    let mut alarms = HistoryAlarms::default();
    while let Some(catalog) = monitor.upgrade().map(|monitor| monitor.catalog.clone()) {
        Box::pin(alarms.update(&catalog)).await;
        drop(catalog);
        tokio::time::sleep(HISTORY_INTERVAL).await;
    }
}

/// Sends this node's alarms to the other nodes. Runs separately from the alarm checks, so that a slow peer
/// does not delay them.
async fn share_periodically(monitor: Weak<NodeMonitor>) {
    let mut sent = sharing::Sent::new();
    let mut ticks = tokio::time::interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(monitor) = monitor.upgrade() else { return };
        let Some(cluster) = &monitor.cluster else { return };
        sharing::share(&monitor, cluster, &mut sent).await;
    }
}
