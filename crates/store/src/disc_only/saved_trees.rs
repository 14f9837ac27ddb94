//! The snapshots of a disk-only replica, which consist of copies of its trees.
//!
//! Invariants: a *saved* tree is never written. The replica writes to *working* trees, which no snapshot lists, and
//! replaces them with copies of the saved ones when it restarts. Only the thread that commits to the store saves
//! and deletes trees.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_disc::NodeId;
use mnemon_disc::rows::RowTree;

use super::{MapKind, Meta, OpenedTree};
use crate::checkpoint::{StoreImage, TableImage, failed};
use crate::copy::{TableOptions, TableReplica, borrowed};
use crate::error::StoreError;
use crate::rows::Span;
use crate::store::Store;

/// The size at which a page of saved rows ends.
const PAGE_BYTES: usize = 128 << 10;

/// A reader of one table in a snapshot. It stays valid when a newer snapshot is published.
#[derive(Debug)]
pub struct SavedRows {
    /// The table ID.
    pub table: u64,
    /// The snapshot's commit clock.
    pub clock: u64,
    tree: Arc<dyn RowTree>,
    from: Bound<Vec<u8>>,
}

impl SavedRows {
    /// Returns the next rows as checkpoint entries, or `None` at the end.
    ///
    /// # Errors
    /// `Disc`.
    pub fn next_page(&mut self) -> Result<Option<Vec<Vec<u8>>>, StoreError> {
        let end = MapKind::Rows.end();
        let span = Span { from: borrowed(&self.from), to: Bound::Excluded(end.as_slice()), reverse: false };
        let (mut rows, mut last, mut bytes) = (Vec::new(), Vec::<u8>::new(), 0);
        let walked = self.tree.walk(span, &mut |key, row| {
            key.clone_into(&mut last);
            rows.push(row.to_vec());
            bytes += row.len();
            bytes < PAGE_BYTES
        });
        walked.map_err(failed)?;
        if rows.is_empty() {
            return Ok(None);
        }
        self.from = Bound::Excluded(last);
        Ok(Some(rows))
    }
}

/// The table ID and generation of a table's saved tree. An empty table may have none.
fn saved_tree(table: &TableImage) -> Option<(u64, u64)> {
    Some((u64::from(table.table.0), table.rows.filter(|generation| *generation > 0)?))
}

impl TableReplica {
    /// Describes the table for a group snapshot. A disk-only table must be flushed, and its tree is saved if it has
    /// changed.
    pub(crate) fn save(&self) -> Result<TableImage, StoreError> {
        let image = TableImage::of(self);
        let (Some(table), Some(replica)) = (self.disc_only_part(), self.replica_trees()) else {
            return Ok(image);
        };
        if self.tree().is_none() {
            table.saved.store(0, Ordering::SeqCst);
        } else if table.saved.load(Ordering::SeqCst) == 0 {
            let saved = replica.next_generation();
            table.trees.copy(u64::from(self.id().0), table.generation(), saved).map_err(failed)?;
            table.saved.store(saved, Ordering::SeqCst);
        }
        Ok(TableImage { rows: Some(table.saved.load(Ordering::SeqCst)), ..image })
    }
}

impl Store {
    /// Makes new trees use generations that `image` does not list.
    pub(crate) fn reserve_generations(&self, image: &StoreImage, directory: NodeId) {
        let Some(replica) = self.replica_trees() else { return };
        // The first generation depends on the directory's ID. Otherwise a late reader of a deleted replica could
        // remove a tree of its successor at the same path.
        let [a, b, c, d, ..] = directory.0;
        let first = u64::from(u32::from_be_bytes([a, b, c, d])) << 24;
        let highest = image.tables.iter().filter_map(|table| table.rows).fold(first, u64::max);
        replica.generation.fetch_max(highest, Ordering::SeqCst);
    }

    /// Returns the replica into which a snapshot's table is installed. If the table has a saved tree, the replica
    /// is new and already has its rows and indexes, or is damaged.
    pub(crate) fn copy_for_install(&self, table: &TableImage) -> Result<Arc<TableReplica>, StoreError> {
        let spec = TableOptions { disc_only: false, ..table.spec.clone() };
        let Some((id, saved)) = saved_tree(table) else {
            return self.copy(table.table).or_else(|_| self.create(table.table, spec));
        };
        let Some(replica) = self.replica_trees() else {
            return Err(StoreError::Disc(
                "a disk-only replica cannot be opened as an in-memory replica".to_owned(),
            ));
        };
        let (trees, generation) = (&self.space()?.trees, replica.next_generation());
        let opened = trees.copy(id, saved, generation).and_then(|()| {
            let tree = trees.open(id, generation)?;
            let meta = Meta::read(&*tree)?;
            Ok(OpenedTree { tree, generation, meta })
        });
        let opened = match opened {
            Err(cause) if cause.is_damage() => {
                return self.create(table.table, spec).inspect(|copy| copy.mark_damaged(cause.to_string()));
            }
            opened => opened.map_err(failed)?,
        };
        let copy = self.create_with_tree(table.table, spec, Some(&opened))?;
        if let Some(disc_table) = copy.disc_only_part() {
            disc_table.saved.store(saved, Ordering::SeqCst);
        }
        Ok(copy)
    }

    /// Prepares the published snapshot for another replica. Returns its list of tables as an in-memory replica
    /// would have written it, and the rows that are in trees instead of checkpoints.
    ///
    /// # Errors
    /// `Encoding`, `Disc`.
    pub fn export_snapshot(&self, tables: &[u8]) -> Result<(Vec<u8>, Vec<SavedRows>), StoreError> {
        let (mut image, rest) = StoreImage::decode_prefix(tables)?;
        let mut readers = Vec::new();
        for (table, generation) in image.tables.iter().filter_map(saved_tree) {
            let tree = self.space()?.trees.open(table, generation).map_err(failed)?;
            let from = Bound::Included(MapKind::Rows.prefix().to_vec());
            readers.push(SavedRows { table, clock: image.clock, tree, from });
        }
        image.tables.iter_mut().for_each(|table| table.rows = None);
        let mut tables = image.encode()?;
        tables.extend_from_slice(rest);
        Ok((tables, readers))
    }

    /// Deletes the trees of a disk-only replica that neither its tables nor the `published` list of tables use. No
    /// other snapshot may be waiting to be published.
    ///
    /// # Errors
    /// `Encoding`, `Disc`.
    pub fn remove_unused_trees(&self, published: &[u8]) -> Result<(), StoreError> {
        if !self.is_disc_only() {
            return Ok(());
        }
        let mut kept: Vec<_> = StoreImage::decode(published)?.tables.iter().filter_map(saved_tree).collect();
        for copy in self.copies() {
            if let Some(table) = copy.disc_only_part().filter(|_| copy.tree().is_some()) {
                let id = u64::from(copy.id().0);
                kept.extend([(id, table.generation()), (id, table.saved.load(Ordering::SeqCst))]);
            }
        }
        self.space()?.trees.retain(&kept).map_err(failed)
    }
}
