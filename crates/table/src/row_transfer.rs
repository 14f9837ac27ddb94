//! Row transfer between nodes: paged scans of a consistent snapshot, and commits prepared on another node.
//!
//! Invariants: a lost page can be requested again, and no row is skipped or duplicated. An abandoned snapshot
//! is closed when its time to live expires, at the latest.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Weak};

use mnemon_platform::channel;
use mnemon_store::{Check, Commit, Op, Outcome, Row, Scan, Snapshot, StoreError, TableOp, row_image};
use parking_lot::Mutex;
use serde_bytes::ByteBuf;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::catalog::{Partitioned, Placer};
use crate::error::TableError;
use crate::partitioned::{asking, commit_in_partitions};
use crate::remote::{Reply, Request};
use crate::table_version::TableVersion;

/// The size in bytes at which a page is full. Rows are never split.
const PAGE_BYTES: usize = 256 << 10;
/// How long a snapshot is kept for a reader on another node.
const SNAPSHOT_TTL_MS: u64 = 4 * 3_600_000;
/// Number of pages fetched ahead of the reader.
const PAGES_AHEAD: usize = 4;

/// The scans of a table that other nodes read page by page.
#[derive(Default)]
pub(crate) struct Scans(Mutex<Vec<OpenScan>>);

struct OpenScan {
    /// The ID of the scan, chosen at random by the reading node.
    number: u64,
    snapshot: Snapshot,
    scan: Scan,
    /// The number of pages requested so far.
    pages: u32,
    /// The most recent page, kept in case the reader requests it again.
    last: Vec<u8>,
    is_done: bool,
}

impl TableVersion {
    /// Returns a page of scan `number`. Page 0 opens the scan and is empty; any later empty page marks the
    /// end.
    ///
    /// # Errors
    /// `SnapshotExpired` if the scan is no longer open on this node; `NoQuorum`.
    pub(crate) async fn page_of_scan(&self, number: u64, page: u32) -> Result<Reply, TableError> {
        if page == 0 {
            self.caught_up().await?;
        }
        self.check_exists()?;
        let mut scans = self.scans.0.lock();
        scans.retain(|open| open.snapshot.check().is_ok());
        if page == 0 {
            if scans.iter().all(|open| open.number != number) {
                let snapshot = self.store().snapshot(SNAPSHOT_TTL_MS);
                let (scan, last) = (Scan::all(), Vec::new());
                scans.push(OpenScan { number, snapshot, scan, pages: 1, last, is_done: false });
            }
            return Ok(Reply::Rows(Vec::new()));
        }
        let expired =
            || StoreError::SnapshotExpired("the remote node that stores the table has closed the snapshot");
        let place = scans.iter().position(|open| open.number == number).ok_or_else(expired)?;
        let open = &mut scans[place];
        if page == open.pages {
            open.last = self.next_page_of(open)?;
            open.pages += 1;
        } else if page + 1 != open.pages {
            return Err(expired().into());
        }
        let rows = open.last.clone();
        Ok(Reply::Rows(rows))
    }

    fn next_page_of(&self, open: &mut OpenScan) -> Result<Vec<u8>, TableError> {
        let mut bytes = Vec::new();
        while !open.is_done && bytes.len() < PAGE_BYTES {
            let page = open.scan.next_page(self.store(), self.copy(), Some(&open.snapshot));
            match page.map_err(|error| TableError::reading(self.name(), error))? {
                Some(page) => {
                    for row in &page.rows {
                        bytes = with_row(bytes, row)?;
                    }
                }
                None => open.is_done = true,
            }
        }
        Ok(bytes)
    }

    /// Reads the rows under these keys atomically.
    ///
    /// # Errors
    /// `NoQuorum`, `NoTable`.
    pub(crate) async fn rows_under(&self, keys: &[ByteBuf]) -> Result<Reply, TableError> {
        self.caught_up().await?;
        self.check_exists()?;
        let get = |key: &ByteBuf| TableOp { table: self.id(), op: Op::Get { key: key.to_vec().into() } };
        let ops = keys.iter().map(get).collect();
        let read = Commit { time_ms: self.store().now_ms(), ops, ..Commit::default() };
        let read = self.store().commit(&read).map_err(|refused| self.explain(refused))?;
        let mut bytes = Vec::new();
        for outcome in read.outcomes {
            if let Ok(Outcome::Row(Some(row))) = outcome {
                bytes = with_row(bytes, &row)?;
            }
        }
        Ok(Reply::Rows(bytes))
    }

    /// Closes a scan before its end.
    pub(crate) fn close_scan(&self, number: u64) {
        self.scans.0.lock().retain(|open| open.number != number);
    }

