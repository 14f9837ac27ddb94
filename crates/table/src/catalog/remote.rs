//! Handles of remote tables, which have no replica on this node, and their redirection when a replica is
//! added or removed.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_store::{Group, Replica, TableReplica};

use super::placeholders::{PARTITIONS, Placeholder};
use super::{Catalog, database_number, table_of_partition};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::remote::{Remote, Request};
use crate::router::Router;
use crate::schema::Schema;
use crate::table::Table;

impl Catalog {
    /// The router for requests on this catalog's tables.
    #[must_use]
    pub fn router(&self) -> &Router {
        &self.router
    }

    /// All tables except remote ones. Filtering is needed because a node keeps the handles of numbered
    /// databases that are stored elsewhere.
    #[must_use]
    pub fn tables_here(&self) -> Vec<Arc<Table>> {
        let mut tables = self.tables();
        tables.retain(|table| self.remote_group(&table.name()).is_none());
        tables
    }

    /// Returns a handle for reading, loading or counting all rows of a table or database, wherever they are
    /// stored. Supports partitioned databases.
    ///
    /// # Errors
    /// Same as `table_unless_arriving`.
    pub fn table_as_whole(&self, name: &str) -> Result<Arc<Table>, TableError> {
        let partitioned = database_number(name).and_then(|number| Some((number, self.partitioned(number)?)));
        let Some((number, of)) = partitioned else { return self.table_unless_arriving(name) };
        let own = self.database(number);
        let (copy, replica) =
            (own.first_version().shared_copy().clone(), own.first_version().replica().clone());
        let remote = Remote::new(PARTITIONS, Some(of));
        Ok(Table::remote(remote, Schema::clone(&own.schema()), (copy, replica), self.shared(), None))
    }

    /// Returns a database's handle for a [`CrossGroupAttempt`](crate::cross_group::CrossGroupAttempt). It has no
    /// rows, but the cluster's time and the same ID on every node.
    #[must_use]
    pub fn cross_group_database(&self, number: usize) -> Arc<Table> {
        let own = self.database(number).first_version();
        let main = self.groups.load().first().map_or_else(|| own.replica().clone(), |main| main.clone());
        let (remote, schema) = (Remote::new(PARTITIONS, None), Schema::clone(&own.schema()));
        Table::remote(remote, schema, (own.shared_copy().clone(), main), self.shared(), None)
    }

    /// Like `table_as_whole`, but also returns a handle while this node's replica is still arriving.
    ///
    /// # Errors
    /// Same as `table_anywhere`.
    pub fn routed_table(&self, name: &str) -> Result<Arc<Table>, TableError> {
        let _following = self.following.lock();
        match self.table_as_whole(name) {
            Err(TableError::Loading { .. }) if self.group_of(name).is_some() => self.remote_table(name, None),
            found => found,
        }
    }

    /// The handles of all tables except partitions, wherever their rows are. A table whose replica is still
    /// arriving on this node has an error instead.
    pub(super) fn tables_as_wholes(&self) -> BTreeMap<String, Result<Arc<Table>, TableError>> {
        // While a move is being applied, its table may be in neither list.
        let _following = self.following.lock();
        let (mut remote, mut here) = (self.remote_tables(), self.tables_here());
        remote.retain(|name| !self.is_partition(name));
        remote.extend(self.everything_partitioned().into_iter().map(|(name, _)| name));
        here.retain(|table| {
            !table.is_shared()
                || table_of_partition(&table.name()).is_none() && !table.schema().is_database_partition()
        });
        let mut tables: BTreeMap<_, _> = here.into_iter().map(|table| (table.name(), Ok(table))).collect();
        for name in remote {
            tables.entry(name).or_insert_with_key(|name| self.table_as_whole(name));
        }
        tables.retain(|_, table| !matches!(table, Err(TableError::NoTable(_))));
        tables
    }

    /// The partitioned tables and databases that currently have an unreachable partition.
    pub async fn partitioned_out_of_reach(&self) -> Vec<String> {
        let mut missing = Vec::new();
        for (name, _) in self.everything_partitioned() {
            let counted = match self.table_as_whole(&name) {
                Ok(table) => table.count_rows().await,
                Err(cause) => Err(cause),
            };
            if counted.is_err() {
                missing.push(name);
            }
        }
        missing
    }

    /// Returns a table handle for programs that embed Mnemon. Its operations work whether the table is local or
    /// remote, except for the `dirty_` ones.
    ///
    /// # Errors
    /// `NoTable`; `Loading` if this node is starting and does not know the name yet.
    pub fn table_anywhere(&self, name: &str) -> Result<Arc<Table>, TableError> {
        match self.table_unless_arriving(name) {
            Err(TableError::Loading { .. }) => self.routed_table(name),
            found => found,
        }
    }

    /// Like `table_anywhere`, for a caller that expects `dirty_` reads to work if this node is assigned a replica.
    ///
    /// # Errors
    /// `NoTable`; `Loading`, also while that replica is arriving.
    pub fn table_unless_arriving(&self, name: &str) -> Result<Arc<Table>, TableError> {
        match self.table(name) {
            Err(TableError::NoCopy { .. }) => self.remote_table(name, None),
            Err(_) if self.partitioned_table(name).is_some() => self.remote_table(name, None),
            found => found,
        }
    }

    /// Like `table_anywhere`, but catches up with the cluster if the name is unknown, and fetches the current
    /// schema of a remote table.
    ///
    /// # Errors
    /// Same as `table_anywhere`; `NoQuorum` without a quorum of the main group if the name is unknown, or when
    /// no node that has the table can be reached.
    pub fn open_anywhere<'f>(&'f self, name: &'f str) -> Boxed<'f, Arc<Table>> {
        Box::pin(async move {
            self.catch_up_if_unknown(name).await?;
            let table = self.table_anywhere(name)?;
            if table.is_remote() {
                table.ask(Request::Schema).await?;
            }
            Ok(table)
        })
    }

