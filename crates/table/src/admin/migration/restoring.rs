//! Restores several tables, so that the strong ones switch to their new rows together.
//!
//! 1. *Fill:* each table gets a successor that no client can see (`replacement.rs`). The table stays in use, unless it
//!    keeps its rows: it is then copied and fenced first.
//! 2. *Fence:* all tables reject writes, which wait in the router.
//! 3. *Switch* (`switch.rs`): one two-phase commit replaces the replicated tables. One log entry then replaces the local
//!    tables, which no transaction can use together with replicated ones.
//!
//! Invariants, for the replicated tables and for the local ones:
//! - No table changes before the commit's decision, or before the entry. A crash until then leaves only successors and
//!   fences, which end with this node. After it, the groups or the log's replay complete the switch without this node.
//! - No transaction uses both an old and a restored table. The old ones are fenced before any is replaced, and readers
//!   wait for a prepared switch as for any prepared write.
//! - A successor accepts writes only after the decision, and nothing is loaded afterwards, so no such write is lost.
//!
//! Below format level 19, the tables are switched one by one behind all fences. A table that cannot have a successor is
//! loaded in place during the first step: it is eventual, or only some of its rows are selected or available.

mod job;
mod replacement;
mod switch;

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use mnemon_store::Row;
use mnemon_term::{Record, Term};
use tokio::sync::MutexGuard;

use crate::admin::Admin;
use crate::admin::backup::bulk_load::BulkLoad;
use crate::admin::jobs::IfBusy;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::prepared::Prepared;
use crate::schema::{Consistency, Placement, Schema};
use crate::table::Table;
use replacement::Replacement;

/// The state of a table into which the rows of a backup are restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreInto {
    /// The table keeps its schema and its other rows. It rejects writes until the restore ends.
    PresentRows,
    /// The table keeps only its schema.
    EmptyTable,
    /// The table takes the schema of the backup. A replicated one keeps its layout, and a missing one is created.
    NewTable,
}

/// A restore in progress. Call [`begin`](Self::begin), [`put`](Self::put) and [`end`](Self::end) for each table, and then
/// [`switch`](Self::switch). After an error, and at the end, call [`close`](Self::close). Must be used inside a tokio
/// runtime.
#[must_use = "the tables are unchanged until they are switched"]
pub struct Restore<'a> {
    admin: &'a Admin,
    /// The table that receives rows is last.
    replacements: Vec<Replacement<'a>>,
    /// Receives the rows instead.
    in_place: Option<BulkLoad<'a>>,
    /// The tables that are dropped unless they are restored.
    created: Vec<String>,
    done: Vec<String>,
    /// Whether a switch has failed, but may still take effect.
    is_in_doubt: bool,
    /// The schema lock, if a table is local or new. It is released after the successors.
    changing: Option<MutexGuard<'a, ()>>,
}

impl<'a> Restore<'a> {
    /// Starts a restore without any tables.
    pub fn new(admin: &'a Admin) -> Self {
        let (replacements, created, done) = Default::default();
        Self { admin, replacements, in_place: None, created, done, is_in_doubt: false, changing: None }
    }

    /// Waits for a table's running job. Creates a missing table empty, if this node could not fill it before it appears,
    /// and returns whether it did. Call this for all tables before the first `begin`, which may take the schema lock.
    ///
    /// # Errors
    /// Same as [`Admin::create`]; `Transforming` if the job is stalled.
    pub fn prepare<'f>(&'f mut self, schema: &'f Schema) -> Boxed<'f, bool> {
        Box::pin(async move {
            let (admin, name) = (self.admin, schema.name());
            if admin.directory().is_replicated(name) {
                return admin.await_earlier_job(name).await.map(|()| false);
            }
            if !admin.directory.has_groups() || admin.directory.get(name).is_ok() {
                return Ok(false);
            }
            if schema.partitions().is_some() || schema.is_eventual() {
                admin.try_create(schema.clone()).await?;
            } else if *schema.placement() == Placement::Local {
                return Ok(false);
            } else {
                let place = admin.group_for(schema).await?;
                if place.here.is_some() {
                    return Ok(false);
                }
                admin.allocator(name)?.create(place.number, schema.alter().version(1).build()?).await?;
            }
            self.created.push(name.to_owned());
            admin.refresh_schema(name).await;
            Ok(true)
        })
    }

