//! The table handle, which follows the rows when they move.
//!
//! Reaching the rows of a table that never moved costs one load and one branch.
//!
//! Invariant: a caller that resolved the rows before a move reads their final state and can no longer write.

use std::ops::Deref;
use std::sync::{Arc, OnceLock, Weak};

use mnemon_derive::ThreadSafe;
use mnemon_store::{Replica, Row, Scan, Snapshot, StoreError, TableId, TableReplica};
use tokio::sync::oneshot;

use crate::error::TableError;
use crate::feed::{DEFAULT_QUEUE, Detail, Feed, Subscription};
use crate::local::Evictor;
use crate::local::LocalRef;
use crate::router::Router;
use crate::router::remote_events::{Follower, SubscriptionStart};
use crate::schema::Schema;
use crate::table_version::{Backing, TableVersion};
use crate::transaction::RetryQueues;

/// A table handle, shared through an `Arc`. It stays valid when the rows move or are transformed.
/// Once the table is dropped, every call returns `NoTable`. See
/// [`TableVersion`] for its operations.
#[derive(ThreadSafe)]
pub struct Table {
    current: TableVersion,
    /// The handle that calls are redirected to once the rows have moved.
    next: OnceLock<Arc<Table>>,
}

/// The subscription feed, retry queues and router, which all tables of a catalog share.
pub(crate) type Shared = (Arc<Feed>, Arc<RetryQueues>, Weak<Evictor>, Arc<Router>);

/// A reference to the table version that a reader should use.
pub(crate) enum TableVersionRef<'t> {
    /// A version borrowed from the table handle or one of its successors.
    Here(&'t TableVersion),
    /// An owned version, kept alive for a snapshot or a pending reply.
    Kept(Arc<Table>),
}

impl Deref for TableVersionRef<'_> {
    type Target = TableVersion;

    fn deref(&self) -> &TableVersion {
        match self {
            Self::Here(current) => current,
            Self::Kept(table) => &table.current,
        }
    }
}

impl Deref for Table {
    type Target = TableVersion;

    #[inline]
    fn deref(&self) -> &TableVersion {
        match self.next.get() {
            None => &self.current,
            Some(next) => next.newest(),
        }
    }
}

impl Table {
    pub(crate) fn new(
        schema: Schema,
        copy: Arc<TableReplica>,
        replica: Arc<dyn Replica>,
        shared: Shared,
    ) -> Arc<Self> {
        Self::with_version(|table| TableVersion::new(schema, Backing::here(copy, replica), shared, table))
    }

    /// Creates a handle around the version that `current` builds.
    pub(crate) fn with_version(current: impl FnOnce(Weak<Self>) -> TableVersion) -> Arc<Self> {
        Arc::new_cyclic(|table| Self { current: current(table.clone()), next: OnceLock::new() })
    }

    /// Creates the handle that replaces `before` when the table's rows move into `copy`. Call
    /// [`Table::redirect_to`] to redirect the old handle to the new one.
    pub(crate) fn after(
        before: &Arc<Self>,
        schema: Schema,
        copy: Arc<TableReplica>,
        replica: Arc<dyn Replica>,
    ) -> Arc<Self> {
        Self::with_version(|table| TableVersion::after(before, schema, Backing::here(copy, replica), table))
    }

    /// Whether this handle was created for table `id`.
    pub(crate) fn was_created_for(&self, id: TableId) -> bool {
        self.current.id() == id
    }

    /// Converts a store error for an operation that was submitted to the table version this handle was
    /// created with, ignoring later moves.
    pub(crate) fn explain_for_first_version(&self, error: StoreError) -> TableError {
        self.current.explain(error)
    }

    /// Redirects all handles of this table to `next`.
    pub(crate) fn redirect_to(&self, next: Arc<Self>) {
        if next.current.id().is_shared() {
            // Do not write-lock a replicated table here. Only an entry in its group's log may lock or unlock
            // it; otherwise this node would accept or refuse different commits than the other nodes.
            self.redirect_without_locking(next.clone());
            return next.current.begin_schema_epoch();
        }
        debug_assert!(
            self.current.is_remote() || self.current.id().is_shared() || self.current.is_write_locked(),
            "the old rows accept no write after a move"
        );
        let _renewing = next.current.renewing.lock();
        let version = next.current.schema_version();
        // Block ordinary writes until the old version is unreachable, so that operations prepared for the old
        // schema cannot land in the new table.
        next.current.force_version(version, true);
        self.redirect_without_locking(next.clone());
        next.current.force_version(version, false);
    }

    /// Like `redirect_to`, but for a table whose replica is added to or removed from this node. The old version
    /// already rejects writes.
    pub(crate) fn redirect_without_locking(&self, next: Arc<Self>) {
        // Each version moves only once. A later move starts from its successor.
        let _ = self.next.set(next);
        self.current.end_sessions();
    }

    /// The last handle in the chain of redirections.
    pub(crate) fn newest_handle(self: &Arc<Self>) -> Arc<Self> {
        let mut table = self;
        while let Some(next) = table.next.get() {
            table = next;
        }
        table.clone()
    }

