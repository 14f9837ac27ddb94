//! Eventually consistent tables, which every node can write independently, even during network failures.
//!
//! The main group stores their names and schemas as placeholders. Each node keeps the rows in a separate
//! group, which converges with the other nodes' replicas. A replica takes its settings from the table's placeholder
//! whenever its node applies a change of it. Settings do not affect how rows merge, so nodes may differ meanwhile.
//! Added attributes are applied in the same way: see `attributes.rs` in `mnemon_eventual`.

use std::sync::Arc;

use mnemon_control::FormatLevel;
use mnemon_store::group::EVENTUAL_GROUP;
use mnemon_store::{Group, SchemaJob, StoreError, TableId};

use super::placeholders::Located;
use super::placing::new_table;
use super::reservation::{Claim, Replaces};
use super::{Catalog, database_number};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::schema::{Consistency, Placement, Schema, Storage};
use crate::table::Table;

/// Creates the table for a placeholder in a replica. Its table number is the same on all nodes.
pub(super) fn create_in(
    replica: &dyn Group,
    placeholder: TableId,
    schema: &Schema,
) -> Result<TableId, TableError> {
    let mut new = new_table(schema)?;
    let is_database = new.number.is_some() || schema.is_database_partition();
    new.number.get_or_insert(placeholder.number());
    let created = if is_database {
        replica.reserve_table(new)
    } else {
        replica.reserve_records(new, schema.record_shape())
    };
    Ok(created.ready().ok_or(StoreError::Closed)??)
}

impl Catalog {
    /// Registers this node's replica of the eventual tables. Call it after adding the main group and before
    /// starting its engine.
    pub fn add_eventual(&self, group: Arc<dyn Group>) {
        // A node has only one such replica.
        let _ = self.eventual.set(group.clone());
        self.add_group(group);
    }

    /// Creates an eventual table.
    pub(super) async fn create_eventual(&self, schema: Schema) -> Result<Arc<Table>, TableError> {
        let changing = self.changing.lock().await;
        let name = schema.name().to_owned();
        if self.tables.load().contains_key(&name) || database_number(&name).is_some() {
            return Err(TableError::TableExists(name));
        }
        let located = Located::new(&schema, EVENTUAL_GROUP);
        self.reserve_place(&located, Claim::NEW).await?.open(None).await?;
        drop(changing);
        self.wait_for_nodes().await;
        self.table(&name)
    }

    /// Makes a numbered database eventually consistent. It must be empty on every node.
    ///
    /// # Errors
    /// `BadSchema` if `name` is not a numbered database; `Occupied`; `Unsupported` if it is already
    /// replicated; `NoQuorum`.
    pub fn share_database<'f>(&'f self, name: &'f str) -> Boxed<'f, ()> {
        Box::pin(async move {
            let Some(database) = database_number(name) else {
                let cause = "only db0 to db15 can be converted to eventual consistency; other tables must be created with it (CONSISTENCY eventual)";
                return Err(TableError::BadSchema(format!("{name}: {cause}")));
            };
            let (own, table) = (self.database(database), name.to_owned());
            if own.is_shared() {
                let cause = "the database is already replicated, explicitly or by the default_copies setting; use a different database";
                return Err(TableError::Unsupported { table, cause });
            }
            let schema = own.schema().alter().build()?.eventual()?;
            let claim = Claim { replaces: Replaces::LocalTable, attempt: None };
            let mut reserved = self.reserve_place(&Located::new(&schema, EVENTUAL_GROUP), claim).await?;
            let given_up = {
                // The end of the reservation reopens the database, so it must not be closed after that.
                let _following = self.following.lock();
                reserved.check_held()?;
                self.give_up_database(own)
            };
            if given_up.is_err() {
                let (node, keys) = (self.placer(name)?.own_name(), Some(own.size() as u64));
                return Err(TableError::Occupied { table, node, keys });
            }
            reserved.open(None).await?;
            self.wait_for_nodes().await;
            Ok(())
        })
    }

    /// Creates this node's replica of an eventually consistent table once its placeholder is visible. Does
    /// nothing if the replica exists.
    pub(super) fn open_eventual(&self, placeholder: TableId, schema: &Schema) {
        let Some(group) = self.eventual.get() else { return };
        match create_in(&**group, placeholder, schema).and_then(|id| Ok(group.store().copy(id)?)) {
            Ok(copy) => self.take_in(group.store(), copy, schema.clone()),
            Err(TableError::Store(StoreError::Exists(_))) => {}
            Err(cause) => {
                tracing::error!(table = schema.name(), %cause, "could not create this node's replica of an eventually consistent table");
            }
        }
    }

    /// Replaces the schema `source` of an eventual table with one that has more attributes. Returns the number of rows.
    pub(crate) async fn add_eventual_attributes(
        &self,
        source: &Schema,
        schema: Schema,
    ) -> Result<u64, TableError> {
        let name = source.name();
        self.placer(name)?.require_level(FormatLevel::EVENTUAL_ATTRIBUTES).await?;
        let rows = self.table_anywhere(name)?.count_rows().await?;
        let change = |goal: &Schema| {
            if goal == source { Ok(schema) } else { Err(TableError::Transforming(name.to_owned())) }
        };
        self.change_goal(name, &SchemaJob::default(), change).await.map(|()| rows)
    }

    /// Applies the goal of an eventual table to this node's replica of it, or of its partitions.
    pub(super) fn follow_eventual_goal(&self, goal: &Schema) {
        let partitions = self.partitioned_table(goal.name());
        let names = partitions.map_or_else(|| vec![goal.name().to_owned()], |of| of.names().to_vec());
        let settings = goal.partition_settings();
        for table in names.iter().filter_map(|name| self.handle_here(name)) {
            let present = Arc::clone(&table.schema());
            let is_replica = present.is_eventual() && !table.is_remote();
            if !is_replica || !present.can_follow(goal) {
                continue;
            }
            let schema = present.with_attributes_of(goal).with_settings(settings.clone(), goal.version());
            let applied = schema.and_then(|schema| self.apply_eventual_schema(&table, schema));
            if let Err(cause) = applied {
                tracing::error!(table = goal.name(), %cause, "could not change the settings of this node's replica");
            }
        }
    }

    fn apply_eventual_schema(&self, table: &Table, schema: Schema) -> Result<(), TableError> {
        let is_extended = schema.arity() > table.schema().arity();
        if is_extended && let Some(replica) = self.group_of_store(table.store()) {
            replica.extend_records(table.id(), schema.record_shape(), &|| table.begin_layout_change(&schema));
        }
        table.store().align_indexes(table.copy(), schema.index_ids())?;
        table.set_schema(schema);
        if is_extended {
            table.end_layout_change();
            table.store().begin_schema_epoch(table.copy());
        }
        Ok(())
    }
}

impl Schema {
    /// Whether the table is eventually consistent.
    #[must_use]
    pub fn is_eventual(&self) -> bool {
        self.consistency() == Consistency::Eventual
    }

    /// Returns this schema with the placement, storage and consistency of an eventual table.
    pub(super) fn eventual(&self) -> Result<Self, TableError> {
        let schema = self.alter().version(self.version()).placement(Placement::All).storage(Storage::Ram);
        schema.consistency(Consistency::Eventual).build()
    }
}
