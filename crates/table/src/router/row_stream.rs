//! Streams the rows of one replica to any node, in pages of bounded size. A large row spans several pages.
//!
//! A stream has *rounds*. The first returns all rows, or those that match a query. In a live stream, each further round returns the rows that
//! have changed, including every write that was acknowledged before the round began.
//!
//! Invariant: a lost page can be requested again, so no row is skipped or duplicated.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::row_image::{Piece, Pieces};
use mnemon_store::{ChangeTracker, Keys, Row, Scan, Snapshot, StoreError, row_image};
use parking_lot::Mutex;

use super::Destination;
use super::remote::{Holder, RemoteSession, Reply, Request};
use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::matching_rows::MatchingRows;
use crate::pinned::expired;
use crate::query::Query;
use crate::table_version::TableVersion;
use crate::transaction::Transaction;

const PAGE_BYTES: usize = 128 << 10;
/// A page is smaller than `PAGE_BYTES` if a message cannot hold this many.
const PAGES_PER_MESSAGE: usize = 16;
/// The most pages of the table that a search examines for one page of its stream, which may therefore be empty.
const EXAMINED_PAGES: usize = 64;
/// The factor by which both limits are lower for the page that comes with a new snapshot. The caller may have locked the
/// table until it has the snapshots of all partitions.
const OPENING_DIVISOR: usize = 8;
/// How long a snapshot is kept for a reader on another node.
pub(crate) const SNAPSHOT_TTL_MS: u64 = 4 * 3_600_000;
/// How long a stream is kept after its reader has stopped or lost its connection.
pub(crate) const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// The size of an entry's header. It holds twice the entry's length, plus 1 for a deletion.
const HEADER_BYTES: usize = size_of::<u64>();

/// An entry of a stream.
#[derive(Debug)]
pub(crate) enum RowChange {
    Put(Row),
    Delete(Box<[u8]>),
}

impl RowChange {
    pub(crate) fn into_row(self) -> Option<Row> {
        if let Self::Put(row) = self { Some(row) } else { None }
    }

    pub(crate) fn key(&self) -> &[u8] {
        match self {
            Self::Put(row) => row.key(),
            Self::Delete(key) => key,
        }
    }
}

enum Source {
    Snapshot(Arc<Snapshot>),
    Live(ChangeTracker),
    Search(Snapshot, Box<MatchingRows>),
    /// A search in the snapshot of a read-only transaction.
    Transaction(Transaction, Box<MatchingRows>),
}

/// The session of a stream, on the replica.
pub(crate) struct Sender {
    source: Source,
    scan: Scan,
    /// Rows that the scan has returned and that are not encoded yet.
    scanned: std::vec::IntoIter<Row>,
    /// The remaining keys of this round.
    changed: Keys,
    /// Encoded bytes that did not fit in the last page.
    unsent: VecDeque<u8>,
    /// The remaining pieces of a large row.
    pieces: Option<Pieces>,
    /// The number of pages so far.
    pages: u32,
    last_page: Vec<u8>,
    has_ended_round: bool,
}

impl LocalTable {
    /// Opens a stream of this replica, and replies with the clock at which it starts.
    pub(crate) async fn open_stream(&self, is_live: bool) -> Result<Reply, TableError> {
        self.read_barrier().await?;
        let (clock, source) = if is_live {
            (self.store().clock(), Source::Live(self.copy().track_changes()))
        } else {
            let snapshot = self.settled_snapshot(SNAPSHOT_TTL_MS).await?;
            (snapshot.clock(), Source::Snapshot(Arc::new(snapshot)))
        };
        let mut sender = Sender::new(source);
        if is_live && self.copy().history_usage().is_some() {
            // The target must delete these rows itself, or the history would never report their expiry.
            sender.scan = Scan::all().with_expired();
        }
        let id = self.open_session(Mutex::new(sender), IDLE_LIMIT)?;
        Ok(Reply::Session { id, reply: Box::new(Reply::of_count(clock)) })
    }

    /// Returns the next page of a stream, or the previous one again.
    pub(crate) async fn page_of_stream(&self, session: u64, page: u32) -> Result<Reply, TableError> {
        let Some(sender) = self.session::<Mutex<Sender>>(session) else { return Ok(Reply::NoSession) };
        let starts_round = sender.lock().has_ended_round;
        if starts_round {
            self.read_barrier().await?;
        }
        let mut sender = sender.lock();
        if page == sender.pages {
            if let Err(cause) = sender.next_page(self) {
                // A retry would skip the rows that this page has consumed.
                self.router.sessions.close(session);
                return Err(cause);
            }
        } else if page.checked_add(1) != Some(sender.pages) {
            return Ok(Reply::NoSession);
        }
        Ok(Reply::Rows { bytes: sender.last_page.clone(), ends_round: sender.has_ended_round })
    }
}

