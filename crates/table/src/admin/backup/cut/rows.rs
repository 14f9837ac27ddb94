//! Reads the rows of a cut's table from the nodes that have its pieces.

use mnemon_store::row_image::Piece;
use mnemon_store::{Row, StoreError};
use tokio::task::JoinHandle;

use super::CutTable;
use super::message::Page;
use crate::error::TableError;
use crate::router::row_stream::{PageDecoder, RowChange, SplitPage};

/// The rows of a [`CutTable`]. One page is fetched ahead of the reader.
pub struct CutRows {
    /// The table, with the pieces that remain. The last one is being read.
    table: CutTable,
    decoder: PageDecoder,
    next: Option<JoinHandle<Result<Page, TableError>>>,
}

/// A row, or a piece of a large row. The pieces of a row are consecutive.
#[derive(Debug)]
pub enum RowPart {
    /// A whole row.
    Row(Row),
    /// A piece of a row's image.
    Piece(Piece),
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
        let Some(bytes) = self.next_bytes().await? else { return Ok(None) };
        Ok(Some(self.decoder.decode(bytes).await?.into_iter().filter_map(RowChange::into_row).collect()))
    }

    /// Like [`next_page`](Self::next_page), but does not decode the rows above `whole_bytes_max` that span pages. A
    /// reader must use only one of the two methods.
    ///
    /// # Errors
    /// Same as `next_page`.
    pub async fn next_parts(&mut self, whole_bytes_max: usize) -> Result<Option<Vec<RowPart>>, TableError> {
        let Some(bytes) = self.next_bytes().await? else { return Ok(None) };
        let SplitPage { continued, changes, started } = self.decoder.split(bytes, whole_bytes_max)?;
        let rows = changes.into_iter().filter_map(RowChange::into_row).map(RowPart::Row);
        let [continued, started] = [continued, started].map(|piece| piece.map(RowPart::Piece));
        Ok(Some(continued.into_iter().chain(rows).chain(started).collect()))
    }

    async fn next_bytes(&mut self) -> Result<Option<Vec<u8>>, TableError> {
        let Some(next) = self.next.take() else { return Ok(None) };
        let Page { bytes, is_last } = next.await.map_err(|_| StoreError::Closed)??;
        if is_last {
            self.table.pieces.pop();
        }
        self.next = self.table.fetch();
        Ok(Some(bytes))
    }
}
