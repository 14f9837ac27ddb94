//! What a transaction does about explicit locks. Every commit that writes records checks them.
//!
//! By default, a transaction that meets a lock queues for it, and keeps it until it ends. A client that takes locks itself gets the
//! error instead, because only it can wait without a deadlock.

use std::sync::Arc;
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_store::explicit_locks::{Holder, LockStep, Owner, Standing};
use mnemon_store::{Check, Commit, Replica, TableId};
use mnemon_term::Term;
use tokio::runtime::Handle;

use super::cross_group::RowLock;
use super::explicit_locks::{ExplicitLock, lock_owner};
use super::retry_queues::with_timeout;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::Destination;

/// A transaction's relation to explicit locks.
#[derive(Default)]
pub(super) enum LockUse {
    #[default]
    Waits,
    /// It has queued for locks.
    Own(OwnLocks),
    /// It implements a plain operation.
    Ignores,
    /// Its client waits.
    Reports(Option<HeldLocks>),
}

/// The locks that a client has taken for a transaction.
#[derive(Clone, Debug)]
pub struct HeldLocks {
    /// Their owner.
    pub owner: Owner,
    /// The commit fails unless the owner still has them. Their tables must be able to share the transaction.
    pub locks: Vec<ExplicitLock>,
    /// Whether the commit releases them.
    pub releases: bool,
}

/// Dropping this releases the locks. Their lease is not renewed, because the commit does not depend on them.
pub(super) struct OwnLocks {
    local: Arc<dyn Replica>,
    /// Absent outside a cluster.
    catalog: Option<Arc<Catalog>>,
    owner: Owner,
    locks: Vec<ExplicitLock>,
}

impl LockUse {
    /// The rows whose locks the commit depends on.
    pub(super) fn held_rows(&self) -> impl Iterator<Item = &RowLock> {
        let held = if let Self::Reports(held) = self { held.as_ref() } else { None };
        held.into_iter().flat_map(|held| &held.locks).flat_map(|lock| &lock.parts)
    }

    /// Whether even a transaction without writes needs a commit.
    #[inline]
    pub(super) fn has_held_locks(&self) -> bool {
        self.held_rows().next().is_some()
    }

    /// Whether the commit must have checks of the locks.
    #[inline]
    pub(super) fn checks(&self, catalog: &Catalog, commit: &Commit<'_>) -> bool {
        !matches!(self, Self::Ignores)
            && (self.has_held_locks() || commit.ops.iter().any(|op| !op.op.is_read()))
            && catalog.router.has_level(FormatLevel::SAFE_DEFAULTS)
    }

    /// The check for the group of a stored table. `stored` returns the stored table of a destination.
    ///
    /// # Errors
    /// `Conflict` if a locked table has moved.
    #[inline]
    pub(super) fn check_in(
        &self,
        table: TableId,
        stored: impl Fn(&Destination) -> Option<TableId>,
    ) -> Result<Check<'static>, TableError> {
        let (owner, releases) = match self {
            Self::Own(own) => (&own.owner, false),
            Self::Reports(Some(held)) => (&held.owner, held.releases),
            _ => return Ok(Check::Locks { table, holder: None }),
        };
        let claims = self.held_rows().map(|row| Some(row.claim(stored(&row.to)?)));
        let mut claims = claims.collect::<Option<Vec<_>>>().ok_or(TableError::Conflict)?;
        claims.retain(|claim| claim.table.slot() == table.slot());
        Ok(Check::Locks { table, holder: Some(Box::new(Holder { owner: owner.clone(), claims, releases })) })
    }

    /// Adds the check to a commit on one of this node's stores. Databases and eventual tables have no locks.
    #[inline]
    pub(super) fn add_check(&self, catalog: &Catalog, commit: &mut Commit<'_>) -> Result<(), TableError> {
        let mut tables = commit.ops.iter().map(|op| op.table).chain(commit.checks.iter().map(Check::table));
        if let Some(table) = tables.find(|table| catalog.database_of(*table).is_none())
            && self.checks(catalog, commit)
            && (!table.is_shared() || catalog.can_lock_in(table))
        {
            let stored =
                |to: &Destination| catalog.directory().replica(to.name()).ok().map(|replica| replica.id());
            let in_this_store = |to: &Destination| stored(to).filter(|id| id.slot() == table.slot());
            commit.checks.push(self.check_in(table, in_this_store)?);
        }
        Ok(())
    }

    /// Queues for the first of these rows that is locked, for up to `limit`. Returns whether it now has that lock.
    pub(super) async fn await_one(&mut self, catalog: &Catalog, rows: Vec<RowLock>, limit: Duration) -> bool {
        if matches!(self, Self::Waits) {
            *self = Self::Own(OwnLocks::new(catalog));
        }
        let Self::Own(own) = self else { return false };
        // A lock on a whole table stands for a scan or for a clear.
        let cleared = Vec::from_iter(
            rows.iter().filter(|row| !row.has_key()).map(|row| RowLock::exclusive(row.to.clone())),
        );
        let wanted =
            Vec::from_iter(rows.into_iter().chain(cleared).map(|row| ExplicitLock { parts: vec![row] }));
        matches!(with_timeout(limit, own.acquire_one(catalog, wanted)).await, Some(Ok(true)))
    }
}

impl Catalog {
    fn can_lock_in(&self, table: TableId) -> bool {
        self.router.group_of_id(table).is_some_and(|group| self.directory().is_raft_group(group))
    }
}

impl OwnLocks {
    fn new(catalog: &Catalog) -> Self {
        // As in the Erlang module, an owner begins with the time in microseconds.
        let (age, id) = (catalog.now_ms().saturating_mul(1_000), catalog.router.coordinators.next_id());
        let owner = lock_owner(&Term::tuple([
            Term::Int(age.cast_signed()),
            Term::Binary([id.coordinator, id.number].map(u64::to_be_bytes).concat()),
        ]));
        Self {
            local: catalog.local.replica.clone(),
            catalog: catalog.router.catalog(),
            owner,
            locks: Vec::new(),
        }
    }

    async fn acquire_one(
        &mut self,
        catalog: &Catalog,
        mut wanted: Vec<ExplicitLock>,
    ) -> Result<bool, TableError> {
        let Some(position) = catalog.find_excluded(Some(&self.owner), &wanted).await? else {
            return Ok(false);
        };
        let lock = wanted.swap_remove(position);
        self.locks.push(lock.clone());
        loop {
            match catalog.lock(&self.owner, &lock, self.locks.len() > 1).await? {
                Standing::Held => return Ok(true),
                Standing::Waiting => {}
                Standing::Absent => {
                    catalog.unlock(&self.owner, &self.locks).await?;
                    self.locks = vec![lock.clone()];
                }
            }
        }
    }
}

impl Drop for OwnLocks {
    fn drop(&mut self) {
        let (owner, locks) = (self.owner.clone(), std::mem::take(&mut self.locks));
        // If this fails, the locks expire.
        drop(self.local.store().locks.apply(&LockStep::Release(owner.clone()), 0));
        if let (Some(catalog), Ok(runtime)) = (self.catalog.take(), Handle::try_current()) {
            runtime.spawn(async move { catalog.unlock(&owner, &locks).await });
        }
    }
}
