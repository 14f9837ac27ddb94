//! Adds and drops indexes while a table is in use.

use std::sync::Arc;

use mnemon_store::SchemaJob;

use crate::admin::Admin;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::router::remote::Alteration;
use crate::schema::{IndexSpec, Schema};
use crate::table_version::TableVersion;

impl Admin {
    /// Like [`add_index`](Self::add_index), for an index that is not unique.
    ///
    /// # Errors
    /// Same as `add_index`.
    pub async fn add_table_index(&self, name: &str, attribute: &str) -> Result<(), TableError> {
        self.add_index(name, IndexSpec::new(attribute, false)).await
    }

    /// Adds an index while the table stays in use, and returns when the index is ready. A unique index replaces
    /// a plain one on the same attributes. [`Admin::changes`] reports the progress, and the build can
    /// be cancelled. It continues if the future is dropped. O(n log n). Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// `NoTable`, `BadSchema`, `IndexExists`, `Duplicate`, `Cancelled`, `DiscFull`. No index is
    /// added in these cases. `OutcomeUnknown` if a partition is unavailable; it builds the index later.
    pub fn add_index<'f>(&'f self, name: &'f str, index: IndexSpec) -> Boxed<'f, ()> {
        Box::pin(async move {
            let is_missing = |schema: &Schema| !schema.has_index(&index);
            // An index that a partition could reject is built on a copy of the table.
            let is_disc_only =
                self.directory().goal(name).is_some_and(|goal| goal.schema().has_disc_only_replica());
            if (index.is_unique || is_disc_only)
                && let Some(source) = self.partitioned_schema(name).await?.filter(is_missing)
            {
                let schema = source.alter().unindex(&index.name).index_spec(index).build()?;
                return self.copy_with_indexes(source, schema).await;
            }
            let alteration = if index.is_unique { Alteration::AddUniqueIndex } else { Alteration::AddIndex };
            let alteration = alteration(index.name.clone());
            self.alter_anywhere(name, alteration, Box::pin(self.add_index_in_background(name, index))).await
        })
    }

    pub(super) async fn add_index_in_background(
        &self,
        name: &str,
        index: IndexSpec,
    ) -> Result<(), TableError> {
        let name = name.to_owned();
        let adding = self.detach(|admin| async move {
            let listed = admin.register_change(&name, format!("add index {}", index.name));
            let add = |schema: &Schema| {
                listed.begin()?;
                if schema.has_index(&index) {
                    return Err(TableError::IndexExists {
                        table: name.clone(),
                        attribute: index.name.clone(),
                    });
                }
                schema.alter().unindex(&index.name).index_spec(index.clone()).build()
            };
            let mut added = admin.change_settings(&name, listed.job(), &add).await;
            // Replicas cannot interrupt the build of an index, so a cancellation drops it afterwards.
            if let (Ok(()), Err(cancelled)) = (&added, listed.job().decide()) {
                let dropped = admin.remove_index(&name, &index.name).await;
                added = dropped
                    .map_err(|cause| cause.after_partial("the index was added"))
                    .and(Err(cancelled.into()));
            }
            listed.end(added)
        });
        adding.await
    }

    /// Drops an index.
    ///
    /// # Errors
    /// `NoTable`, `NoIndex`; `DiscFull`, `Store`: the index is still there.
    pub fn del_table_index<'f>(&'f self, name: &'f str, index: &'f str) -> Boxed<'f, ()> {
        Box::pin(async move {
            let is_unique = |schema: &Schema| schema.has_index(&IndexSpec::new(index, true));
            if let Some(source) = self.partitioned_schema(name).await?.filter(is_unique) {
                let schema = source.alter().unindex(index).build()?;
                return self.copy_with_indexes(source, schema).await;
            }
            let here = Box::pin(self.remove_index(name, index));
            self.alter_anywhere(name, Alteration::DropIndex(index.to_owned()), here).await
        })
    }

    /// The current schema of a table, if it is partitioned.
    async fn partitioned_schema(&self, name: &str) -> Result<Option<Schema>, TableError> {
        if self.directory().partitioned_table(name).is_none() {
            return Ok(None);
        }
        self.router.moves.agreed().await?;
        let (schema, _) = self.current_schema(&*self.directory.get(name)?).await?;
        Ok(schema.partitions().is_some().then_some(schema))
    }

    /// Copies a table to new partitions. All writers of a partition must agree on its unique indexes, so these cannot
    /// change in place.
    async fn copy_with_indexes(&self, source: Schema, schema: Schema) -> Result<(), TableError> {
        self.reshape_replicated(source, schema, None).await.map(drop)
    }

    pub(super) async fn remove_index(&self, name: &str, index: &str) -> Result<(), TableError> {
        let remove = |schema: &Schema| {
            let spec = IndexSpec::new(index, false);
            spec.attributes().try_for_each(|attribute| schema.checked_place_of(attribute).map(drop))?;
            if !schema.has_index(&spec) {
                return Err(TableError::NoIndex { table: name.to_owned(), attribute: spec.name });
            }
            schema.alter().unindex(index).build()
        };
        self.change_settings(name, &Arc::default(), &remove).await
    }

    /// Installs the schema of a local table. New indexes are built first and old ones are dropped last, so that the
    /// store has every listed index after a crash.
    pub(super) async fn install_with_indexes(
        &self,
        table: &TableVersion,
        schema: Schema,
        job: &Arc<SchemaJob>,
    ) -> Result<(), TableError> {
        let table = table.local()?;
        let (built, listed) = (table.copy().indexed(), table.schema().index_ids().to_vec());
        let install = async {
            for index in
                schema.index_ids().iter().filter(|index| !built.contains(index) && !listed.contains(index))
            {
                self.build_index(table, index, job).await?;
            }
            job.decide()?;
            self.install(table, schema).await
        };
        let installed = install.await;
        if matches!(installed, Err(TableError::OutcomeUnknown(_))) {
            return installed;
        }
        let listed = table.schema().index_ids().to_vec();
        for index in table.copy().indexed().into_iter().filter(|index| !listed.contains(index)) {
            if let Err(cause) = self.drop_index(table, &index).await {
                return installed.and(Err(cause.after_partial("the index was removed from the schema")));
            }
        }
        installed
    }
}