impl Sender {
    fn new(source: Source) -> Self {
        let (scanned, changed, unsent, last_page) = Default::default();
        Self {
            source,
            scan: Scan::all(),
            scanned,
            changed,
            unsent,
            pieces: None,
            pages: 0,
            last_page,
            has_ended_round: false,
        }
    }

    /// Opens a stream of the rows that match, and replies with its first page.
    pub(crate) async fn open_search(table: &LocalTable, query: &Query) -> Result<Reply, TableError> {
        let shape = table.shape();
        table.read_barrier().await?;
        let snapshot = table.settled_snapshot(SNAPSHOT_TTL_MS).await?;
        let rows = Box::new(MatchingRows::new(table, &snapshot, query.clone())?);
        Self::new(Source::Search(snapshot, rows)).reply_with_first_page(table, shape)
    }

    /// Like `open_search`, on the snapshot of a read-only transaction.
    pub(crate) fn open_search_in(
        transaction: &Transaction,
        table: &LocalTable,
        query: &Query,
    ) -> Result<Reply, TableError> {
        let shape = table.shape();
        let rows = transaction
            .read_snapshot(&table.owner(), |rows, at| MatchingRows::new(rows, at, query.clone()))?;
        Self::new(Source::Transaction(transaction.clone(), Box::new(rows)))
            .reply_with_first_page(table, shape)
    }

    fn reply_with_first_page(mut self, table: &LocalTable, shape: u32) -> Result<Reply, TableError> {
        let (bytes, ends_round) = self.take_page(table)?;
        if table.shape() != shape {
            return Err(TableError::Transforming(table.name()));
        }
        let page = Reply::Rows { bytes, ends_round };
        if ends_round {
            return Ok(page);
        }
        Ok(Reply::Session { id: table.open_session(Mutex::new(self), IDLE_LIMIT)?, reply: Box::new(page) })
    }

    pub(crate) fn of_snapshot(snapshot: Arc<Snapshot>) -> Self {
        Self::new(Source::Snapshot(snapshot))
    }

    /// Returns the next page, and whether it is the last. The page cannot be requested again.
    pub(crate) fn take_page(&mut self, table: &LocalTable) -> Result<(Vec<u8>, bool), TableError> {
        self.next_page(table)?;
        Ok((std::mem::take(&mut self.last_page), self.has_ended_round))
    }

    fn next_page(&mut self, table: &LocalTable) -> Result<(), TableError> {
        let failed = |cause| TableError::reading(table.name(), cause);
        if let (true, Source::Live(tracker)) = (self.has_ended_round, &self.source) {
            self.changed = tracker.take();
        }
        let is_opening = self.pages == 0 && matches!(self.source, Source::Search(..));
        let divisor = if is_opening { OPENING_DIVISOR } else { 1 };
        let page_bytes =
            (PAGE_BYTES / divisor).min(table.store().limits().message_bytes() / PAGES_PER_MESSAGE);
        let mut page: Vec<u8> = self.unsent.drain(..self.unsent.len().min(page_bytes)).collect();
        let (mut examined, mut is_finished) = (0, false);
        while page.len() < page_bytes && examined < EXAMINED_PAGES / divisor && !is_finished {
            if let Some(piece) = self.pieces.as_mut().and_then(Pieces::next) {
                page.extend(piece.bytes);
            } else if let Some(row) = self.scanned.next() {
                page = self.append(&RowChange::Put(row), page, page_bytes).map_err(failed)?;
            } else if let Some(rows) = self.next_rows(table)? {
                examined += usize::from(matches!(self.source, Source::Search(..) | Source::Transaction(..)));
                self.scanned = rows.into_iter();
            } else if let Some(key) = self.changed.pop_first() {
                let row = table.copy().read_including_expired(&key).map_err(failed)?;
                let change = row.map_or(RowChange::Delete(key), RowChange::Put);
                page = self.append(&change, page, page_bytes).map_err(failed)?;
            } else {
                is_finished = true;
            }
        }
        if page.len() > page_bytes {
            self.unsent = page.split_off(page_bytes).into();
        }
        debug_assert!(
            !is_finished || self.unsent.is_empty() && self.scanned.len() == 0,
            "a round skips no row"
        );
        (self.has_ended_round, self.last_page) = (is_finished, page);
        self.pages += 1;
        if let Source::Live(tracker) = &self.source { tracker.check().map_err(failed) } else { Ok(()) }
    }

