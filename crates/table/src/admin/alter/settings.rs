//! Schema changes that do not rewrite records: indexes, time to live, access mode and bounds.
//!
//! Each change resolves the table handle only once, so that all its steps work on the same rows even if the
//! table moves during the change. Tables without a single log are changed through `goal.rs`.

use std::sync::Arc;

use mnemon_control::FormatLevel;
use mnemon_store::history::HistoryLimits;
use mnemon_store::{SchemaChange, SchemaJob, StoreError};

use crate::admin::Admin;
use crate::boxed::Boxed;
use crate::directory::{Located, Placeholder, StoredDefinition, check_whole, database_number};
use crate::error::TableError;
use crate::router::remote::Alteration;
use crate::schema::{AccessMode, Schema, SchemaBuilder, Storage};
use crate::table_version::TableVersion;
use crate::{history, protection};

pub(super) type SettingsChange<'c> = &'c (dyn Fn(&Schema) -> Result<Schema, TableError> + Sync);

/// A setting that restricts the use of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// See [`Schema::is_protected`].
    Protected(bool),
    /// See [`Schema::lock_epoch`].
    LockEpoch {
        /// The expected epoch.
        old: Option<u64>,
        /// Its replacement.
        new: Option<u64>,
    },
}

/// A new value for one size limit of a table. `None` removes the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// The maximum number of records.
    Entries(Option<u64>),
    /// The maximum number of bytes.
    Bytes(Option<u64>),
}

fn with_bounds(schema: SchemaBuilder, bounds: &[Bound]) -> SchemaBuilder {
    bounds.iter().fold(schema, |schema, bound| match *bound {
        Bound::Entries(limit) => schema.max_entries(limit),
        Bound::Bytes(limit) => schema.max_bytes(limit),
    })
}

/// Makes a change here, or on a node that has a replica.
pub(super) fn alter<'f>(admin: &'f Admin, name: &'f str, alteration: Alteration) -> Boxed<'f, ()> {
    let own = alteration.clone();
    let here = Box::pin(async move { admin.alter_here(name, &own).await.map(drop) });
    Box::pin(admin.alter_anywhere(name, alteration, here))
}

impl Admin {
    /// Changes the time to live for future writes. Existing records keep their expiry.
    ///
    /// # Errors
    /// `NoTable`; `Protected`; `BadSchema` for 0.
    pub fn change_table_ttl<'f>(&'f self, name: &'f str, ttl_ms: Option<u64>) -> Boxed<'f, ()> {
        Box::pin(async move {
            let here = Box::pin(self.change_setting(name, |schema| schema.ttl_ms(ttl_ms)));
            self.alter_anywhere(name, Alteration::TimeToLive { ttl_ms }, here).await
        })
    }

    /// Makes a table read-only, or writable again.
    ///
    /// # Errors
    /// `NoTable`; `DiscFull`, `Store`: the mode is unchanged.
    pub fn change_table_access_mode<'f>(&'f self, name: &'f str, access: AccessMode) -> Boxed<'f, ()> {
        Box::pin(async move {
            let here = Box::pin(self.change_setting(name, |schema| schema.access(access)));
            self.alter_anywhere(name, Alteration::Access(access), here).await
        })
    }