    /// Starts a table whose rows are valid for `schema`, or continues one that was begun earlier. If `partitions` names
    /// any, only their rows are restored.
    ///
    /// # Errors
    /// `Transforming` if the table's schema is no longer `schema`, or another job is changing it; `NoTable`, `NoQuorum`,
    /// `Loading`, `DiscFull`.
    pub fn begin<'f>(
        &'f mut self,
        schema: &'f Schema,
        into: RestoreInto,
        partitions: &'f [String],
    ) -> Boxed<'f, ()> {
        Box::pin(async move {
            let (admin, name) = (self.admin, schema.name());
            if let Some(earlier) = self.replacements.iter().position(|of| of.schema.name() == name) {
                self.replacements[earlier..].rotate_left(1);
                return Ok(());
            }
            if !admin.directory().is_replicated(name) {
                if self.changing.is_none() {
                    self.changing = Some(admin.changing.lock().await);
                }
                self.replacements.push(Replacement::without_job(admin, schema, into).await?);
                return Ok(());
            }
            if partitions.is_empty() && can_replace(admin, name, into)? {
                return self.replace(schema, into).await;
            }
            let load = admin.bulk_load_in_place(name).await?;
            if !load.table().schema().has_records_of(schema) {
                return Err(TableError::Transforming(name.to_owned()));
            }
            let load = self.in_place.insert(load);
            load.select_partitions(partitions).await?;
            if into == RestoreInto::PresentRows { Ok(()) } else { load.clear().await }
        })
    }

    async fn replace(&mut self, schema: &Schema, into: RestoreInto) -> Result<(), TableError> {
        // Two restores that each hold a job must not wait for each other.
        let if_busy = if self.replacements.is_empty() { IfBusy::Wait } else { IfBusy::GiveUp };
        self.replacements.push(Replacement::with_job(self.admin, schema, into, if_busy).await?);
        Ok(())
    }

    /// The schema of the rows that a table has received, if it has a successor.
    #[must_use]
    pub fn schema_of(&self, name: &str) -> Option<&Schema> {
        self.replacements.iter().map(|of| &of.schema).find(|schema| schema.name() == name)
    }

    /// Adds rows to the current table, except expired ones. Returns how many belong to the selected partitions.
    ///
    /// # Errors
    /// `Duplicate`, `DiscFull`, `OutOfMemory`, `NoQuorum`, `Cancelled`.
    pub fn put(&mut self, mut rows: Vec<Row>) -> Boxed<'_, u64> {
        Box::pin(async move {
            if let Some(load) = &mut self.in_place {
                rows.retain(|row| load.selects(row));
                return load.put(&rows).await.map(|()| rows.len() as u64);
            }
            let (admin, count) = (self.admin, rows.len() as u64);
            self.current()?.put(admin, rows).await.map(|()| count)
        })
    }

    /// Like [`put`](Self::put), for records of an existing table. They get its default time to live.
    ///
    /// # Errors
    /// Same as `put`; `BadRecord`.
    pub fn put_records(&mut self, records: Vec<Prepared<Record>>) -> Boxed<'_, u64> {
        Box::pin(async move {
            let (table, mut rows) = (self.current_table()?, Vec::new());
            for Prepared { value: record, .. } in records {
                let key = table.record_key(record.as_ref())?;
                rows.push(Row::bytes(0, table.default_expires_at(), &key, record.as_ref().as_bytes()));
            }
            self.put(rows).await
        })
    }

    /// Deletes a key from the rows that the current table will have.
    ///
    /// # Errors
    /// Same as [`put`](Self::put).
    pub fn delete(&mut self, key: Term) -> Boxed<'_, ()> {
        Box::pin(async move {
            let (admin, key) = (self.admin, self.current_table()?.key_bytes(&key));
            match &mut self.in_place {
                Some(load) => load.delete(&key).await,
                None => self.current()?.delete(admin, key).await,
            }
        })
    }

    fn current(&mut self) -> Result<&mut Replacement<'a>, TableError> {
        self.replacements.last_mut().ok_or_else(|| TableError::Aborted("the restore has no table".to_owned()))
    }

    fn current_table(&mut self) -> Result<Arc<Table>, TableError> {
        match &self.in_place {
            Some(load) => Ok(load.table().clone()),
            None => Ok(self.current()?.table().clone()),
        }
    }

    /// Ends the rows of the current table.
    ///
    /// # Errors
    /// Same as [`put`](Self::put).
    pub fn end(&mut self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let admin = self.admin;
            let Some(load) = &mut self.in_place else { return self.current()?.end_rows(admin).await };
            let (large_rows, schema) = (load.take_large_rows(), Schema::clone(&load.table().schema()));
            if large_rows.is_empty() || !can_replace(admin, schema.name(), RestoreInto::PresentRows)? {
                load.put_whole(&large_rows).await?;
                self.done.push(schema.name().to_owned());
            } else {
                // Clients would see the pieces of these rows, so a successor receives them.
                self.replace(&schema, RestoreInto::PresentRows).await?;
                self.current()?.put(admin, large_rows).await?;
                self.current()?.end_rows(admin).await?;
            }
            self.in_place = None;
            Ok(())
        })
    }

    /// Switches the tables to their new rows.
    ///
    /// # Errors
    /// After `OutcomeUnknown`, the tables have either all old rows or all new ones. Otherwise only the tables that
    /// [`done`](Self::done) lists have changed.
    pub fn switch(&mut self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let (local, replicated): (Vec<_>, Vec<_>) =
                self.replacements.iter_mut().partition(|of| of.is_local());
            let mut switched = switch::replicated(self.admin, replicated, &mut self.done).await;
            if switched.is_ok() {
                switched = switch::local(self.admin, local, &mut self.done).await;
            }
            self.is_in_doubt = matches!(switched, Err(TableError::OutcomeUnknown(_)));
            switched
        })
    }

    /// The names of the tables that have all their new rows.
    #[must_use]
    pub fn done(&self) -> &[String] {
        &self.done
    }

    /// Whether a table that existed before the restore has only some of its new rows.
    #[must_use]
    pub fn is_half_filled(&self) -> bool {
        self.in_place.as_ref().is_some_and(|load| !self.created.contains(&load.table().name()))
    }

    /// Discards whatever was not switched. Unlike dropping, this waits for the end of the jobs, and drops the tables
    /// that were created but not restored.
    pub fn close(self) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Self { admin, replacements, in_place, mut created, done, is_in_doubt, changing } = self;
            let has_replicated = replacements.iter().any(|of| !of.is_local());
            let mut endings = Vec::new();
            for replacement in replacements {
                endings.push(replacement.into_job().abandon(admin));
            }
            drop((in_place, changing));
            join_all(endings).await;
            if is_in_doubt {
                return;
            }
            if has_replicated {
                // The leader's cleanup repeats this if it fails.
                drop(admin.drop_leftovers().await);
                admin.groups().wait_for_nodes().await;
            }
            created.retain(|name| !done.contains(name));
            for name in created {
                drop(admin.drop_table(&name).await);
            }
        })
    }
}

/// Whether a replicated table can have a successor.
fn can_replace(admin: &Admin, name: &str, into: RestoreInto) -> Result<bool, TableError> {
    let lacks_rows = into == RestoreInto::PresentRows && admin.directory().has_lost_rows(name);
    Ok(!lacks_rows && admin.directory.get(name)?.consistency() == Consistency::Strong)
}

impl std::fmt::Debug for Restore<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Restore").field("done", &self.done).finish_non_exhaustive()
    }
}
