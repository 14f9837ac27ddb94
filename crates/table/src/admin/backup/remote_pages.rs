//! Reads the rows of a remote table for a snapshot.

use std::sync::Arc;

use futures_util::future::join_all;
use mnemon_platform::channel;
use mnemon_store::{Row, StoreError};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::admin::TableSnapshot;
use crate::error::TableError;
use crate::router::row_stream::RowStream;
use crate::table_version::TableVersion;

/// Number of pages fetched ahead of the reader.
const PAGES_AHEAD: usize = 4;

/// A page of rows, or `None` after the last one.
type NextPage = Result<Option<Vec<Row>>, TableError>;

type PageSender = channel::Sender<NextPage>;

/// A blocking iterator over the rows of a remote table, one partition at a time.
pub(super) struct RemotePages {
    pages: channel::Receiver<NextPage>,
    /// How many pages may be fetched ahead.
    ahead: Arc<Semaphore>,
    has_ended: bool,
}

impl RemotePages {
    /// Opens a consistent snapshot of each partition and starts reading them.
    pub(super) fn read(of: TableSnapshot) -> Self {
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
            if rows.is_empty() {
                continue;
            }
            let Ok(permit) = ahead.acquire().await else { return Ok(()) };
            permit.forget();
            drop(send.send(Ok(Some(rows))));
        }
    }
    Ok(())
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
