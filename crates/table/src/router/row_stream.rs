//! Streams the rows of one replica to any node, in pages of bounded size. A large row spans several pages.
//!
//! A stream has *rounds*. The first returns all rows. In a live stream, each further round returns the rows that
//! have changed, including every write that was acknowledged before the round began.
//!
//! Invariant: a lost page can be requested again, so no row is skipped or duplicated.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{ChangeTracker, Keys, Row, Scan, Snapshot, StoreError, row_image};
use parking_lot::Mutex;

use super::Destination;
use super::remote::{RemoteSession, Reply, Request};
use crate::error::TableError;
use crate::local::LocalTable;
use crate::table_version::TableVersion;

const PAGE_BYTES: usize = 128 << 10;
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
        let id = self.open_session(Mutex::new(Sender::new(source)), IDLE_LIMIT)?;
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
                return Err(TableError::reading(self.name(), cause));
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
            pages: 0,
            last_page,
            has_ended_round: false,
        }
    }

    pub(crate) fn of_snapshot(snapshot: Arc<Snapshot>) -> Self {
        Self::new(Source::Snapshot(snapshot))
    }

    /// Returns the next page, and whether it is the last. The page cannot be requested again.
    pub(crate) fn take_page(&mut self, table: &LocalTable) -> Result<(Vec<u8>, bool), StoreError> {
        self.next_page(table)?;
        Ok((std::mem::take(&mut self.last_page), self.has_ended_round))
    }

    fn next_page(&mut self, table: &LocalTable) -> Result<(), StoreError> {
        if let (true, Source::Live(tracker)) = (self.has_ended_round, &self.source) {
            self.changed = tracker.take();
        }
        let mut page: Vec<u8> = self.unsent.drain(..self.unsent.len().min(PAGE_BYTES)).collect();
        while page.len() < PAGE_BYTES
            && let Some(change) = self.next_change(table)?
        {
            page = encode(&change, page)?;
        }
        if page.len() > PAGE_BYTES {
            self.unsent = page.split_off(PAGE_BYTES).into();
        }
        (self.has_ended_round, self.last_page) = (page.len() < PAGE_BYTES, page);
        self.pages += 1;
        if let Source::Live(tracker) = &self.source { tracker.check() } else { Ok(()) }
    }

    fn next_change(&mut self, table: &LocalTable) -> Result<Option<RowChange>, StoreError> {
        let snapshot = if let Source::Snapshot(snapshot) = &self.source { Some(&**snapshot) } else { None };
        loop {
            if let Some(row) = self.scanned.next() {
                return Ok(Some(RowChange::Put(row)));
            }
            let Some(page) = self.scan.next_page(table.store(), table.copy(), snapshot)? else { break };
            self.scanned = page.rows.into_iter();
        }
        let Some(key) = self.changed.pop_first() else { return Ok(None) };
        let row = table.copy().read_including_expired(&key)?;
        Ok(Some(row.map_or(RowChange::Delete(key), RowChange::Put)))
    }
}

/// The reader of a stream.
pub(crate) struct RowStream {
    session: RemoteSession,
    /// The replica's commit clock when the stream was opened.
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

    async fn open(table: &TableVersion, to: Destination, is_live: bool) -> Result<Self, TableError> {
        let (session, clock) = RemoteSession::open(table, to, Request::OpenStream { is_live }).await?;
        let (session, clock) = (session.kept_alive(IDLE_LIMIT), clock.size()?);
        Ok(Self { session, clock, pages: 0, decoder: PageDecoder::default(), has_ended_round: false })
    }

    /// Returns the entries that the next page completes. After the end of a round, this starts the next one.
    ///
    /// # Errors
    /// `SnapshotExpired` if the stream cannot continue, for example because its replica has stopped.
    pub(crate) async fn next_page(&mut self) -> Result<Vec<RowChange>, TableError> {
        let reply = self.session.ask(Request::Page { session: self.session.id, page: self.pages }).await?;
        let Reply::Rows { bytes, ends_round } = reply else { return Err(reply.unexpected()) };
        (self.pages, self.has_ended_round) = (self.pages + 1, ends_round);
        Ok(self.decoder.decode(bytes)?)
    }

    /// The next rows of the first round, or `None` at its end.
    pub(crate) async fn next_rows(&mut self) -> Result<Option<Vec<Row>>, TableError> {
        while !self.has_ended_round {
            let rows: Vec<Row> =
                self.next_page().await?.into_iter().filter_map(RowChange::into_row).collect();
            if !rows.is_empty() {
                return Ok(Some(rows));
            }
        }
        Ok(None)
    }
}

/// Splits consecutive pages into entries.
#[derive(Default)]
pub(crate) struct PageDecoder {
    /// The start of an entry that continues in the next page.
    incomplete: Vec<u8>,
}

impl PageDecoder {
    /// Returns the entries that this page completes.
    pub(crate) fn decode(&mut self, bytes: Vec<u8>) -> Result<Vec<RowChange>, StoreError> {
        self.incomplete.extend(bytes);
        let (mut rest, mut changes) = (&self.incomplete[..], Vec::new());
        while let Some(change) = decode(&mut rest)? {
            changes.push(change);
        }
        self.incomplete.drain(..self.incomplete.len() - rest.len());
        Ok(changes)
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
    let Some((header, rest)) = bytes.split_first_chunk() else { return Ok(None) };
    let header = u64::from_le_bytes(*header);
    let length = usize::try_from(header / 2).unwrap_or(usize::MAX);
    let Some((entry, rest)) = rest.split_at_checked(length) else { return Ok(None) };
    *bytes = rest;
    Ok(Some(if header % 2 == 1 {
        RowChange::Delete(entry.into())
    } else {
        RowChange::Put(row_image::decode(entry)?)
    }))
}

#[cfg(test)]
mod tests;
