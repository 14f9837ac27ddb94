//! Writes the rows that a table has in a snapshot to a checkpoint file.

use std::sync::Arc;

use mnemon_disc::checkpoint::{CheckpointHeader, CheckpointOptions, CheckpointWriter};
use mnemon_disc::{CheckpointRef, Disc, NodeId};

use super::failed;
use super::patch::TableFiles;
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::row::Row;
use crate::row_image::{self, Pieces};
use crate::scan::Scan;
use crate::schema_job::SchemaJob;
use crate::snapshot::Snapshot;
use crate::store::Store;

/// A table as of a snapshot, and the directory that it is written to.
#[derive(Clone, Copy)]
pub(crate) struct Writer<'w> {
    pub(crate) store: &'w Store,
    pub(crate) copy: &'w TableReplica,
    pub(crate) snapshot: &'w Snapshot,
    pub(crate) disc: &'w Arc<dyn Disc>,
    pub(crate) node: NodeId,
}

impl Writer<'_> {
    /// Writes all rows, with `meta` in the file's header.
    pub(crate) fn write(&self, meta: Vec<u8>, job: &SchemaJob) -> Result<TableFiles, StoreError> {
        let (table, clock) = (u64::from(self.copy.id().0), self.snapshot.clock());
        let header = CheckpointHeader { table, clock, node: self.node, meta };
        let mut file = CheckpointWriter::create(self.disc.clone(), &header, CheckpointOptions::default())
            .map_err(failed)?;
        let mut bytes = Vec::new();
        self.scan(|rows| {
            for row in rows {
                self.push_row(&mut file, &[], row, &mut bytes)?;
            }
            job.advance(rows.len() as u64);
            job.check()
        })?;
        let written = file.finish().map_err(failed)?;
        Ok(CheckpointRef { table, clock, entries: written.entries, bytes: written.bytes }.into())
    }

    /// Appends an entry that consists of `prefix` and the row's image. Overwrites `buffer`.
    pub(super) fn push_row(
        &self,
        file: &mut CheckpointWriter,
        prefix: &[u8],
        row: &Row,
        buffer: &mut Vec<u8>,
    ) -> Result<(), StoreError> {
        prefix.clone_into(buffer);
        let Some(piece_bytes) =
            self.store.limits().allowed_piece_bytes().filter(|bytes| row.memory() > *bytes)
        else {
            *buffer = row_image::encode(row, std::mem::take(buffer))?;
            return file.push(buffer).map_err(failed);
        };
        for piece in Pieces::new(row, piece_bytes) {
            buffer.extend_from_slice(&piece.bytes);
            file.push_piece(buffer, piece.is_last).map_err(failed)?;
            buffer.clear();
        }
        Ok(())
    }

    pub(super) fn scan(
        &self,
        mut each: impl FnMut(&[Row]) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let (mut scan, has_rows) = (Scan::for_replay(), !self.copy.is_vacated());
        while has_rows && let Some(page) = scan.next_page(self.store, self.copy, Some(self.snapshot))? {
            each(&page.rows)?;
        }
        Ok(())
    }
}
