//! Creating and dropping tables, and installing schemas.
//!
//! Invariant: the catalog mirrors the store. A change that the store rejects leaves no trace here. A change
//! that the store applies takes effect here at the same moment, even if the caller stops waiting for the
//! sync.

pub(super) mod competing_creation;
pub(super) mod dropping;
pub(super) mod eventual;
pub(super) mod partitions;
pub(super) mod placing;
pub(super) mod reservation;

use std::sync::Arc;

use mnemon_store::{CommitResult, IndexId, Replica, SchemaChange, SchemaJob, StoreError, TableId};

use super::Admin;
use crate::boxed::Boxed;
use crate::directory::{database_number, definition};
use crate::error::TableError;
use crate::schema::{Placement, Schema};
use crate::table::Table;
use crate::table_version::TableVersion;

/// A table in the store that has no definition yet. Dropping this guard before [`defined`](Self::defined)
/// removes the table.
pub(super) struct UndefinedTableGuard<'c> {
    admin: &'c Admin,
    pub(super) id: TableId,
    is_defined: bool,
}

impl UndefinedTableGuard<'_> {
    /// Disarms the guard, so that the table is kept.
    pub(super) fn defined(&mut self) {
        self.is_defined = true;
    }
}

impl Drop for UndefinedTableGuard<'_> {
    fn drop(&mut self) {
        if !self.is_defined {
            self.admin.local.discard_undefined_table(self.id);
        }
    }
}

fn check_annotation(table: &TableVersion, expected: Option<&str>) -> Result<(), TableError> {
    let is_expected = expected.is_none_or(|text| text == table.schema().annotation().unwrap_or_default());
    is_expected.then_some(()).ok_or(TableError::Conflict)
}

impl Admin {
    /// Creates a table. If another node is creating a table of this name, waits for the outcome: this returns
    /// `TableExists` once that table is usable here, and creates the table if the other attempt fails.
    ///
    /// # Errors
    /// `TableExists`, also for database names; `Unsupported` for a disk table without a data directory;
    /// `Transforming` if the other attempt is unfinished after ten seconds; `DiscFull`, `Store`: the table was
    /// not created. `NoCopy`: the table was created, but on other nodes.
    pub async fn create(&self, schema: Schema) -> Result<Arc<Table>, TableError> {
        let name = schema.name().to_owned();
        match self.create_anywhere(schema).await? {
            Some(table) => Ok(table),
            None => self.directory().replica(&name),
        }
    }

