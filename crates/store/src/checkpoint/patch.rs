//! Patches, which save a table when the disk has no space for a second copy of it.
//!
//! A patch is a checkpoint file with the rows that were written, and the keys that were removed, since the table's
//! last complete file. Each patch replaces the previous one, and the next complete file replaces both.
//!
//! Invariant: [`SavedTable`] returns the rows that a complete file of the patch's clock would contain.

use std::collections::HashSet;

use mnemon_disc::checkpoint::{Checkpoint, CheckpointHeader, CheckpointOptions, CheckpointWriter, Entry};
use mnemon_disc::{CheckpointRef, Disc, NodeId};

use super::failed;
use super::writing::Writer;
use crate::error::StoreError;
use crate::event::TableId;
use crate::row_image;

/// The first byte of a patch entry that holds a row image.
const WRITTEN: u8 = 0;
/// The first byte of a patch entry that holds the key of a removed row.
const REMOVED: u8 = 1;

/// The files that hold a table's rows.
#[derive(Clone, Copy, Debug)]
pub struct TableFiles {
    pub(crate) complete: CheckpointRef,
    pub(crate) patch: Option<CheckpointRef>,
}

impl TableFiles {
    /// Groups the files of a manifest by table.
    pub fn list(files: &[CheckpointRef]) -> impl Iterator<Item = Self> {
        files.iter().filter(|file| u32::try_from(file.table).is_ok()).map(|complete| {
            // A repair without a manifest can find a patch that a complete file has replaced.
            let is_patch = |file: &&CheckpointRef| {
                file.table == complete.table | CheckpointRef::PATCH && file.clock > complete.clock
            };
            Self { complete: *complete, patch: files.iter().find(is_patch).copied() }
        })
    }

    pub(crate) fn find(files: &[CheckpointRef], table: TableId) -> Option<Self> {
        let own = files.iter().filter(|file| file.table & !CheckpointRef::PATCH == u64::from(table.0));
        Self::list(&Vec::from_iter(own.copied())).next()
    }

    /// The table that the files were written for.
    #[must_use]
    pub fn table(&self) -> TableId {
        TableId(u32::try_from(self.complete.table).unwrap_or(u32::MAX))
    }

    /// The clock of the last commit that the files contain.
    #[must_use]
    pub fn clock(&self) -> u64 {
        self.newest().clock
    }

    /// Whether the table has a patch, although a complete file would now probably fit.
    pub(crate) fn can_be_merged(&self, rows: usize, disc: &dyn Disc) -> bool {
        let total = |field: fn(CheckpointRef) -> u64| self.files().map(field).sum::<u64>();
        let row_bytes = total(|file| file.bytes).div_ceil(total(|file| file.entries).max(1));
        self.patch.is_some() && disc.free_bytes().is_none_or(|free| free > row_bytes * rows as u64)
    }

    pub(crate) fn newest(&self) -> CheckpointRef {
        self.patch.unwrap_or(self.complete)
    }

    pub(crate) fn files(self) -> impl Iterator<Item = CheckpointRef> {
        [self.complete].into_iter().chain(self.patch)
    }

    /// Opens the files. They stay readable after a newer checkpoint has replaced them.
    ///
    /// # Errors
    /// `Disc`.
    pub fn open(&self, disc: &dyn Disc, node: NodeId) -> Result<SavedTable, StoreError> {
        let complete = self.complete.open(disc, node).map_err(failed)?;
        let patch = self.patch.map(|patch| patch.open(disc, node)).transpose().map_err(failed)?;
        Ok(SavedTable { complete, patch, replaced: std::sync::OnceLock::new() })
    }
}

impl From<CheckpointRef> for TableFiles {
    fn from(complete: CheckpointRef) -> Self {
        Self { complete, patch: None }
    }
}

/// The open files of a table. Several threads may read its blocks, in any order.
pub struct SavedTable {
    complete: Checkpoint,
    patch: Option<Checkpoint>,
    replaced: std::sync::OnceLock<Result<ReplacedKeys, StoreError>>,
}

impl SavedTable {
    /// The number of blocks.
    #[must_use]
    pub fn blocks(&self) -> usize {
        self.complete.blocks() + self.patch.as_ref().map_or(0, Checkpoint::blocks)
    }

