//! Reserves the name and the rows of a replicated table, which no client sees until they are opened.
//!
//! The name is reserved in the main group. Each node reports any local data under it, and prevents new data from
//! being added (`name_conflicts.rs`). If the rows belong in a data group, the main group gets only a placeholder,
//! and the rows are reserved afterwards.

use std::sync::Arc;

use mnemon_control::AttemptId;
use mnemon_store::{Group, GroupId, GuardedChange, NewTable, Occupied, StoreError, TableId};
use tokio::sync::MutexGuard;

use crate::admin::Admin;
use crate::admin::allocator::GroupPlace;
use crate::admin::backup::bulk_load::BulkLoad;
use crate::admin::migration::fencing::MoveFence;
use crate::directory::{Located, aside, new_rows, new_table, table_named};
use crate::error::TableError;
use crate::schema::Schema;
use crate::table::Table;

/// The terms of a reservation.
#[derive(Clone, Copy)]
pub(in crate::admin) struct Claim {
    pub(in crate::admin) replaces: Replaces,
    /// The attempt of a job that owns the reservation. Without one, it ends when this node restarts or
    /// becomes unreachable.
    pub(in crate::admin) attempt: Option<AttemptId>,
}

/// The table that a reserved one will replace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::admin) enum Replaces {
    /// Nodes that are down are not waited for. If one has a conflicting local table, it reports that on rejoining.
    Nothing,
    /// Every other node must confirm that it has no data under the name.
    LocalTable,
    /// The reservation uses a temporary name, so only one node at a time can hold it.
    ReplicatedTable,
}

impl Claim {
    pub(super) const NEW: Self = Self { replaces: Replaces::Nothing, attempt: None };
}

/// A reserved table or placeholder. Dropping this releases it, unless it was opened.
pub(in crate::admin) struct ReservedName {
    group: Arc<dyn Group>,
    pub(in crate::admin) id: TableId,
    name: String,
    definition: Vec<u8>,
    is_open: bool,
}

impl ReservedName {
    /// Checks that the reservation still exists in this node's replica. If so, everything that the caller has read
    /// from that replica precedes any later reservation of the name.
    pub(in crate::admin) fn check_held(&self) -> Result<(), TableError> {
        self.group.store().copy(self.id).map(drop).map_err(|_| TableError::Transforming(self.name.clone()))
    }

    /// Opens the table. With `fence`, it replaces the fenced table.
    pub(in crate::admin) async fn open(&mut self, fence: Option<&mut MoveFence>) -> Result<(), TableError> {
        debug_assert!(!self.is_open, "a reservation is opened once");
        match fence {
            Some(fence) => fence.switch(self.id, self.definition.clone()).await?,
            None => match self.group.change_guarded(GuardedChange::Open(self.id)).await {
                Err(StoreError::Cancelled) => return Err(TableError::Transforming(self.name.clone())),
                opened => opened?,
            },
        }
        self.is_open = true;
        Ok(())
    }
}

impl Drop for ReservedName {
    fn drop(&mut self) {
        if !self.is_open {
            // If the outcome of `open` is unknown, this release follows it in the log and does nothing if
            // `open` succeeded.
            drop(self.group.change_guarded(GuardedChange::Release(self.id)));
        }
    }
}

impl Admin {
    /// Reserves a placeholder.
    pub(in crate::admin) async fn reserve_place(
        &self,
        located: &Located<&Schema>,
        claim: Claim,
    ) -> Result<ReservedName, TableError> {
        let new = NewTable {
            number: None,
            indexes: Vec::new(),
            definition: located.to_bytes()?,
            ..new_table(located.schema)?
        };
        self.reserve_name(self.groups().main(&new.name)?, new, claim).await
    }

