//! Snapshots of several tables, on any placements, that can be read any number of times.
//!
//! Invariant: the snapshots of the local and strong tables show the same instant. Each store on this node, and each group
//! of remote or partitioned tables, has one snapshot. Unlike a read-only transaction, the caller names its tables first,
//! so it never runs again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use mnemon_store::{GroupId, Snapshot};

use crate::boxed::Boxed;
use crate::error::TableError;
use crate::local::view::SnapshotView;
use crate::object::Object;
use crate::query::Query;
use crate::router::Destination;
use crate::router::remote::{Read, Reply, Request};
use crate::router::row_stream::SNAPSHOT_TTL_MS;
use crate::selection;
use crate::table::Table;
use crate::table_version::TableVersion;
use crate::transaction::SnapshotSession;
use crate::transaction::cross_group::{Homes, PlannedReads};

/// The state of one table.
#[derive(Clone)]
pub(crate) enum Pinned {
    /// A snapshot of the store in which the first version of this handle has its rows.
    Replica(Arc<Table>, Arc<Snapshot>),
    Sessions(Sessions),
    /// A remote eventual table has no common state, so each read opens its own snapshots.
    Latest,
}

/// The session that has the snapshot of each destination.
#[derive(Clone, Default)]
pub(crate) struct Sessions(Arc<BTreeMap<Destination, Arc<SnapshotSession>>>);

/// A handle, and the groups of the rows that are wanted from its first version.
type Placed = (Arc<Table>, Homes);

impl Pinned {
    /// Opens the snapshots of tables. Each covers at least the records that match its query.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`, `Loading`; `Aborted` if a table keeps moving.
    pub(crate) fn open(wanted: Vec<(Arc<Table>, Query)>) -> Boxed<'static, Vec<Self>> {
        let Some(first) = wanted.first().map(|(table, _)| table.clone()) else {
            return Box::pin(std::future::ready(Ok(Vec::new())));
        };
        first.read_simultaneously(move || plan(&wanted))
    }

    /// Runs a read on one destination of a remote or partitioned table.
    pub(crate) async fn read_at(
        &self,
        table: &TableVersion,
        to: Destination,
        read: Read,
    ) -> Result<Reply, TableError> {
        match self {
            Self::Sessions(sessions) => sessions.of(&to)?.read(table, to, read).await.map_err(expired),
            Self::Latest => table.ask_at(to, Request::Read(read)).await,
            Self::Replica(..) => Err(TableError::moved_since_snapshot()),
        }
    }

    /// Runs a query, with one reply for each remote partition. Unless the query is sorted, the order is unspecified.
    pub(crate) async fn select(
        &self,
        table: &TableVersion,
        query: &Query,
    ) -> Result<Vec<Object>, TableError> {
        if let Self::Replica(handle, snapshot) = self {
            let rows = handle.first_version().local()?;
            return selection::select(&mut SnapshotView::new(rows.store(), snapshot), rows, query);
        }
        let (portable, mut found, mut bytes) = (selection::portable(table, query)?, Vec::new(), 0);
        for to in table.destinations_of_search(&portable)? {
            let part = self.read_at(table, to, Read::Select(portable.clone())).await?.objects()?;
            bytes += part.iter().map(Object::bytes).sum::<usize>();
            found.extend(part);
            // Each partition sends a whole page, of which only the first records overall are wanted.
            if query.sort().is_some() {
                found = selection::complete(table, query, found)?;
                bytes = found.iter().map(Object::bytes).sum();
            }
            crate::search_limit::check(bytes)?;
        }
        selection::complete(table, query, found)
    }
}

impl Sessions {
    /// # Errors
    /// `SnapshotExpired` if the table has had another layout.
    pub(crate) fn of(&self, to: &Destination) -> Result<Arc<SnapshotSession>, TableError> {
        self.0.get(to).cloned().ok_or_else(TableError::moved_since_snapshot)
    }
}