    /// Applies a commit that another node prepared for this table, replacing its table IDs with the local
    /// one.
    ///
    /// # Errors
    /// `Conflict` if one of its checks fails; `Refused` for the first operation that is invalid for its row;
    /// the errors of a write.
    pub(crate) async fn apply_commit(&self, bytes: &[u8]) -> Result<Reply, TableError> {
        self.check_exists()?;
        let mut commit = Commit::decode(bytes)?;
        let id = self.id();
        for check in &mut commit.checks {
            match check {
                Check::Key { table, .. }
                | Check::Scan { table, .. }
                | Check::Schema { table, .. }
                | Check::Swapped { table, .. }
                | Check::SchemaEpoch { table, .. } => *table = id,
            }
        }
        for op in &mut commit.ops {
            if matches!(op.op, Op::Swap { .. }) {
                let cause = "the table's rows cannot be swapped with those of a table on another node";
                return Err(TableError::Unsupported { table: self.name(), cause });
            }
            op.table = id;
        }
        commit.time_ms = self.now_ms();
        let keys: Vec<Vec<u8>> = commit.ops.iter().filter_map(|op| op.op.key().map(<[u8]>::to_vec)).collect();
        let committed = self.replica().commit(&commit);
        let applied = committed.await.map_err(|refused| self.explain(refused))?;
        let replaced = self.count_replaced(applied.before);
        for outcome in applied.outcomes {
            outcome.map_err(|cause| TableError::Refused { table: self.name(), cause })?;
        }
        keys.iter().for_each(|key| self.evict_if_over_limit(Some(key)));
        Ok(Reply::Count(i64::try_from(replaced).unwrap_or(i64::MAX)))
    }

    /// Applies operations to a remote table. Returns the number of rows replaced.
    ///
    /// # Errors
    /// The errors of a write. In a partitioned table, some operations may have been applied despite an error.
    pub(crate) async fn commit_elsewhere(&self, ops: Vec<TableOp<'_>>) -> Result<u64, TableError> {
        let Some(remote) = &self.remote else { return Err(TableError::NoTable(self.name())) };
        if let Some(of) = &remote.partitions {
            return commit_in_partitions(&remote.placer, of, ops, true).await;
        }
        let commit = Commit { ops, with_before: true, ..Commit::default() }.encode()?;
        self.ask(Request::Commit(commit)).await?.count().map(|count| u64::try_from(count).unwrap_or(0))
    }
}

/// A blocking iterator over the rows of all partitions, one partition at a time.
pub(crate) struct PartitionPages {
    pages: channel::Receiver<Result<Vec<Row>, TableError>>,
    /// How many pages may be fetched ahead.
    ahead: Arc<Semaphore>,
}

impl PartitionPages {
    /// Opens a consistent snapshot of each partition and starts reading them.
    pub(crate) fn read(placer: Weak<dyn Placer>, of: Arc<Partitioned>) -> Self {
        let (send, pages) = channel::channel();
        let ahead = Arc::new(Semaphore::new(PAGES_AHEAD));
        match Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn(send_pages(placer, of, send, ahead.clone()))),
            Err(none) => drop(send.send(Err(TableError::Aborted(none.to_string())))),
        }
        Self { pages, ahead }
    }
}

impl Iterator for PartitionPages {
    type Item = Result<Vec<Row>, TableError>;

    fn next(&mut self) -> Option<Self::Item> {
        let page = self.pages.recv().ok();
        self.ahead.add_permits(1);
        page
    }
}

async fn send_pages(
    placer: Weak<dyn Placer>,
    of: Arc<Partitioned>,
    send: channel::Sender<Result<Vec<Row>, TableError>>,
    ahead: Arc<Semaphore>,
) {
    let scan = random_number();
    let ask = |name: &String, request| asking(placer.clone(), name.clone(), request);
    let open = |name| tokio::spawn(ask(name, Request::Page { scan, page: 0 }));
    let opening: Vec<_> = of.names().iter().map(open).collect();
    let mut failed = None;
    for opened in opening {
        let opened = opened.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())));
        failed = failed.or(opened.err());
    }
    let mut left = of.names().iter();
    while failed.is_none()
        && let Some(name) = left.next()
    {
        for page in 1.. {
            let rows = ask(name, Request::Page { scan, page }).await.and_then(Reply::rows);
            let is_last = rows.as_ref().is_ok_and(Vec::is_empty);
            if is_last {
                drop(ask(name, Request::CloseScan(scan)).await);
                break;
            }
            let permit = ahead.acquire().await.map(SemaphorePermit::forget);
            let goes_on = rows.is_ok() && permit.is_ok();
            if send.send(rows).is_err() || !goes_on {
                // The error was already sent, or the reader was dropped.
                for name in of.names() {
                    drop(ask(name, Request::CloseScan(scan)).await);
                }
                return;
            }
        }
    }
    if let Some(cause) = failed {
        drop(send.send(Err(cause)));
    }
}

/// A random ID that identifies a requester to another node. It has 63 bits, because requests encode numbers
/// as `i64`.
pub(crate) fn random_number() -> u64 {
    RandomState::new().hash_one(0) >> 1
}

fn with_row(mut bytes: Vec<u8>, row: &Row) -> Result<Vec<u8>, StoreError> {
    let start = bytes.len();
    bytes.extend_from_slice(&[0; 4]);
    let mut bytes = row_image::encode(row, bytes)?;
    let length = u32::try_from(bytes.len() - start - 4).unwrap_or(u32::MAX);
    bytes[start..start + 4].copy_from_slice(&length.to_le_bytes());
    Ok(bytes)
}

/// Decodes the rows of a page.
///
/// # Errors
/// `Encoding` if an incompatible version encoded them.
pub(crate) fn rows_of_page(mut bytes: &[u8]) -> Result<Vec<Row>, TableError> {
    let cut = || StoreError::Encoding("the rows received from another node are truncated".to_owned());
    let mut rows = Vec::new();
    while !bytes.is_empty() {
        let (length, rest) = bytes.split_first_chunk().ok_or_else(cut)?;
        let length = u32::from_le_bytes(*length) as usize;
        let (row, rest) = rest.split_at_checked(length).ok_or_else(cut)?;
        rows.push(row_image::decode(row)?);
        bytes = rest;
    }
    Ok(rows)
}
