//! Changes the settings of a partitioned or eventual table, which has no single log.
//!
//! The schema in such a table's placeholder is the *goal*. One conditional entry in the main group changes it,
//! and the change is then certain to take effect, even if this node stops. `partition_settings.rs` applies the
//! goal to strong partitions, and `eventual.rs` to eventual replicas.

use std::sync::Arc;

use mnemon_store::IndexId;
use mnemon_store::group::EVENTUAL_GROUP;
use mnemon_store::{GuardedChange, SchemaJob, StoreError, TableId};

use super::placeholders::{Located, PARTITIONS};
use super::{Catalog, database_number};
use crate::error::TableError;
use crate::schema::Schema;

/// A table's stored definition, as this node's replica had it at one moment.
pub(super) struct StoredDefinition {
    table: TableId,
    bytes: Arc<Vec<u8>>,
    located: Located<Schema>,
}

impl StoredDefinition {
    pub(super) fn parse(table: TableId, bytes: Arc<Vec<u8>>) -> Result<Self, TableError> {
        let located =
            serde_json::from_slice(&bytes).map_err(|cause| TableError::BadSchema(cause.to_string()))?;
        Ok(Self { table, bytes, located })
    }

    pub(super) fn schema(&self) -> &Schema {
        &self.located.schema
    }

    /// The change that replaces the schema and sets the stored indexes, unless the definition has changed since.
    pub(super) fn replace(self, schema: Schema, indexes: Vec<IndexId>) -> Result<GuardedChange, TableError> {
        let definition = Located { schema, ..self.located }.to_bytes()?;
        Ok(GuardedChange::Redefine {
            table: self.table,
            expected: Vec::clone(&self.bytes),
            definition,
            indexes,
        })
    }
}

impl Catalog {
    /// The placeholder that holds a table's goal, if the table has one.
    fn goal_placeholder(&self, name: &str) -> Option<TableId> {
        let placeholder = self.places.lock().placeholders.get(name).copied()?;
        let has_goal = [PARTITIONS, EVENTUAL_GROUP].contains(&placeholder.group);
        (has_goal && database_number(name).is_none()).then_some(placeholder.id)
    }

    /// Whether a table's settings are changed with [`change_goal`](Self::change_goal).
    pub(super) fn has_goal(&self, name: &str) -> bool {
        self.goal_placeholder(name).is_some()
    }

    /// A table's goal in this node's replica of the main group, which may be outdated.
    pub(super) fn goal(&self, name: &str) -> Option<StoredDefinition> {
        let placeholder = self.goal_placeholder(name)?;
        let copy = self.main_group(name).ok()?.store().copy(placeholder).ok()?;
        StoredDefinition::parse(placeholder, copy.definition()).ok()
    }

    /// Replaces a table's goal with the result of `change`, and waits until the table has reached it.
    ///
    /// # Errors
    /// The errors of `change`. `IndexExists` and `NoIndex` are returned only once the table has reached its current
    /// goal, because the caller may be repeating an interrupted change. `Transforming` if another change interferes.
    /// `OutcomeUnknown` if a partition has not confirmed the goal; it applies the goal when it is available again.
    pub(super) async fn change_goal(
        &self,
        name: &str,
        job: &SchemaJob,
        change: impl FnOnce(&Schema) -> Result<Schema, TableError> + Send,
    ) -> Result<(), TableError> {
        let recorded = self.record_goal(name, job, change).await;
        if matches!(recorded, Ok(()) | Err(TableError::IndexExists { .. } | TableError::NoIndex { .. })) {
            job.enter("applying the settings", 0);
            self.wait_for_nodes().await;
            let done = "the change was recorded and will be completed in the background";
            self.update_partitions(name).await.map_err(|cause| cause.after_partial(done))?;
        }
        recorded
    }

    async fn record_goal(
        &self,
        name: &str,
        job: &SchemaJob,
        change: impl FnOnce(&Schema) -> Result<Schema, TableError> + Send,
    ) -> Result<(), TableError> {
        let _changing = self.changing.lock().await;
        let main = self.main_group(name)?;
        main.read().await?;
        // The table may have been merged or dropped during the wait.
        let interfered =
            || self.table_anywhere(name).err().unwrap_or_else(|| TableError::Transforming(name.to_owned()));
        let goal = self.goal(name).ok_or_else(interfered)?;
        let schema = change(goal.schema())?;
        if !schema.unique_indexes().eq(goal.schema().unique_indexes()) {
            // The caller has seen another schema, or it would have copied the table instead.
            return Err(interfered());
        }
        let wanted = schema.clone();
        let is_wanted =
            |of: &Schema| (of.settings(), of.attributes()) == (wanted.settings(), wanted.attributes());
        let is_reached = || self.goal(name).is_some_and(|goal| is_wanted(goal.schema()));
        // A placeholder has no rows, so it needs no indexes.
        let redefine = goal.replace(schema, Vec::new())?;
        job.decide()?;
        match main.change_guarded(redefine).await {
            // Another node, or an interrupted attempt, has made the same change.
            Err(StoreError::Conflict { .. }) if is_reached() => Ok(()),
            Err(StoreError::Conflict { .. } | StoreError::WriteLocked(_) | StoreError::NoTable(_)) => {
                Err(interfered())
            }
            recorded => Ok(recorded?),
        }
    }

    /// Applies the schema of a placeholder that has opened or changed to this node's handle and eventual replicas.
    pub(super) fn follow_goal(&self, placeholder: TableId, goal: &Schema) {
        if self.goal_placeholder(goal.name()) != Some(placeholder) {
            return;
        }
        if goal.is_eventual() {
            self.follow_eventual_goal(goal);
        }
        let remote = self.places.lock().remote.get(goal.name()).cloned();
        let Some(table) = remote.filter(|table| table.id() == placeholder) else { return };
        // Start from the handle's schema, which knows the table's Rust type.
        let schema = table.schema().with_attributes_of(goal).with_settings(goal.settings(), goal.version());
        let schema = schema.unwrap_or_else(|_| goal.clone());
        if schema.arity() == table.schema().arity() {
            table.set_schema(schema);
        } else {
            table.renew_schema(schema, 0);
        }
    }
}
