//! Counts, searches and clears whole tables in an attempt.
//!
//! The attempt runs again with a lock on every partition, so the stored rows cannot change. Each read takes the
//! attempt's writes to the replica, which layers them over its rows. The commit checks that the locks were never lost.

use std::sync::Arc;

use mnemon_store::{Commit, Op, TableId, TableOp};
use tokio::time::Instant;

use super::{CrossGroupAttempt, UsedTable};
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::object::Object;
use crate::router::Destination;
use crate::router::remote::{Reply, Request};
use crate::search::Search;
use crate::table::Table;
use crate::transaction::cross_group::contention::Contention;
use crate::transaction::cross_group::read_states::ReadState;

impl UsedTable {
    pub(super) fn destinations(&self) -> Vec<Destination> {
        let whole = || vec![Destination::whole(self.handle.name())];
        self.partitions.as_ref().map_or_else(whole, |of| of.destinations().collect())
    }
}

impl CrossGroupAttempt {
    /// Makes the attempt depend on all rows of a table. Call this before the other methods on whole tables.
    ///
    /// # Errors
    /// `Conflict` if the attempt has no locks; as [`fetch`](Self::fetch).
    pub fn use_whole<'f>(&'f mut self, handle: &'f Arc<Table>) -> Boxed<'f, TableId> {
        Box::pin(async move {
            let table = self.add_table(handle)?;
            self.tables.entry(table).and_modify(|used| used.is_used_whole = true);
            self.locate_pieces(table).await?;
            if self.has_locks { Ok(table) } else { Err(TableError::Conflict) }
        })
    }

    pub(super) async fn locate_pieces(&mut self, table: TableId) -> Result<(), TableError> {
        let mut missing = self.tables[&table].destinations();
        missing.retain(|to| !self.pieces.contains_key(to));
        self.send(self.by_group(missing.into_iter().map(|to| ((table, to), Vec::new())).collect())?).await
    }

    /// The writes so far to one partition, for [`TableVersion::overlay_of`](crate::TableVersion::overlay_of).
    ///
    /// # Errors
    /// Encoder errors, which do not occur in practice.
    pub fn writes_to(&self, table: TableId, to: &Destination) -> Result<Vec<u8>, TableError> {
        let clear = self.overlay.is_cleared(table).then_some(TableOp { table, op: Op::Clear });
        let positions =
            self.tables[&table].rows.values().filter(|row| row.to == *to).flat_map(|row| &row.ops);
        let ops = clear.into_iter().chain(positions.map(|position| self.ops[*position].clone())).collect();
        Ok(Commit { ops, ..Commit::default() }.encode()?)
    }

    async fn read_whole(&self, table: TableId, request: Request) -> Result<Reply, TableError> {
        let handle = self.catalog.get(&self.tables[&table].handle.name())?;
        handle.read_in(request, |to| Ok(ReadState::After(self.writes_to(table, to)?.into()))).await
    }

    /// The number of rows.
    ///
    /// # Errors
    /// Same as [`fetch`](Self::fetch).
    pub fn count(&self, table: TableId) -> Boxed<'_, i64> {
        Box::pin(async move { self.read_whole(table, Request::Size).await?.count() })
    }

    /// The records that a search finds.
    ///
    /// # Errors
    /// Same as [`fetch`](Self::fetch) and [`Search::run`].
    pub fn search(&self, table: TableId, search: Search) -> Boxed<'_, Vec<Object>> {
        Box::pin(async move { self.read_whole(table, Request::Read(search.into())).await?.objects() })
    }

    /// Deletes all rows.
    pub fn clear(&mut self, table: TableId) {
        self.overlay.clear(table);
        for row in self.tables.get_mut(&table).into_iter().flat_map(|used| used.rows.values_mut()) {
            (row.is_replaced, row.large_bytes, row.ops) = (true, None, Vec::new());
        }
    }
}

impl Catalog {
    /// Clears all partitions of a strong table atomically, and returns the number of rows.
    pub(crate) fn clear_partitions(self: Arc<Self>, handle: Arc<Table>) -> Boxed<'static, i64> {
        Box::pin(async move {
            let (mut contention, began) = (Contention::default(), Instant::now());
            loop {
                if handle.is_dropped() {
                    return Err(handle.dropped_error());
                }
                let mut attempt = CrossGroupAttempt::begin(self.clone(), &contention).await?;
                let cleared = async {
                    let table = attempt.use_whole(&handle).await?;
                    let count = attempt.count(table).await?;
                    attempt.clear(table);
                    attempt.commit(&[], &mut contention).await.map(|()| count)
                };
                let cause = match cleared.await {
                    Ok(count) => return Ok(count),
                    Err(cause) => cause,
                };
                attempt.abandon(&mut contention);
                contention.await_retry(&self, cause, began).await?;
            }
        })
    }
}
