//! The handle of a table, which leads to its rows wherever they have been moved.
//!
//! What must stay true: one load and one branch lead to the rows of a table that was never moved; the caller that has looked the rows
//! up and is overtaken by a move reads what they were at its end, and can write nothing any more.

use std::ops::Deref;
use std::sync::{Arc, OnceLock, Weak};

use mnemon_store::{Replica, Row, Scan, Snapshot, StoreError, TableId, TableReplica};

use crate::error::TableError;
use crate::feed::{Detail, Feed, Subscription};
use crate::moves::Moves;
use crate::schema::Schema;
use crate::table_version::TableVersion;
use crate::transaction::RetryQueues;

/// One table. Cheap to clone behind its `Arc`; stays usable until the table is dropped, after which every call says
/// `NoTable`. It goes on when the rows move to the disc alone, back, or are transformed there. What can be done with it is told
/// at [`TableVersion`].
pub struct Table {
    current: TableVersion,
    /// Where the rows have gone.
    next: OnceLock<Arc<Table>>,
}

/// What a table has of its catalog.
pub(crate) type Shared = (Arc<Feed>, Arc<RetryQueues>, Arc<Moves>);

/// The version of a table that a reader is to look at.
pub(crate) enum TableVersionRef<'t> {
    /// It is in the table's chain of versions.
    Here(&'t TableVersion),
    /// It is kept: for the snapshots that see it, or until an answer comes.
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
        Self::with_version(|table| TableVersion::new(schema, copy, replica, shared, table))
    }

    /// A table whose rows were nowhere else before.
    pub(crate) fn with_version(current: impl FnOnce(Weak<Self>) -> TableVersion) -> Arc<Self> {
        Arc::new_cyclic(|table| Self { current: current(table.clone()), next: OnceLock::new() })
    }

    /// The table after this one, once its rows are in that copy. The old one leads there from [`Table::lead_to`] on.
    pub(crate) fn after(
        before: &Arc<Self>,
        schema: Schema,
        copy: Arc<TableReplica>,
        replica: Arc<dyn Replica>,
    ) -> Arc<Self> {
        Self::with_version(|table| TableVersion::after(before, schema, copy, replica, table))
    }

    /// Whether this is the handle that was made for the table of that number.
    pub(crate) fn began_as(&self, id: TableId) -> bool {
        self.current.id() == id
    }

    /// The store's refusal of something that was submitted to the rows where this handle had them first.
    pub(crate) fn explain_first(&self, error: StoreError) -> TableError {
        self.current.explain(error)
    }

    /// From here on all handles of this table mean that one.
    pub(crate) fn lead_to(&self, next: Arc<Self>) {
        let (store, copy) = (next.current.store(), next.current.shared_copy().clone());
        if copy.id().is_shared() {
            // Only the group's log may lock or unlock a replica. Otherwise this node would accept or refuse
            // commits that the other nodes do not.
            let _ = self.next.set(next.clone());
            return store.begin_schema_epoch(&copy);
        }
        let version = copy.schema_version();
        // What was prepared by the schema of before must not be written there: plain writers are let in when nobody finds the
        // old one any more.
        store.set_schema_version(&copy, version, true);
        // A table is moved once; where it has gone is moved from there.
        let _ = self.next.set(next.clone());
        store.set_schema_version(&copy, version, false);
    }

    /// The same when the rows come to this node from others, or have left it: nothing is written through the old one any more.
    pub(crate) fn go_on_as(&self, next: Arc<Self>) {
        // A handle is led on once.
        let _ = self.next.set(next);
    }

    /// The last handle that this one leads to.
    pub(crate) fn newest_handle(self: &Arc<Self>) -> Arc<Self> {
        let mut table = self;
        while let Some(next) = table.next.get() {
            table = next;
        }
        table.clone()
    }

    /// Frees the rows that were here.
    pub(crate) fn retire(&self) {
        self.current.shared_copy().retire();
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
    /// `SnapshotExpired` when it is gone.
    pub(crate) fn as_of(&self, snapshot: &Snapshot) -> Result<TableVersionRef<'_>, TableError> {
        let mut seen = self.current.is_seen_by(snapshot).then_some(self);
        let mut table = self;
        while let Some(next) = table.next.get() {
            table = next;
            seen = if table.current.is_seen_by(snapshot) { Some(table) } else { seen };
        }
        seen.map_or_else(|| self.before(snapshot), |table| Ok(TableVersionRef::Here(&table.current)))
    }

    #[cold]
    fn before(&self, snapshot: &Snapshot) -> Result<TableVersionRef<'_>, TableError> {
        let mut table = self.current.before().ok_or_else(moved_since)?;
        while !table.current.is_seen_by(snapshot) {
            table = table.current.before().ok_or_else(moved_since)?;
        }
        Ok(TableVersionRef::Kept(table))
    }

    /// The rows where this handle had them first.
    pub(crate) fn first_version(&self) -> &TableVersion {
        &self.current
    }

    /// The rows that a snapshot sees, some hundreds at a time, wherever they are now; no lock outlives a page. In the order of
    /// their keys in an `ordered_set`. Ends after an error, which is `SnapshotExpired`.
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
        let page = scan.next_page(current.store(), current.copy(), Some(snapshot))?;
        Ok(page.map(|page| page.rows))
    }

    /// Follows the table's changes from now on, also when its rows move. `queue`: commits that may wait before events are
    /// dropped. The changes of a partitioned table come from the nodes that have its partitions, each partition's in its order and by its own
    /// clock; the first event is `Lagged`, as soon as all are followed.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn subscribe(&self, detail: Detail, queue: Option<usize>) -> Result<Subscription, TableError> {
        if self.partitions().is_some() {
            return self.subscribe_to_partitions(detail, queue, true).map(|(subscription, _)| subscription);
        }
        loop {
            if let Some(subscription) = self.subscribe_here(detail, queue)? {
                return Ok(subscription);
            }
        }
    }
}

fn moved_since() -> TableError {
    StoreError::SnapshotExpired("the table has been moved since it was opened").into()
}

impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Table")
            .field("id", &self.id())
            .field("schema", &*self.schema())
            .finish_non_exhaustive()
    }
}
