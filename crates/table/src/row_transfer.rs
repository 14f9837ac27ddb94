//! Row transfer between nodes: paged scans of a consistent snapshot, and commits prepared on another node.
//!
//! Invariant: a lost page can be requested again, and no row is skipped or duplicated.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_platform::channel;
use mnemon_store::{Commit, Op, Row, Scan, Snapshot, StoreError, TableOp, row_image};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::catalog::{NOT_IN_PARTITIONS, TableSnapshot};
use crate::error::TableError;
use crate::remote::{RemoteSession, Reply, Request};
use crate::router::Destination;
use crate::table::Table;
use crate::table_version::TableVersion;

/// The size in bytes at which a page is full. Rows are never split.
const PAGE_BYTES: usize = 256 << 10;
/// How long a snapshot is kept for a reader on another node.
const SNAPSHOT_TTL_MS: u64 = 4 * 3_600_000;
/// How long a scan is kept after its reader has stopped or lost its connection.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// Number of pages fetched ahead of the reader.
const PAGES_AHEAD: usize = 4;

/// The session of a scan.
struct OpenScan {
    snapshot: Snapshot,
    scan: Scan,
    /// The number of pages requested so far.
    pages: u32,
    /// The most recent page, kept in case the reader requests it again.
    last: Vec<u8>,
    is_done: bool,
}

impl TableVersion {
    /// Opens a scan of this replica, and replies with the clock of its snapshot.
    pub(crate) async fn open_scan(&self) -> Result<Reply, TableError> {
        self.read_barrier().await?;
        let snapshot = self.store().snapshot(SNAPSHOT_TTL_MS);
        let reply = Box::new(Reply::of_count(snapshot.clock()));
        let scan = OpenScan { snapshot, scan: Scan::all(), pages: 0, last: Vec::new(), is_done: false };
        let id = self.open_session(Mutex::new(scan), IDLE_LIMIT)?;
        Ok(Reply::Session { id, reply })
    }

    /// Returns a page of a scan. An empty page marks the end.
    pub(crate) fn page_of_scan(&self, session: u64, page: u32) -> Result<Reply, TableError> {
        let Some(open) = self.session::<Mutex<OpenScan>>(session) else { return Ok(Reply::NoSession) };
        let mut open = open.lock();
        if page == open.pages {
            open.last = self.next_page_of(&mut open)?;
            open.pages += 1;
        } else if page.checked_add(1) != Some(open.pages) {
            return Ok(Reply::NoSession);
        }
        Ok(Reply::Rows(open.last.clone()))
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

    /// Applies operations that another node prepared for this table, replacing their table IDs with the local
    /// one.
    ///
    /// # Errors
    /// `Refused` for the first operation that is invalid for its row; the errors of a write.
    pub(crate) async fn apply_commit(&self, bytes: &[u8]) -> Result<Reply, TableError> {
        self.check_exists()?;
        let Commit { mut ops, with_before, .. } = Commit::decode(bytes)?;
        for op in &mut ops {
            if matches!(op.op, Op::Swap { .. }) {
                let cause = "the table's rows cannot be swapped with those of a table on another node";
                return Err(TableError::Unsupported { table: self.name(), cause });
            }
            op.table = self.id();
        }
        let keys: Vec<Vec<u8>> = ops.iter().filter_map(|op| op.op.key().map(<[u8]>::to_vec)).collect();
        let commit = Commit { time_ms: self.now_ms(), checks: Vec::new(), ops, with_before };
        let committed = self.replica().commit(&commit);
        let applied = committed.await.map_err(|refused| self.explain(refused))?;
        let replaced = self.count_replaced(applied.before);
        for outcome in applied.outcomes {
            outcome.map_err(|cause| TableError::Refused { table: self.name(), cause })?;
        }
        keys.iter().for_each(|key| self.evict_if_over_limit(Some(key)));
        Ok(Reply::of_count(replaced))
    }

    /// Applies operations to a remote table. Returns the number of rows replaced.
    ///
    /// # Errors
    /// The errors of a write; `OutcomeUnknown` if only some partitions applied their operations.
    pub(crate) async fn commit_elsewhere(&self, ops: Vec<TableOp<'_>>) -> Result<u64, TableError> {
        let commit = Commit { ops, with_before: true, ..Commit::default() }.encode()?;
        self.ask(Request::Commit(commit)).await?.size()
    }
}

impl Table {
    /// Visits all rows of a snapshot in pages, wherever they are stored. Returns the snapshot's commit clock.
    ///
    /// # Errors
    /// `Unsupported` if the table has several partitions; `SnapshotExpired`, `NoQuorum`.
    pub async fn visit_snapshot(&self, mut visit: impl FnMut(&[Row])) -> Result<u64, TableError> {
        if !self.is_remote() {
            let snapshot = self.snapshot()?;
            for page in self.pages(&snapshot) {
                visit(&page?);
            }
            return Ok(snapshot.clock());
        }
        let Ok([only]) = <[Destination; 1]>::try_from(self.destinations()) else {
            return Err(TableError::Unsupported { table: self.name(), cause: NOT_IN_PARTITIONS });
        };
        let mut scan = RemoteScan::open(self, only).await?;
        while let Some(rows) = scan.next_page().await? {
            visit(&rows);
        }
        Ok(scan.clock)
    }
}

/// A scan of one partition's snapshot, on any node that has the partition.
pub(crate) struct RemoteScan {
    session: RemoteSession,
    clock: u64,
    page: u32,
}

impl RemoteScan {
    pub(crate) async fn open(table: &TableVersion, to: Destination) -> Result<Self, TableError> {
        let (session, clock) = RemoteSession::open(table, to, Request::OpenScan).await?;
        Ok(Self { session: session.kept_alive(IDLE_LIMIT), clock: clock.size()?, page: 0 })
    }