    /// Appends an entry to a page. Of a large row, it appends only the header, and leaves the rest in `pieces`.
    fn append(
        &mut self,
        change: &RowChange,
        mut page: Vec<u8>,
        page_bytes: usize,
    ) -> Result<Vec<u8>, StoreError> {
        match change {
            RowChange::Put(row) if row.memory() > page_bytes => {
                page.extend((2 * row_image::length(row)).to_le_bytes());
                self.pieces = Some(Pieces::new(row, page_bytes));
                Ok(page)
            }
            _ => encode(change, page),
        }
    }

    /// The next rows of the first round.
    fn next_rows(&mut self, table: &LocalTable) -> Result<Option<Vec<Row>>, TableError> {
        let snapshot = match &mut self.source {
            Source::Search(snapshot, rows) => return rows.next_page(table, snapshot),
            Source::Transaction(transaction, rows) => {
                return transaction
                    .read_snapshot(&table.owner(), |table, at| rows.next_page(table, at))
                    .map_err(expired);
            }
            Source::Snapshot(snapshot) => Some(&**snapshot),
            Source::Live(_) => None,
        };
        let page = self.scan.next_page(table.store(), table.copy(), snapshot);
        Ok(page.map_err(|cause| TableError::reading(table.name(), cause))?.map(|page| page.rows))
    }
}

/// The reader of a stream.
pub(crate) struct RowStream {
    /// `None` for a search that has only one page.
    session: Option<RemoteSession>,
    /// The page that came with the reply that opened the stream.
    first_page: Option<Reply>,
    /// The replica's commit clock when the stream was opened, or 0 for a search.
    pub(crate) clock: u64,
    pages: u32,
    decoder: PageDecoder,
    /// Whether the last page has ended a round.
    pub(crate) has_ended_round: bool,
}

impl RowStream {
    /// Opens a stream of a consistent snapshot of one partition.
    pub(crate) async fn of_snapshot(table: &TableVersion, to: Destination) -> Result<Self, TableError> {
        Self::open(table, to, false).await
    }

    /// Opens a live stream of one partition.
    pub(crate) async fn live(table: &TableVersion, to: Destination) -> Result<Self, TableError> {
        Self::open(table, to, true).await
    }

    /// Like [`of_snapshot`](Self::of_snapshot), but may leave out rows that do not match a query.
    pub(crate) async fn of_search(
        table: &TableVersion,
        to: Destination,
        query: Query,
    ) -> Result<Self, TableError> {
        let (holder, reply) = table.ask_holder(to, None, Request::OpenSearch(query)).await?;
        Ok(Self::of_reply(table, holder, reply))
    }

    /// Continues after the reply that has opened a search.
    pub(crate) fn of_reply(table: &TableVersion, holder: Holder, reply: Reply) -> Self {
        match reply {
            Reply::Session { id, reply } => {
                Self::new(Some(RemoteSession::new(table, holder, id)), Some(*reply), 0)
            }
            only_page => Self::new(None, Some(only_page), 0),
        }
    }

    async fn open(table: &TableVersion, to: Destination, is_live: bool) -> Result<Self, TableError> {
        let (session, clock) = RemoteSession::open(table, to, Request::OpenStream { is_live }).await?;
        Ok(Self::new(Some(session), None, clock.size()?))
    }

    fn new(session: Option<RemoteSession>, first_page: Option<Reply>, clock: u64) -> Self {
        let session = session.map(|session| session.kept_alive(IDLE_LIMIT));
        Self { session, first_page, clock, pages: 0, decoder: PageDecoder::default(), has_ended_round: false }
    }

    /// Returns the entries that the next page completes. After the end of a round, this starts the next one.
    ///
    /// # Errors
    /// `SnapshotExpired` if the stream cannot continue, for example because its replica has stopped.
    pub(crate) async fn next_page(&mut self) -> Result<Vec<RowChange>, TableError> {
        let reply = match (self.first_page.take(), &self.session) {
            (Some(page), _) => page,
            (None, Some(session)) => {
                session.ask(Request::Page { session: session.id, page: self.pages }).await?
            }
            (None, None) => Reply::NoSession,
        };
        let Reply::Rows { bytes, ends_round } = reply else { return Err(reply.unexpected()) };
        (self.pages, self.has_ended_round) = (self.pages + 1, ends_round);
        Ok(self.decoder.decode(bytes).await?)
    }

