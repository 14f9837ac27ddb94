//! Tracks tables that are moving to other nodes, into partitions or to other storage, and hands the operations that a move
//! rejects to the router.
//!
//! Invariant: a move ends only after the table's handles lead to the new location.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use mnemon_store::{CommitResult, Group, GroupId, StoreError, TableId};
use mnemon_term::Term;
use parking_lot::Mutex;

use super::local_move::LocalMove;
use super::remote::{Reply, Request};
use super::{Outcome, Rejected};
use crate::catalog::Catalog;
use crate::directory::{aside, parent_of};
use crate::error::TableError;
use crate::local::LocalTable;
use crate::prepared::Prepared;
use crate::table::Table;
use crate::table_version::TableVersion;

/// The nodes that a move concerns.
#[derive(Clone)]
pub(crate) enum Extent {
    /// A local table is replaced by another.
    Node(LocalMove),
    /// A table is replaced by another in the same store, so no other group is involved.
    Group,
    Cluster,
}

/// The tables that are moving, by name. A table whose successor is staged in its own group is listed under its
/// [temporary name](aside), because a move to another group may begin or end meanwhile.
#[derive(Default)]
pub(crate) struct Moves {
    names: Mutex<BTreeMap<String, Extent>>,
    /// Whether `names` is non-empty. Checking this first avoids the lock in the common case that no table is
    /// moving.
    any: AtomicBool,
    /// The main replication group, which spans all nodes and decides where each table is stored.
    main: Mutex<Option<Weak<dyn Group>>>,
}

impl Moves {
    pub(crate) fn begin(&self, name: &str, extent: Extent) {
        let mut names = self.names.lock();
        if !matches!(names.get(name), Some(Extent::Cluster)) {
            names.insert(name.to_owned(), extent);
        }
        self.any.store(true, Ordering::SeqCst);
    }

    pub(crate) fn end(&self, name: &str) {
        let mut names = self.names.lock();
        names.remove(name);
        self.any.store(!names.is_empty(), Ordering::SeqCst);
    }

    pub(crate) fn set_main(&self, main: &Arc<dyn Group>) {
        *self.main.lock() = Some(Arc::downgrade(main));
    }

    /// Waits until this node has applied every table move that the cluster committed before the call.
    ///
    /// # Errors
    /// `NoQuorum`.
    pub(crate) async fn agreed(&self) -> Result<(), TableError> {
        let main = self.main.lock().as_ref().and_then(Weak::upgrade);
        match main {
            Some(main) => Ok(main.read().await?),
            None => Ok(()),
        }
    }

    /// Whether this placeholder exists in this node's replica of the main group. A placeholder is an empty
    /// table that identifies the group holding a table's rows.
    pub(crate) fn has_placeholder(&self, placeholder: TableId) -> bool {
        let main = self.main.lock().as_ref().and_then(Weak::upgrade);
        main.is_some_and(|main| main.store().copy(placeholder).is_ok())
    }

    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn has(&self, name: &str) -> bool {
        self.has_any() && {
            let names = self.names.lock();
            names.contains_key(name) || names.contains_key(&aside(name))
        }
    }

    pub(crate) fn extent_of(&self, name: &str) -> Option<Extent> {
        self.has_any().then(|| self.names.lock().get(name).cloned())?
    }

    /// Like [`agreed`](Self::agreed), but only if the cluster is moving this table. Other nodes may then already be
    /// writing to its new location.
    pub(crate) async fn agreed_on(&self, name: &str) -> Result<(), TableError> {
        if matches!(self.extent_of(name), Some(Extent::Cluster)) { self.agreed().await } else { Ok(()) }
    }
}

impl Table {
    /// Waits for a read barrier, and returns the version that has passed it. If the rows move during the wait, the
    /// barrier is repeated on their new replica, which may lag. Read from the result, because the handle may move
    /// again. A remote version has no barrier.
    ///
    /// # Errors
    /// Same as [`TableVersion::caught_up`].
    pub async fn caught_up_version(&self) -> Result<&TableVersion, TableError> {
        loop {
            let version: &TableVersion = self;
            version.caught_up().await?;
            if !version.has_left() {
                return Ok(version);
            }
        }
    }
}

impl TableVersion {
    /// Whether the table is moving, or has moved since this handle was looked up.
    fn is_moving(&self) -> bool {
        self.router.moves.has(&self.name()) || self.has_gone_on()
    }

    /// Whether an operation was refused, without effect, because the table is moving or has moved. Such an
    /// operation can be retried.
    pub async fn is_refused_by_move(&self, refused: &TableError) -> bool {
        let Outcome::Rejected(rejected) = Outcome::of(refused) else { return false };
        if self.is_moving() {
            return true;
        }
        // The table's own replication group may already have write-locked it for a move, while this node has
        // not yet applied the main group's entry for that move.
        let may_lag = rejected == Rejected::Locked && self.id().is_shared() && !self.schema().is_eventual();
        may_lag && self.router.moves.agreed().await.is_ok() && self.is_moving()
    }

    /// Whether this version has been superseded by a move.
    pub(crate) fn has_gone_on(&self) -> bool {
        !std::ptr::eq::<Self>(&**self.owner(), self)
    }

