//! Cleans up after moves and drops: lifts the fences of aborted moves and deletes orphaned tables.
//!
//! An orphan is a table in a data group that no placeholder refers to. This node's view of the main group can
//! be arbitrarily old, so it only suggests work. Every step is confirmed with a quorum of the main group and
//! proposed with a condition, which makes it harmless if it is delayed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use mnemon_store::{Fence, Group, GuardedChange, StoreError, TableId};
use tokio::time::timeout;

use crate::admin::Admin;
use crate::directory::{Groups, claims};
use crate::error::TableError;

/// How long a round waits for a replica before it leaves that group to the next round.
const CATCH_UP_WITHIN: Duration = Duration::from_millis(200);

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
            forget_settled_departures(self).await;
            drop_departed(self, &groups).await;
        })
    }

    /// Deletes the tables with these names from a group if they are orphans. `own_reservation` is a
    /// placeholder that the caller has reserved for a table that it has not created yet.
    pub(in crate::admin) async fn drop_orphans(
        &self,
        (number, group): (u32, &Arc<dyn Group>),
        names: &[String],
        own_reservation: Option<TableId>,
    ) -> Result<(), TableError> {
        debug_assert!(
            group.store().copies().iter().all(|copy| copy.id().is_in(number)),
            "a table is in another group's store"
        );
        // A table is created only after its placeholder is reserved. The read of the main group below
        // therefore sees the placeholder of every table that exists at log position `as_of`. Newer tables are
        // not dropped.
        group.read().await?;
        let as_of = group.position();
        let find = |name: &String| self.directory().opened_table(number, name);
        let tables: Vec<_> = names.iter().filter_map(|name| Some((name, find(name)?))).collect();
        let Some((first, _)) = tables.first() else { return Ok(()) };
        let main = self.groups().main(first)?;
        main.read().await?;
        let claims = claims(main.store(), own_reservation)?;
        let orphans = tables.into_iter().filter(|(name, _)| !claims.contains(&(number, (*name).clone())));
        let drops: Vec<_> =
            orphans.map(|(_, table)| group.change_guarded(GuardedChange::Drop { table, as_of })).collect();
        for dropped in drops {
            match dropped.await {
                Ok(()) | Err(StoreError::NoTable(_)) => {}
                Err(cause) => return Err(cause.into()),
            }
        }
        Ok(())
    }
}

/// Deletes the old rows of the tables that were moved or dropped.
async fn drop_departed(admin: &Admin, groups: &Groups) {
    let mut suspects = BTreeMap::new();
    for (number, name, table) in admin.directory().unreferenced_tables() {
        if let Some(group) = groups.iter().skip(1).find(|group| group.store().copy(table).is_ok())
            && should_delete(&**group, table, admin.directory().has_departed(number, &name))
        {
            suspects.entry(number).or_insert_with(|| (group, Vec::new())).1.push(name);
        }
    }
    if suspects.is_empty() {
        return;
    }
    // Wait for the other nodes, which keep reading the old rows until they have applied the move.
    groups.wait_for_nodes().await;
    for (number, (group, names)) in suspects {
        if (group.deletes_expired() || is_current(&**group).await)
            && let Err(cause) = admin.drop_orphans((number, group), &names, None).await
        {
            tracing::debug!(group = number, %cause, "could not delete the old rows of moved or dropped tables; will retry");
        }
    }
}

/// Whether this node should try to delete a table that no placeholder refers to.
///
/// Forced recovery (`recover`) can lose entries of the main group's log, so a table that the main group does not know
/// may hold the only copy of its rows. Unless it was moved or dropped, it is kept until its name is reused in its group.
fn should_delete(group: &dyn Group, table: TableId, has_seen_departure: bool) -> bool {
    let is_leader = group.deletes_expired();
    if group.fences().iter().any(|(fenced, _)| *fenced == table) {
        return is_leader;
    }
    // A follower acts too, because the leader may have restarted or joined since the departure.
    has_seen_departure && (is_leader || group.holders().leader.is_some())
}

/// Whether a replica catches up with its group soon enough for this round.
async fn is_current(replica: &dyn Group) -> bool {
    matches!(timeout(CATCH_UP_WITHIN, replica.read()).await, Ok(Ok(())))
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

/// Forgets the departures whose rows are gone. A replica that lags or is being rebuilt may still receive the rows,
/// and may then be the one that has to delete them.
async fn forget_settled_departures(admin: &Admin) {
    let Some(cluster) = admin.router.cluster() else { return };
    let is_up_to_date = async |group| match cluster.replica(group) {
        Some(replica) => is_current(&*replica).await,
        None => !cluster.is_to_be_here(group),
    };
    let mut settled = admin.directory().settled_departures();
    let groups = BTreeSet::from_iter(settled.iter().map(|(group, _)| *group));
    let checks = groups.into_iter().map(async |group| is_up_to_date(group).await.then_some(group));
    let current = BTreeSet::from_iter(join_all(checks).await.into_iter().flatten());
    settled.retain(|(group, _)| current.contains(group));
    if !settled.is_empty() {
        admin.directory.write().forget_if_settled(&settled);
    }
}
