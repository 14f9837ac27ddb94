//! Searches that see one state of all partitions.
//!
//! A search first notes the commit clock of each group. If no partition then finds a change since that clock in the
//! rows that it examines, their results were all current in between. Otherwise the search runs on snapshots that are
//! opened under a lock.

use std::sync::Arc;

use futures_util::future::join_all;
use mnemon_store::{Commit, Overlay, Row, TableId};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::coordinator::before_decision;
use super::groups::search_here;
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::view::{Span, View, Walk};
use crate::operations::READ_DEADLINE_MS;
use crate::router::Destination;
use crate::router::partitioned::Merge;
use crate::router::remote::{Read, Reply, Request};
use crate::search::MidCommit;
use crate::search_limit::across_partitions;
use crate::table_version::TableVersion;
use crate::transaction::TransactionOptions;

/// The state of a partition that a read must see.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ReadState {
    /// The current rows of the stored table with this ID. The read fails with `Conflict` if they are newer than
    /// this commit clock.
    UnchangedSince(TableId, u64),
    /// The current rows after the operations of an encoded commit.
    After(ByteBuf),
    /// Like `After`, for an attempt that has no lock. The reply is [`Reply::Searched`]. Needs format level 19.
    InAttempt { writes: ByteBuf, clock: Option<u64> },
}

impl TableVersion {
    /// The catalog, if this is a strong table whose partitions can be used atomically only with two-phase commit.
    pub(crate) fn cross_group_catalog(&self) -> Option<Arc<Catalog>> {
        self.partitions().filter(|of| of.names().len() > 1)?;
        self.router.catalog().filter(|catalog| catalog.directory().is_transactional(&self.name()))
    }

    /// Runs a search wherever the table's rows are.
    #[cold]
    pub(crate) fn search_anywhere(&self, read: Read) -> Boxed<'_, Reply> {
        Box::pin(async move {
            let (table, is_whole) = (self.current(), read.is_unlimited());
            let is_split = |_: &Arc<Catalog>| {
                table.partitions().is_some_and(|of| table.partition_of_read(of, &read).is_err())
            };
            let Some(catalog) = table.cross_group_catalog().filter(is_split) else {
                return across_partitions(is_whole, self.ask(Request::Read(read))).await;
            };
            match across_partitions(is_whole, table.search_unchanged(&catalog, read.clone())).await {
                Err(TableError::Conflict | TableError::Transforming(_)) => {}
                found => return found,
            }
            let (options, table, read) =
                (TransactionOptions { read_only: true, deadline_ms: READ_DEADLINE_MS }, &table, &read);
            catalog
                .transaction_with(
                    options,
                    |transaction| async move { transaction.run_read(table, read).await },
                )
                .await
        })
    }

    async fn search_unchanged(&self, catalog: &Catalog, read: Read) -> Result<Reply, TableError> {
        let moved = || TableError::Transforming(self.name());
        let request = Arc::new(Request::Read(read.clone()));
        let (parts, _) = self.split(self.partitions().ok_or_else(moved)?, &request)?;
        let homes = self.homes(&Vec::from_iter(parts.into_iter().map(|(to, _)| to)))?;
        let clocks = catalog.clocks(&homes).await.map_err(before_decision)?;
        let state = |to: &Destination| {
            clocks.get(to).map(|&(table, clock)| ReadState::UnchangedSince(table, clock)).ok_or_else(moved)
        };
        self.read_in(Request::Read(read), state).await
    }

    /// Runs a search or a count on the given state of each partition.
    pub(super) async fn read_in(
        &self,
        request: Request,
        state: impl Fn(&Destination) -> Result<ReadState, TableError>,
    ) -> Result<Reply, TableError> {
        let (parts, merge) = match self.partitions() {
            Some(of) => self.split(of, &Arc::new(request))?,
            None => (vec![(Destination::whole(self.name()), Arc::new(request))], Merge::First),
        };
        let mut asked = Vec::new();
        for (to, request) in parts {
            let read = if let Request::Read(read) = &*request { Some(read.clone()) } else { None };
            let reply = self.ask_at(to.clone(), Request::ReadIn(state(&to)?, read));
            asked.push(async move { (to, reply.await.map_err(before_decision)) });
        }
        self.merge(merge, join_all(asked).await)
    }
}

