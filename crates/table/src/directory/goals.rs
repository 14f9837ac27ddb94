//! The *goals* of partitioned and eventual tables. These have no single log, so their placeholder has their settings.

use mnemon_store::{GroupId, TableId};

use super::Directory;
use super::encoding::{DATABASE_NAMES, PARTITIONS, StoredDefinition, database_number, table_of_partition};
use crate::schema::Schema;

impl Directory {
    /// The placeholder that holds a table's goal, if the table has one.
    pub(super) fn goal_placeholder(&self, name: &str) -> Option<TableId> {
        let placeholder = self.placeholder(name)?;
        let has_goal = [PARTITIONS, GroupId::EVENTUAL].contains(&placeholder.group);
        (has_goal && database_number(name).is_none()).then_some(placeholder.id)
    }

    /// Whether a table's settings are changed through its goal.
    pub(crate) fn has_goal(&self, name: &str) -> bool {
        self.goal_placeholder(name).is_some()
    }

    /// A table's goal in this node's replica of the main group, which may be outdated.
    pub(crate) fn goal(&self, name: &str) -> Option<StoredDefinition> {
        self.goal_placeholder(name).and_then(|_| self.placeholder_definition(name))
    }

    /// The definition of a table's placeholder in this node's replica of the main group.
    pub(crate) fn placeholder_definition(&self, name: &str) -> Option<StoredDefinition> {
        let placeholder = self.placeholder_named(name)?;
        let copy = self.groups.main(name).ok()?.store().copy(placeholder).ok()?;
        StoredDefinition::parse(placeholder, copy.definition()).ok()
    }

    /// Reads a setting of a database. Its placeholder decides, if it has one.
    pub(crate) fn database_setting<T: Default>(&self, number: usize, read: fn(&Schema) -> T) -> T {
        match self.placeholder_definition(DATABASE_NAMES[number]) {
            Some(stored) => read(stored.schema()),
            None => self.local.used_database(number).map(|table| read(&table.schema())).unwrap_or_default(),
        }
    }

    /// The goal of the table whose layout includes this partition. A partition that is being filled has none.
    pub(crate) fn goal_of_partition(&self, partition: &Schema) -> Option<Schema> {
        let table = table_of_partition(partition.name())?;
        let is_in_layout = self.partitioned_table(table)?.names().iter().any(|name| name == partition.name());
        let goal = self.goal(table)?;
        (is_in_layout && partition.can_follow(goal.schema())).then(|| goal.schema().clone())
    }

    /// Returns a partition's schema with the settings and attributes of its table. Other schemas are returned unchanged.
    pub(crate) fn with_table_settings(&self, schema: Schema) -> Schema {
        let Some(goal) = self.goal_of_partition(&schema) else { return schema };
        // The settings are valid, because the table has the same attributes.
        schema
            .with_attributes_of(&goal)
            .with_settings(goal.partition_settings(), schema.version().max(goal.version()))
            .unwrap_or(schema)
    }
}