    /// Returns the proxy handle of a remote table. `before` is the local replica that is being removed, if
    /// any.
    fn remote_table(&self, name: &str, before: Option<&Arc<Table>>) -> Result<Arc<Table>, TableError> {
        let main = self.main_group(name)?;
        let mut places = self.places.lock();
        if let Some(known) = places.remote.get(name) {
            return Ok(known.clone());
        }
        let no_table = || TableError::NoTable(name.to_owned());
        let Placeholder { group, id } = *places.placeholders.get(name).ok_or_else(no_table)?;
        let copy = main.store().copy(id)?;
        copy.mark_placeholder();
        let partitions = self.partitioned_table(name);
        let is_as_before = |table: &&Arc<Table>| partitions.is_none() && table.partitions().is_none();
        let schema = match before.filter(is_as_before) {
            Some(table) => Schema::clone(&table.schema()),
            None => serde_json::from_slice(&copy.definition())
                .map_err(|cause| TableError::BadSchema(cause.to_string()))?,
        };
        let remote = Remote::new(group, partitions);
        let table = Table::remote(remote, schema, (copy, main), self.shared(), before);
        places.remote.insert(name.to_owned(), table.clone());
        Ok(table)
    }

    /// Redirects the handle of a remote table whose partitions have changed.
    pub(super) fn renew_remote(&self, name: &str, before: Option<&Arc<Table>>) {
        let Some(before) = before else { return };
        if let Ok(next) = self.remote_table(name, Some(before)) {
            if before.schema().has_records_of(&next.schema()) {
                return before.newest_handle().redirect_without_locking(next);
            }
            // Reject the records that were encoded for the old attributes, before and during the redirection.
            next.store().begin_schema_epoch(next.copy());
            before.newest_handle().redirect_to(next);
        }
    }

    /// Publishes this node's replica of a table, redirecting any existing remote handle to it.
    pub(super) fn show_copy(&self, copy: Arc<TableReplica>, replica: Arc<dyn Replica>, schema: Schema) {
        let name = schema.name().to_owned();
        let remote = self.places.lock().remote.remove(&name);
        let table = match &remote {
            Some(remote) => Table::after(remote, schema, copy, replica),
            None => Table::new(schema, copy, replica, self.shared()),
        };
        if let Some(remote) = remote {
            table.take_over_from(&remote, 0);
            remote.redirect_without_locking(table.clone());
        }
        self.show(|tables| tables.insert(name, table));
    }

    /// Sets whether this node's replica of a group is about to be removed. If so, requests for its tables go
    /// to other nodes.
    pub fn leave_group(&self, group: u32, leaving: bool) {
        if self.places.lock().leaving.contains_key(&group) == leaving {
            return;
        }
        let _following = self.following.lock();
        if !leaving {
            self.places.lock().leaving.remove(&group);
            // Tables may have been dropped, moved or replaced in the meantime, so restore only tables that
            // still have a placeholder.
            for name in self.tables_of_group(group) {
                self.take_in_opened(&name, group);
            }
            return;
        }
        let of_group = |table: &Arc<Table>| table.id().is_in(group);
        let tables: Vec<_> = self.user_tables().into_iter().filter(of_group).collect();
        self.places.lock().leaving.entry(group).or_insert_with(|| tables.clone());
        tables.iter().for_each(|table| self.let_go(table));
    }

    /// Detaches a data group that no longer has a replica on this node.
    pub fn remove_group(&self, group: &Arc<dyn Group>) {
        let is_it = |other: &Arc<dyn Group>| std::ptr::eq(other.store(), group.store());
        let _following = self.following.lock();
        self.places.lock().opened.retain(|_, table| group.store().copy(table.id).is_err());
        self.groups.rcu(|groups| groups.iter().filter(|other| !is_it(other)).cloned().collect::<Vec<_>>());
        for tables in self.places.lock().leaving.values_mut() {
            tables.retain(|table| !std::ptr::eq(table.first_version().store(), group.store()));
        }
        let gone = |table: &Arc<Table>| std::ptr::eq(table.store(), group.store());
        self.user_tables().iter().filter(|table| gone(table)).for_each(|table| self.let_go(table));
    }

    /// Removes a table's local replica from the catalog. Existing handles continue as remote handles.
    pub(super) fn let_go(&self, table: &Arc<Table>) {
        let (name, id) = (table.name(), table.id());
        self.show(|tables| tables.remove(&name));
        // If there is no placeholder, the table was dropped.
        if let Ok(remote) = self.remote_table(&name, Some(table)) {
            table.newest_handle().redirect_without_locking(remote);
        }
        // Close the feed last, so that a subscription created after the close sees the redirect.
        self.feed.close(id);
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;

    #[tokio::test]
    async fn a_table_is_listed_while_its_move_is_being_applied() {
        let catalog = Catalog::local(Box::new(SystemClock));
        let table = catalog.create(Schema::builder("t").build().unwrap()).await.unwrap();
        std::thread::scope(|scope| {
            let mover = scope.spawn(|| {
                for _ in 0..1_000 {
                    let _following = catalog.following.lock();
                    catalog.show(|tables| tables.remove("t"));
                    catalog.show(|tables| tables.insert("t".to_owned(), table.clone()));
                }
            });
            while !mover.is_finished() {
                assert!(catalog.tables_as_wholes().contains_key("t"));
            }
        });
    }
}
