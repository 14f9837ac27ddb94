//! The steps of a closure on tables that are remote or partitioned, or in several groups. The writes stay in the attempt,
//! as they do on a replica, and only the source of the rows changes.
//!
//! Whether two tables can share a transaction never depends on where their partitions happen to be.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_store::{GroupId, TableId};
use tokio::sync::MutexGuard;

use super::eventual::EventualRows;
use super::snapshots::Snapshots;
use super::{State, Transaction};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::object::objects;
use crate::router::Destination;
use crate::router::partitioned::Merge;
use crate::router::remote::{Read, Reply, Request};
use crate::search_limit::across_partitions;
use crate::table::Table;
use crate::table_version::TableVersion;
use crate::transaction::cross_group::{Groups, TableReads};
use crate::transaction::{Again, Stop};

/// The source of an attempt's rows, if that is not one of this node's replicas.
pub(super) enum Remote {
    Groups(Box<Groups>),
    /// For a read-only transaction.
    Snapshots(Snapshots),
    Eventual(EventualRows),
}

/// A step that has the source to itself.
type Step<'t> = tokio::sync::MappedMutexGuard<'t, Remote>;
/// Encodes the key of a step, if it has one.
pub(super) type KeyOf<'k> = dyn Fn(&TableVersion) -> Option<Vec<u8>> + Sync + 'k;

