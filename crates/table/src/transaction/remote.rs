//! Transactions on remote or partitioned tables, and on several groups. An attempt that uses rows only by key buffers
//! its writes on this node (`buffer.rs`). Any other has a session in each group (`sites.rs`), on a node that has the rows
//! (`serve.rs`), and each read or write is one request to that node. It therefore behaves as it does on a local replica.
//!
//! Invariants: if a session is lost, or a step has an unknown outcome, the attempt conflicts and the closure runs
//! again. Whether two tables can share a transaction never depends on where their partitions happen to be.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_store::TableId;
use mnemon_store::group::EVENTUAL_GROUP;

use super::cross_group::{CommitId, Coordinator, RowLock};
use super::retry::Touched;
use super::retry_queues::ContestedRow;
use super::serve::{Action, IDLE_LIMIT, Mark};
use super::sites::Sites;
use super::{Attempt, Phase, Transaction, address};
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::prepared::Prepared;
use crate::router::Destination;
use crate::router::partitioned::Merge;
use crate::router::remote::{Read, Reply, Request};
use crate::search_limit::across_partitions;
use crate::table::Table;
use crate::table_version::TableVersion;

/// Builds an action, which is needed only if the table is remote.
type PrepareAction<'p> = dyn Fn() -> Result<Prepared<Action>, TableError> + Sync + 'p;

/// The caller's state of an attempt that runs in sessions.
pub(crate) struct RemoteAttempt {
    /// Locked during a step, so that concurrent steps run one after another. `None` once the attempt has ended.
    sites: Option<Arc<tokio::sync::Mutex<Sites>>>,
    /// The nested transactions that have begun or ended since the last step.
    pub(super) marks: Vec<Mark>,
    touched: Vec<ContestedRow>,
    pub(super) locks: Vec<RowLock>,
    has_writes: bool,
}

impl RemoteAttempt {
    fn new(sites: Sites) -> Box<Self> {
        let (marks, touched, locks) = Default::default();
        Box::new(Self { sites: Some(Arc::new(sites.into())), marks, touched, locks, has_writes: false })
    }

    /// The rows that the attempt has used. The replicas do not report which of them has changed.
    pub(super) fn touched(&mut self) -> Touched {
        let (all, locks) = (std::mem::take(&mut self.touched), std::mem::take(&mut self.locks));
        Touched { conflicted_on: all.first().cloned(), all, remote: Some(locks) }
    }

    /// Closes the sessions, after committing their writes if `commits` is set. Returns the commit, if there is one.
    pub(super) fn end(
        &mut self,
        commits: bool,
        locks: Option<Coordinator>,
        id: Option<Box<CommitId>>,
    ) -> Option<Boxed<'static, ()>> {
        let sites = self.sites.take().filter(|_| commits && self.has_writes)?;
        let marks = std::mem::take(&mut self.marks);
        // A step that is still running has a reference.
        let sites = Arc::into_inner(sites).ok_or(TableError::Conflict);
        Some(Box::pin(async move { sites?.into_inner().commit(marks, locks, id).await }))
    }
}

