//! Deletes the rows that moved, dropped and abandoned tables have left in data groups.
//!
//! Invariants:
//! - Rows are deleted only if the main group has [recorded](mnemon_control::Deletions) them as garbage, or if a new
//!   table needs their name in their group.
//! - A record is cleared only when every member of its group has applied the deletion, because the group may be
//!   recovered from any of them.
//! - No rows open after their record was cleared. The collector passes a read barrier of the group after it has seen
//!   the record, and a creator [confirms its placeholder](Admin::confirm_placeholder) after it has reserved the rows.
//!   Either the collector sees the rows, or the creator sees that the placeholder is gone.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_control::{FormatLevel, Garbage};
use mnemon_store::{Group, GroupId, GuardedChange, Holders, Store, StoreError, TableId};

use crate::admin::Admin;
use crate::directory::{Located, claims};
use crate::error::TableError;
use crate::router::ClusterView;
use crate::schema::Schema;

/// How long a round waits for the other members to apply a deletion.
const CONFIRM_WITHIN: Duration = Duration::from_millis(500);

impl Admin {
    /// The names of the tables and partitions whose old rows may not be deleted everywhere yet.
    #[must_use]
    pub fn pending_deletions(&self) -> Vec<String> {
        let deletions = self.job_log("").map(|main| main.deletions()).unwrap_or_default();
        deletions.pending().iter().map(|garbage| garbage.name.clone()).collect()
    }

    /// Collects the garbage of the groups that this node leads.
    pub(super) async fn collect_garbage(&self) {
        let (Ok(main), Some(cluster)) = (self.job_log(""), self.router.cluster()) else { return };
        let deletions = main.deletions();
        let mut by_group = BTreeMap::<GroupId, Vec<&Garbage>>::new();
        for garbage in deletions.pending() {
            by_group.entry(garbage.group).or_default().push(garbage);
        }
        let mut collections = Vec::new();
        for (number, records) in &by_group {
            collections.push(self.collect_in(&*cluster, *number, records));
        }
        for cause in join_all(collections).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%cause, "could not delete the old rows of moved or dropped tables; will retry");
        }
    }

    async fn collect_in(
        &self,
        cluster: &dyn ClusterView,
        number: GroupId,
        records: &[&Garbage],
    ) -> Result<(), TableError> {
        let Some(group) = cluster.replica(number).filter(|group| group.is_leader()) else { return Ok(()) };
        let may_clear = self.router.has_level(FormatLevel::SAFE_DEFAULTS) && {
            let up = cluster.nodes_up();
            members(&*group).iter().all(|member| up.contains(member))
        };
        // A record that cannot be cleared yet must not keep its group busy.
        if !may_clear && !records.iter().any(|of| self.directory().is_unreferenced(number, &of.name)) {
            return Ok(());
        }
        // The other nodes keep reading the old rows until they have applied the move.
        self.groups().wait_for_nodes().await;
        group.read().await?;
        // A transformation may replace a table before it is dropped.
        loop {
            let as_of = group.position();
            let tables = self.garbage_in(group.store(), records).await?;
            if tables.is_empty() {
                break;
            }
            drop_tables(&*group, tables, as_of).await?;
        }
        let others = members(&*group).len().saturating_sub(1);
        if may_clear && group.copied(Some(others), Some(CONFIRM_WITHIN)).await >= others {
            let placeholders = records.iter().map(|garbage| garbage.placeholder).collect();
            self.job_log("")?.report_collected(placeholders).await?;
        }
        Ok(())
    }

    /// Queues the deletion of a group's garbage on a replica that has no leader.
    pub(in crate::admin) async fn queue_deletions(
        &self,
        number: GroupId,
        replica: &dyn Group,
    ) -> Result<(), TableError> {
        let (as_of, deletions) = (replica.position(), self.job_log("")?.deletions());
        let records = Vec::from_iter(deletions.pending().iter().filter(|garbage| garbage.group == number));
        for table in self.garbage_in(replica.store(), &records).await? {
            // A change without a caller stays queued until the group has a leader.
            drop(replica.change_guarded(GuardedChange::Drop { table, as_of }));
        }
        Ok(())
    }

    /// The open and reserved tables in a group's store that these records of the group refer to.
    async fn garbage_in(&self, store: &Store, records: &[&Garbage]) -> Result<Vec<TableId>, TableError> {
        let mut found = Vec::new();
        for copy in store.copies() {
            let Ok(rows) = serde_json::from_slice::<Located<Schema>>(&copy.definition()) else { continue };
            let refers_to_it = |garbage: &&&Garbage| {
                garbage.name == rows.schema.name()
                    && rows.placeholder.is_none_or(|id| id == garbage.placeholder)
            };
            if let Some(garbage) = records.iter().find(refers_to_it) {
                debug_assert!(copy.id().is_in(garbage.group), "a record is applied to its own group");
                found.push((copy.id(), rows.placeholder, (garbage.group, garbage.name.clone())));
            }
        }
        if found.is_empty() {
            return Ok(Vec::new());
        }
        // A table is created after its placeholder, so this read sees the placeholder of any that is in use.
        let main = self.groups().main("")?;
        main.read().await?;
        let claims = claims(main.store(), None)?;
        found.retain(|(_, placeholder, place)| match placeholder {
            // Table IDs wrap around.
            Some(placeholder) => main.store().copy(*placeholder).is_err(),
            // Older versions did not always store the placeholder with the rows, so these may be of a newer table.
            None => !claims.contains(place),
        });
        Ok(found.into_iter().map(|(table, ..)| table).collect())
    }

    /// Deletes the table that has this name in a group, unless another placeholder than `reserved` refers to it.
    pub(in crate::admin) async fn free_name(
        &self,
        (number, group): (GroupId, &dyn Group),
        name: &str,
        reserved: TableId,
    ) -> Result<(), TableError> {
        // The read of the main group below sees the placeholder of every table that exists at log position `as_of`.
        group.read().await?;
        let as_of = group.position();
        let Some(table) = self.directory().opened_table(number, name) else { return Ok(()) };
        self.confirm_placeholder(name, reserved).await?;
        if claims(self.groups().main(name)?.store(), Some(reserved))?.contains(&(number, name.to_owned())) {
            return Ok(());
        }
        drop_tables(group, vec![table], as_of).await
    }

    /// Checks with a quorum of the main group that a placeholder still exists.
    pub(in crate::admin) async fn confirm_placeholder(
        &self,
        name: &str,
        placeholder: TableId,
    ) -> Result<(), TableError> {
        let main = self.groups().main(name)?;
        main.read().await?;
        main.store().copy(placeholder).map(drop).map_err(|_| TableError::Transforming(name.to_owned()))
    }
}

fn members(group: &dyn Group) -> Vec<String> {
    let Holders { voters, followers, .. } = group.holders();
    [voters, followers].concat()
}

/// Drops tables, except those that were created after log position `as_of`.
async fn drop_tables(group: &dyn Group, tables: Vec<TableId>, as_of: u64) -> Result<(), TableError> {
    let mut drops = Vec::new();
    for table in tables {
        drops.push(group.change_guarded(GuardedChange::Drop { table, as_of }));
    }
    for dropped in drops {
        match dropped.await {
            Ok(()) | Err(StoreError::NoTable(_)) => {}
            Err(cause) => return Err(cause.into()),
        }
    }
    Ok(())
}
