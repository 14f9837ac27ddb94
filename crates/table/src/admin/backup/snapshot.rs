//! A snapshot of all tables, used for backups. Each group's tables are captured at one point in time,
//! slightly after the local tables. Each remote table or partition is captured when its rows are read.
//!
//! Invariant: the schemas match the snapshot's rows. Schema changes on this node are blocked while it is being
//! opened, and reading a remote table fails if its attributes have changed since.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use mnemon_store::{Row, Snapshot, TableId};

use super::remote_pages::RemotePages;
use crate::admin::Admin;
use crate::catalog::Catalog;
use crate::directory::database_number;
use crate::error::TableError;
use crate::router::remote::Request;
use crate::schema::Schema;
use crate::table::Table;

/// The tables at one commit clock. Writes continue, and overwritten rows are retained until this is dropped.
#[derive(Debug)]
pub struct CatalogSnapshot {
    /// The snapshot of the local tables.
    snapshot: Snapshot,
    /// The snapshot of each replication group, paired with one of the group's tables to identify the group.
    groups: Vec<(Arc<Table>, Snapshot)>,
    /// The tables to which transactions were prepared to write when those snapshots were opened.
    unsettled: Vec<TableId>,
    time_ms: u64,
    tables: Vec<TableSnapshot>,
    unreachable: BTreeMap<String, TableError>,
}

/// A table at a [`CatalogSnapshot`].
#[derive(Clone, Debug)]
pub struct TableSnapshot {
    /// The table, which may have been dropped since the snapshot was opened.
    pub table: Arc<Table>,
    /// The table's schema when the snapshot was opened.
    pub schema: Arc<Schema>,
}

impl TableSnapshot {
    /// Checks that all rows of a remote table are reachable, and adopts the schema of its replicas.
    async fn reach(&mut self) -> Result<(), TableError> {
        if self.table.first_version().is_remote() {
            self.table.count_rows().await?;
            self.table.ask(Request::Schema).await?;
            self.schema = Arc::clone(&self.table.schema());
        }
        Ok(())
    }
}

/// An iterator over a table's rows in pages.
pub type Pages<'m> = Box<dyn Iterator<Item = Result<Vec<Row>, TableError>> + 'm>;

impl Admin {
    /// Opens a snapshot of all tables: the databases in use, then the user tables by name. Waits for a
    /// running schema change, but not for writers. The snapshot expires after `ttl_ms`, or when the retained
    /// rows exceed the store's limit. For replicated tables it includes every write acknowledged before the
    /// call or, without a quorum, whatever this node has. For remote tables, see [`CatalogSnapshot::pages`]
    /// and [`CatalogSnapshot::unreachable`].
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), mnemon_table::TableError> {
    /// # use mnemon_table::{Catalog, schema::Schema};
    /// # use mnemon_store::SystemClock;
    /// # use mnemon_term::{Record, Term};
    /// let catalog = Catalog::local(Box::new(SystemClock));
    /// let table = catalog.admin().create(Schema::builder("t").build()?).await?;
    /// table.write(Record::new(&[Term::from(1), Term::from("a")])?.as_ref()).await?;
    /// let moment = catalog.admin().moment(60_000).await;
    /// table.write(Record::new(&[Term::from(2), Term::from("b")])?.as_ref()).await?;
    /// let mut rows = 0;
    /// for page in moment.pages(&moment.tables()[0]) {
    ///     rows += page?.len();
    /// }
    /// assert_eq!(rows, 1);
    /// # Ok(()) }
    /// ```
    pub async fn moment(&self, ttl_ms: u64) -> CatalogSnapshot {
        self.moment_of(None, ttl_ms).await
    }

    /// Like [`moment`](Self::moment). If `names` is given, the snapshot has only those tables, and does not wait
    /// for the nodes of other remote tables.
    pub async fn moment_of(&self, names: Option<&[String]>, ttl_ms: u64) -> CatalogSnapshot {
        let changing = loop {
            let groups = self.groups();
            // Start all read barriers concurrently.
            let asked: Vec<_> = groups.iter().map(|group| group.read()).collect();
            for answer in asked {
                if let Err(cause) = answer.await {
                    tracing::warn!(%cause, "could not catch up with the cluster; this backup or export may miss the latest writes from other nodes");
                }
            }
            let changing = self.changing.lock().await;
            // A replica that has arrived in the meantime has not passed a barrier.
            if self.groups().iter().all(|group| groups.iter().any(|asked| Arc::ptr_eq(asked, group))) {
                break changing;
            }
        };
        let mut moment = self.open_moment(names, ttl_ms);
        drop(changing);
        let reaching: Vec<_> = moment.tables.iter_mut().map(TableSnapshot::reach).collect();
        let reached = join_all(reaching).await;
        for (table, reached) in moment.tables.iter().zip(reached) {
            if let Err(cause) = reached {
                moment.unreachable.insert(table.schema.name().to_owned(), cause);
            }
        }
        moment
    }

    /// Opens the snapshots of this node's stores. The caller must block schema changes.
    fn open_moment(&self, names: Option<&[String]>, ttl_ms: u64) -> CatalogSnapshot {
        debug_assert!(self.changing.try_lock().is_err(), "schema changes are blocked while a snapshot opens");
        let (mut tables, mut unreachable) = (Vec::new(), BTreeMap::new());
        let mut wholes = self.directory.tables_as_wholes();
        wholes.retain(|name, _| names.is_none_or(|names| names.contains(name)));
        for (name, table) in wholes {
            match table {
                Ok(table) => {
                    let schema = Arc::clone(&table.schema());
                    tables.push(TableSnapshot { table: table.newest_handle(), schema });
                }
                Err(cause) => {
                    unreachable.insert(name, cause);
                }
            }
        }
        // The sort is stable, so user tables stay ordered by name.
        tables.sort_by_key(|table| database_number(table.schema.name()).unwrap_or(usize::MAX));
        let snapshot = self.local.store().snapshot(ttl_ms);
        let mut groups: Vec<(Arc<Table>, Snapshot)> = Vec::new();
        let mut unsettled = Vec::new();
        for TableSnapshot { table, .. } in &tables {
            if table.id().is_shared()
                && !table.is_remote()
                && !groups.iter().any(|(other, _)| table.is_in_same_group(other))
            {
                let store = table.store();
                let pending = store.pending.read();
                unsettled.extend(pending.tables());
                groups.push((table.clone(), store.snapshot(ttl_ms)));
            }
        }
        CatalogSnapshot {
            time_ms: self.local.store().now_ms(),
            snapshot,
            groups,
            unsettled,
            tables,
            unreachable,
        }
    }
}