impl Transaction {
    /// Prepares the attempt to use this node's replica, and returns `None`, or returns another source of the rows.
    async fn choose_source(&self, table: &Table, key: &KeyOf<'_>) -> Result<Option<Step<'_>>, TableError> {
        if table.store().catalog_id() != self.0.catalog {
            return Err(TableError::CrossGroup(table.name()));
        }
        let fits_replica =
            || !table.is_remote() && (self.reads_store_of(table) || self.0.state.lock().is_unused());
        if fits_replica() {
            self.join_group(table).await?;
            if table.has_prepared_writes()
                && !self.0.options.read_only
                && let Some(writers) = table.writers_of(&[key(table).as_deref()], u64::MAX)
            {
                writers.await?;
            }
            // A concurrent step may have chosen another group.
            if fits_replica() {
                return Ok(None);
            }
        }
        let mut remote = self.0.remote.lock().await;
        let mut state = self.0.state.lock();
        state.check_running()?;
        if table.is_dropped() && !table.is_database() {
            return Err(TableError::NoTable(table.name()));
        }
        let fits = match remote.as_deref() {
            Some(Remote::Groups(_)) => table.is_transactional(),
            Some(Remote::Snapshots(_) | Remote::Eventual(_)) => table.is_remote() || table.is_transactional(),
            None => !state.is_served && (state.is_unused() || state.can_span(table)),
        };
        if !fits {
            return Err(state.refuse_other_place(table));
        }
        state.remote_tables.insert(table.name());
        if remote.is_none() {
            self.0.store.store(0, Ordering::Relaxed);
            let begun = self.leave_replica(&mut state, table, &mut remote);
            begun.map_err(|stop| state.interrupt(stop))?;
        }
        Ok(MutexGuard::try_map(remote, Option::as_deref_mut).ok())
    }

    fn leave_replica(
        &self,
        state: &mut State,
        table: &Table,
        remote: &mut Option<Box<Remote>>,
    ) -> Result<(), Stop> {
        let (catalog, attempt) = (table.catalog()?, &state.attempt);
        if !table.is_transactional() && !self.0.options.read_only {
            *remote =
                Some(Box::new(Remote::Eventual(EventualRows::new(Snapshots::new(catalog, self.0.options)))));
        } else if !self.0.options.read_only {
            let mut groups = Box::new(Groups::new(catalog, attempt.turn.locked_whole()));
            let adopted = TableReads::of_all(attempt, &groups).and_then(|reads| groups.adopt(reads));
            // Even after a failure, they know the rows to lock.
            *remote = Some(Box::new(Remote::Groups(groups)));
            adopted?;
        } else if attempt.replica.schemas.is_empty() {
            *remote = Some(Box::new(Remote::Snapshots(Snapshots::new(catalog, self.0.options))));
        } else {
            return Err(Again::Unlocked.into());
        }
        Ok(())
    }

    /// Takes the source from a closure that has ended. If it is [`Groups`], it goes to the attempt, for the commit.
    #[cold]
    pub(super) fn end_remote(&self, state: &mut State) -> Option<Box<Remote>> {
        let Ok(mut remote) = self.0.remote.try_lock() else {
            // A step is still running.
            state.attempt.again.get_or_insert(Again::Conflict(None));
            return None;
        };
        match *remote.take()? {
            Remote::Groups(groups) => state.attempt.groups = Some(groups),
            other => return Some(Box::new(other)),
        }
        None
    }

    /// Runs a read on another source than this node's replica. If it needs none, returns `None`.
    #[cold]
    pub(super) fn read_elsewhere<'t>(
        &'t self,
        table: &'t Table,
        read: &'t (dyn Fn() -> Result<Read, TableError> + Sync),
    ) -> Boxed<'t, Option<Reply>> {
        Box::pin(async move {
            let key = |table: &TableVersion| Some(table.key_bytes(read().ok()?.key()?));
            let Some(mut source) = self.choose_source(table, &key).await? else { return Ok(None) };
            let (read, handle) = (read()?, table.current());
            let reply =
                across_partitions(read.is_unlimited(), self.read_from(&mut source, &handle, read)).await;
            self.end_step(&handle, reply).map(Some)
        })
    }

    async fn read_from(&self, source: &mut Remote, handle: &Arc<Table>, read: Read) -> Result<Reply, Stop> {
        let table = handle.first_version();
        let is_written = |key: &[u8]| self.0.state.lock().attempt.overlay.row(table.id(), key).is_some();
        let in_overlay = match (&mut *source, read.key().map(|key| table.key_bytes(key))) {
            (Remote::Groups(groups), Some(key)) => Some((self.fetch(groups, handle, Some(&key)).await?, key)),
            (Remote::Eventual(_), Some(key)) if is_written(&key) => Some((table.id(), key)),
            _ => None,
        };
        if let Some((id, key)) = in_overlay {
            let row = self.0.state.lock().attempt.overlay.row(id, &key).map(|row| row.map(objects));
            let mut reply = Reply::of_objects(&row.ok_or(Again::Conflict(None))?.unwrap_or_default())?;
            reply.offset_versions(table.version_offset(table.destination_of_row(&key).epoch()));
            return Ok(reply);
        }
        let (parts, merge) = table.split_read(read)?;
        let with_writes = |(to, read): (Destination, Read)| {
            let is_there = |key: &[u8]| table.destination_of_row(key) == to;
            let writes = self.0.state.lock().attempt.encode_writes(table.id(), is_there)?;
            Ok::<_, TableError>((to, read, writes))
        };
        let replies = match source {
            Remote::Snapshots(snapshots) => snapshots.read(table, parts).await?,
            Remote::Groups(groups) => {
                let id = add_table(groups, handle)?;
                groups.search(id, parts.into_iter().map(with_writes).collect::<Result<_, _>>()?).await?
            }
            Remote::Eventual(rows) => {
                let (mut replies, has_writes) = (Vec::new(), self.0.state.lock().attempt.has_ops());
                for part in parts {
                    let (to, read, writes) = with_writes(part)?;
                    replies.extend(rows.read(handle, to, read, has_writes.then_some(writes)).await?);
                }
                replies
            }
        };
        Ok(table.merge(merge, replies)?)
    }

    /// Adds a table and, with a key, brings that row into the overlay.
    async fn fetch(
        &self,
        groups: &mut Groups,
        handle: &Arc<Table>,
        key: Option<&[u8]>,
    ) -> Result<TableId, Stop> {
        let table = add_table(groups, handle)?;
        if let Some(key) = key.filter(|key| self.0.state.lock().attempt.overlay.row(table, key).is_none()) {
            let row = groups.read(table, key).await?;
            self.0.state.lock().attempt.overlay.load(table, key, row);
        }
        Ok(table)
    }

    /// Prepares a write that does not go to this node's replica, and returns the handle of its table. If it needs no
    /// other source, returns `None`. `needs_row` says whether the write depends on the stored row.
    #[cold]
    pub(super) fn prepare_write_elsewhere<'t>(
        &'t self,
        table: &'t Table,
        key: &'t KeyOf<'t>,
        needs_row: &'t (dyn Fn(&TableVersion) -> bool + Sync),
    ) -> Boxed<'t, Option<Arc<Table>>> {
        Box::pin(async move {
            let Some(mut source) = self.choose_source(table, key).await? else { return Ok(None) };
            let handle = table.current();
            let (key, needs_row) =
                (key(handle.first_version()).unwrap_or_default(), needs_row(handle.first_version()));
            let prepared = match &mut *source {
                Remote::Groups(groups) => {
                    self.fetch(groups, &handle, needs_row.then_some(&key)).await.map(drop)
                }
                Remote::Eventual(rows) => rows.prepare_write(&handle, &key, needs_row),
                Remote::Snapshots(_) => Err(TableError::ReadOnlyTransaction.into()),
            };
            self.end_step(&handle, prepared).map(|()| Some(handle))
        })
    }

    fn end_step<T>(&self, table: &Table, result: Result<T, Stop>) -> Result<T, TableError> {
        let mut state = self.0.state.lock();
        state.check_running()?;
        if table.is_dropped() && !table.is_database() {
            return Err(TableError::NoTable(table.name()));
        }
        result.map_err(|stop| state.interrupt(stop))
    }
}