    /// Returns this node's replica once it has caught up with its group. `None` if there is none, or if the rows of a
    /// replicated table have moved.
    ///
    /// # Errors
    /// Same as `caught_up`.
    #[inline]
    pub(crate) async fn caught_up_rows(&self) -> Result<Option<&LocalTable>, TableError> {
        let Some(rows) = self.here() else { return Ok(None) };
        self.caught_up().await?;
        Ok((!self.has_left()).then_some(rows))
    }

    /// Like `caught_up_rows`, before a read of a key or, without one, of any key. Also waits for its prepared writers.
    #[inline]
    pub(crate) async fn settled_rows(&self, key: Option<&Term>) -> Result<Option<&LocalTable>, TableError> {
        let Some(rows) = self.here() else { return Ok(None) };
        self.caught_up().await?;
        self.await_writers(key).await?;
        Ok((!self.has_left()).then_some(rows))
    }

    /// Whether other nodes may write to a newer version.
    #[inline]
    pub(super) fn has_left(&self) -> bool {
        self.needs_barrier() && self.has_gone_on()
    }

    /// Returns `answer`, unless a move rejected the operation, in which case the router retries it. A request
    /// that is older than this version may have been prepared for another shape, and is refused.
    pub(crate) async fn follow<T>(
        &self,
        answer: Result<T, TableError>,
        schema_epoch: u64,
        request: impl FnOnce() -> Result<Request, TableError>,
        read: fn(Reply) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        match answer {
            Err(refused) if Box::pin(self.is_refused_by_move(&refused)).await => {
                read(self.ask_prepared(Prepared::new(schema_epoch, request()?)).await?)
            }
            answer => answer,
        }
    }

    /// Whether these are the former rows of a database, or of a partition whose table has switched to another layout.
    /// Such handles are not redirected.
    #[must_use]
    pub fn is_superseded(&self) -> bool {
        if self.is_numbered() {
            return self.is_dropped();
        }
        let is_outside = |catalog: Arc<Catalog>| catalog.directory().is_outside_layout(&self.name());
        self.may_have_moved()
            && parent_of(&self.name()).is_some()
            && (self.is_dropped() || self.router.catalog().is_some_and(is_outside))
    }
}

impl TableVersion {
    /// Read barrier: waits until this node's replica has every write acknowledged on any node before the
    /// call. Returns immediately for a local or remote table.
    ///
    /// # Errors
    /// `NoQuorum`; `Store` if this node's replica has closed.
    #[inline]
    pub async fn caught_up(&self) -> Result<(), TableError> {
        if self.needs_barrier() { self.ask_group().await } else { Ok(()) }
    }

    /// Whether other nodes may have acknowledged writes to this table.
    #[inline]
    pub(crate) fn needs_barrier(&self) -> bool {
        self.id().is_shared() || self.is_write_locked() && self.is_given_up()
    }

    #[cold]
    async fn ask_group(&self) -> Result<(), TableError> {
        if self.is_remote() {
            return Ok(());
        }
        self.router.moves.agreed_on(&self.name()).await?;
        match self.replica().read().await {
            // The replica was removed during the wait. The caller finds the handle redirected.
            Err(StoreError::Closed) if self.has_gone_on() => return Ok(()),
            caught_up => caught_up.map_err(|refused| self.explain(refused))?,
        }
        if self.may_have_moved() {
            self.router.moves.agreed().await?;
        }
        if self.is_superseded() { Err(TableError::Transforming(self.name())) } else { Ok(()) }
    }

    /// Whether the rows may have been copied to another group that now accepts writes. Only the main group
    /// knows for certain; the table's own group sees only the write lock that starts a move.
    #[must_use]
    pub fn may_have_moved(&self) -> bool {
        self.is_write_locked() && self.id().is_shared() && !self.id().is_in(GroupId::MAIN)
    }

    /// Whether a read of this replica that has just ended may have returned stale rows, because of a move.
    #[must_use]
    pub fn may_have_left(&self) -> bool {
        self.may_have_moved() || self.is_remote() || self.is_superseded()
    }

    /// Like `caught_up`, but completes synchronously if no other node has to be contacted.
    ///
    /// # Errors
    /// Same as `caught_up`.
    pub fn catch_up(&self) -> CommitResult<Result<(), TableError>> {
        if self.may_have_moved() {
            let current = self.kept();
            return CommitResult::Later(Box::pin(async move { current.ask_group().await }));
        }
        match self.replica().read() {
            CommitResult::Later(answer) => {
                let current = self.kept();
                CommitResult::Later(Box::pin(async move {
                    answer.await.map_err(|refused| current.explain(refused))
                }))
            }
            other => {
                CommitResult::Ready(other.ready().unwrap_or(Ok(())).map_err(|refused| self.explain(refused)))
            }
        }
    }
}

impl Table {
    /// Whether one commit can span both tables.
    pub(crate) fn is_in_same_group(&self, other: &Self) -> bool {
        std::ptr::eq(self.store(), other.store())
    }

    /// Whether the table is replicated.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.id().is_shared()
    }

    /// Rejects an operation that only local tables support if the table is replicated.
    ///
    /// # Errors
    /// `Unsupported`.
    pub(crate) fn check_local(&self, cause: &'static str) -> Result<(), TableError> {
        if self.id().is_shared() {
            Err(TableError::Unsupported { table: self.name(), cause })
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests;
