//! Runs the actions that are configured for this node's alarms.
//!
//! Invariant: each action starts at most once per [`INTERVAL`], whether or not it succeeds, and is audited.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_api::AuditEntry;
use mnemon_backup::{BackupError, BackupReport, Backups, NewBackup};
use mnemon_http::{AlarmResponse, AlarmRule, no_cluster};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::CHECK_INTERVAL;
use crate::node_monitor::NodeMonitor;

const INTERVAL: Duration = Duration::from_mins(30);
/// Followed by the 13 digits of a time in milliseconds.
const BACKUP_PREFIX: &str = "on-alarm-";
const BACKUPS_KEPT: usize = 3;

/// When each action last started.
#[derive(Default)]
struct RateLimit(BTreeMap<AlarmResponse, Instant>);

impl RateLimit {
    fn admits(&mut self, response: AlarmResponse) -> bool {
        let is_due = self.0.get(&response).is_none_or(|last| last.elapsed() >= INTERVAL);
        if is_due {
            self.0.insert(response, Instant::now());
        }
        is_due
    }
}

pub(super) async fn respond(weak: Weak<NodeMonitor>) {
    let (mut limit, mut running) = (RateLimit::default(), JoinSet::new());
    while let Some(monitor) = weak.upgrade().filter(|monitor| !monitor.rules.is_empty()) {
        for rule in &monitor.rules {
            if monitor.alarms.is_unattended(&monitor.name, rule.alarm) && limit.admits(rule.response) {
                running.spawn(run(&monitor, *rule));
            }
        }
        drop((monitor, running.try_join_next()));
        mnemon_platform::next_round(CHECK_INTERVAL).await;
    }
}

fn run(monitor: &NodeMonitor, AlarmRule { alarm, response }: AlarmRule) -> impl Future<Output = ()> + use<> {
    let (backups, cluster, audit) = (monitor.backups.clone(), monitor.cluster.clone(), monitor.audit.clone());
    let (time_ms, what) = (monitor.catalog.now_ms(), format!("{response} because of {alarm}"));
    async move {
        let result = match (response, &cluster) {
            (AlarmResponse::Backup, _) => match back_up(&backups, time_ms).await {
                Ok(report) => report.failure().map_or(Ok(()), Err),
                Err(cause) => Err(cause.to_string()),
            },
            (_, None) => Err(no_cluster().message),
            (AlarmResponse::HandOver, Some(cluster)) => cluster.hand_over_leadership().await,
            (AlarmResponse::Rebalance, Some(cluster)) => cluster.check_can_shed(),
        };
        let sheds = response == AlarmResponse::Rebalance && result.is_ok();
        let result = result.err().unwrap_or_else(|| "ok".to_owned());
        tracing::warn!(alarm, action = %response, result, "an alarm has triggered an action");
        audit
            .record(AuditEntry { time_ms, user: "(alarm)".to_owned(), what, result, ..AuditEntry::default() })
            .await;
        if let Some(cluster) = cluster.filter(|_| sheds) {
            cluster.shed_partitions(INTERVAL).await;
        }
    }
}

/// Takes a backup, and deletes older ones that alarms have triggered, so that a lasting alarm cannot fill the disk.
/// A partial backup is kept, because the alarm may be about the tables that it lacks.
async fn back_up(backups: &Arc<Backups>, time_ms: u64) -> Result<BackupReport, BackupError> {
    let name = Some(format!("{BACKUP_PREFIX}{time_ms}"));
    let report = backups.create_with(NewBackup { name, allow_partial: true, ..NewBackup::default() }).await?;
    let time_of =
        |name: &str| name.strip_prefix(BACKUP_PREFIX).filter(|time| time.len() == 13)?.parse::<u64>().ok();
    let own: BTreeMap<_, _> =
        backups.list().await?.into_iter().filter_map(|of| Some((time_of(&of.name)?, of.name))).collect();
    for (_, name) in own.range(..=time_ms).rev().skip(BACKUPS_KEPT) {
        backups.remove(name).await?;
    }
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_action_runs_once_per_interval() {
        let mut limit = RateLimit::default();
        assert!(limit.admits(AlarmResponse::Backup));
        tokio::time::advance(INTERVAL / 2).await;
        assert!(!limit.admits(AlarmResponse::Backup) && limit.admits(AlarmResponse::HandOver));
        tokio::time::advance(INTERVAL / 2).await;
        assert!(limit.admits(AlarmResponse::Backup) && !limit.admits(AlarmResponse::HandOver));
    }
}
