//! Scheduled backups and their retention.

use std::sync::Arc;
use std::time::Duration;

use mnemon_table::TableError;
use tokio::time::{Instant, MissedTickBehavior};

use crate::backup_directory::Listed;
use crate::coverage::{NewBackup, Scope, node_of_label};
use crate::error::BackupError;
use crate::listing::BackupInfo;
use crate::names;
use crate::reader::Part;
use crate::retention::{Retention, Stored};
use crate::service::{Backups, offload};
use crate::statistics::BackupReport;

/// How long the first backup waits for a starting node to get the cluster's tables.
const CLUSTER_WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const CLUSTER_POLL: Duration = Duration::from_millis(100);

/// The interval and retention of scheduled backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The interval between the starts of two backups.
    pub every: Duration,
    /// The number of scheduled backups to keep, at least 1. Older ones are removed after a new one is taken.
    pub keep: usize,
}

impl Backups {
    /// Takes scheduled node backups until the future is dropped. The first is due when this node's newest backup,
    /// here or in the object store, is older than the interval, so restarts neither skip nor add backups. A failed backup is not retried
    /// before the next scheduled time.
    pub async fn run_schedule(self: Arc<Self>, schedule: Schedule) {
        self.wait_for_cluster(schedule).await;
        let first = match self.newest_ms().await {
            Ok(newest_ms) => {
                newest_ms.max(self.newest_offsite_ms(Scope::Node).await).map_or(Duration::ZERO, |newest_ms| {
                    let age_ms = self.catalog().now_ms().saturating_sub(newest_ms);
                    schedule.every.saturating_sub(Duration::from_millis(age_ms))
                })
            }
            Err(cause) => {
                tracing::error!(%cause, "cannot read the backup directory");
                Duration::ZERO
            }
        };
        let mut ticks = tokio::time::interval_at(Instant::now() + first, schedule.every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The node may have stopped before it had copied its last backup.
        if let Err(cause) = self.update_offsite(Scope::Node, schedule.keep).await {
            tracing::error!(%cause, "cannot copy the newest backup to the object store");
        }
        loop {
            ticks.tick().await;
            if let Err(cause) = self.run_scheduled_backup(Scope::Node, schedule.keep).await {
                tracing::error!(%cause, "a scheduled backup failed; the next one will run on schedule");
            }
        }
    }

    pub(crate) async fn wait_for_cluster(&self, schedule: Schedule) {
        let until = Instant::now() + CLUSTER_WAIT_TIMEOUT.min(schedule.every);
        while self.catalog().directory().awaits_groups() && Instant::now() < until {
            tokio::time::sleep(CLUSTER_POLL).await;
        }
    }

    pub(crate) async fn run_scheduled_backup(
        self: &Arc<Self>,
        scope: Scope,
        keep: usize,
    ) -> Result<(), BackupError> {
        let series = self.series(scope);
        self.create_scheduled(scope).await?;
        let pruned = self.prune_series(series, keep).await;
        if let Ok(gone @ [_, ..]) = pruned.as_deref() {
            tracing::info!(count = gone.len(), "old scheduled backups were removed");
        }
        self.update_offsite(scope, keep).await.and(pruned.map(drop))
    }

    /// Copies this node's newest scheduled backup to the object store, unless that has it or a newer one. Then removes
    /// the oldest copies.
    pub(crate) async fn update_offsite(
        self: &Arc<Self>,
        scope: Scope,
        keep: usize,
    ) -> Result<(), BackupError> {
        let Some(offsite) = &self.options.offsite else { return Ok(()) };
        let (series, here, now_ms) = (self.series(scope), self.describe().await?, self.catalog().now_ms());
        let limit = names::scheduled(&series, now_ms) + names::PARTIAL;
        let counts = |name: &&String| names::is_scheduled(&series, name) && **name <= limit;
        let Some(last) = here.iter().filter(|backup| counts(&&backup.name)).max_by_key(|backup| &backup.name)
        else {
            return Ok(());
        };
        let newest = &last.name;
        let updated = async {
            let stored =
                |of: &BackupInfo| Stored { name: of.name.clone(), bytes: of.bytes, tables: Vec::new() };
            let copies = Vec::from_iter(offsite.list().await?.iter().map(stored));
            let update = self.retention(&series, keep).await?.plan_offsite(&stored(last), &copies);
            if update.uploads {
                offsite.put(newest, |offset| self.read_chunk(newest, offset)).await?;
            }
            for name in update.obsolete {
                // A partial backup that this node still keeps may be the only one with some table.
                if !here.iter().any(|backup| backup.partial && backup.name == name) {
                    offsite.remove(&name).await?;
                }
            }
            Ok(())
        };
        let failure = |cause: &BackupError| {
            format!("backup {newest} is stored on this node, but the object store failed: {cause}")
        };
        let updated = updated.await;
        self.recorder.copied(updated.as_ref().err().map(failure));
        updated
    }

    /// Removes the oldest scheduled backups of this node beyond `keep`, and returns their names. Partial backups never displace complete ones.
    ///
    /// # Errors
    /// `NoDirectory`, `Io`.
    pub async fn prune(self: &Arc<Self>, keep: usize) -> Result<Vec<String>, BackupError> {
        self.prune_series(self.node.clone(), keep).await
    }

    pub(crate) async fn prune_series(
        self: &Arc<Self>,
        series: String,
        keep: usize,
    ) -> Result<Vec<String>, BackupError> {
        let own = self.clone();
        let backups = offload(self.runtime(), async move || {
            let contents = |listed: Listed| {
                let mut tables = listed.header.map(|header| header.meta.tables).unwrap_or_default();
                tables.retain(|name| {
                    node_of_label(name).is_some()
                        || !matches!(own.catalog().get(name), Err(TableError::NoTable(_)))
                });
                Stored { name: listed.name, bytes: listed.bytes, tables }
            };
            Ok(Vec::from_iter(own.backup_directory()?.list()?.into_iter().map(contents)))
        });
        let (backups, mut gone) = (backups.await?, Vec::new());
        for name in self.retention(&series, keep).await?.obsolete(&backups) {
            match self.remove_unused(&name).await {
                Ok(()) => gone.push(name),
                // A restore may need it. The next backup removes it.
                Err(BackupError::Busy(_)) => {}
                // Another node that shares the directory has removed it.
                Err(BackupError::Missing(_)) => {}
                Err(cause) => return Err(cause),
            }
        }
        Ok(gone)
    }

    async fn retention<'s>(
        self: &Arc<Self>,
        series: &'s str,
        keep: usize,
    ) -> Result<Retention<'s>, BackupError> {
        let (own, own_series, now_ms) = (self.clone(), series.to_owned(), self.catalog().now_ms());
        let is_newest_empty = offload(self.runtime(), async move || {
            let (directory, is_past) = (own.backup_directory()?, |at_ms| at_ms <= now_ms);
            let mut past = directory.names()?;
            past.retain(|name| names::scheduled_ms(&own_series, name).is_some_and(is_past));
            let Some(Ok(mut newest)) = past.iter().max().map(|name| directory.read(name)) else {
                return Ok(true);
            };
            Ok(!std::iter::from_fn(|| newest.next_part().ok()?).any(|part| matches!(part, Part::Rows(_))))
        });
        let keep_for_ms = u64::try_from(self.options.keep_for.as_millis()).unwrap_or(u64::MAX);
        Ok(Retention { series, keep, keep_for_ms, now_ms, is_newest_empty: is_newest_empty.await? })
    }

    /// The time of the newest complete scheduled backup in the object store, which a replaced node no longer has.
    pub(crate) async fn newest_offsite_ms(&self, scope: Scope) -> Option<u64> {
        let (series, now_ms) = (self.series(scope), self.catalog().now_ms());
        let copies = self.describe_offsite().await.ok()?.into_iter().filter(|copy| !copy.partial);
        let times = copies.filter_map(|copy| names::scheduled_ms(&series, &copy.name));
        let newest_ms = times.filter(|at_ms| *at_ms <= now_ms).max()?;
        self.recorder.observed(newest_ms, self.catalog().monotonic_ms().saturating_sub(now_ms - newest_ms));
        Some(newest_ms)
    }

    /// Takes a scheduled backup of all tables. An incomplete one is kept as `…-partial`, and counts as failed.
    ///
    /// # Errors
    /// As [`Backups::create`], without `Partial`.
    pub async fn create_scheduled(self: &Arc<Self>, scope: Scope) -> Result<BackupReport, BackupError> {
        let name = Some(names::scheduled(&self.series(scope), self.catalog().now_ms()));
        let taken = self.create_with(NewBackup { name, tables: None, scope, allow_partial: true }).await;
        if let Err(cause @ BackupError::Busy(_)) = &taken {
            self.record_failure(&format!("a scheduled backup was skipped: {cause}"));
        }
        taken
    }

    /// The time of this node's newest readable backup, which may predate the node's start. Backups dated in the future were taken
    /// with a wrong clock and are ignored. Partial backups count here, but not for [`Backups::newest_age_ms`].
    ///
    /// # Errors
    /// `NoDirectory`, `Io`.
    pub async fn newest_ms(self: &Arc<Self>) -> Result<Option<u64>, BackupError> {
        let mut own = self.describe().await?;
        let (now_ms, monotonic_ms) = (self.catalog().now_ms(), self.catalog().monotonic_ms());
        own.retain(|backup| {
            backup.failure.is_none() && backup.node == self.node && backup.created_ms <= now_ms
        });
        let complete = own.iter().filter(|backup| !backup.partial).map(|backup| backup.created_ms).max();
        self.recorder.known(complete.map(|at_ms| (at_ms, monotonic_ms.saturating_sub(now_ms - at_ms))));
        Ok(own.iter().map(|backup| backup.created_ms).max())
    }
}