    /// Like [`create_anywhere`](Self::create_anywhere), but does not wait for a competing creation. For
    /// internal use by the cluster.
    ///
    /// # Errors
    /// Same as `create_anywhere`, but `TableExists` also if the name is only reserved.
    pub fn try_create(&self, schema: Schema) -> Boxed<'_, Option<Arc<Table>>> {
        Box::pin(async move {
            // Other nodes send the strong partitions of a database here to have them created.
            let is_partition = schema.is_database_partition() && !schema.is_eventual();
            let is_database = database_number(schema.name()).is_some() && schema.partitions().is_some();
            if is_database || schema.is_reserved_for_partition() && !is_partition {
                return Err(TableError::TableExists(schema.name().to_owned()));
            }
            if schema.partitions().is_some() {
                return self.create_partitioned(schema).await.map(|()| None);
            }
            if schema.is_eventual() {
                return self.create_eventual(schema).await.map(Some);
            }
            if *schema.placement() == Placement::Local || schema.belongs_to_main_group() {
                self.local.unless_disc_stalls(self.create_here(schema)).await.map(Some)
            } else {
                self.create_placed(schema).await
            }
        })
    }

    async fn create_here(&self, schema: Schema) -> Result<Arc<Table>, TableError> {
        let changing = self.changing.lock().await;
        let name = schema.name().to_owned();
        if self.directory().user_replica(&name).is_some() || database_number(&name).is_some() {
            return Err(TableError::TableExists(name));
        }
        if *schema.placement() != Placement::Local {
            return self.create_shared(changing, schema).await;
        }
        if self.directory().is_taken_by_cluster(&name) {
            return Err(TableError::TableExists(name));
        }
        if self.directory().awaits_groups() {
            // Other nodes may already have a table with this name.
            return Err(TableError::Loading { table: name, percent: 0 });
        }
        if schema.storage().is_on_disc() && !self.local.has_place_for(schema.storage()) {
            let cause = "this node has no data directory; restart it with one, or store the table in RAM";
            return Err(TableError::Unsupported { table: name, cause });
        }
        let mut made = self.make(&schema).await?;
        let table = made.id;
        for index in schema.index_ids() {
            let add = SchemaChange::AddIndex { table, index: index.clone() };
            self.change(&*self.local.replica, &add, || ()).await?;
        }
        let define = SchemaChange::Define { table, definition: definition(&schema)? };
        let new = Table::new(
            schema,
            self.local.store().copy(table)?,
            self.local.replica.clone(),
            self.local.shared(),
        );
        let in_force = || {
            made.defined();
            self.directory.write().set_replica(&name, Some(new.clone()));
        };
        self.change(&*self.local.replica, &define, in_force).await?;
        Ok(new)
    }

    /// Drops a table and all its records, even if it is damaged. Its subscriptions end. Given the name of
    /// a partition or database that has lost all its replicas, this recreates it, empty.
    ///
    /// # Errors
    /// `NoTable`; `Protected`; `Unsupported` for other databases and partitions; `NoQuorum` if the table or one of its
    /// partitions is unavailable; `DiscFull`, `Store`: the table is unchanged.
    pub fn drop_table<'f>(&'f self, name: &'f str) -> Boxed<'f, ()> {
        Box::pin(async move {
            if self.reset_if_lost(name).await? {
                return Ok(());
            }
            self.directory().check_placeable(name)?;
            if self.cancel_creation(name).await? {
                return Ok(());
            }
            self.drop_table_if(name, None).await
        })
    }

    /// Drops a table that has been created. With `annotation`, it does not drop another table that has taken the name.
    ///
    /// # Errors
    /// `Conflict` if the table has another annotation; otherwise the same as `drop_table`.
    pub fn drop_table_if<'f>(&'f self, name: &'f str, annotation: Option<&'f str>) -> Boxed<'f, ()> {
        Box::pin(async move {
            self.directory().check_placeable(name)?;
            if self.directory().is_replicated(name) {
                // Catch up with the main group, because another node may have just moved the table.
                self.groups().main(name)?.read().await?;
            }
            // The mark of a lost table cannot be removed.
            if let Some(table) = self.directory.get(name).ok().filter(|_| !self.directory().is_lost(name)) {
                if table.is_remote() {
                    self.refresh_schema(name).await;
                }
                table.check_unprotected()?;
            }
            match self.directory().placeholder_named(name) {
                Some(placeholder) if database_number(name).is_none() => {
                    Box::pin(self.drop_placed(name, placeholder, annotation)).await
                }
                Some(_) if self.directory().is_lost(name) => Box::pin(self.reset_database(name)).await,
                _ => self
                    .local
                    .unless_disc_stalls(self.drop_here(name, annotation))
                    .await
                    .map_err(TableError::after_routing),
            }
        })
    }

    /// Drops a local table, or a table of the main group.
    async fn drop_here(&self, name: &str, annotation: Option<&str>) -> Result<(), TableError> {
        let _changing = self.changing.lock().await;
        let table: &TableVersion = &*self.directory().alterable_table(name)?;
        table.check_replaceable()?;
        check_annotation(table, annotation)?;
        if table.id().is_shared() && !self.groups().is_main(table.store()) {
            // The table has moved during the wait.
            return Err(TableError::Transforming(name.to_owned()));
        }
        let in_force = || {
            if table.id().is_shared() {
                // The group updates the catalog, and may already have a new table with this name.
                return;
            }
            debug_assert!(
                !table.is_in_store(),
                "a table leaves the catalog only after the store has dropped it"
            );
            table.mark_dropped();
            self.directory.write().set_replica(name, None);
            self.local.feed.close(table.id());
        };
        match self.change(&**table.replica(), &SchemaChange::Drop { table: table.id() }, in_force).await {
            Err(TableError::Store(gone @ StoreError::NoTable(_))) => Err(table.explain(gone)),
            dropped => dropped,
        }
    }

    /// Applies a schema change to the store of the table's group. `in_force` runs as soon as the store has
    /// applied it, before the sync completes, and does not run if the store rejects it.
    pub(super) async fn change(
        &self,
        replica: &dyn Replica,
        change: &SchemaChange,
        in_force: impl FnOnce(),
    ) -> Result<(), TableError> {
        match replica.change_schema(change) {
            CommitResult::Ready(answer) => answer?,
            unsynced @ CommitResult::Unsynced(_) => {
                in_force();
                return Ok(unsynced.await?);
            }
            CommitResult::Later(answer) => answer.await?,
        }
        in_force();
        // Wait for the other nodes, because the client may rely on the change there as soon as this returns.
        self.groups().wait_for_nodes().await;
        Ok(())
    }

    /// Creates a table in the store, without indexes.
    pub(super) async fn make(&self, schema: &Schema) -> Result<UndefinedTableGuard<'_>, TableError> {
        let id = self.local.next_id();
        let made = UndefinedTableGuard { admin: self, id, is_defined: false };
        self.change(&*self.local.replica, &SchemaChange::create(id, schema.copy_spec()), || ()).await?;
        Ok(made)
    }

    /// Persists and activates a local table's schema. Transactions that read the old one can no longer commit.
    ///
    /// # Errors
    /// `DiscFull`, `Store`: the old schema remains active. `OutcomeUnknown`: the new one may be active.
    pub(crate) async fn install(&self, table: &TableVersion, schema: Schema) -> Result<(), TableError> {
        let define = SchemaChange::Define { table: table.id(), definition: definition(&schema)? };
        let mut enforced = None;
        let in_force = || enforced = Some(self.enforce(table, schema));
        self.change(&**table.local()?.replica(), &define, in_force).await.map_err(
            |refused| match refused {
                TableError::Store(refused) => table.explain(refused),
                other => other,
            },
        )?;
        let Some(enforced) = enforced else { return Ok(()) };
        enforced.await.map_err(|refused| table.explain(refused).after_partial("the new schema was committed"))
    }

    /// Activates a schema that is already persisted. See [`TableVersion::set_version`].
    pub(crate) fn enforce(
        &self,
        table: &TableVersion,
        schema: Schema,
    ) -> CommitResult<Result<(), StoreError>> {
        debug_assert!(
            schema.collation(0) == table.schema().collation(0),
            "the collation of the key changes only with a copy"
        );
        let version = schema.version();
        table.set_schema(schema);
        table.set_version(version, false)
    }

    /// Builds an index on a blocking thread. The index is not used until the schema lists it.
    pub(crate) async fn build_index(
        &self,
        table: &TableVersion,
        index: &IndexId,
        job: &Arc<SchemaJob>,
    ) -> Result<(), TableError> {
        job.enter("indexing", table.local()?.size() as u64);
        let (replica, id, job) = (table.local()?.replica().clone(), table.id(), job.clone());
        let index = index.clone();
        let built = mnemon_platform::spawn_blocking(move || replica.build_index(id, index, &job)).await;
        match built {
            Ok(result) => result.await.map_err(|refused| match refused {
                StoreError::WriteLocked(_) | StoreError::Duplicate { .. } => table.explain(refused),
                other => TableError::reading(table.name(), other),
            }),
            Err(stopped) => Err(TableError::Aborted(format!("the index build was interrupted: {stopped}"))),
        }
    }

    /// Drops an index that the schema does not list. If the log is full, the next start rebuilds the index,
    /// but it stays unused.
    pub(crate) async fn drop_index(&self, table: &TableVersion, index: &IndexId) -> Result<(), TableError> {
        let del = SchemaChange::DelIndex { table: table.id(), index: index.clone() };
        match table.local()?.replica().change_schema(&del).await {
            Err(StoreError::DiscFull(_) | StoreError::Disc(_)) => {
                Ok(table.store().del_index(table.local()?.copy(), index)?)
            }
            answer => Ok(answer?),
        }
    }
}
