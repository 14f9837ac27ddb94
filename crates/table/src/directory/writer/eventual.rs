//! Eventually consistent tables, which every node can write independently, even during network failures.
//!
//! The main group stores their names and schemas as placeholders. Each node keeps the rows in a separate
//! group, which converges with the other nodes' replicas. A replica takes its settings from the table's placeholder
//! whenever its node applies a change of it. Settings do not affect how rows merge, so nodes may differ meanwhile.
//! Added attributes are applied in the same way: see `attributes.rs` in `mnemon_eventual`.

use std::sync::Arc;

use mnemon_store::{Group, StoreError, TableId};

use crate::directory::DirectoryWriter;
use crate::directory::eventual::{EventualPartition, create_in};
use crate::error::TableError;
use crate::schema::Schema;
use crate::table::Table;

impl DirectoryWriter<'_> {
    /// Registers this node's replica of the eventual tables. Call it after adding the main group and before
    /// starting its engine.
    pub fn add_eventual(&mut self, group: Arc<dyn Group>) {
        self.eventual_tables.get_or_insert_with(|| group.clone());
        self.add_group(group);
    }

    /// Creates this node's replica of an eventually consistent table once its placeholder is visible. Does
    /// nothing if the replica exists.
    pub(super) fn open_eventual(&mut self, placeholder: TableId, schema: &Schema) {
        let Some(group) = self.eventual_tables.clone() else { return };
        match create_in(&*group, placeholder, schema).and_then(|id| Ok(group.store().copy(id)?)) {
            Ok(copy) => self.take_in(group.store(), copy, schema.clone()),
            Err(TableError::Store(StoreError::Exists(_))) => {}
            Err(cause) => {
                tracing::error!(table = schema.name(), %cause, "could not create this node's replica of an eventually consistent table");
            }
        }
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
            let applied = schema.and_then(|schema| self.apply_eventual_schema(table, schema));
            if let Err(cause) = applied {
                tracing::error!(table = goal.name(), %cause, "could not change the settings of this node's replica");
            }
        }
    }

    fn apply_eventual_schema(&self, table: &Table, schema: Schema) -> Result<(), TableError> {
        let is_extended = schema.arity() > table.schema().arity();
        if is_extended && let Some(replica) = self.groups.of_store(table.store()) {
            replica.extend_records(table.id(), schema.record_shape(), &|| table.begin_layout_change(&schema));
        }
        table.store().align_indexes(table.local()?.copy(), schema.index_ids())?;
        table.set_schema(schema);
        if is_extended {
            table.end_layout_change();
            table.begin_schema_epoch();
        }
        Ok(())
    }

    /// Serves an eventual partition from this node's replica, until [`remove_group`](Self::remove_group).
    pub fn serve_eventual_partition(&mut self, partition: &EventualPartition, replica: &Arc<dyn Group>) {
        // The table's settings must not change until the replica is in the directory, where a change finds it.
        let schema = self.align_eventual_partition(partition, &**replica);
        self.add_group(replica.clone());
        for copy in replica.store().copies() {
            self.take_in(replica.store(), copy, schema.clone());
        }
    }
}
