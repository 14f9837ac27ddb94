//! Makes reads in several groups show the same instant. The reads are short: they count rows or open snapshots.
//!
//! The first attempt compares the commit clocks of the groups before and after the reads, and logs nothing. If a clock has
//! changed, the next attempt locks the tables against writers for the duration of the reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use mnemon_store::{GroupId, TableId};
use tokio::time::timeout;

use super::call::{Reply, Request};
use super::coordinator::Coordinator;
use super::groups::before_commit;
use super::row_lock::RowLock;
use super::rows::WantedRows;
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::remote::undecodable;
use crate::router::{Destination, Location};
use crate::table_version::TableVersion;
use crate::transaction::retry::{Again, Rejection, Retried, Stop, retry};
use crate::transaction::turn::{Turn, UsedRows};

/// How long the writers wait for the reads. They should not reach [`LOCK_WAIT`](super::LOCK_WAIT).
const LOCKED_MAX: Duration = Duration::from_secs(2);

/// The Raft group of each table or partition.
pub(crate) type Homes = BTreeMap<Destination, GroupId>;

/// The reads for the current placement of their tables.
pub(crate) struct PlannedReads<T> {
    /// The strong replicated rows that they use.
    pub(crate) homes: Homes,
    /// Whether they use only one snapshot, so that the clocks need no comparison.
    pub(crate) is_atomic: bool,
    /// Runs them. Each must follow a read barrier, and wait for prepared writers or fail with `Conflict`.
    pub(crate) run: Boxed<'static, T>,
}

impl TableVersion {
    /// The groups of some of this table's destinations. The result is empty for a local or eventual table.
    ///
    /// # Errors
    /// `NoTable`, `Damaged`; `Transforming` if one is moving.
    pub(crate) fn homes(&self, destinations: &[Destination]) -> Result<Homes, TableError> {
        if self.is_dropped() {
            return Err(self.dropped_error());
        }
        let Some(catalog) = self.router.catalog().filter(|_| self.is_transactional()) else {
            return Ok(Homes::new());
        };
        let directory = catalog.directory();
        let absence = |to| match directory.locate(to) {
            Location::Missing(cause @ (TableError::Damaged { .. } | TableError::NotLoaded { .. })) => cause,
            _ => TableError::Transforming(self.name()),
        };
        destinations
            .iter()
            .map(|to| Ok((to.clone(), directory.raft_group(to).ok_or_else(|| absence(to))?)))
            .collect()
    }

    /// Runs reads of this table and any others so that they show one instant. `plan` must be cheap and have no effects.
    ///
    /// # Errors
    /// The errors of `plan` and of the reads; `Aborted` if a table keeps moving.
    pub(crate) fn read_simultaneously<T, P>(&self, plan: P) -> Boxed<'static, T>
    where
        T: Send + 'static,
        P: Fn() -> Result<PlannedReads<T>, TableError> + Send + Sync + 'static,
    {
        let (catalog, name) = (self.router.catalog(), self.name());
        Box::pin(async move {
            let Some(catalog) = catalog else {
                // Outside a cluster, the only rejection is the final switch of a transformation.
                return match plan()?.run.await {
                    Err(TableError::Transforming(_)) => plan()?.run.await,
                    read => read,
                };
            };
            let reads = Simultaneous { catalog: catalog.clone(), name, plan, requested: Homes::new() };
            retry(&catalog, Turn::default(), reads).await
        })
    }
}

impl Catalog {
    /// The stored table of each destination, and the commit clock of its group after a read barrier.
    pub(super) async fn clocks(
        &self,
        homes: &Homes,
    ) -> Result<BTreeMap<Destination, (TableId, u64)>, TableError> {
        let mut by_group = BTreeMap::<GroupId, Vec<WantedRows>>::new();
        for (to, group) in homes {
            by_group.entry(*group).or_default().push(WantedRows { to: to.clone(), keys: Vec::new() });
        }
        let mut asked = Vec::new();
        for (group, wanted) in &by_group {
            asked.push(self.ask_group(*group, Request::Read(wanted.clone())));
        }
        let replies = try_join_all(asked).await?;
        let mut clocks = BTreeMap::new();
        for (wanted, reply) in by_group.into_values().zip(replies) {
            let Reply::Rows(found) = reply else { return Err(undecodable()) };
            for (wanted, found) in wanted.into_iter().zip(found) {
                clocks.insert(wanted.to, (found.piece.table, found.clock));
            }
        }
        Ok(clocks)
    }
}

struct Simultaneous<P> {
    catalog: Arc<Catalog>,
    /// Names a table in error messages.
    name: String,
    plan: P,
    /// The rows for which the last attempt has requested locks.
    requested: Homes,
}

impl<T, P: Fn() -> Result<PlannedReads<T>, TableError>> Retried for Simultaneous<P> {
    type Output = T;

    async fn attempt(&mut self, mut turn: Turn) -> Result<T, Rejection> {
        let PlannedReads { homes, is_atomic, run } = match (self.plan)() {
            Ok(planned) => planned,
            Err(cause) => return Err(turn.reject(cause.into(), UsedRows::default())),
        };
        let locks = turn.take_locks().filter(|_| homes == self.requested);
        let is_locked = locks.is_some();
        let read = match locks {
            Some(locks) => read_under(locks, run).await,
            None if is_atomic => run.await.map_err(Stop::from),
            None => read_unchanged(&self.catalog, &homes, run).await,
        };
        let stop = match read {
            Ok(read) if (self.plan)().is_ok_and(|now| now.homes == homes) => return Ok(read),
            Err(Stop::Again(Again::Conflict(_))) if !is_locked && !homes.is_empty() => Again::Unlocked.into(),
            // A lock does not help, so the next attempt pauses first.
            Ok(_) | Err(Stop::Again(Again::Conflict(_))) => Again::Relocated(self.name.clone()).into(),
            Err(stop) => stop,
        };
        let fetched = homes.keys().map(|to| RowLock::new(to.clone(), None)).collect();
        self.requested = homes;
        Err(turn.reject(stop, UsedRows { here: Vec::new(), fetched }))
    }
}

/// Runs the reads, and conflicts if one of their groups applies a commit during them.
async fn read_unchanged<T>(catalog: &Catalog, homes: &Homes, run: Boxed<'static, T>) -> Result<T, Stop> {
    let before = catalog.clocks(homes).await.map_err(before_commit)?;
    let read = run.await?;
    let after = catalog.clocks(homes).await.map_err(before_commit)?;
    if after == before { Ok(read) } else { Err(Again::Conflict(None).into()) }
}

/// Runs the reads, and conflicts unless the locks were held throughout.
async fn read_under<T>(locks: Coordinator, mut run: Boxed<'static, T>) -> Result<T, Stop> {
    if let Ok(read) = timeout(LOCKED_MAX, &mut run).await {
        let read = read?;
        return if locks.unlock().await { Ok(read) } else { Err(Again::Conflict(None).into()) };
    }
    drop(locks);
    // The reads may still report why they are slow.
    run.await?;
    Err(Again::Conflict(None).into())
}
