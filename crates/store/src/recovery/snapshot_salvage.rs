//! Recovers the intact rows of a replica's damaged snapshot.
//!
//! Invariant: data with a bad checksum is never recovered, and the snapshot's files are only read.

use mnemon_disc::rows::RowTrees;
use mnemon_disc::{DataDirectory, Salvage};

use super::salvage::outdated_rows;
use super::{Recovered, Replay, Salvaged, SalvagedTable};
use crate::checkpoint::StoreImage;
use crate::checkpoint::patch::TableFiles;
use crate::disc_only::{SalvagedEntry, check_all, decode_salvaged};
use crate::error::StoreError;
use crate::event::TableId;
use crate::store::Store;

/// The files of a replica's snapshot.
#[derive(Clone, Copy)]
pub struct DamagedSnapshot<'s> {
    /// The [list of tables](crate::GroupSnapshot::tables).
    pub tables: &'s [u8],
    /// The directory with the checkpoints.
    pub files: &'s Salvage,
    /// The trees of a disk-only replica.
    pub trees: &'s dyn RowTrees,
}

impl DamagedSnapshot<'_> {
    /// Whether the snapshot is that of a disk-only replica.
    ///
    /// # Errors
    /// `Encoding`.
    pub fn has_trees(&self) -> Result<bool, StoreError> {
        Ok(StoreImage::decode(self.tables)?.tables.iter().any(|table| table.rows.is_some()))
    }

    /// Reads all rows without keeping them, and reports what is intact. Blocks.
    ///
    /// # Errors
    /// `Encoding`.
    pub fn inspect(&self) -> Result<Salvaged, StoreError> {
        let (checkpoints, mut tables) = (self.files.checkpoints(), Vec::new());
        for image in StoreImage::decode(self.tables)?.tables {
            let table = Recovered { table: image.table, definition: image.definition };
            let mut found = SalvagedTable { table, rows: 0, lost_rows: Some(0), damage: Vec::new() };
            for file in TableFiles::find(&checkpoints, image.table).into_iter().flat_map(TableFiles::files) {
                let read = self.files.read_checkpoint(&file, |_| Ok::<(), StoreError>(()))?;
                found.rows += read.entries;
                found.lost_rows =
                    found.lost_rows.map(|lost| lost + file.entries.saturating_sub(read.entries));
                let is_damaged_patch = !read.damage.is_empty() && file.table != u64::from(image.table.0);
                found.damage.extend(read.damage.into_iter().chain(is_damaged_patch.then(outdated_rows)));
            }
            if let Some(generation) = image.rows.filter(|generation| *generation > 0) {
                self.inspect_tree(generation, &mut found);
            }
            tables.push(found);
        }
        Ok(Salvaged { tables, ..Salvaged::default() })
    }

    fn inspect_tree(&self, generation: u64, found: &mut SalvagedTable) {
        let table = u64::from(found.table.table.0);
        if let Err(cause) = self.trees.open(table, generation).and_then(|tree| check_all(&*tree)) {
            found.lost_rows = None;
            found.damage.push(cause);
        }
        // Without its list of runs, the tree has no readable row.
        let _ = self.trees.salvage(table, generation, &mut |key, value| {
            found.rows += u64::from(matches!(decode_salvaged(key, value), Some(SalvagedEntry::Row(_))));
        });
    }

    /// Like [`Store::install_snapshot`] and loading, but skips unreadable rows. The store must be empty, and will be
    /// saved in `directory`. Blocks.
    ///
    /// # Errors
    /// `Encoding`; `Disc` or `DiscFull` from a disk-only replica.
    pub fn load(&self, store: &Store, directory: &DataDirectory) -> Result<(), StoreError> {
        let (mut image, rest) = StoreImage::decode_prefix(self.tables)?;
        let trees = saved_trees(&image);
        image.tables.iter_mut().for_each(|table| table.rows = None);
        let loading = store.install_snapshot(&[&image.encode()?, rest].concat(), &[], directory)?;
        for files in TableFiles::list(&self.files.checkpoints()) {
            store.salvage_rows(self.files, files, &mut Replay::default())?;
            store.flush_trees_if_due()?;
        }
        for (table, generation) in trees {
            let (copy, mut flushed) = (store.copy(table)?, Ok(()));
            // `inspect` reports the damage.
            let _ = self.trees.salvage(u64::from(table.0), generation, &mut |key, value| {
                if let (Some(SalvagedEntry::Row(row)), true) = (decode_salvaged(key, value), flushed.is_ok())
                {
                    copy.restore(row);
                    flushed = store.flush_trees_if_due();
                }
            });
            flushed?;
        }
        loading.run(store, |_| 0, |_| ()).map_err(|failure| failure.cause)
    }
}

fn saved_trees(image: &StoreImage) -> Vec<(TableId, u64)> {
    let trees = image.tables.iter().filter_map(|table| Some((table.table, table.rows?)));
    trees.filter(|(_, generation)| *generation > 0).collect()
}