    /// Passes the [row images](row_image) that start in a block to `use_rows`.
    ///
    /// # Errors
    /// `Disc`, `Encoding`.
    pub fn read_block<T>(
        &self,
        number: usize,
        use_rows: impl FnOnce(&[Entry<'_>]) -> T,
    ) -> Result<T, StoreError> {
        let Some(patch) = &self.patch else {
            let block = self.complete.read_block(number).map_err(failed)?;
            return Ok(use_rows(&Vec::from_iter(self.complete.entries_of(&block))));
        };
        if let Some(number) = number.checked_sub(self.complete.blocks()) {
            let block = patch.read_block(number).map_err(failed)?;
            return Ok(use_rows(&Vec::from_iter(patch.entries_of(&block).filter_map(written_row))));
        }
        let replaced =
            self.replaced.get_or_init(|| ReplacedKeys::of(patch)).as_ref().map_err(Clone::clone)?;
        let block = self.complete.read_block(number).map_err(failed)?;
        let mut rows = Vec::new();
        for image in self.complete.entries_of(&block) {
            if !replaced.contains(&row_image::head(image)?.key) {
                rows.push(image);
            }
        }
        Ok(use_rows(&rows))
    }
}

/// The keys whose rows in the complete file are outdated.
#[derive(Default)]
pub(crate) struct ReplacedKeys(HashSet<Box<[u8]>>);

impl ReplacedKeys {
    fn of(patch: &Checkpoint) -> Result<Self, StoreError> {
        let mut keys = Self::default();
        for number in 0..patch.blocks() {
            let block = patch.read_block(number).map_err(failed)?;
            patch.entries_of(&block).try_for_each(|entry| keys.insert(entry))?;
        }
        Ok(keys)
    }

    /// Adds the key of a patch entry.
    pub(crate) fn insert(&mut self, entry: Entry<'_>) -> Result<(), StoreError> {
        let key = match entry.split_first() {
            Some((WRITTEN, image)) => row_image::head(image)?.key,
            Some((REMOVED, key)) => key.joined().map_err(failed)?,
            _ => return Err(StoreError::Encoding("an entry of a checkpoint patch is invalid".to_owned())),
        };
        self.0.insert(key.into());
        Ok(())
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.0.contains(key)
    }
}

/// The row image in a patch entry, unless the entry is a removal.
pub(crate) fn written_row(entry: Entry<'_>) -> Option<Entry<'_>> {
    entry.split_first().filter(|(kind, _)| *kind == WRITTEN).map(|(_, image)| image)
}

/// Writes the changes since the table's complete file. Returns `None` if a patch cannot express them, or if that file
/// is unreadable.
pub(crate) fn write(
    writer: &Writer<'_>,
    known: TableFiles,
    meta: Vec<u8>,
) -> Result<Option<TableFiles>, StoreError> {
    let (Writer { store, copy, snapshot, disc, node }, complete) = (*writer, known.complete);
    // Rows that arrive by a swap keep their versions.
    if copy.swapped() > complete.clock || copy.is_vacated() {
        return Ok(None);
    }
    let Ok(saved) = complete.open(&**disc, node) else { return Ok(None) };
    let (table, clock) = (complete.table | CheckpointRef::PATCH, snapshot.clock());
    let header = CheckpointHeader { table, clock, node, meta };
    let mut file =
        CheckpointWriter::create(disc.clone(), &header, CheckpointOptions::default()).map_err(failed)?;
    let mut older_rows = 0_u64;
    writer.scan(|rows| {
        for row in rows {
            if row.version() > complete.clock {
                writer.push_row(&mut file, &[WRITTEN], row, &mut Vec::new())?;
            } else {
                older_rows += 1;
            }
        }
        Ok(())
    })?;
    let mut unchanged_rows = 0;
    for number in 0..saved.blocks() {
        let Ok(block) = saved.read_block(number) else { return Ok(None) };
        for image in saved.entries_of(&block) {
            let Ok(old) = row_image::head(image) else { return Ok(None) };
            let key = copy.at(&old.key);
            let row =
                store.shard_as_of(copy, copy.shard_of(key), clock, |shard| shard.rows.get_at(key, clock))?;
            match row.map_err(failed)? {
                Some(row) => {
                    unchanged_rows +=
                        u64::from((row.version(), row.expires_at()) == (old.version, old.expires_at))
                }
                None => file.push(&[&[REMOVED], &*old.key].concat()).map_err(failed)?,
            }
        }
    }
    // The rows of a closed table or an expired snapshot read as absent.
    copy.check_open()?;
    snapshot.check()?;
    if unchanged_rows != older_rows {
        return Ok(None);
    }
    let written = file.finish().map_err(failed)?;
    let patch = CheckpointRef { table, clock, entries: written.entries, bytes: written.bytes };
    Ok(Some(TableFiles { complete, patch: Some(patch) }))
}