/// Adds a table, unless its handle has just been redirected.
fn add_table(groups: &mut Groups, handle: &Arc<Table>) -> Result<TableId, Stop> {
    let id = groups.add_table(handle)?;
    if id == handle.first_version().id() { Ok(id) } else { Err(Again::Relocated(handle.name()).into()) }
}

impl TableVersion {
    /// The read for each partition that it needs, and how to merge their replies.
    fn split_read(&self, read: Read) -> Result<(Vec<(Destination, Read)>, Merge), TableError> {
        let Some(of) = self.partitions() else {
            return Ok((vec![(Destination::whole(self.name()), read)], Merge::First));
        };
        match self.partition_of_read(of, &read) {
            Err(TableError::Unsupported { .. }) if !self.schema().is_eventual() => {
                let (parts, merge) = self.split(of, &Arc::new(Request::Read(read)))?;
                let part = |(to, request): (_, Arc<Request>)| match &*request {
                    Request::Read(read) => Some((to, read.clone())),
                    _ => None,
                };
                Ok((parts.into_iter().filter_map(part).collect(), merge))
            }
            partition => Ok((vec![(of.destination(partition?), read)], Merge::First)),
        }
    }

    /// Whether the rows are in one or more Raft groups.
    pub(crate) fn is_transactional(&self) -> bool {
        (self.is_remote() || self.id().is_shared())
            && !self.schema().is_eventual()
            && self.router.is_connected()
    }
}

impl State {
    /// Returns the error that a closure sees for a step that has stopped.
    pub(super) fn interrupt(&mut self, stop: Stop) -> TableError {
        match stop {
            Stop::Again(again) => {
                self.attempt.again = Some(again);
                TableError::Conflict
            }
            Stop::Failed(error) => error,
        }
    }

    /// Whether the table can share a transaction with the replicas that the attempt has used.
    fn can_span(&self, table: &TableVersion) -> bool {
        let is_in_raft_group = |table: TableId| table.is_shared() && !table.is_in(GroupId::EVENTUAL);
        table.is_transactional()
            && self.attempt.replica.schemas.iter().all(|noted| is_in_raft_group(noted.table))
    }

    /// The error for a table that is not where the attempt's other tables are. It is a conflict if a move or a
    /// concurrent step has caused that.
    #[cold]
    pub(super) fn refuse_other_place(&mut self, table: &Table) -> TableError {
        let lasting_ids = [table.first_version().lasting_id(), table.lasting_id()];
        let mut used = self.attempt.replica.schemas.iter();
        let has_moved = used.any(|noted| lasting_ids.contains(&noted.lasting) && noted.table != table.id());
        let is_partitioned = |name: &String| {
            table.router.catalog().is_some_and(|of| of.directory().partitions_of(name).is_some())
        };
        if has_moved || self.is_served || self.is_unused() || self.can_span(table) {
            self.interrupt(Again::Relocated(table.name()).into())
        } else if table.partitions().is_some() || self.remote_tables.iter().any(is_partitioned) {
            TableError::CrossPartition(table.name())
        } else {
            TableError::CrossGroup(table.name())
        }
    }
}