    /// The next rows of the first round, which may be none, or `None` at its end.
    pub(crate) async fn next_rows(&mut self) -> Result<Option<Vec<Row>>, TableError> {
        if self.has_ended_round {
            return Ok(None);
        }
        Ok(Some(self.next_page().await?.into_iter().filter_map(RowChange::into_row).collect()))
    }
}

/// Splits consecutive pages into entries.
#[derive(Default)]
pub(crate) struct PageDecoder {
    /// The start of an entry that continues in the next page.
    incomplete: Vec<u8>,
    /// The number of bytes of a large row that are still to come.
    missing_bytes: usize,
    /// The pieces of that row so far. Decoding frees them one by one, so the row is never in memory twice.
    pieces: Vec<Vec<u8>>,
}

/// The contents of a page, in order.
#[derive(Default)]
pub(crate) struct SplitPage {
    /// The next piece of a large row that has started in an earlier page.
    pub(crate) continued: Option<Piece>,
    pub(crate) changes: Vec<RowChange>,
    /// The first piece of a large row, unless the page ends with its header.
    pub(crate) started: Option<Piece>,
}

impl PageDecoder {
    /// Returns the entries that this page completes.
    pub(crate) async fn decode(&mut self, bytes: Vec<u8>) -> Result<Vec<RowChange>, StoreError> {
        let whole_bytes_max = 2 * bytes.len();
        let SplitPage { continued, mut changes, started } = self.split(bytes, whole_bytes_max)?;
        if let Some(Piece { bytes, is_last }) = continued {
            self.pieces.push(bytes);
            if is_last {
                let pieces = std::mem::take(&mut self.pieces);
                let row = mnemon_platform::spawn_blocking(move || row_image::decode_pieces(pieces));
                changes.insert(0, RowChange::Put(row.await.map_err(|_| StoreError::Closed)??));
            }
        }
        self.pieces.extend(started.map(|piece| piece.bytes));
        Ok(changes)
    }

    /// Like `decode`, but passes on the pieces of a row that is longer than `whole_bytes_max` and spans pages.
    pub(crate) fn split(
        &mut self,
        mut bytes: Vec<u8>,
        whole_bytes_max: usize,
    ) -> Result<SplitPage, StoreError> {
        let mut page = SplitPage::default();
        if let taken @ 1.. = self.missing_bytes.min(bytes.len()) {
            self.missing_bytes -= taken;
            page.continued =
                Some(Piece { bytes: bytes.drain(..taken).collect(), is_last: self.missing_bytes == 0 });
        }
        self.incomplete.extend(bytes);
        let mut rest = &self.incomplete[..];
        while let Some(change) = decode(&mut rest)? {
            page.changes.push(change);
        }
        if let Some((Header { length, is_deletion: false }, start)) = Header::split(rest)
            && length > whole_bytes_max
        {
            self.missing_bytes = length - start.len();
            page.started = (!start.is_empty()).then(|| Piece { bytes: start.to_vec(), is_last: false });
            rest = &[];
        }
        self.incomplete.drain(..self.incomplete.len() - rest.len());
        Ok(page)
    }
}

/// The header of an entry.
struct Header {
    length: usize,
    is_deletion: bool,
}

impl Header {
    fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (header, rest) = bytes.split_first_chunk()?;
        let header = u64::from_le_bytes(*header);
        Some((
            Self { length: usize::try_from(header / 2).unwrap_or(usize::MAX), is_deletion: header % 2 == 1 },
            rest,
        ))
    }
}

fn encode(change: &RowChange, mut bytes: Vec<u8>) -> Result<Vec<u8>, StoreError> {
    let start = bytes.len() + HEADER_BYTES;
    bytes.resize(start, 0);
    match change {
        RowChange::Put(row) => bytes = row_image::encode(row, bytes)?,
        RowChange::Delete(key) => bytes.extend_from_slice(key),
    }
    let header = 2 * (bytes.len() - start) as u64 + u64::from(matches!(change, RowChange::Delete(_)));
    bytes[start - HEADER_BYTES..start].copy_from_slice(&header.to_le_bytes());
    Ok(bytes)
}

/// Takes the first entry from `bytes`, if it is complete.
fn decode(bytes: &mut &[u8]) -> Result<Option<RowChange>, StoreError> {
    let Some((Header { length, is_deletion }, rest)) = Header::split(bytes) else { return Ok(None) };
    let Some((entry, rest)) = rest.split_at_checked(length) else { return Ok(None) };
    *bytes = rest;
    Ok(Some(if is_deletion {
        RowChange::Delete(entry.into())
    } else {
        RowChange::Put(row_image::decode(entry)?)
    }))
}

#[cfg(test)]
mod tests;
