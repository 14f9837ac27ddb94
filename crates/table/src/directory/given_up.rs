//! Gives up a local table in favour of a replicated one of the same name, and takes it back.
//!
//! Invariant: a node's rows are never hidden or overwritten by another node's. A table that is given up records this
//! in its definition, so that after a restart the node waits for the replicated table instead of serving the old rows.

use std::sync::Arc;

use mnemon_store::{Check, Commit, Occupied, Op, SchemaChange, TableOp};

use super::encoding::definition;
use super::local_group::LocalGroup;
use crate::error::TableError;
use crate::schema::{Placement, Storage};
use crate::table::Table;
use crate::table_version::TableVersion;

impl LocalGroup {
    /// Closes an empty local database so that a replicated one can replace it. If the database has keys or
    /// cannot be read, reports it as occupied instead. Clients of a closed database must wait, because this
    /// node cannot know when other nodes start to see rows in it.
    pub(crate) fn give_up_database(&self, own: &Arc<Table>) -> Result<(), Occupied> {
        let Some(rows) = own.here().filter(|_| !own.is_shared()) else { return Ok(()) };
        if *own.schema().placement() != Placement::Local {
            own.await_rows(true);
            return Ok(());
        }
        if rows.copy().needs_disc_load() || own.damage().is_some() {
            return Err(Occupied::Table);
        }
        // A local change completes before the call returns.
        drop(own.set_version(own.next_schema_version(), true));
        let keys = rows.size() as u64;
        if keys > 0 || self.mark_given_up(own, true).is_err() {
            drop(own.set_version(own.next_schema_version(), false));
            return Err(Occupied::Keys(keys));
        }
        own.await_rows(true);
        Ok(())
    }

    /// Reopens a local table that was closed in favour of a replicated one.
    pub(crate) fn take_back_own(&self, own: &Arc<Table>) {
        if let Err(cause) = self.mark_given_up(own, false) {
            tracing::error!(table = own.name(), %cause, "could not mark the table as local again; after a restart this node will wait for a replicated table of this name");
        }
        own.await_rows(false);
        drop(own.set_version(own.next_schema_version(), false));
    }

    /// Persists whether this local table is being replaced by a replicated one.
    pub(crate) fn mark_given_up(&self, own: &Arc<Table>, given_up: bool) -> Result<(), TableError> {
        let placement = if given_up { Placement::All } else { Placement::Local };
        if *own.schema().placement() == placement {
            return Ok(());
        }
        let storage = if own.is_database() { Storage::Disc } else { own.schema().storage() };
        let schema = own.schema().alter().storage(storage).placement(placement).build()?;
        let define = SchemaChange::Define { table: own.id(), definition: definition(&schema)? };
        if let Some(Err(refused)) = self.replica.change_schema(&define).ready() {
            return Err(refused.into());
        }
        own.set_schema(schema);
        Ok(())
    }

    /// Deletes the local rows of a database that is now replicated.
    pub(crate) fn clear_own(&self, own: &TableVersion) {
        if own.id().is_shared() || own.is_loading() || own.here().is_none_or(|rows| rows.size() == 0) {
            return;
        }
        let check = Check::Schema { table: own.id(), version: own.schema_version() };
        let ops = vec![TableOp { table: own.id(), op: Op::Clear }];
        let commit = Commit { time_ms: self.store().now_ms(), checks: vec![check], ops, with_before: false };
        if let Some(Err(cause)) = self.replica.commit(&commit).ready() {
            tracing::warn!(%cause, "could not delete the local rows that a replicated table has replaced; they stay on disk until the node restarts");
        }
    }
}

impl TableVersion {
    /// Whether this is a local table that a replicated one has replaced, or is about to.
    pub(crate) fn is_given_up(&self) -> bool {
        !self.id().is_shared() && !self.is_remote() && *self.schema().placement() != Placement::Local
    }

    /// Whether this local table is closed, and still has rows.
    pub(crate) fn has_replaced_rows(&self) -> bool {
        !self.id().is_shared() && self.is_loading() && self.here().is_some_and(|rows| rows.size() > 0)
    }
}