    /// Changes the given bounds of a table, and keeps any other. Excess rows are evicted in the background. O(n) if
    /// the table had no bounds.
    ///
    /// # Errors
    /// `NoTable`; `Protected`; `BadSchema` for 0, and for a bound on a disk-only table.
    pub fn change_table_bounds<'f>(&'f self, name: &'f str, bounds: &'f [Bound]) -> Boxed<'f, ()> {
        Box::pin(async move {
            if !self.is_altered_elsewhere(name) {
                match Box::pin(self.change_setting(name, |schema| with_bounds(schema, bounds))).await {
                    Err(TableError::NoCopy { .. }) => {}
                    done => return done,
                }
            }
            // The request has both limits.
            let (current, _) = self.current_schema(&*self.directory.get(name)?).await?;
            let wanted = with_bounds(current.alter(), bounds).build()?;
            let (max_entries, max_bytes) = (wanted.max_entries(), wanted.max_bytes());
            self.forward_alteration(name, Alteration::Bounds { max_entries, max_bytes })
                .await?
                .flag()
                .map(drop)
        })
    }

    /// Changes the order in which a table is loaded at startup.
    ///
    /// # Errors
    /// `NoTable`; `NeedsUpgrade`.
    pub fn change_table_load_order<'f>(&'f self, name: &'f str, order: i32) -> Boxed<'f, ()> {
        alter(self, name, Alteration::LoadOrder(order))
    }

    /// Replaces a table's annotation if it equals `old`. A missing annotation counts as empty.
    ///
    /// # Errors
    /// `Conflict` if it differs; `NoTable`.
    pub fn change_table_annotation<'f>(&'f self, name: &'f str, old: &'f str, new: &'f str) -> Boxed<'f, ()> {
        alter(self, name, Alteration::Annotation { old: old.to_owned(), new: new.to_owned() })
    }

    /// Sets or removes a mark on a table.
    ///
    /// # Errors
    /// `Conflict` if the lock epoch is not the expected one; `NoTable`; `NeedsUpgrade`.
    pub fn change_mark<'f>(&'f self, name: &'f str, mark: Mark) -> Boxed<'f, ()> {
        let alteration = match mark {
            Mark::Protected(is_on) => Alteration::Protection(is_on),
            Mark::LockEpoch { old, new } => Alteration::LockEpoch { old, new },
        };
        Box::pin(async move {
            if matches!(alteration, Alteration::Protection(_)) && database_number(name).is_some() {
                self.router.require_level(FormatLevel::SAFE_DEFAULTS).await?;
            }
            alter(self, name, alteration).await
        })
    }

    /// Makes a table or database keep its changes within limits, or deletes them. Later commits are recorded.
    ///
    /// # Errors
    /// `NoTable`; `Protected` if a protected table would keep less; `Unsupported` for an eventual table; `BadSchema`
    /// for a limit that is out of range; `NeedsUpgrade`.
    pub fn set_history<'f>(&'f self, name: &'f str, limits: Option<HistoryLimits>) -> Boxed<'f, ()> {
        Box::pin(async move {
            check_whole(name)?;
            history::check_setting(&*self.directory.get(name)?, limits)?;
            self.router.require_level(FormatLevel::SAFE_DEFAULTS).await?;
            alter(self, name, Alteration::History(limits)).await?;
            let started = history::apply_setting(&*self.directory.get(name)?).await;
            started.map_err(|cause| cause.after_partial("the setting was stored"))
        })
    }

    pub(super) async fn change_setting(
        &self,
        name: &str,
        change: impl Fn(SchemaBuilder) -> SchemaBuilder + Send + Sync,
    ) -> Result<(), TableError> {
        let checked = |old: &Schema| {
            let new = change(old.alter()).build()?;
            protection::check_settings(old, &new).map(|()| new)
        };
        self.change_settings(name, &Arc::default(), &checked).await
    }

    /// Replaces a table's schema by one with other settings, and builds and drops indexes to match.
    pub(super) async fn change_settings(
        &self,
        name: &str,
        job: &Arc<SchemaJob>,
        change: SettingsChange<'_>,
    ) -> Result<(), TableError> {
        if self.directory().has_goal(name) {
            return self.change_goal(name, job, change).await;
        }
        let _changing = self.changing.lock().await;
        job.check()?;
        let table: &TableVersion = &*self.directory().user_table(name)?;
        if table.id().is_shared() {
            return self.redefine(table, job, change).await;
        }
        let schema = change(&table.schema())?.alter().version(table.next_schema_version()).build()?;
        self.install_with_indexes(table, schema, job).await
    }

    /// Changes the schema and the indexes of a replicated table in one log entry. If another node changes the schema
    /// first, `change` is applied to that node's result.
    pub(in crate::admin) async fn redefine(
        &self,
        table: &TableVersion,
        job: &SchemaJob,
        change: SettingsChange<'_>,
    ) -> Result<(), TableError> {
        let table = table.local()?;
        loop {
            table.read_barrier().await?;
            let stored = StoredDefinition::parse(table.id(), table.copy().definition())?;
            let version = table.next_schema_version().max(stored.schema().version() + 1);
            let schema = change(stored.schema())?.alter().version(version).build()?;
            let indexes = schema.index_ids().to_vec();
            job.enter("indexing", table.size() as u64);
            // Only a change that drops no index can be undone later.
            let drops_index = stored.schema().index_ids().iter().any(|old| !indexes.contains(old));
            if drops_index { job.decide() } else { job.check() }?;
            match table.replica().change_guarded(stored.replace(schema, indexes)?).await {
                Ok(()) => break,
                Err(StoreError::Conflict { .. }) => {}
                Err(StoreError::WriteLocked(_)) => return Err(TableError::Transforming(table.name())),
                Err(refused) => return Err(table.explain(refused)),
            }
        }
        self.remember_schema(table).await.map_err(|cause| cause.after_partial("the new schema was committed"))
    }

    /// Updates the outdated placeholders of the RAM tables whose groups this node leads. A schema change leaves one
    /// behind if it is interrupted before `remember_schema`.
    pub(in crate::admin) async fn repair_ram_placeholders(&self) {
        for table in self.directory().tables() {
            let is_led = table.schema().storage() == Storage::Ram && table.replica().deletes_expired();
            if is_led && let Err(cause) = self.repair_placeholder(&table).await {
                tracing::debug!(table = table.name(), %cause, "could not store a RAM table's schema; will retry");
            }
        }
    }

    pub(in crate::admin) async fn repair_placeholder(&self, table: &TableVersion) -> Result<(), TableError> {
        let Some(placeholder) = self.directory().placeholder_of(table) else { return Ok(()) };
        let name = table.name();
        // Eventual tables and partitions take their settings from a goal.
        if self.directory().has_goal(&name) || self.directory().is_partition(&name) || table.is_write_locked()
        {
            return Ok(());
        }
        let main = self.groups().main(&name)?;
        let stored = StoredDefinition::parse(placeholder, main.store().copy(placeholder)?.definition())?;
        if stored.schema().version() >= table.schema().version() {
            return Ok(());
        }
        // The barrier fails if these rows were dropped or moved. The change is conditional, so it may be delayed.
        table.local()?.read_barrier().await?;
        let change = stored.replace(Schema::clone(&table.schema()), Vec::new())?;
        Ok(main.change_guarded(change).await?)
    }

    /// Stores a RAM table's schema in its placeholder, so that it survives the loss of all replicas.
    pub(in crate::admin) async fn remember_schema(&self, table: &TableVersion) -> Result<(), TableError> {
        let schema = table.schema().clone();
        let placeholder = self.directory().place_of(table).filter(|_| schema.storage() == Storage::Ram);
        let Some(Placeholder { id: placeholder, group }) = placeholder else { return Ok(()) };
        let definition = Located::new(&*schema, group).to_bytes()?;
        let main = self.groups().main(schema.name())?;
        let defined = main.change_schema(&SchemaChange::Define { table: placeholder, definition }).await;
        defined.map_err(|refused| table.explain(refused))
    }
}
