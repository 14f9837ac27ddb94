//! Writes the rows that a table has in a snapshot to a checkpoint file.

use std::sync::Arc;

use mnemon_disc::checkpoint::{CheckpointHeader, CheckpointOptions, CheckpointWriter};
use mnemon_disc::{CheckpointRef, Disc, NodeId};

use super::failed;
use super::patch::TableFiles;
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::row::Row;
use crate::row_image;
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
                bytes.clear();
                bytes = row_image::encode(row, std::mem::take(&mut bytes))?;
                file.push(&bytes).map_err(failed)?;
            }
            job.advance(rows.len() as u64);
            job.check()
        })?;
        let written = file.finish().map_err(failed)?;
        Ok(CheckpointRef { table, clock, entries: written.entries, bytes: written.bytes }.into())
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