/// The current rows, provided that they were the same at a commit clock.
struct UnchangedView {
    clock: u64,
}

impl View for UnchangedView {
    fn row(&mut self, table: &LocalTable, key: &[u8]) -> Result<Option<Row>, TableError> {
        let row = table.row(key)?;
        let has_changed = row
            .as_ref()
            .map_or_else(|| table.may_have_been(key, self.clock), |row| row.version() > self.clock);
        if has_changed { Err(TableError::Conflict) } else { Ok(row) }
    }

    fn walk(
        &mut self,
        table: &LocalTable,
        span: &Span,
        visit: &mut dyn FnMut(&Row) -> Walk,
    ) -> Result<(), TableError> {
        let mut scan = span.scan();
        while let Some(page) =
            scan.next_page(table.store(), table.copy(), None).map_err(|cause| table.explain(cause))?
        {
            if page.last_removal > self.clock || page.rows.iter().any(|row| row.version() > self.clock) {
                return Err(TableError::Conflict);
            }
            if page.rows.iter().any(|row| visit(row) == Walk::Stop) {
                break;
            }
        }
        Ok(())
    }
}

impl LocalTable {
    /// Runs a search or, without one, a count on this replica.
    pub(crate) async fn read_here_in(
        &self,
        state: &ReadState,
        read: Option<&Read>,
    ) -> Result<Reply, TableError> {
        match (state, read) {
            (&ReadState::UnchangedSince(table, clock), Some(read)) if table == self.id() => {
                self.row_barrier(None).await?;
                read.run(&mut UnchangedView { clock }, self)
            }
            (ReadState::InAttempt { writes, clock }, Some(read)) => {
                search_here(self, read, writes, *clock).await
            }
            (ReadState::UnchangedSince(..) | ReadState::InAttempt { .. }, _) => Err(TableError::Conflict),
            (ReadState::After(writes), Some(read)) => {
                let (overlay, snapshot) = (self.overlay_of(writes).await?, self.snapshot()?);
                read.run(&mut MidCommit::over(self, &snapshot, overlay), self)
            }
            (ReadState::After(writes), None) => {
                self.size_with(&self.overlay_of(writes).await?).map(Reply::Count)
            }
        }
    }

    /// Catches up, and applies the operations of an encoded commit to an overlay on this replica.
    ///
    /// # Errors
    /// `NoQuorum`, `Transforming`.
    pub async fn overlay_of(&self, writes: &[u8]) -> Result<Overlay, TableError> {
        self.read_barrier().await?;
        let (table, mut overlay) = (self.id(), Overlay::default());
        for write in Commit::decode(writes)?.ops {
            let Some(key) = write.op.key() else {
                overlay.clear(table);
                continue;
            };
            if overlay.row(table, key).is_none() {
                overlay.load(table, key, self.row(key)?);
            }
            // The coordinator has reported the operation's result.
            drop(overlay.apply(table, self.kind(), &write.op, self.now_ms()));
        }
        Ok(overlay)
    }

    /// The number of rows after the writes in an overlay.
    ///
    /// # Errors
    /// Same as [`get`](Self::get).
    pub fn size_with(&self, overlay: &Overlay) -> Result<i64, TableError> {
        let is_cleared = overlay.is_cleared(self.id());
        let mut count = if is_cleared { 0 } else { i64::try_from(self.size()).unwrap_or(i64::MAX) };
        for (entry, row) in overlay.writes().filter(|(entry, _)| entry.table == self.id()) {
            let was_there = !is_cleared
                && match entry.seen {
                    Some(version) => version != 0,
                    None => self.get(entry.key())?.is_some(),
                };
            count += i64::from(row.is_some()) - i64::from(was_there);
        }
        Ok(count)
    }
}
