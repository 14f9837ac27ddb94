//! Reads the rows of a cut's table from the nodes that have its pieces.

use mnemon_store::{Row, StoreError};
use tokio::task::JoinHandle;

use super::CutTable;
use super::message::Page;
use crate::error::TableError;
use crate::router::row_stream::{PageDecoder, RowChange};

/// The rows of a [`CutTable`]. One page is fetched ahead of the reader.
pub struct CutRows {
    /// The table, with the pieces that remain. The last one is being read.
    table: CutTable,
    decoder: PageDecoder,
    next: Option<JoinHandle<Result<Page, TableError>>>,
}

impl CutTable {
    /// Starts to read the rows. Must be called inside a tokio runtime.
    #[must_use]
    pub fn rows(self) -> CutRows {
        CutRows { next: self.fetch(), table: self, decoder: PageDecoder::default() }
    }

    fn fetch(&self) -> Option<JoinHandle<Result<Page, TableError>>> {
        let piece = self.pieces.last()?.clone();
        Some(tokio::spawn(piece.participant.page(self.schema.name().to_owned(), piece.number)))
    }
}

impl CutRows {
    /// Returns the next rows, or `None` after the last ones. Must not be called again after an error.
    ///
    /// # Errors
    /// `NoQuorum` if a node is lost; `SnapshotExpired`.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Row>>, TableError> {
        let Some(next) = self.next.take() else { return Ok(None) };
        let Page { bytes, is_last } = next.await.map_err(|_| StoreError::Closed)??;
        if is_last {
            self.table.pieces.pop();
        }
        self.next = self.table.fetch();
        Ok(Some(self.decoder.decode(bytes)?.into_iter().filter_map(RowChange::into_row).collect()))
    }
}