impl CatalogSnapshot {
    /// The commit clock of the local store when the snapshot was opened.
    #[must_use]
    pub fn clock(&self) -> u64 {
        self.snapshot.clock()
    }

    /// When the snapshot was opened, in milliseconds since the epoch.
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// The tables in the snapshot.
    #[must_use]
    pub fn tables(&self) -> &[TableSnapshot] {
        &self.tables
    }

    /// Whether the snapshot may lack a table's part of a transaction across groups that was already acknowledged.
    #[must_use]
    pub fn is_unsettled(&self, of: &TableSnapshot) -> bool {
        self.unsettled.contains(&of.table.first_version().id())
    }

    /// The tables whose rows could not be reached when the snapshot was opened, each with the cause.
    #[must_use]
    pub fn unreachable(&self) -> &BTreeMap<String, TableError> {
        &self.unreachable
    }

    /// Looks up a table of the snapshot by name. `catalog` explains a missing table.
    ///
    /// # Errors
    /// `NoTable`, `Loading`; the cause if the table is [`unreachable`](Self::unreachable).
    pub fn table(&self, catalog: &Catalog, name: &str) -> Result<&TableSnapshot, TableError> {
        if let Some(cause) = self.unreachable.get(name) {
            return Err(cause.clone());
        }
        let found = self.tables.iter().find(|table| table.schema.name() == name);
        found.ok_or_else(|| match catalog.directory().absence(name) {
            // The name is a partition's, or the table was created after the snapshot was opened.
            TableError::NoCopy { table, .. } => TableError::NoTable(table),
            other => other,
        })
    }

    /// Iterates over a table's rows in pages of a few hundred, holding no lock between pages. Ends after an
    /// error (`SnapshotExpired`).
    ///
    /// The rows of a remote or partitioned table are fetched from their nodes, each partition as of the time of this
    /// call. In that case the call blocks, and must run on a tokio blocking thread. It fails with
    /// `Transforming` if the table has been transformed since the snapshot was opened.
    pub fn pages<'m>(&'m self, of: &'m TableSnapshot) -> Pages<'m> {
        if of.table.first_version().is_remote() {
            return Box::new(RemotePages::read(of.clone()));
        }
        let group = self.groups.iter().find(|(table, _)| of.table.is_in_same_group(table));
        Box::new(of.table.pages(group.map_or(&self.snapshot, |(_, snapshot)| snapshot)))
    }
}