/// Converts the error of a step in a [`SnapshotSession`] that is already open.
pub(crate) fn expired(error: TableError) -> TableError {
    if matches!(error, TableError::Conflict) { Reply::NoSession.unexpected() } else { error.during_scan() }
}

fn plan(wanted: &[(Arc<Table>, Query)]) -> Result<PlannedReads<Vec<Pinned>>, TableError> {
    let (mut tables, mut homes) = (Vec::<Placed>::new(), Homes::new());
    // One entry for each snapshot: its group, unless the table is local, and whether it is in a session.
    let mut snapshots = BTreeSet::new();
    for (table, query) in wanted {
        let handle = table.current();
        let table = handle.first_version();
        let own = table.homes(&table.destinations_of_search(&selection::portable(table, query)?)?)?;
        snapshots.extend(own.values().map(|group| (Some(*group), table.is_remote())));
        snapshots.extend((!table.is_remote() && !table.id().is_shared()).then_some((None, false)));
        homes.extend(own.clone());
        tables.push((handle, own));
    }
    Ok(PlannedReads { homes, is_atomic: snapshots.len() <= 1, run: Box::pin(open_all(tables)) })
}

async fn open_all(tables: Vec<Placed>) -> Result<Vec<Pinned>, TableError> {
    let mut pinned = vec![Pinned::Latest; tables.len()];
    // The local tables come first. A transaction that was acknowledged before one of their writes is then at least prepared
    // when the groups are read.
    open_replicas(&tables, false, &mut pinned).await?;
    open_replicas(&tables, true, &mut pinned).await?;
    open_sessions(&tables, &mut pinned).await?;
    Ok(pinned)
}

/// Opens one snapshot of each store on this node, for the tables that are in Raft groups or for the remaining ones.
async fn open_replicas(
    tables: &[Placed],
    is_in_group: bool,
    pinned: &mut [Pinned],
) -> Result<(), TableError> {
    let (mut replicas, mut barriers) = (Vec::new(), Vec::new());
    for (at, (handle, homes)) in tables.iter().enumerate() {
        if let Some(rows) = handle.first_version().here()
            && homes.is_empty() != is_in_group
        {
            replicas.push((at, rows));
            barriers.push(rows.row_barrier(None));
        }
    }
    try_join_all(barriers).await?;
    while let Some(&(_, first)) = replicas.first() {
        let store = first.store();
        let pending = store.pending.read();
        let snapshot = Arc::new(store.snapshot(SNAPSHOT_TTL_MS));
        for (at, rows) in replicas.extract_if(.., |(_, rows)| std::ptr::eq(rows.store(), store)) {
            if pending.covers(rows.id(), None) {
                return Err(TableError::Conflict);
            }
            if rows.has_gone_on() {
                // The snapshot is too recent to keep these rows.
                return Err(TableError::Transforming(rows.name()));
            }
            pinned[at] = Pinned::Replica(tables[at].0.clone(), snapshot.clone());
        }
    }
    Ok(())
}

/// Opens one session in each group of the strong tables that are remote or partitioned.
async fn open_sessions(tables: &[Placed], pinned: &mut [Pinned]) -> Result<(), TableError> {
    let mut by_group = BTreeMap::<GroupId, Arc<SnapshotSession>>::new();
    let (mut opening, mut further) = (Vec::new(), Vec::new());
    for (at, (handle, homes)) in tables.iter().enumerate() {
        if !handle.first_version().is_remote() || !handle.first_version().is_transactional() {
            continue;
        }
        let mut sessions = BTreeMap::new();
        for (to, group) in homes {
            let steps = if by_group.contains_key(group) { &mut further } else { &mut opening };
            let new = || Arc::new(SnapshotSession::new(SNAPSHOT_TTL_MS));
            let session = by_group.entry(*group).or_insert_with(new).clone();
            sessions.insert(to.clone(), session.clone());
            steps.push(async move { session.enter(handle.first_version(), to.clone()).await });
        }
        pinned[at] = Pinned::Sessions(Sessions(Arc::new(sessions)));
    }
    try_join_all(opening).await?;
    try_join_all(further).await.map(drop)
}