    /// Reserves a table in the group `place`, of which this node must have a replica.
    pub(in crate::admin) async fn reserve_in<'c>(
        &'c self,
        changing: Option<MutexGuard<'c, ()>>,
        schema: Schema,
        GroupPlace { number, here }: GroupPlace,
        claim: Claim,
    ) -> Result<BulkLoad<'c>, TableError> {
        let name = schema.name().to_owned();
        let Some(group) = here else {
            let cause = "the table's rows are on this node, so the placement must include this node";
            return Err(TableError::Unsupported { table: name, cause });
        };
        if number == GroupId::MAIN {
            return self.reserve_rows(changing, schema, group, claim, None).await;
        }
        let placeholder = self.reserve_place(&Located::new(&schema, number), claim).await?;
        // The reserved placeholder stops the group from moving from now on, but the group may have moved to
        // other nodes since it was chosen.
        if !self.allocator(&name)?.has_placement(number, schema.placement()) {
            let cause =
                format!("the replica group chosen for table {name:?} has just moved to other nodes; retry");
            return Err(StoreError::NoQuorum(cause).into());
        }
        self.free_name((number, &*group), &name, placeholder.id).await?;
        if let Some(earlier) = table_named(group.store(), &name) {
            // An earlier attempt still has rows reserved, because its node is unreachable.
            self.confirm_placeholder(&name, placeholder.id).await?;
            let revoked = group.change_guarded(GuardedChange::Revoke(earlier)).await;
            revoked.map_err(|cause| TableError::from(cause).before_switch())?;
        }
        match self.reserve_rows(changing, schema, group, Claim::NEW, Some(placeholder)).await {
            Err(TableError::TableExists(_)) => Err(TableError::Transforming(name)),
            reserved => reserved,
        }
    }

    /// Reserves a table in one group.
    async fn reserve_rows<'c>(
        &'c self,
        changing: Option<MutexGuard<'c, ()>>,
        schema: Schema,
        group: Arc<dyn Group>,
        claim: Claim,
        placeholder: Option<ReservedName>,
    ) -> Result<BulkLoad<'c>, TableError> {
        let new = new_rows(&schema, placeholder.as_ref().map(|placeholder| placeholder.id))?;
        let rows = self.reserve_name(group.clone(), new, claim).await?;
        if let Some(placeholder) = &placeholder {
            self.confirm_placeholder(schema.name(), placeholder.id).await?;
        }
        // The rows are missing if the reservation was revoked.
        let copy =
            group.store().copy(rows.id).map_err(|_| TableError::Transforming(schema.name().to_owned()))?;
        let table = Table::new(schema, copy, group, self.local.shared());
        Ok(self.bulk_load_reserved(changing, table, rows, placeholder))
    }

    /// Reserves a name in a group. In the main group, waits until the other nodes have freed it.
    pub(in crate::admin) async fn reserve_name(
        &self,
        group: Arc<dyn Group>,
        mut new: NewTable,
        claim: Claim,
    ) -> Result<ReservedName, TableError> {
        let (name, definition) = (new.name.clone(), new.definition.clone());
        let refused = |cause| match cause {
            StoreError::Exists(_) if claim.replaces == Replaces::ReplicatedTable => {
                TableError::Transforming(name.clone())
            }
            StoreError::Exists(_) => TableError::TableExists(name.clone()),
            // The reservation was revoked.
            StoreError::NoTable(_) => TableError::Transforming(name.clone()),
            StoreError::Occupied { node, occupied } => {
                let keys = if let Occupied::Keys(keys) = occupied { Some(keys) } else { None };
                TableError::Occupied { table: name.clone(), node, keys }
            }
            other => other.into(),
        };
        if claim.replaces == Replaces::ReplicatedTable {
            new.name = aside(&name);
        }
        let reserving = match claim.attempt {
            Some(attempt) => self.job_log(&name)?.reserve_for(attempt, new),
            None => group.reserve_table(new),
        };
        let id = reserving.await.map_err(refused)?;
        let reserved = ReservedName { group, id, name: name.clone(), definition, is_open: false };
        if self.groups().is_main(reserved.group.store()) {
            reserved.group.vacated(id, claim.replaces == Replaces::LocalTable).await.map_err(refused)?;
        }
        Ok(reserved)
    }
}
