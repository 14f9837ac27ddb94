//! The directory, which answers "where is this table?".
//!
//! A [`Directory`] is an immutable value, so readers take no lock, and its names, layouts and groups describe one
//! moment. The nodes of a group and this node's lease are not part of it; those answers come from the cluster. One
//! [`DirectoryWriter`] at a time applies a change to a copy, and publishes that. Nothing here proposes an entry to a
//! replicated log.
//!
//! A directory can be stale, so it replaces no check of a fence, an epoch or a lease.
//!
//! Invariant: a table in a data group is visible only on nodes where its placeholder is open. A node without a replica
//! reports which nodes have one, and never presents an empty table.

mod encoding;
mod eventual;
mod given_up;
mod goals;
mod groups;
mod layouts;
mod local_group;
mod locations;
mod moved;
mod opened;
mod partitions;
mod shared;
mod writer;

pub(crate) use encoding::{
    DATABASE_NAMES, Located, PARTITIONS, StoredDefinition, aside, claims, definition, is_numbered, new_rows,
    new_table, parent_of, table_named, tables_named,
};
pub use encoding::{check_whole, database_number, partition_number, table_of_partition};
pub use eventual::{EventualPartition, PartitionReplica};
pub(crate) use groups::APPLY_TIMEOUT;
pub use groups::Groups;
pub(crate) use local_group::LocalGroup;
pub use local_group::{DATABASES, DefaultStorage};
pub(crate) use locations::Replicas;
pub(crate) use partitions::{NOT_IN_PARTITIONS, TEXT_KEY, spread};
pub use partitions::{PARTITIONS_MAX, PartitionLayout, Partitioned, SLOTS, slot};
pub(crate) use shared::{Moving, SharedDirectory};
pub use writer::DirectoryWriter;

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{HashMap, OrdMap, OrdSet};
use mnemon_derive::ThreadSafe;
use mnemon_store::{Group, GroupId, Store, TableId};

use crate::error::TableError;
use crate::local::LocalTable;
use crate::router::Router;
use crate::table::Table;
use opened::OpenedTable;

/// The tables that this node knows, and their locations, at one moment.
///
/// Its maps are persistent: a copy shares them, so a change stays cheap with thousands of tables.
#[derive(Clone, ThreadSafe)]
pub struct Directory {
    entries: HashMap<String, Entry>,
    /// The ID and the name of each entry's replica.
    replica_ids: OrdSet<(TableId, String)>,
    pub(crate) groups: Groups,
    pub(crate) local: Arc<LocalGroup>,
    pub(crate) router: Arc<Router>,
    /// True until this node has caught up with its groups after starting.
    awaits_groups: bool,
    /// The groups whose replica is about to be removed from this node, with their tables.
    leaving: BTreeMap<GroupId, Arc<[Arc<Table>]>>,
    /// This node's replica of the unpartitioned eventual tables.
    eventual_tables: Option<Arc<dyn Group>>,
    /// The partitions of eventual tables, by their groups.
    eventual: OrdMap<GroupId, Arc<EventualPartition>>,
    /// The open tables in this node's data groups, by group and name, whether or not a placeholder refers to them.
    opened: OrdMap<(GroupId, String), OpenedTable>,
    /// The names that are reserved for replicated tables.
    reserved: OrdSet<String>,
    /// The tables whose replacement is reserved in the main group.
    being_replaced: OrdSet<String>,
}

/// Everything that is known about one name. The handles of `db0`…`db15` are in the [`LocalGroup`].
#[derive(Clone, Default)]
struct Entry {
    /// Set unless the table is local, or in the main group.
    placeholder: Option<Placeholder>,
    partitions: Option<Arc<Partitioned>>,
    /// The handle of this node's rows.
    replica: Option<Arc<Table>>,
    /// The handle that routes requests to other nodes. It is created on first use.
    remote: Option<Arc<Table>>,
}

/// This node's record of a table in a data group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Placeholder {
    pub(crate) group: GroupId,
    /// The ID of the placeholder, not of the table.
    pub(crate) id: TableId,
}

impl Entry {
    fn is_empty(&self) -> bool {
        self.placeholder.is_none()
            && self.partitions.is_none()
            && self.replica.is_none()
            && self.remote.is_none()
    }
}

