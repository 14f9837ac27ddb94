//! Reads all records of a table page by page, on any placement.

use std::sync::Arc;

use crate::boxed::Boxed;
use crate::error::TableError;
use crate::object::{Object, objects};
use crate::router::Destination;
use crate::router::row_stream::RowStream;
use crate::table::Table;

/// A scan that reads a snapshot of each partition in turn.
pub struct RecordScan {
    table: Arc<Table>,
    /// The table's shape when the scan began.
    shape: u32,
    unread: Vec<Destination>,
    /// The open partition, and the offset of its row versions.
    current: Option<(RowStream, u64)>,
}

impl RecordScan {
    /// Creates a scan. It opens its first snapshot when it is first read.
    #[must_use]
    pub fn new(table: Arc<Table>) -> Self {
        Self { shape: table.shape(), unread: table.destinations(), table, current: None }
    }

    /// The next records, or `None` at the end. Do not call this again after an error.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`; `SnapshotExpired` or `Transforming` if the table moves or changes its attributes.
    pub fn next_page(&mut self) -> Boxed<'_, Option<Vec<Object>>> {
        Box::pin(async {
            loop {
                if let Some((stream, offset)) = &mut self.current
                    && let Some(rows) = stream.next_rows().await?
                {
                    if self.table.shape() != self.shape {
                        return Err(TableError::Transforming(self.table.name()));
                    }
                    let restamp =
                        |object: Object| Ok(Object::own(object.to_record()?, object.version() + *offset));
                    return rows.iter().flat_map(objects).map(restamp).collect::<Result<_, _>>().map(Some);
                }
                let Some(to) = self.unread.pop() else { return Ok(None) };
                let offset = self.table.version_offset(to.epoch());
                self.current = Some((RowStream::of_snapshot(&self.table, to).await?, offset));
            }
        })
    }
}

impl std::fmt::Debug for RecordScan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecordScan").field("unread", &self.unread).finish_non_exhaustive()
    }
}
