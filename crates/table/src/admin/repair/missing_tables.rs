//! Marks a table as lost if its disk group was recovered from a replica that had not received it.
//!
//! The placeholder is moved to a group without nodes. The table then has an alarm, and can be dropped or restored
//! like any other lost table.
//!
//! Invariant: rows are opened before their placeholder and deleted after it. If the group lacks them after a read
//! barrier, and the placeholder has existed throughout, they are therefore gone.

use std::sync::Arc;

use mnemon_store::{Group, GroupId, GuardedChange, SchemaChange, Store, StoreError, TableId};

use crate::admin::Admin;
use crate::admin::lifecycle::reservation::{Claim, Replaces};
use crate::admin::migration::fencing::MoveFence;
use crate::boxed::Boxed;
use crate::directory::{Located, Placeholder, new_rows, table_named};
use crate::error::TableError;
use crate::router::row_transfer::random_number;
use crate::schema::{Placement, Schema};

/// A table whose placeholder names a group that lacks it.
#[derive(Debug, PartialEq, Eq)]
pub struct MissingTable {
    name: String,
    group: GroupId,
    placeholder: TableId,
}

impl MissingTable {
    /// The catalog also lacks a table whose definition this version cannot read, so the store decides.
    fn may_be_in(&self, store: &Store) -> bool {
        let may_match = |definition: &[u8]| match serde_json::from_slice::<Located<Schema>>(definition) {
            Ok(rows) => {
                rows.schema.name() == self.name && rows.placeholder.is_none_or(|id| id == self.placeholder)
            }
            Err(_) => true,
        };
        store.copies().iter().any(|copy| may_match(&copy.definition()))
    }
}

impl Admin {
    /// The tables that a group lacks. Contacts other nodes only if `replica`, the local one, lacks any.
    ///
    /// # Errors
    /// `NoQuorum`.
    pub async fn missing_tables(
        &self,
        group: GroupId,
        replica: &dyn Group,
    ) -> Result<Vec<MissingTable>, TableError> {
        let mut missing = self.missing_here(group);
        if !missing.is_empty() {
            replica.read().await?;
            let after_barrier = self.missing_here(group);
            missing.retain(|table| after_barrier.contains(table) && !table.may_be_in(replica.store()));
            if self.groups().of_store(replica.store()).is_none() {
                // The replica is closing, and may have released its tables.
                missing.clear();
            }
        }
        Ok(missing)
    }

    fn missing_here(&self, group: GroupId) -> Vec<MissingTable> {
        let directory = self.directory();
        let of_group = directory.placeholders().filter(|(_, placeholder)| placeholder.group == group);
        of_group
            .filter(|(name, _)| directory.referenced_table(group, name).is_none())
            .map(|(name, placeholder)| MissingTable {
                name: name.clone(),
                group,
                placeholder: placeholder.id,
            })
            .collect()
    }

    /// Moves the placeholder of a table that `replica` lacks to `lost_group`, which must have no nodes.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`; `Transforming` if the table is being changed, or has been replaced.
    pub fn mark_lost<'f>(
        &'f self,
        table: MissingTable,
        replica: &'f dyn Group,
        lost_group: GroupId,
    ) -> Boxed<'f, ()> {
        Box::pin(async move {
            let main = self.groups().main(&table.name)?;
            let definition = main.store().copy(table.placeholder)?.definition();
            let Located::<Schema> { schema, .. } = serde_json::from_slice(&definition)
                .map_err(|cause| TableError::BadSchema(cause.to_string()))?;
            let claim = Claim { replaces: Replaces::ReplicatedTable, attempt: None };
            let mut lost = self.reserve_place(&Located::new(&schema, lost_group), claim).await?;
            // The reservation keeps the group from being retired, but that may have happened already.
            if !self.allocator(&table.name)?.has_placement(lost_group, &Placement::Nodes(Vec::new())) {
                return Err(TableError::Transforming(table.name));
            }
            let mut fence =
                MoveFence::set(main, table.placeholder, table.name.clone(), random_number()).await?;
            // The fence proves that the placeholder still exists.
            if self.missing_tables(table.group, replica).await?.contains(&table) {
                lost.open(Some(&mut fence)).await?;
                tracing::warn!(
                    table = table.name,
                    "only removed nodes had received this table, so it is lost; drop it or restore it from a backup"
                );
            }
            Ok(())
        })
    }

    /// Recreates the missing tables of a RAM group, empty, after all replicas that had them have stopped. Call it
    /// while this node has the group's only replica. Each table accepts writes as soon as it exists. After a
    /// failure, another call creates the remaining tables.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`; `Transforming` if a table was dropped meanwhile.
    pub fn make_tables_again<'f>(&'f self, number: GroupId, group: &'f Arc<dyn Group>) -> Boxed<'f, ()> {
        Box::pin(async move {
            let exists = |name: &str| self.directory().opened_table(number, name).is_some();
            let is_missing = |name: &String| self.directory().referenced_table(number, name).is_none();
            for name in self.directory().tables_of_group(number).into_iter().filter(is_missing) {
                let (main, is_needed) = (self.groups().main(&name)?, self.abort_moves(&name).await?);
                let placeholder = self.directory().placeholder(&name);
                let Some(Placeholder { id, .. }) = placeholder.filter(|of| is_needed && of.group == number)
                else {
                    continue;
                };
                let located = serde_json::from_slice::<Located<Schema>>(&main.store().copy(id)?.definition());
                let Located { schema, .. } =
                    located.map_err(|cause| TableError::BadSchema(cause.to_string()))?;
                let schema = self.directory().with_table_settings(schema);
                let superseded = self.directory().superseded_table(number, &name);
                if let Some(table) = superseded {
                    group.change_guarded(GuardedChange::Drop { table, as_of: group.position() }).await?;
                }
                let table = match group.reserve_table(new_rows(&schema, Some(id))?).await {
                    Err(StoreError::Exists(_)) if exists(&name) => continue,
                    // The name was reserved by an earlier call, or by a move whose rows are incomplete here.
                    Err(cause @ StoreError::Exists(_)) => {
                        let reserved = table_named(group.store(), &name).ok_or(cause)?;
                        group.change_guarded(GuardedChange::Revoke(reserved)).await?;
                        group.reserve_table(new_rows(&schema, Some(id))?).await?
                    }
                    reserved => reserved?,
                };
                if let Err(cause) = self.confirm_placeholder(&name, id).await {
                    drop(group.change_guarded(GuardedChange::Release(table)));
                    return Err(cause);
                }
                let version = schema.version() + 1;
                group.change_schema(&SchemaChange::Version { table, version, sealed: false }).await?;
            }
            Ok(())
        })
    }
}