impl Directory {
    fn new(local: Arc<LocalGroup>) -> Self {
        Self {
            entries: HashMap::new(),
            replica_ids: OrdSet::new(),
            groups: Groups::default(),
            router: local.router.clone(),
            local,
            awaits_groups: false,
            leaving: BTreeMap::new(),
            eventual_tables: None,
            eventual: OrdMap::new(),
            opened: OrdMap::new(),
            reserved: OrdSet::new(),
            being_replaced: OrdSet::new(),
        }
    }

    /// This node's replica of a user table or of one of `db0`…`db15`.
    ///
    /// # Errors
    /// The error of [`absence`](Self::absence).
    pub fn replica(&self, name: &str) -> Result<Arc<Table>, TableError> {
        let here = match database_number(name) {
            _ if self.remote_group(name).is_some() => None,
            Some(number) => Some(self.local.database(number)),
            None => self.user_replica(name),
        };
        here.cloned().ok_or_else(|| self.absence(name))
    }

    /// Returns the error for a table that this node does not have: `NoCopy` if other nodes store it,
    /// `Loading` if this node is still waiting for its replication groups, and otherwise `NoTable`.
    #[must_use]
    pub fn absence(&self, name: &str) -> TableError {
        match self.remote_group(name) {
            Some(group) => self.no_copy(name, group),
            None if self.awaits_groups() => {
                let damage = self.router.damage_error(name, GroupId::MAIN).filter(|_| self.groups.is_empty());
                damage.unwrap_or_else(|| TableError::Loading { table: name.to_owned(), percent: 0 })
            }
            None => TableError::NoTable(name.to_owned()),
        }
    }

    /// Whether this node is still waiting for its replication groups and their tables.
    #[must_use]
    pub fn awaits_groups(&self) -> bool {
        self.awaits_groups
    }

    /// Whether this node has no table of this name, but the cluster may have one.
    #[must_use]
    pub fn is_unknown(&self, name: &str) -> bool {
        !self.groups.is_empty()
            && matches!(self.replica(name), Err(TableError::NoTable(_)))
            && self.partitioned_table(name).is_none()
    }

    /// Whether a replicated table is being created under this name.
    pub(crate) fn is_reserved(&self, name: &str) -> bool {
        self.reserved.contains(name)
    }

    /// Whether the name is reserved, or has a placeholder.
    pub(crate) fn is_taken_by_cluster(&self, name: &str) -> bool {
        self.is_reserved(name) || self.placeholder(name).is_some()
    }

    /// This node's handle for the rows of a user table or a partition, ignoring its placeholder.
    pub(crate) fn user_replica(&self, name: &str) -> Option<&Arc<Table>> {
        self.entries.get(name)?.replica.as_ref()
    }

    /// Like `user_replica`, but also for a database that has been used.
    pub(crate) fn handle_here(&self, name: &str) -> Option<&Arc<Table>> {
        database_number(name)
            .map_or_else(|| self.user_replica(name), |number| self.local.used_database(number))
    }

    /// The databases in use and the user tables on this node, in arbitrary order. With thousands of tables, sorting
    /// would dominate the cost.
    pub(crate) fn handles(&self) -> impl Iterator<Item = &Arc<Table>> {
        let databases = self.local.databases().map(|(_, table)| table);
        databases.chain(self.entries.values().filter_map(|entry| entry.replica.as_ref()))
    }

    /// Those [`handles`](Self::handles) that have this ID, which is unique only within a store.
    pub(crate) fn handles_with(&self, id: TableId) -> impl Iterator<Item = &Arc<Table>> {
        let names = self.replica_ids.range((id, String::new())..).take_while(move |(own, _)| *own == id);
        let named = names.filter_map(|(_, name)| self.entries.get(name)?.replica.as_ref());
        self.local.databases().map(|(_, table)| table).chain(named).filter(move |table| table.id() == id)
    }

    /// The rows behind [`handles`](Self::handles).
    pub(crate) fn replicas(&self) -> impl Iterator<Item = &LocalTable> {
        self.handles().filter_map(|table| table.here())
    }

    /// The user tables on this node, sorted by name.
    #[must_use]
    pub fn user_tables(&self) -> Vec<Arc<Table>> {
        let mut tables = Vec::from_iter(self.entries.values().filter_map(|entry| entry.replica.clone()));
        tables.sort_by_cached_key(|table| table.name());
        tables
    }