impl Transaction {
    /// Runs an action in a session. If the attempt needs none, prepares it to use this node's replica instead, and
    /// returns `None`.
    #[cold]
    pub(super) fn run_elsewhere<'t>(
        &'t self,
        table: &'t Table,
        prepare: &'t PrepareAction<'t>,
    ) -> Boxed<'t, Option<Reply>> {
        Box::pin(async move {
            if table.store().catalog_id() != self.0.catalog {
                return Err(TableError::CrossGroup(table.name()));
            }
            if self.fits_local_attempt(table) {
                self.join_group(table).await?;
                if table.has_prepared_writes() && !self.0.read_only {
                    let key = table.key_of_action(&prepare()?.value);
                    if let Some(writers) = table.writers_of(&[key.as_deref()], u64::MAX) {
                        writers.await?;
                    }
                }
                // A concurrent step may have chosen another group.
                if self.fits_local_attempt(table) {
                    return Ok(None);
                }
            }
            let action = prepare()?;
            let is_whole = matches!(&action.value, Action::Read(read) if read.is_unlimited());
            let answer = across_partitions(is_whole, self.run_in_sessions(table, action)).await;
            let mut attempt = self.0.attempt.lock();
            attempt.check_running()?;
            match answer {
                Err(TableError::Conflict) => Err(attempt.mark_conflict(table.id(), None)),
                answer => answer.map(Some),
            }
        })
    }

    fn fits_local_attempt(&self, table: &TableVersion) -> bool {
        let attempt = self.0.attempt.lock();
        let is_in_store = self.0.store.load(Ordering::Relaxed) == address(table.store());
        !table.is_remote() && attempt.remote.is_none() && (is_in_store || attempt.is_unused())
    }

    async fn run_in_sessions(&self, table: &Table, action: Prepared<Action>) -> Result<Reply, TableError> {
        let version: &TableVersion = table;
        let (key, is_write) =
            (version.key_of_action(&action.value), matches!(action.value, Action::Write(_)));
        let (parts, merge) = version.split_action(action.value, key.as_deref())?;
        let sites = self.sites_for(table)?;
        let mut sites = sites.lock().await;
        let marks = {
            let mut attempt = self.0.attempt.lock();
            attempt.check_running()?;
            if is_write {
                attempt.scopes.record_change();
            }
            let remote = attempt.remote.as_mut().ok_or(TableError::NoTransaction)?;
            remote.locks.extend(parts.iter().map(|(to, _)| RowLock::new(to.clone(), key.as_deref())));
            remote.touched.push((version.id(), key.map(Into::into)));
            remote.has_writes |= is_write;
            std::mem::take(&mut remote.marks)
        };
        let replies = sites.run(version, Prepared::new(action.schema_epoch, parts), marks).await;
        if version.is_dropped() {
            return Err(TableError::NoTable(version.name()));
        }
        version.merge(merge, replies?)
    }

    /// Returns the attempt's sessions. What it has done on a local replica becomes the first one.
    fn sites_for(&self, table: &Table) -> Result<Arc<tokio::sync::Mutex<Sites>>, TableError> {
        let mut attempt = self.0.attempt.lock();
        attempt.check_running()?;
        let can_join =
            attempt.is_unused() || attempt.remote.is_some() && table.is_remote() || attempt.can_span(table);
        if !can_join || attempt.is_served {
            return Err(attempt.refuse_other_place(table));
        }
        if attempt.remote.is_none() {
            let catalog = table.catalog()?;
            let mut sites =
                Sites::new(catalog.clone(), self.0.read_only, self.0.deadline_ms, attempt.savepoints.len());
            let (touched, has_writes) = (attempt.touched(), attempt.has_writes());
            if !attempt.is_unused() {
                self.move_to_session(&mut attempt, &catalog, &mut sites)?;
            }
            let remote = attempt.remote.insert(RemoteAttempt::new(sites));
            (remote.locks, remote.touched, remote.has_writes) =
                (catalog.row_locks(&touched), touched, has_writes);
        }
        attempt.remote.as_ref().and_then(|remote| remote.sites.clone()).ok_or(TableError::NoTransaction)
    }

    fn move_to_session(
        &self,
        attempt: &mut Attempt,
        catalog: &Catalog,
        sites: &mut Sites,
    ) -> Result<(), TableError> {
        let tables: Option<Vec<_>> =
            attempt.schemas.iter().map(|noted| catalog.directory().table_with_id(noted.table)).collect();
        let tables = tables.ok_or(TableError::Conflict)?;
        let served = Self::begin(catalog.store(), self.0.read_only, self.0.deadline_ms);
        let session = tables[0].first_version().local()?.open_session(served.clone(), IDLE_LIMIT)?;
        served
            .0
            .store
            .store(self.0.store.swap(address(catalog.store()), Ordering::Relaxed), Ordering::Relaxed);
        let mut moved = served.0.attempt.lock();
        std::mem::swap(&mut *moved, attempt);
        (moved.is_served, attempt.savepoints) = (true, moved.savepoints.clone());
        attempt.scopes = std::mem::take(&mut moved.scopes);
        sites.adopt(&tables, session);
        Ok(())
    }

    /// Gives a new read-only attempt snapshots of these tables that all show the same instant.
    pub(super) async fn open_snapshots(
        &self,
        catalog: Arc<Catalog>,
        names: BTreeSet<&str>,
    ) -> Result<(), TableError> {
        // An attempt that lacks one of the snapshots would only conflict again.
        let open = |name| catalog.get(name).map_err(|_| TableError::Conflict);
        let tables = names.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;
        let mut sites = Sites::new(catalog, true, self.0.deadline_ms, 0);
        sites.open_together(&tables).await?;
        self.0.attempt.lock().remote = Some(RemoteAttempt::new(sites));
        Ok(())
    }

    /// The error for a table outside the group of a local attempt.
    #[cold]
    pub(super) fn cross_group_error(&self, table: &Table) -> TableError {
        let mut attempt = self.0.attempt.lock();
        if attempt.phase == Phase::Ended || table.store().catalog_id() != self.0.catalog {
            return TableError::CrossGroup(table.name());
        }
        attempt.refuse_other_place(table)
    }
}

