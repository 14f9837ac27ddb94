//! The snapshots of a read-only attempt on remote or partitioned tables. A replica keeps each in a session
//! (`sessions.rs`), one for each replication group.
//!
//! Invariant: all snapshots show the same instant. An attempt that turns out to need several runs again, and opens them
//! together under a lock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::try_join_all;
use mnemon_store::{GroupId, TableId};

use super::remote::Remote;
use super::snapshot_session::SnapshotSession;
use super::{Transaction, TransactionOptions};
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::Destination;
use crate::router::remote::{Read, Reply};
use crate::table_version::TableVersion;
use crate::transaction::cross_group::{Coordinator, RowLock};
use crate::transaction::{Again, Rejection, Stop};

pub(super) struct Snapshots {
    catalog: Arc<Catalog>,
    deadline_ms: u64,
    sites: Vec<Site>,
    /// The position in `sites` of each table or partition.
    homes: BTreeMap<Destination, usize>,
    /// The ID of each table's handle, which changes if the table moves or is repartitioned.
    handles: BTreeMap<String, TableId>,
    /// The router's count of schema changes before the first snapshot. A partition that has arrived since then may lack
    /// rows in it.
    schema_changes: u64,
}

struct Site {
    /// `None` for an eventual table or partition.
    group: Option<GroupId>,
    session: SnapshotSession,
}

impl Transaction {
    /// Gives a new read-only attempt snapshots of the strong replicated tables among these.
    #[cold]
    pub(super) fn open_snapshots<'f>(
        &'f self,
        catalog: &'f Catalog,
        names: &'f BTreeSet<String>,
    ) -> impl Future<Output = Result<(), Rejection>> + 'f {
        let opening: Boxed<'f, ()> = Box::pin(async move {
            let names =
                Vec::from_iter(names.iter().filter(|name| catalog.directory().is_transactional(name)));
            let Some(catalog) = catalog.router.catalog().filter(|_| !names.is_empty()) else { return Ok(()) };
            let mut snapshots = Snapshots::new(catalog, self.0.options);
            snapshots.open_together(&names).await?;
            *self.0.remote.lock().await = Some(Box::new(Remote::Snapshots(snapshots)));
            self.0.store.store(0, Ordering::Relaxed);
            self.0.state.lock().remote_tables.extend(names.into_iter().cloned());
            Ok(())
        });
        async move {
            opening.await.map_err(|cause| {
                let stop = match cause {
                    TableError::Conflict => {
                        Again::Relocated(names.first().cloned().unwrap_or_default()).into()
                    }
                    other => other.into(),
                };
                self.0.state.lock().attempt.reject(stop)
            })
        }
    }
}

impl Snapshots {
    pub(super) fn new(catalog: Arc<Catalog>, options: TransactionOptions) -> Self {
        Self {
            schema_changes: catalog.router.schema_changes.load(Ordering::SeqCst),
            catalog,
            // Requests encode numbers as `i64`.
            deadline_ms: options.deadline_ms.min(u64::MAX >> 2),
            sites: Vec::new(),
            homes: BTreeMap::new(),
            handles: BTreeMap::new(),
        }
    }

    /// Assigns a destination to a site, and returns the site's position.
    fn bind(&mut self, table: &TableVersion, to: &Destination) -> Result<usize, TableError> {
        let group = self.catalog.directory().raft_group(to);
        if table.is_transactional() && group.is_none() {
            return Err(TableError::Transforming(table.name()));
        }
        if self.sites.first().is_some_and(|first| first.group.and(group).is_none()) {
            return Err(TableError::CrossPartition(table.name()));
        }
        let site = self.sites.iter().position(|site| site.group == group).unwrap_or_else(|| {
            self.sites.push(Site { group, session: SnapshotSession::new(self.deadline_ms) });
            self.sites.len() - 1
        });
        self.homes.insert(to.clone(), site);
        Ok(site)
    }

    /// Runs the parts of one read, concurrently if their sites differ. Returns their replies in the same order.
    pub(super) async fn read(
        &mut self,
        table: &TableVersion,
        parts: Vec<(Destination, Read)>,
    ) -> Result<Vec<(Destination, Result<Reply, TableError>)>, Stop> {
        if *self.handles.entry(table.name()).or_insert(table.id()) != table.id() {
            return Err(Again::Relocated(table.name()).into());
        }
        let mut queues = BTreeMap::<usize, Vec<_>>::new();
        for (position, (to, read)) in parts.into_iter().enumerate() {
            if !self.homes.contains_key(&to) {
                let site = self.bind(table, &to)?;
                let may_lack_rows = self.sites[site].session.is_open()
                    && self.catalog.router.schema_changes.load(Ordering::SeqCst) != self.schema_changes;
                if self.sites.len() > 1 || may_lack_rows {
                    return Err(Again::Unlocked.into());
                }
            }
            queues.entry(self.homes[&to]).or_default().push((position, to, read));
        }
        debug_assert!(
            queues.keys().all(|site| self.sites[*site].session.is_open())
                || queues.len() == 1 && self.sites.iter().all(|site| !site.session.is_open()),
            "the snapshots of several groups are opened together"
        );
        let mut running = Vec::new();
        for (position, site) in self.sites.iter().enumerate() {
            let Some(queue) = queues.remove(&position) else { continue };
            running.push(async move {
                let mut replies = Vec::new();
                for (position, to, read) in queue {
                    let reply = site.session.read(table, to.clone(), read).await?;
                    replies.push((position, (to, Ok(reply))));
                }
                Ok::<_, TableError>(replies)
            });
        }
        Ok(BTreeMap::from_iter(try_join_all(running).await?.into_iter().flatten()).into_values().collect())
    }

    /// Opens a snapshot in each group of these tables, while their writers wait.
    async fn open_together(&mut self, names: &[&String]) -> Result<(), TableError> {
        // An attempt that lacks one of the snapshots would only conflict again.
        let open = |name: &&String| self.catalog.get(name).map_err(|_| TableError::Conflict);
        let (tables, mut firsts) = (names.iter().map(open).collect::<Result<Vec<_>, _>>()?, BTreeMap::new());
        for table in tables.iter().filter(|table| table.is_transactional()) {
            let version: &TableVersion = table;
            self.handles.insert(version.name(), version.id());
            for to in version.destinations() {
                firsts.entry(self.bind(version, &to)?).or_insert((version, to));
            }
        }
        let locks = self.homes.keys().map(|to| RowLock::new(to.clone(), None)).collect();
        let (locked, mut opening) = (Coordinator::lock(self.catalog.clone(), locks).await?, Vec::new());
        for (site, (table, to)) in self.sites.iter().zip(firsts.into_values()) {
            opening.push(site.session.enter(table, to));
        }
        try_join_all(opening).await?;
        let has_moved = self
            .homes
            .iter()
            .any(|(to, site)| self.catalog.directory().raft_group(to) != self.sites[*site].group);
        if locked.unlock().await && !has_moved { Ok(()) } else { Err(TableError::Conflict) }
    }
}
