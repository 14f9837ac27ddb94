//! Takes one scheduled backup per cluster.
//!
//! When a backup is due, each node asks the others for their newest one. The first node by name that is ready takes
//! the next, so the files normally stay on one node. A node whose backup fails stands aside, and the next one tries.
//! Nodes that cannot reach each other may both take a backup, which is harmless.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::coverage::{ALL_TABLES, Scope, label, node_of_label};
use crate::listing::BackupInfo;
use crate::names;
use crate::peers::{OtherNode, Request, ask_all};
use crate::restore::count_rows;
use crate::schedule::Schedule;
use crate::service::Backups;

/// The longest time between two checks while another node is expected to take the backup.
const POLL_MAX: Duration = Duration::from_secs(30);
/// The longest time until a failed backup or upload is tried again.
const RETRY_MAX: Duration = Duration::from_secs(600);

/// A node's part in the schedule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Duty {
    /// The node has no cluster schedule, or has just failed.
    #[default]
    None,
    Ready,
    Running,
}

/// One node's duty, and the ages of the cluster's scheduled backups in its directory.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ScheduleStatus {
    duty: Duty,
    newest_age_ms: Option<u64>,
    complete_age_ms: Option<u64>,
}

impl Backups {
    /// Like [`run_schedule`](Self::run_schedule), for cluster backups. Of all nodes that run this, one takes each backup.
    pub async fn run_cluster_schedule(self: Arc<Self>, schedule: Schedule) {
        self.wait_for_cluster(schedule).await;
        loop {
            *self.duty.lock() = Duty::Ready;
            // A node that takes no backups still collects the copies that it fetches from other nodes.
            if let Err(cause) = self.prune_series(self.series(Scope::Cluster), schedule.keep).await {
                tracing::error!(%cause, "cannot remove old scheduled backups; retrying later");
            }
            if let Some(wait) = self.time_until_turn(schedule.every).await {
                let waited = sleep(wait.min(RETRY_MAX));
                if let Err(cause) = self.update_offsite(Scope::Cluster, schedule.keep).await {
                    tracing::error!(%cause, "cannot copy the newest backup to the object store; retrying later");
                }
                waited.await;
                continue;
            }
            *self.duty.lock() = Duty::Running;
            let interval = sleep(schedule.every.min(RETRY_MAX));
            let taken = self.run_scheduled_backup(Scope::Cluster, schedule.keep).await;
            *self.duty.lock() = if taken.is_ok() { Duty::Ready } else { Duty::None };
            match taken {
                Ok(()) => interval.await,
                Err(cause) => {
                    tracing::error!(%cause, "a scheduled cluster backup failed");
                    sleep(schedule.every.min(RETRY_MAX)).await;
                }
            }
        }
    }

    /// How long to wait before checking again, or `None` if this node should take a backup now.
    async fn time_until_turn(self: &Arc<Self>, every: Duration) -> Option<Duration> {
        let (now_ms, monotonic_ms) = (self.catalog().now_ms(), self.catalog().monotonic_ms());
        let mut nodes: Vec<(String, ScheduleStatus)> = ask_all(self.catalog(), &Request::Schedule).await;
        nodes.push((self.node.clone(), self.schedule_status().await));
        if let Some(age_ms) = nodes.iter().filter_map(|(_, status)| status.complete_age_ms).min() {
            self.recorder.observed(now_ms.saturating_sub(age_ms), monotonic_ms.saturating_sub(age_ms));
        }
        let mut age =
            nodes.iter().filter_map(|(_, status)| status.newest_age_ms).min().map(Duration::from_millis);
        if age.is_none_or(|age| age >= every) {
            let copied_ms = self.newest_offsite_ms(Scope::Cluster).await;
            age = copied_ms.map(|at_ms| Duration::from_millis(now_ms.saturating_sub(at_ms)));
        }
        let goes_first = |(name, status): &(String, ScheduleStatus)| {
            status.duty == Duty::Running || status.duty == Duty::Ready && *name < self.node
        };
        let until_due = age.filter(|age| *age < every).map(|age| every - age);
        until_due.or(nodes.iter().any(goes_first).then_some(POLL_MAX.min(every / 4)))
    }

    pub(crate) async fn schedule_status(self: &Arc<Self>) -> ScheduleStatus {
        // Read the duty first, so that a backup that is just finishing is seen in one way or the other.
        let (duty, series) = (*self.duty.lock(), self.series(Scope::Cluster));
        let mut backups = self.describe().await.unwrap_or_default();
        backups.retain(|backup| backup.failure.is_none() && names::is_scheduled(&series, &backup.name));
        // A partial backup is repeated once the nodes and tables that it lacks are back.
        let nodes = OtherNode::all(self.catalog());
        let lacked = backups.iter().flat_map(|backup| &backup.missing);
        let tables = BTreeSet::from_iter(lacked.filter(|label| node_of_label(label).is_none()).cloned());
        let counts =
            join_all(Vec::from_iter(tables.iter().map(|table| count_rows(self.catalog(), table)))).await;
        let is_back = |missing: &String| {
            tables.iter().zip(&counts).any(|(table, rows)| table == missing && rows.is_some())
                || nodes
                    .iter()
                    .any(|node| node.is_reachable() && label(Some(&node.name), ALL_TABLES) == *missing)
        };
        backups.retain(|backup| !backup.partial || !backup.missing.iter().all(is_back));
        let age_ms = |backup: &BackupInfo| self.catalog().now_ms().checked_sub(backup.created_ms);
        ScheduleStatus {
            duty,
            newest_age_ms: backups.iter().filter_map(age_ms).min(),
            complete_age_ms: backups.iter().filter(|backup| !backup.partial).filter_map(age_ms).min(),
        }
    }
}