impl TableVersion {
    pub(super) fn key_of_action(&self, action: &Action) -> Option<Vec<u8>> {
        match action {
            Action::Read(Read::Lookup(key)) => Some(self.key_bytes(key)),
            Action::Write(write) => Some(self.key_of(write)),
            _ => None,
        }
    }

    /// The action for each partition that it needs, and how to merge their replies.
    fn split_action(
        &self,
        action: Action,
        key: Option<&[u8]>,
    ) -> Result<(Vec<(Destination, Action)>, Merge), TableError> {
        let to = match (self.partitions(), &action) {
            (Some(of), Action::Read(search)) if key.is_none() => match self.partition_of_read(of, search) {
                Err(TableError::Unsupported { .. }) if !self.schema().is_eventual() => {
                    let (parts, merge) = self.split(of, &Arc::new(Request::Read(search.clone())))?;
                    let part = |(to, request): (_, Arc<Request>)| match &*request {
                        Request::Read(read) => Some((to, Action::Read(read.clone()))),
                        _ => None,
                    };
                    return Ok((parts.into_iter().filter_map(part).collect(), merge));
                }
                partition => of.destination(partition?),
            },
            _ => self.destination_of_row(key.unwrap_or_default()),
        };
        Ok((vec![(to, action)], Merge::First))
    }

    /// Whether the rows are in one or more Raft groups.
    pub(crate) fn is_transactional(&self) -> bool {
        (self.is_remote() || self.id().is_shared())
            && !self.schema().is_eventual()
            && self.router.is_connected()
    }
}

impl Attempt {
    /// Whether the table can share a transaction with the local replicas that the attempt has used.
    fn can_span(&self, table: &TableVersion) -> bool {
        let is_in_raft_group = |table: TableId| table.slot().is_some_and(|group| group != EVENTUAL_GROUP);
        table.is_transactional() && self.schemas.iter().all(|noted| is_in_raft_group(noted.table))
    }

    /// The error for a table that is not where the attempt's other tables are. It is a conflict if a move or a
    /// concurrent step has caused that.
    #[cold]
    pub(super) fn refuse_other_place(&mut self, table: &Table) -> TableError {
        let lasting_ids = [table.first_version().lasting_id(), table.lasting_id()];
        let has_moved = self
            .schemas
            .iter()
            .any(|noted| lasting_ids.contains(&noted.lasting) && noted.table != table.id());
        if has_moved || self.is_served || self.is_unused() || self.can_span(table) {
            self.mark_conflict(table.id(), None)
        } else if table.partitions().is_some()
            || self.remote.iter().flat_map(|of| &of.locks).any(|row| row.to.is_partition())
        {
            TableError::CrossPartition(table.name())
        } else {
            TableError::CrossGroup(table.name())
        }
    }
}

impl Catalog {
    /// The locks for rows of this node's replicas.
    pub(crate) fn row_locks(&self, rows: &[ContestedRow]) -> Vec<RowLock> {
        let mut names = BTreeMap::new();
        let lock = |(table, key): &ContestedRow| {
            let name = names
                .entry(*table)
                .or_insert_with(|| self.directory().table_with_id(*table).map(|table| table.name()));
            Some(RowLock::new(Destination::whole(name.clone()?), key.as_deref()))
        };
        rows.iter().filter(|(table, _)| table.is_shared()).filter_map(lock).collect()
    }
}
