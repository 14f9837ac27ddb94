//! The rows of one replica on this node.
//!
//! Invariant: rows are reached only through a [`LocalTable`], and a remote or partitioned table has none.

mod commits;
mod dirty;
mod evictor;
pub(crate) mod found;
pub(crate) mod hash_scan;
pub(crate) mod matching_rows;
mod pending;
pub(crate) mod reading;
mod removal;
mod rows;
mod status;
mod subscribers;
pub(crate) mod union;
pub(crate) mod view;
mod writes;

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use mnemon_store::{TableId, TableReplica};
use ref_cast::{RefCastCustom, ref_cast_custom};

use crate::error::TableError;
use crate::table::TableVersionRef;
use crate::table_version::TableVersion;
use removal::Removals;

pub(crate) use evictor::Evictor;
pub use pending::{PendingOp, Submitted};
pub(crate) use removal::EXPIRY_PASS_MS;

/// A version of a table whose rows are on this node. See [`TableVersion::local`].
///
/// The replica can close while this is held, so reads return a `Result`. They have no read barrier.
#[derive(Debug, RefCastCustom)]
#[repr(transparent)]
pub struct LocalTable(TableVersion);

/// The table in a store that gives a version its ID. For a remote table, that is its placeholder, which has no rows.
pub(crate) struct StoredTable {
    copy: Arc<TableReplica>,
    expired: AtomicU64,
    evicted: AtomicU64,
    removals: Removals,
}

impl StoredTable {
    pub(crate) fn new(copy: Arc<TableReplica>) -> Self {
        Self { copy, expired: AtomicU64::new(0), evicted: AtomicU64::new(0), removals: Removals::default() }
    }

    pub(crate) fn id(&self) -> TableId {
        self.copy.id()
    }

    /// Shares the table with another version.
    pub(crate) fn shared(&self) -> Self {
        Self::new(self.copy.clone())
    }
}

impl TableVersion {
    /// This node's replica, or `None` if the table is remote or partitioned.
    #[must_use]
    #[inline]
    pub fn here(&self) -> Option<&LocalTable> {
        self.remote.is_none().then(|| LocalTable::of(self))
    }

    /// Like [`here`](Self::here), with the reason why there is no replica.
    ///
    /// # Errors
    /// `NoCopy` if other nodes have the rows, `Unsupported` if they are partitioned, `NoTable`.
    #[inline]
    pub fn local(&self) -> Result<&LocalTable, TableError> {
        match &self.remote {
            None => Ok(LocalTable::of(self)),
            Some(remote) => Err(remote.no_copy(self)),
        }
    }

    /// Like [`local`](Self::local), for a synchronous write.
    ///
    /// # Errors
    /// `Unsupported` if the write needs agreement between replicas; the errors of `local`.
    #[inline]
    pub fn local_without_quorum(&self) -> Result<&LocalTable, TableError> {
        if self.answers_at_once() { self.local() } else { Err(self.needs_quorum_error()) }
    }

    #[cold]
    pub(crate) fn needs_quorum_error(&self) -> TableError {
        let cause = "`dirty_` writes cannot wait for a quorum, which a replicated table requires; use the async method \
                     without the `dirty_` prefix";
        TableError::Unsupported { table: self.name(), cause }
    }
}

impl LocalTable {
    #[ref_cast_custom]
    #[inline]
    fn of(version: &TableVersion) -> &Self;

    /// The replica's table in its store.
    #[must_use]
    #[inline]
    pub fn copy(&self) -> &Arc<TableReplica> {
        debug_assert!(!self.is_remote(), "a remote table has no rows on this node");
        &self.stored.copy
    }

    /// An owned reference, for a reply that may outlive its caller.
    pub(crate) fn kept(&self) -> LocalRef<'static> {
        LocalRef(self.0.kept())
    }
}

impl Deref for LocalTable {
    type Target = TableVersion;

    #[inline]
    fn deref(&self) -> &TableVersion {
        &self.0
    }
}

/// A borrowed or owned reference to a [`LocalTable`].
pub(crate) struct LocalRef<'t>(TableVersionRef<'t>);

impl<'t> LocalRef<'t> {
    /// # Errors
    /// Same as [`TableVersion::local`].
    #[inline]
    pub(crate) fn new(version: TableVersionRef<'t>) -> Result<Self, TableError> {
        version.local()?;
        Ok(Self(version))
    }
}

impl Deref for LocalRef<'_> {
    type Target = LocalTable;

    #[inline]
    fn deref(&self) -> &LocalTable {
        LocalTable::of(&self.0)
    }
}
