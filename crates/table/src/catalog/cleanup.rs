//! Cleans up after moves and drops: lifts the fences of aborted moves and deletes orphaned tables.
//!
//! An orphan is a table in a data group that no placeholder refers to. This node's view of the main group can
//! be arbitrarily old, so it only suggests work. Every step is confirmed with a quorum of the main group and
//! proposed with a condition, which makes it harmless if it is delayed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use mnemon_store::{Fence, Group, GuardedChange, Store, StoreError, TableId};

use super::Catalog;
use super::placeholders::{Located, Places};
use crate::error::TableError;
use crate::schema::Schema;

impl Catalog {
    /// Runs one round of cleanup in the groups that this node leads. Call it several times per second on every
    /// node of a cluster. A step that fails is retried in the next round.
    pub fn clean_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let groups = self.groups.load_full();
            let Some(main) = groups.first() else { return };
            groups.iter().for_each(|group| group.release_abandoned());
            let led = || groups.iter().skip(1).filter(|group| group.deletes_expired());
            let mut lifts = Vec::new();
            for group in led() {
                for (table, fence) in group.fences() {
                    lifts.push(lift_if_aborted(&**main, &**group, table, fence));
                }
            }
            for cause in join_all(lifts).await.into_iter().filter_map(Result::err) {
                tracing::debug!(%cause, "could not check whether a table move was aborted; will retry");
            }
            self.clear_replaced_databases();
            if main.deletes_expired()
                && let Err(cause) = self.drop_leftovers().await
            {
                tracing::debug!(%cause, "could not drop unused partitions; will retry");
            }
            if let Err(cause) = self.repair_partition_settings().await {
                tracing::debug!(%cause, "could not apply a table's settings to a partition; will retry");
            }
            self.repair_ram_placeholders().await;
            let mut suspects = BTreeMap::new();
            for (number, name, table) in self.unreferenced_tables() {
                let Some(group) = led().find(|group| group.store().copy(table).is_ok()) else { continue };
                // Forced recovery (`recover`) can lose entries of the main group's log. A table that the main
                // group does not know may hold the only copy of its rows. So unless the table was moved or
                // dropped, it is kept until its name is reused in this group.
                let was_moved = group.fences().iter().any(|(fenced, _)| *fenced == table);
                if was_moved || self.places.lock().dropped.contains(&(number, name.clone())) {
                    suspects.entry(number).or_insert_with(|| (group, Vec::new())).1.push(name);
                }
            }
            for (number, (group, names)) in suspects {
                // Wait for the other nodes, which keep reading the old rows until they have applied the move.
                self.wait_for_nodes().await;
                if let Err(cause) = self.drop_orphans((number, group), &names, None).await {
                    tracing::debug!(group = number, %cause, "could not delete the old rows of moved or dropped tables; will retry");
                }
            }
        })
    }

    /// Whether a table other than `table` is in a data group, or is being created in it or moved into it.
    ///
    /// # Errors
    /// `Unsupported` outside a cluster; `BadSchema` if a placeholder cannot be read.
    pub fn shares_group(&self, table: &str, group: u32) -> Result<bool, TableError> {
        let claims = claims(self.main_group(table)?.store(), None)?;
        Ok(claims.iter().any(|(of, name)| *of == group && name != table))
    }

    /// The group and name of every table that is in a data group, or is being created in one or moved into one.
    ///
    /// # Errors
    /// Same as [`shares_group`](Self::shares_group).
    pub fn group_claims(&self) -> Result<Vec<(u32, String)>, TableError> {
        Ok(claims(self.main_group("")?.store(), None)?.into_iter().collect())
    }

    /// The tables in this node's replica of a group that it has seen dropped or moved away, and that are not returning.
    pub(super) fn departed_tables(&self, group: u32) -> Result<Vec<TableId>, TableError> {
        let (claims, places) = (self.group_claims()?, self.places.lock());
        let departed = places.dropped.iter().filter(|place| place.0 == group && !claims.contains(place));
        Ok(departed.filter_map(|place| Some(places.opened.get(place)?.id)).collect())
    }

    /// The tables in this node's data groups whose placeholder is missing here or names another group.
    fn unreferenced_tables(&self) -> Vec<(u32, String, TableId)> {
        let Places { placeholders, opened, dropped, .. } = &mut *self.places.lock();
        let is_unreferenced =
            |(group, name): &(u32, String)| placeholders.get(name).is_none_or(|of| of.group != *group);
        if !self.awaits_groups() {
            dropped.retain(|table| opened.contains_key(table) && is_unreferenced(table));
        }
        let unreferenced = opened.iter().filter(|(table, _)| is_unreferenced(table));
        unreferenced.map(|((group, name), table)| (*group, name.clone(), table.id)).collect()
    }

    /// Deletes the tables with these names from a group if they are orphans. `own_reservation` is a
    /// placeholder that the caller has reserved for a table that it has not created yet.
    pub(super) async fn drop_orphans(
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
        let find =
            |name: &String| self.places.lock().opened.get(&(number, name.clone())).map(|table| table.id);
        let tables: Vec<_> = names.iter().filter_map(|name| Some((name, find(name)?))).collect();
        let Some((first, _)) = tables.first() else { return Ok(()) };
        let main = self.main_group(first)?;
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

/// Lifts the fence on a table's rows if the switch was aborted, that is, if the main group has lifted its own
/// fence without switching to the new table.
pub(super) async fn lift_if_aborted(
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

/// The groups and names that the main group refers to, through open or reserved placeholders.
fn claims(main: &Store, except: Option<TableId>) -> Result<BTreeSet<(u32, String)>, TableError> {
    let mut claims = BTreeSet::new();
    for copy in main.copies().iter().filter(|copy| Some(copy.id()) != except) {
        let definition = copy.definition();
        // A placeholder without a definition is being created right now, so it has no rows yet.
        if !definition.is_empty() {
            let located = serde_json::from_slice::<Located<Schema>>(&definition);
            let Located { schema, group, .. } =
                located.map_err(|cause| TableError::BadSchema(cause.to_string()))?;
            claims.insert((group, schema.name().to_owned()));
        }
    }
    Ok(claims)
}
