//! Reads the records that match a query page by page, on any placement. Joins, streams, folds and the searches of front
//! ends all use it for results that need not fit in memory.
//!
//! The replica applies the condition and uses its indexes. A scan holds one page of each partition that it has open.
//!
//! Invariant: a scan returns the records of one instant, unless its table is eventual and partitioned.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::future::try_join_all;
use mnemon_control::FormatLevel;
use mnemon_store::{Kind, Row, Snapshot};

use crate::boxed::Boxed;
use crate::error::TableError;
use crate::local::LocalRef;
use crate::local::matching_rows::MatchingRows;
use crate::object::{Object, first_object, objects};
use crate::pinned::{Pinned, Sessions, expired};
use crate::query::Query;
use crate::router::Destination;
use crate::router::row_stream::{RowStream, SNAPSHOT_TTL_MS};
use crate::schema::Schema;
use crate::table::Table;
use crate::table_version::TableVersion;
use crate::transaction::Transaction;
use crate::transaction::cross_group::PlannedReads;
use crate::{cancellation, selection};

/// The number of partitions that are opened together, if that does not affect the state that they show.
const OPEN_PARTITIONS: usize = 16;

/// A scan of one state of a table. It reads the partitions in turn.
pub struct RecordScan {
    table: Arc<Table>,
    query: Query,
    /// The table's schema when the scan was opened.
    schema: Arc<Schema>,
    source: Option<Source>,
}

enum Source {
    Replica(LocalRef<'static>, Arc<Snapshot>, MatchingRows),
    /// The snapshot of a read-only transaction.
    Transaction(Transaction, MatchingRows),
    Streams(Streams),
}

/// The rows of other nodes, or of partitions.
struct Streams {
    /// The query that other nodes can run.
    portable: Query,
    /// The snapshots to read, unless each stream opens its own.
    sessions: Option<Sessions>,
    unopened: VecDeque<Destination>,
    /// Each open stream, and the offset of its row versions.
    open: VecDeque<(RowStream, u64)>,
}

impl RecordScan {
    /// A scan of all records. It opens its first snapshot when it is first read.
    #[must_use]
    pub fn new(table: Arc<Table>) -> Self {
        Self::matching(table, Query::all())
    }

    /// A scan of the records that satisfy the condition of a query. Its limit and order are ignored.
    #[must_use]
    pub fn matching(table: Arc<Table>, query: Query) -> Self {
        Self { schema: Arc::clone(&table.schema()), table, query, source: None }
    }

    /// Like [`matching`](Self::matching), on the state that a transaction sees. Returns `None` unless that is a
    /// snapshot on this node.
    pub(crate) async fn within(
        transaction: &Transaction,
        table: &Arc<Table>,
        query: &Query,
    ) -> Result<Option<Self>, TableError> {
        if !transaction.has_snapshot_of(table).await? {
            return Ok(None);
        }
        let rows = transaction.read_snapshot(table, |rows, at| MatchingRows::new(rows, at, query.clone()))?;
        let source = Some(Source::Transaction(transaction.clone(), rows));
        Ok(Some(Self { source, ..Self::matching(table.clone(), query.clone()) }))
    }

    /// Like [`matching`](Self::matching), on a pinned state. Returns `None` if its nodes cannot send that in pages.
    pub(crate) async fn at(
        pinned: &Pinned,
        table: &Arc<Table>,
        query: &Query,
    ) -> Result<Option<Self>, TableError> {
        let scan = Self::matching(table.clone(), query.clone());
        let source = match pinned {
            Pinned::Replica(handle, snapshot) => {
                let rows = handle.first_version().local()?;
                Some(Source::Replica(
                    rows.kept(),
                    snapshot.clone(),
                    MatchingRows::new(rows, snapshot, query.clone())?,
                ))
            }
            Pinned::Sessions(_) if !table.router.has_level(FormatLevel::SAFE_DEFAULTS) => return Ok(None),
            Pinned::Sessions(sessions) => {
                let streams = Streams { sessions: Some(sessions.clone()), ..Streams::new(table, query)? };
                Some(Source::Streams(streams.opened(table.clone(), OPEN_PARTITIONS).await?))
            }
            Pinned::Latest => None,
        };
        Ok(Some(Self { source, ..scan }))
    }

    /// Opens the first snapshots, unless that has happened.
    pub(crate) async fn open(&mut self) -> Result<(), TableError> {
        if self.source.is_none() {
            self.source = Some(self.table.with_current_schema(|| self.open_source()).await?);
            self.schema = Arc::clone(&self.table.schema());
        }
        Ok(())
    }

