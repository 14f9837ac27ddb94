//! Publishes the current directory, and resolves names to handles.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::{ArcSwap, Guard};
use mnemon_derive::ThreadSafe;
use mnemon_store::Replica;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::encoding::{PARTITIONS, database_number, table_of_partition};
use super::moved::MovedTables;
use super::{Directory, DirectoryWriter, LocalGroup, Partitioned};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::router::Extent;
use crate::router::local_move::LocalMove;
use crate::router::remote::{Remote, Request};
use crate::schema::Schema;
use crate::table::Table;

/// The current [`Directory`] of a node.
#[derive(ThreadSafe)]
pub(crate) struct SharedDirectory {
    current: ArcSwap<Directory>,
    /// Each group applies its changes on its own thread, so they would otherwise race.
    writing: Mutex<()>,
    /// Counts the publications.
    changes: watch::Sender<u64>,
    /// Whether a table has ever had a placeholder. Until then, commands need not load the directory.
    pub(super) has_placeholders: AtomicBool,
    /// Whether this node has ever had a replication group.
    pub(super) has_groups: AtomicBool,
    pub(crate) moved: MovedTables,
}

/// A guard that marks a table as moving.
pub(crate) struct Moving<'d> {
    directory: &'d SharedDirectory,
    name: String,
}

impl SharedDirectory {
    pub(crate) fn new(local: Arc<LocalGroup>) -> Self {
        Self {
            current: ArcSwap::from_pointee(Directory::new(local)),
            writing: Mutex::default(),
            changes: watch::Sender::new(0),
            has_placeholders: AtomicBool::new(false),
            has_groups: AtomicBool::new(false),
            moved: MovedTables::default(),
        }
    }

    #[inline]
    pub(crate) fn load(&self) -> Guard<Arc<Directory>> {
        self.current.load()
    }

    /// Waits for the running change, and starts another. Its writer must not call [`get`](Self::get).
    pub(crate) fn write(&self) -> DirectoryWriter<'_> {
        let writing = self.writing.lock();
        DirectoryWriter::new(self, Directory::clone(&self.load()), writing)
    }

    pub(super) fn publish(&self, directory: Directory) {
        self.current.store(Arc::new(directory));
    }

    pub(super) fn notify(&self) {
        self.changes.send_modify(|changes| *changes += 1);
    }

    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    #[inline]
    pub(crate) fn has_placeholders(&self) -> bool {
        self.has_placeholders.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn has_groups(&self) -> bool {
        self.has_groups.load(Ordering::Relaxed)
    }

    /// See [`Catalog::get`](crate::Catalog::get).
    pub(crate) fn get(&self, name: &str) -> Result<Arc<Table>, TableError> {
        if let Some(table) = self.load().handle(name)? {
            return Ok(table);
        }
        let mut writer = self.write();
        writer.handle(name)?.map_or_else(|| writer.remote_table(name, None), Ok)
    }

    /// See [`Catalog::open`](crate::Catalog::open).
    pub(crate) fn open<'f>(&'f self, name: &'f str) -> Boxed<'f, Arc<Table>> {
        Box::pin(async move {
            self.catch_up_if_unknown(name).await?;
            self.load().check_table(name)?;
            let table = self.get(name)?;
            if table.is_remote() {
                table.ask(Request::Schema).await?;
            }
            Ok(table)
        })
    }

    /// A schema change waits only for the nodes that are reachable, so another node may have acknowledged a table that
    /// this directory lacks. `NoTable` is certain only if the lookup follows this call.
    pub(crate) async fn catch_up_if_unknown(&self, name: &str) -> Result<(), TableError> {
        let directory = self.current.load_full();
        if directory.is_unknown(name) { directory.router.catch_up_on_tables().await } else { Ok(()) }
    }

    /// The handles of all tables except partitions, wherever their rows are. A table whose replica is still
    /// arriving on this node has an error instead.
    pub(crate) fn tables_as_wholes(&self) -> BTreeMap<String, Result<Arc<Table>, TableError>> {
        let directory = self.load();
        let mut names = directory.remote_tables();
        names.retain(|name| !directory.is_partition(name));
        let is_partition = |table: &Arc<Table>| {
            table.is_shared()
                && (table_of_partition(&table.name()).is_some() || table.schema().is_database_partition())
        };
        let here = directory.tables_here().into_iter().filter(|table| !is_partition(table));
        let mut tables = BTreeMap::from_iter(here.map(|table| (table.name(), Ok(table))));
        for name in names {
            tables
                .entry(name)
                .or_insert_with_key(|name| directory.check_arrived(name).and_then(|()| self.get(name)));
        }
        tables.retain(|_, table| !matches!(table, Err(TableError::NoTable(_))));
        tables
    }

    /// Marks a table as moving until the returned guard is dropped.
    pub(crate) fn moving(&self, name: &str) -> Moving<'_> {
        self.load().router.moves.begin(name, Extent::Cluster);
        Moving { directory: self, name: name.to_owned() }
    }

    /// Like `moving`, for a table that stays local.
    pub(crate) fn moving_locally(&self, name: &str, migration: LocalMove) -> Moving<'_> {
        self.load().router.moves.begin(name, Extent::Node(migration));
        Moving { directory: self, name: name.to_owned() }
    }
}

impl Directory {
    /// The handle of a table or database. `None` if it is remote, and has no handle yet.
    fn handle(&self, name: &str) -> Result<Option<Arc<Table>>, TableError> {
        if self.remote_group(name).is_none() {
            return self.replica(name).map(Some);
        }
        Ok(match database_number(name).zip(self.partitions_of(name)) {
            Some((number, of)) => Some(self.routed_database(number, Some(of), self.local.replica.clone())),
            None => self.entries.get(name).and_then(|entry| entry.remote.clone()),
        })
    }

    /// Returns a database's handle for an [attempt across groups](crate::Attempt::across_groups). It has no
    /// rows, but the cluster's time and the same ID on every node.
    #[must_use]
    pub fn cross_group_database(&self, number: usize) -> Arc<Table> {
        let main = self.groups.first().map_or_else(|| self.local.replica.clone(), |main| main.clone());
        self.routed_database(number, None, main)
    }

    fn routed_database(
        &self,
        number: usize,
        partitions: Option<Arc<Partitioned>>,
        time: Arc<dyn Replica>,
    ) -> Arc<Table> {
        let own = self.local.database(number);
        let (schema, stored) = (
            Schema::clone(&if partitions.is_some() { own } else { own.first_version() }.schema()),
            own.first_version().stored.shared(),
        );
        Table::remote(Remote::new(PARTITIONS, partitions), schema, (stored, time), self.local.shared(), None)
    }
}

impl Drop for Moving<'_> {
    fn drop(&mut self) {
        // If another node has already reserved the table's next replacement, the end of that reservation
        // removes the mark. The writer keeps a reservation from arriving between the check and the removal.
        let writer = self.directory.write();
        if !writer.being_replaced.contains(&self.name) {
            writer.router.moves.end(&self.name);
        }
    }
}