    /// All tables: the databases in use, then the user tables.
    #[must_use]
    pub fn tables(&self) -> Vec<Arc<Table>> {
        self.local.databases().map(|(_, table)| table.clone()).chain(self.user_tables()).collect()
    }

    /// All tables except remote ones. Filtering is needed because a node keeps the handles of numbered
    /// databases that are stored elsewhere.
    #[must_use]
    pub fn tables_here(&self) -> Vec<Arc<Table>> {
        let mut tables = self.tables();
        tables.retain(|table| self.remote_group(&table.name()).is_none());
        tables
    }

    /// The tables and databases that only this node has, with their numbers of rows. Databases come first.
    fn local_tables(&self) -> impl Iterator<Item = (&Arc<Table>, usize)> {
        let local =
            self.handles().filter(|table| !table.is_shared() && self.group_of(&table.name()).is_none());
        local.map(|table| (table, table.here().map_or(0, LocalTable::size)))
    }

    /// The names and sizes of the local tables and databases that are not [declared](crate::schema::Schema::is_declared_local)
    /// local. Databases come first, in the order of their numbers.
    #[must_use]
    pub fn undeclared_local_tables(&self) -> Vec<(String, usize)> {
        let undeclared = self.local_tables().filter(|(table, _)| !table.schema().is_declared_local());
        let mut tables = Vec::from_iter(undeclared.map(|(table, rows)| (table.name(), rows)));
        tables.sort_by_cached_key(|(name, _)| (database_number(name).unwrap_or(DATABASES), name.clone()));
        tables
    }

    /// Whether a database has keys that only this node has.
    #[must_use]
    pub fn has_local_keys(&self) -> bool {
        self.local_tables().any(|(table, rows)| rows > 0 && table.is_database())
    }

    /// The handle of a replica on this node.
    pub(crate) fn table_with_id(&self, id: TableId) -> Option<Arc<Table>> {
        self.tables().iter().map(Table::newest_handle).find(|table| table.was_created_for(id))
    }

    /// The sorted names of all user tables, whether local, remote or partitioned. Databases and partitions are
    /// not included.
    #[must_use]
    pub fn table_names(&self) -> Vec<String> {
        let is_user_table = |name: &&String| database_number(name).is_none() && !self.is_partition(name);
        sorted(self.entries.keys().filter(is_user_table))
    }

    /// Like [`table_names`](Self::table_names), for the names that start with `prefix`.
    #[must_use]
    pub fn tables_with_prefix(&self, prefix: &str) -> Vec<String> {
        sorted(self.entries.keys().filter(|name| name.starts_with(prefix) && !self.is_partition(name)))
    }

    /// The names of all replicated tables, including reserved names.
    #[must_use]
    pub fn shared_names(&self) -> Vec<String> {
        let shared = self.tables().into_iter().filter(|table| table.is_shared()).map(|table| table.name());
        let shared = shared.chain(self.remote_tables());
        shared.chain(self.reserved.iter().cloned()).collect()
    }

    pub(crate) fn user_table(&self, name: &str) -> Result<Arc<Table>, TableError> {
        let table = self.alterable_table(name)?;
        table.check_exists()?;
        Ok(table)
    }

    pub(crate) fn alterable_table(&self, name: &str) -> Result<Arc<Table>, TableError> {
        check_whole(name)?;
        // Check the name first, because a partitioned database is not a table of this node.
        let table = if database_number(name).is_some() { None } else { Some(self.replica(name)?) };
        table.filter(|table| !table.is_database()).ok_or_else(|| {
            let cause = "the schema of the databases db0…db15 is fixed; create a separate table instead";
            TableError::Unsupported { table: name.to_owned(), cause }
        })
    }

    /// Visits the local store, then the store of each group.
    pub(crate) fn each_store(&self, mut visit: impl FnMut(&Store)) {
        visit(self.local.store());
        self.groups.iter().for_each(|group| visit(group.store()));
    }
}

fn sorted<'n>(names: impl Iterator<Item = &'n String>) -> Vec<String> {
    let mut names = Vec::from_iter(names.cloned());
    names.sort_unstable();
    names
}

impl std::fmt::Debug for Directory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Directory").field("names", &sorted(self.entries.keys())).finish_non_exhaustive()
    }
}
