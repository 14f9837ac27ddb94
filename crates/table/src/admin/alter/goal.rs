//! Changes the settings of a partitioned or eventual table, which has no single log.
//!
//! The schema in such a table's placeholder is the *goal*. One conditional entry in the main group changes it,
//! and the change is then certain to take effect, even if this node stops. `partition_settings.rs` applies the
//! goal to strong partitions, and `eventual.rs` to eventual replicas.

use mnemon_store::{SchemaJob, StoreError};

use crate::admin::Admin;
use crate::error::TableError;
use crate::schema::Schema;

impl Admin {
    /// Replaces a table's goal with the result of `change`, and waits until the table has reached it.
    ///
    /// # Errors
    /// The errors of `change`. `IndexExists` and `NoIndex` are returned only once the table has reached its current
    /// goal, because the caller may be repeating an interrupted change. `Transforming` if another change interferes.
    /// `OutcomeUnknown` if a partition has not confirmed the goal; it applies the goal when it is available again.
    pub(in crate::admin) async fn change_goal(
        &self,
        name: &str,
        job: &SchemaJob,
        change: impl FnOnce(&Schema) -> Result<Schema, TableError> + Send,
    ) -> Result<(), TableError> {
        let recorded = self.record_goal(name, job, change).await;
        if matches!(recorded, Ok(()) | Err(TableError::IndexExists { .. } | TableError::NoIndex { .. })) {
            job.enter("applying the settings", 0);
            self.groups().wait_for_nodes().await;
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
        let main = self.groups().main(name)?;
        main.read().await?;
        // The table may have been merged or dropped during the wait.
        let interfered =
            || self.directory.get(name).err().unwrap_or_else(|| TableError::Transforming(name.to_owned()));
        let goal = self.directory().goal(name).ok_or_else(interfered)?;
        let schema = change(goal.schema())?;
        if !schema.unique_indexes().eq(goal.schema().unique_indexes()) {
            // The caller has seen another schema, or it would have copied the table instead.
            return Err(interfered());
        }
        let wanted = schema.clone();
        let is_wanted =
            |of: &Schema| (of.settings(), of.attributes()) == (wanted.settings(), wanted.attributes());
        let is_reached = || self.directory().goal(name).is_some_and(|goal| is_wanted(goal.schema()));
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
}
