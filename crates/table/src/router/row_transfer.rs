//! Bulk access to remote tables: reading a snapshot of their rows, and applying prepared commits.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use futures_util::future::join_all;
use mnemon_platform::channel;
use mnemon_store::{Check, Commit, Op, Row, StoreError, TableOp};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::Destination;
use super::remote::{Reply, Request};
use super::row_stream::RowStream;
use crate::admin::TableSnapshot;
use crate::directory::NOT_IN_PARTITIONS;
use crate::error::TableError;
use crate::operations::READ_DEADLINE_MS;
use crate::prepared::Prepared;
use crate::table::Table;
use crate::table_version::TableVersion;

/// Number of pages fetched ahead of the reader.
const PAGES_AHEAD: usize = 4;

impl TableVersion {
    /// Applies operations that another node prepared for this table, replacing their table IDs with the local
    /// one. `epoch` is the schema epoch in which the sender's schema was checked.
    ///
    /// # Errors
    /// `Refused` for the first operation that is invalid for its row; the errors of a write.
    pub(crate) async fn apply_commit(&self, bytes: &[u8], epoch: u64) -> Result<Reply, TableError> {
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
        let checks = vec![Check::SchemaEpoch { table: self.id(), epoch }];
        let commit = Commit { time_ms: self.now_ms(), checks, ops, with_before };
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
    /// The errors of a write; `Transforming` if the schema has changed since the operations were prepared;
    /// `OutcomeUnknown` if only some partitions applied their operations.
    pub(crate) async fn commit_elsewhere(&self, ops: Prepared<Vec<TableOp<'_>>>) -> Result<u64, TableError> {
        let commit = Commit { ops: ops.value, with_before: true, ..Commit::default() }.encode()?;
        self.ask_prepared(Prepared::new(ops.schema_epoch, Request::Commit(commit))).await?.size()
    }
}

impl Table {
    /// Visits all rows of a snapshot in pages, wherever they are stored. Returns the snapshot's commit clock.
    ///
    /// # Errors
    /// `Unsupported` if the table has several partitions; `SnapshotExpired`, `NoQuorum`.
    pub async fn visit_snapshot(&self, mut visit: impl FnMut(&[Row])) -> Result<u64, TableError> {
        let version = self.caught_up_version().await?;
        if !version.is_remote() {
            let snapshot = version.settled_snapshot(READ_DEADLINE_MS).await?;
            for page in self.pages(&snapshot) {
                visit(&page?);
            }
            return Ok(snapshot.clock());
        }
        let Ok([only]) = <[Destination; 1]>::try_from(self.destinations()) else {
            return Err(TableError::Unsupported { table: self.name(), cause: NOT_IN_PARTITIONS });
        };
        let mut scan = RowStream::of_snapshot(self, only).await?;
        while let Some(rows) = scan.next_rows().await? {
            visit(&rows);
        }
        Ok(scan.clock)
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
    let opening: Vec<_> =
        table.destinations().into_iter().map(|to| RowStream::of_snapshot(table, to)).collect();
    let scans: Vec<RowStream> = join_all(opening).await.into_iter().collect::<Result<_, _>>()?;
    // Opening a scan updates the handle's schema, and a later transformation ends the scan.
    if !of.table.schema().has_records_of(&of.schema) {
        return Err(TableError::Transforming(table.name()));
    }
    for mut scan in scans {
        while let Some(rows) = scan.next_rows().await? {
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

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;
    use crate::catalog::Catalog;
    use crate::schema::Schema;

    #[test]
    fn reading_pages_fails_if_the_runtime_shuts_down() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let catalog = Catalog::local(Box::new(SystemClock));
        let table = runtime.block_on(catalog.admin().create(Schema::builder("t").build().unwrap())).unwrap();
        let schema = Arc::clone(&table.schema());
        let entered = runtime.enter();
        let mut pages = RemotePages::read(TableSnapshot { table, schema });
        drop(entered);
        drop(runtime);
        assert!(matches!(pages.next(), Some(Err(TableError::Store(StoreError::Closed)))));
        assert!(pages.next().is_none());
    }
}