    /// The next rows, or `None` at the end.
    pub(crate) async fn next_page(&mut self) -> Result<Option<Vec<Row>>, TableError> {
        let rows =
            self.session.ask(Request::Page { session: self.session.id, page: self.page }).await?.rows()?;
        self.page += 1;
        Ok(Some(rows).filter(|rows| !rows.is_empty()))
    }
}

/// A page of rows, or `None` after the last one.
type NextPage = Result<Option<Vec<Row>>, TableError>;
type PageSender = channel::Sender<NextPage>;

/// A blocking iterator over the rows of a remote table, one partition at a time.
pub(crate) struct RemotePages {
    pages: channel::Receiver<NextPage>,
    /// How many pages may be fetched ahead.
    ahead: Arc<Semaphore>,
    has_ended: bool,
}

impl RemotePages {
    /// Opens a consistent snapshot of each partition and starts reading them.
    pub(crate) fn read(of: TableSnapshot) -> Self {
        let (send, pages) = channel::channel();
        let ahead = Arc::new(Semaphore::new(PAGES_AHEAD));
        match Handle::try_current() {
            Ok(runtime) => {
                let ahead = ahead.clone();
                runtime.spawn(async move {
                    let end = send_pages(&of, &send, &ahead).await;
                    drop(send.send(end.map(|()| None)));
                });
            }
            Err(none) => drop(send.send(Err(TableError::Aborted(none.to_string())))),
        }
        Self { pages, ahead, has_ended: false }
    }
}

impl Iterator for RemotePages {
    type Item = Result<Vec<Row>, TableError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_ended {
            return None;
        }
        // The channel closes early if the runtime shuts down and drops the sending task.
        let page = self.pages.recv().unwrap_or_else(|_| Err(StoreError::Closed.into()));
        self.has_ended = !matches!(page, Ok(Some(_)));
        self.ahead.add_permits(1);
        page.transpose()
    }
}

impl Drop for RemotePages {
    fn drop(&mut self) {
        self.ahead.close();
    }
}

/// Sends the pages of all partitions, until the reader is dropped.
async fn send_pages(of: &TableSnapshot, send: &PageSender, ahead: &Semaphore) -> Result<(), TableError> {
    let table: &TableVersion = &of.table;
    let opening: Vec<_> = table.destinations().into_iter().map(|to| RemoteScan::open(table, to)).collect();
    let scans: Vec<RemoteScan> = join_all(opening).await.into_iter().collect::<Result<_, _>>()?;
    // Opening a scan updates the handle's schema, and a later transformation ends the scan.
    if of.table.schema().attributes() != of.schema.attributes() {
        return Err(TableError::Transforming(table.name()));
    }
    for mut scan in scans {
        while let Some(rows) = scan.next_page().await? {
            let Ok(permit) = ahead.acquire().await else { return Ok(()) };
            permit.forget();
            drop(send.send(Ok(Some(rows))));
        }
    }
    Ok(())
}

/// A random ID for use between nodes. It has 63 bits, because requests encode numbers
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

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;
    use crate::catalog::Catalog;
    use crate::schema::Schema;

    #[tokio::test(start_paused = true)]
    async fn a_scan_outlasts_the_idle_limit_only_while_its_reader_exists() {
        let catalog = Catalog::local(Box::new(SystemClock));
        let table = catalog.create(Schema::builder("t").build().unwrap()).await.unwrap();
        let mut slow = RemoteScan::open(&table, Destination::whole("t")).await.unwrap();
        let Ok(Reply::Session { id: abandoned, .. }) = table.open_scan().await else { panic!("no session") };
        for _ in 0..(IDLE_LIMIT * 2).as_secs() {
            tokio::time::advance(Duration::from_secs(1)).await;
            tokio::task::yield_now().await;
        }
        catalog.end_subscriptions();
        assert!(matches!(table.page_of_scan(abandoned, 0), Ok(Reply::NoSession)));
        assert!(slow.next_page().await.unwrap().is_none());
    }

    #[test]
    fn reading_pages_fails_if_the_runtime_shuts_down() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let catalog = Catalog::local(Box::new(SystemClock));
        let table = runtime.block_on(catalog.create(Schema::builder("t").build().unwrap())).unwrap();
        let schema = Arc::clone(&table.schema());
        let entered = runtime.enter();
        let mut pages = RemotePages::read(TableSnapshot { table, schema });
        drop(entered);
        drop(runtime);
        assert!(matches!(pages.next(), Some(Err(TableError::Store(StoreError::Closed)))));
        assert!(pages.next().is_none());
    }
}
