//! The periodic cleanup after moves and drops, which lifts the fences of aborted moves and starts the other repairs.
//!
//! This node's view of the main group can be arbitrarily old, so it only suggests work. Every step is confirmed with a
//! quorum of the main group and proposed with a condition, which makes it harmless if it is delayed.

use futures_util::future::{BoxFuture, join_all};
use mnemon_store::{Fence, Group, GuardedChange, StoreError, TableId};

use crate::admin::Admin;

impl Admin {
    /// Runs one round of cleanup. Call it several times per second on every node of a cluster. A step that fails is
    /// retried in the next round.
    pub fn clean_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let groups = self.groups();
            let Some(main) = groups.first() else { return };
            groups.iter().for_each(|group| group.release_abandoned());
            let mut lifts = Vec::new();
            for group in groups.iter().skip(1).filter(|group| group.deletes_expired()) {
                for (table, fence) in group.fences() {
                    lifts.push(lift_if_aborted(&**main, &**group, table, fence));
                }
            }
            for cause in join_all(lifts).await.into_iter().filter_map(Result::err) {
                tracing::debug!(%cause, "could not check whether a table move was aborted; will retry");
            }
            if self.local.databases().any(|(_, own)| own.has_replaced_rows()) {
                self.directory.write().clear_replaced_databases();
            }
            if main.deletes_expired()
                && let Err(cause) = self.drop_leftovers().await
            {
                tracing::debug!(%cause, "could not drop unused partitions; will retry");
            }
            if let Err(cause) = self.repair_partition_settings().await {
                tracing::debug!(%cause, "could not apply a table's settings to a partition; will retry");
            }
            self.repair_ram_placeholders().await;
            self.collect_garbage().await;
        })
    }
}

/// Lifts the fence on a table's rows if the switch was aborted, that is, if the main group has lifted its own
/// fence without switching to the new table.
pub(in crate::admin) async fn lift_if_aborted(
    main: &dyn Group,
    group: &dyn Group,
    table: TableId,
    fence: Fence,
) -> Result<(), StoreError> {
    let Some(placeholder) = fence.placeholder else { return Ok(()) };
    let is_running = || main.fences().iter().any(|(_, deciding)| deciding.id == fence.id);
    if is_running() {
        return Ok(());
    }
    main.read().await?;
    if is_running() || main.store().copy(placeholder).is_err() {
        return Ok(());
    }
    // The main group's log is authoritative: this call fails with `NoTable` if the move has completed.
    main.change_guarded(GuardedChange::Unfence { table: placeholder, fence: fence.id }).await?;
    group.change_guarded(GuardedChange::Unfence { table, fence: fence.id }).await
}