    #[cold]
    fn newest(&self) -> &TableVersion {
        let mut table = self;
        while let Some(next) = table.next.get() {
            table = next;
        }
        &table.current
    }

    /// The version whose rows a snapshot sees.
    ///
    /// # Errors
    /// `SnapshotExpired` if that version has been freed; the errors of [`TableVersion::local`].
    pub(crate) fn as_of(&self, snapshot: &Snapshot) -> Result<LocalRef<'_>, TableError> {
        LocalRef::new(self.version_at(snapshot)?)
    }

    /// Like `as_of`, but the version may be remote.
    pub(crate) fn version_at(&self, snapshot: &Snapshot) -> Result<TableVersionRef<'_>, TableError> {
        let mut seen = self.current.is_visible_in(snapshot).then_some(self);
        let mut table = self;
        while let Some(next) = table.next.get() {
            table = next;
            seen = if table.current.is_visible_in(snapshot) { Some(table) } else { seen };
        }
        seen.map_or_else(|| self.before(snapshot), |table| Ok(TableVersionRef::Here(&table.current)))
    }

    #[cold]
    fn before(&self, snapshot: &Snapshot) -> Result<TableVersionRef<'_>, TableError> {
        let mut table = self.current.before().ok_or_else(TableError::moved_since_snapshot)?;
        while !table.current.is_visible_in(snapshot) {
            table = table.current.before().ok_or_else(TableError::moved_since_snapshot)?;
        }
        Ok(TableVersionRef::Kept(table))
    }

    /// The version that this handle was created with, ignoring redirections.
    pub(crate) fn first_version(&self) -> &TableVersion {
        &self.current
    }

    /// Iterates over the rows visible to a snapshot in pages of a few hundred, following moves and holding no
    /// lock between pages. An `ordered_set` is returned in key order. Ends after an error
    /// (`SnapshotExpired`).
    pub fn pages<'t>(
        &'t self,
        snapshot: &'t Snapshot,
    ) -> impl Iterator<Item = Result<Vec<Row>, TableError>> + 't {
        let mut scan = Some(Scan::all());
        std::iter::from_fn(move || {
            let page = self.next_page(snapshot, scan.as_mut()?);
            if page.is_err() {
                scan = None;
            }
            page.transpose()
        })
    }

    fn next_page(&self, snapshot: &Snapshot, scan: &mut Scan) -> Result<Option<Vec<Row>>, TableError> {
        let current = self.as_of(snapshot)?;
        let page = scan.next_page(current.store(), current.copy(), Some(snapshot));
        let page = page.map_err(|error| TableError::reading(current.name(), error))?;
        Ok(page.map(|page| page.rows))
    }

    /// Subscribes to the table's future changes, including across moves. `queue` is the number of commits
    /// buffered before events are dropped. Their size is limited to 64 MiB, or 1 KiB per commit if that is more. The events of a remote or partitioned table come from its nodes, in
    /// each partition's order and with its own clock. The first event is then `Lagged`, sent once all partitions
    /// are subscribed.
    ///
    /// # Errors
    /// `NoTable`; `Aborted` for a remote table outside of a tokio runtime.
    pub fn subscribe(&self, detail: Detail, queue: Option<usize>) -> Result<Subscription, TableError> {
        self.subscribe_reporting(detail, queue, None)
    }

    /// Like `subscribe`, for callers that wait for the start instead of receiving `Lagged`. A subscription to a
    /// local replica starts at once. A caller that does not wait must use `subscribe`, or nothing may mark the
    /// start.
    ///
    /// # Errors
    /// Same as `subscribe`.
    pub fn subscribe_with_start(
        &self,
        detail: Detail,
        queue: Option<usize>,
    ) -> Result<(Subscription, Option<SubscriptionStart>), TableError> {
        let (started, mut start) = oneshot::channel();
        let subscription = self.subscribe_reporting(detail, queue, Some(started))?;
        let is_pending = start.try_recv() == Err(oneshot::error::TryRecvError::Empty);
        Ok((subscription, is_pending.then_some(start)))
    }

    /// Subscribes. A subscription that starts in the background reports its start to `started`, or with `Lagged`
    /// if that is `None`.
    fn subscribe_reporting(
        &self,
        detail: Detail,
        queue: Option<usize>,
        started: Option<oneshot::Sender<()>>,
    ) -> Result<Subscription, TableError> {
        let follower = Follower { table: self.owner(), detail, queue: queue.unwrap_or(DEFAULT_QUEUE) };
        loop {
            let Some(rows) = self.here() else {
                return follower.spawn(started).map(Subscription::from_queue);
            };
            if let Some(subscription) = rows.subscribe(detail, queue)? {
                return Ok(subscription.with_follower(follower));
            }
        }
    }
}

impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Table")
            .field("id", &self.id())
            .field("schema", &*self.schema())
            .finish_non_exhaustive()
    }
}
