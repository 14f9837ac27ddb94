//! Counts, searches and clears whole tables under a lock.
//!
//! The attempt runs again with a lock on every partition, so the stored rows cannot change. Each read takes the
//! attempt's writes to the replica, which layers them over its rows. The commit checks that the locks were never lost.

use std::sync::Arc;

use mnemon_store::TableId;

use super::Groups;
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::Destination;
use crate::router::remote::{Reply, Request};
use crate::table::Table;
use crate::transaction::cross_group::read_states::ReadState;
use crate::transaction::lock_use::LockUse;
use crate::transaction::retry::{Again, Rejection, Retried, Stop, retry};
use crate::transaction::{Attempt, Turn};

impl Groups {
    /// Makes the attempt depend on all rows of a table.
    ///
    /// # Errors
    /// [`Again::Unlocked`] if the transaction has not locked them; as [`Attempt::fetch`].
    pub async fn use_whole(&mut self, handle: &Arc<Table>) -> Result<TableId, Stop> {
        let table = self.add_table(handle)?;
        self.locate_pieces(table).await?;
        if self.depend_on_lock(table) { Ok(table) } else { Err(Again::Unlocked.into()) }
    }

    /// Makes the commit check the lock on a whole table. Returns whether the transaction has taken that lock.
    pub(super) fn depend_on_lock(&mut self, table: TableId) -> bool {
        self.tables.entry(table).and_modify(|used| used.is_used_whole = true);
        self.tables[&table].destinations().iter().all(|to| self.locked.contains(to))
    }

    /// Whether the results so far are valid only if a lock was never lost.
    pub(crate) fn depends_on_locks(&self) -> bool {
        self.tables.values().any(|used| used.is_used_whole)
    }

    pub(super) async fn locate_pieces(&mut self, table: TableId) -> Result<(), Stop> {
        let mut missing = self.tables[&table].destinations();
        missing.retain(|to| !self.pieces.contains_key(to));
        self.ask_for(missing.into_iter().map(|to| ((table, to), Vec::new())).collect()).await
    }

    /// Runs a count or search after the encoded writes to each destination.
    pub(crate) async fn read_whole(
        &self,
        table: TableId,
        request: Request,
        writes_to: impl Fn(&Destination) -> Result<Vec<u8>, TableError>,
    ) -> Result<Reply, TableError> {
        debug_assert!(self.tables[&table].is_used_whole, "only a lock protects this read");
        let handle = self.catalog.get(self.tables[&table].schema.name())?;
        handle.read_in(request, |to| Ok(ReadState::After(writes_to(to)?.into()))).await
    }
}

struct Clearing {
    catalog: Arc<Catalog>,
    handle: Arc<Table>,
}

impl Retried for Clearing {
    type Output = i64;

    async fn attempt(&mut self, turn: Turn) -> Result<i64, Rejection> {
        if self.handle.is_dropped() {
            return Err(Rejection::failed(self.handle.dropped_error()));
        }
        let mut attempt = Attempt::across_groups(self.catalog.clone(), turn).map_err(Rejection::failed)?;
        let count = attempt.clear(&self.handle).await.map_err(|stop| attempt.reject(stop))?;
        attempt.commit(&self.catalog, Vec::new()).await.map(|_| count)
    }
}

impl Catalog {
    /// Clears all partitions of a strong table atomically, and returns the number of rows.
    pub(crate) fn clear_partitions(self: Arc<Self>, handle: Arc<Table>) -> Boxed<'static, i64> {
        let mut turn = Turn::default();
        turn.set_lock_use(LockUse::Ignores);
        Box::pin(async move { retry(&self, turn, Clearing { catalog: self.clone(), handle }).await })
    }
}