    async fn open_source(&self) -> Result<Source, TableError> {
        let Some(rows) = self.table.caught_up_rows().await? else {
            return Streams::open(&self.table, &self.query).await.map(Source::Streams);
        };
        let snapshot = rows.settled_snapshot(SNAPSHOT_TTL_MS).await?;
        if rows.has_gone_on() {
            // The snapshot is too recent to keep these rows.
            return Err(TableError::Transforming(rows.name()));
        }
        let matching = MatchingRows::new(rows, &snapshot, self.query.clone())?;
        Ok(Source::Replica(rows.kept(), Arc::new(snapshot), matching))
    }

    /// The next records, which may be none, or `None` at the end. Do not call this again after an error.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`; `SnapshotExpired` if a move has removed the rows; `Transforming` if the table changes its
    /// attributes.
    pub fn next_page(&mut self) -> Boxed<'_, Option<Vec<Object>>> {
        Box::pin(async {
            tokio::task::coop::consume_budget().await;
            cancellation::check()?;
            self.open().await?;
            let table = &self.table;
            let (page, is_exact) = match &mut self.source {
                Some(Source::Replica(local, snapshot, rows)) => {
                    (rows.next_page(local, snapshot).map(|page| page.map(records)), true)
                }
                Some(Source::Transaction(transaction, rows)) => {
                    let page = transaction.read_snapshot(table, |local, at| rows.next_page(local, at))?;
                    (Ok(page.map(records)), true)
                }
                Some(Source::Streams(streams)) => (streams.next_page(table).await, false),
                None => (Ok(None), true),
            };
            if !matches!(page, Ok(None)) && !table.schema().has_fields_of(&self.schema) {
                return Err(TableError::Transforming(table.name()));
            }
            match page.map_err(TableError::during_scan)? {
                // A row of a bag is returned if any of its records matches.
                Some(page) if !is_exact || table.kind() == Kind::Bag => {
                    table.retain_matches(&self.query, page).map(Some)
                }
                page => Ok(page),
            }
        })
    }
}

fn records(rows: Vec<Row>) -> Vec<Object> {
    match rows.first().and_then(Row::as_collection) {
        Some(_) => rows.iter().flat_map(objects).collect(),
        None => rows.into_iter().filter_map(first_object).collect(),
    }
}

impl Streams {
    fn new(table: &TableVersion, query: &Query) -> Result<Self, TableError> {
        let portable = selection::portable(table, query)?;
        let unopened = table.destinations_of_search(&portable)?.into();
        Ok(Self { portable, sessions: None, unopened, open: VecDeque::new() })
    }

    /// Opens new snapshots, at one instant for all partitions of a strong table.
    async fn open(table: &Arc<Table>, query: &Query) -> Result<Self, TableError> {
        let streams = Self::new(table, query)?;
        if streams.unopened.len() <= 1 || !table.is_transactional() {
            return streams.opened(table.clone(), OPEN_PARTITIONS).await;
        }
        let (handle, query) = (table.clone(), query.clone());
        let opening = table.read_simultaneously(move || {
            let mut streams = Self::new(&handle, &query)?;
            let homes = handle.homes(streams.unopened.make_contiguous())?;
            Ok(PlannedReads {
                homes,
                is_atomic: false,
                run: Box::pin(streams.opened(handle.clone(), usize::MAX)),
            })
        });
        opening.await
    }

    async fn opened(mut self, table: Arc<Table>, count: usize) -> Result<Self, TableError> {
        self.open_more(&table, count).await.map(|()| self)
    }

    async fn open_more(&mut self, table: &Table, count: usize) -> Result<(), TableError> {
        let mut opening = Vec::new();
        for to in self.unopened.drain(..self.unopened.len().min(count)) {
            let (offset, query) = (table.version_offset(to.epoch()), self.portable.clone());
            let session = self.sessions.as_ref().map(|sessions| sessions.of(&to)).transpose()?;
            opening.push(async move {
                let stream = match session {
                    Some(session) => session.search(table, to, query).await.map_err(expired),
                    None => RowStream::of_search(table, to, query).await,
                };
                stream.map(|stream| (stream, offset))
            });
        }
        self.open = try_join_all(opening).await?.into();
        Ok(())
    }

    async fn next_page(&mut self, table: &Table) -> Result<Option<Vec<Object>>, TableError> {
        loop {
            if self.open.is_empty() {
                self.open_more(table, OPEN_PARTITIONS).await?;
            }
            let Some((stream, offset)) = self.open.front_mut() else { return Ok(None) };
            if let Some(rows) = stream.next_rows().await? {
                let restamp =
                    |object: Object| Ok(Object::own(object.to_record()?, object.version() + *offset));
                return records(rows).into_iter().map(restamp).collect::<Result<_, _>>().map(Some);
            }
            self.open.pop_front();
        }
    }
}

impl std::fmt::Debug for RecordScan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecordScan").field("query", &self.query).finish_non_exhaustive()
    }
}
