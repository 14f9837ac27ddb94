//! Recovers the intact parts of a damaged directory: valid checkpoint blocks, and the log up to the first
//! damage.
//!
//! Invariants: data with a bad checksum is never recovered, and all missing data is reported.

use std::sync::atomic::Ordering;

use mnemon_disc::log::Content;
use mnemon_disc::{DiscError, Salvage};

use super::loading::TableLoad;
use super::{Failure, Recovered, Replay};
use crate::checkpoint::patch::{self, ReplacedKeys, TableFiles};
use crate::checkpoint::{StoreImage, TableImage};
use crate::disc_only::{SalvagedEntry, check_all, decode_salvaged};
use crate::error::StoreError;
use crate::event::TableId;
use crate::row_image;
use crate::store::Store;

/// The result of a salvage.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Salvaged {
    /// The tables, sorted by ID.
    pub tables: Vec<SalvagedTable>,
    /// Entries of the log that were applied.
    pub entries: u64,
    /// The damage at which log replay stopped. All later entries are lost.
    pub log_damage: Option<DiscError>,
    /// Errors from checkpoints whose table is otherwise unknown.
    pub nameless: Vec<DiscError>,
    /// Damaged disk-only tables, each with the generation number of its abandoned tree.
    pub broken_rows: Vec<(TableId, u64)>,
}

/// A salvaged table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SalvagedTable {
    /// The table's ID and definition.
    pub table: Recovered,
    /// The number of rows recovered.
    pub rows: u64,
    /// The number of unreadable checkpoint rows, or `None` if it is unknown.
    pub lost_rows: Option<u64>,
    /// The damage found in its checkpoint.
    pub damage: Vec<DiscError>,
}

impl Salvaged {
    /// Whether everything was recovered.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.log_damage.is_none()
            && self.nameless.is_empty()
            && self.tables.iter().all(|table| table.damage.is_empty())
    }
}

impl Store {
    /// Recovers the intact parts of a directory into this store, which must be empty. Does not modify the
    /// log. Blocks.
    ///
    /// # Errors
    /// `Encoding` if data with a valid checksum is not in a format that this version writes.
    pub fn salvage(&self, salvage: &Salvage) -> Result<Salvaged, StoreError> {
        let mut replay = Replay::default();
        let mut report = Salvaged::default();
        let manifest = salvage.manifest().filter(|manifest| !manifest.meta.is_empty());
        let mut damage = Vec::new();
        if let Some(manifest) = manifest {
            let mut image = StoreImage::decode(&manifest.meta)?;
            let on_disc: Vec<TableImage> =
                image.tables.extract_if(.., |table| table.rows.is_some()).collect();
            self.create_all(image, &mut replay)?;
            for table in on_disc {
                let (id, generation) = (table.table, table.rows.unwrap_or(0));
                let broken = self.salvage_tree(table, &mut replay)?;
                report.broken_rows.extend(broken.as_ref().map(|_| (id, generation)));
                damage.extend(broken.map(|cause| (id, None, vec![cause])));
            }
        }
        for files in TableFiles::list(&salvage.checkpoints()) {
            let table = files.table();
            replay.checkpoints.insert(table, files);
            replay.clock = replay.clock.max(files.clock());
            let found = self.salvage_rows(salvage, files, &mut replay)?;
            if self.copy(table).is_err() && manifest.is_none() {
                report.nameless.extend(found.damage);
                continue;
            }
            if !found.damage.is_empty() {
                let lost = manifest.map(|_| {
                    files.files().map(|file| file.entries).sum::<u64>().saturating_sub(found.entries)
                });
                damage.push((table, lost, found.damage));
            }
        }
        let read = salvage.read_log(|record| {
            let is_entry = matches!(record.content, Content::Entry(_));
            self.replay(&record, &mut replay).map_err(Failure)?;
            report.entries += u64::from(is_entry);
            Ok(())
        });
        report.log_damage = read.map_err(|Failure(cause)| cause)?;
        self.set_clock(replay.clock);
        self.time().resume(replay.time.1);
        self.swap_salvaged(&replay)?;
        for (table, cause) in replay.swapped.lost() {
            self.copy(table)?.clear_without_events(replay.clock);
            damage.push((table, None, vec![cause]));
        }
        let mut copies = self.copies();
        copies.sort_unstable_by_key(|copy| copy.id());
        for copy in copies {
            let id = copy.id();
            let logged = replay.logged.remove(&id).unwrap_or_default();
            let indexes = replay.indexes.remove(&id).unwrap_or_default();
            // Rows may be missing.
            copy.history.end();
            let load = TableLoad { logged, indexes, ..TableLoad::of_image(copy, None, Vec::new()) };
            load.drop_obsolete_indexes(self)?;
            load.apply(self, &mut salvage.entry_reader(), &Vec::from_iter(load.logged.iter()))?;
            load.missing_indexes().try_for_each(|index| self.add_index(&load.copy, index))?;
            // Force a new checkpoint of the table, regardless of its contents.
            load.copy.last_logged.fetch_max(replay.clock.max(1), Ordering::SeqCst);
            let place = damage.iter().position(|(table, ..)| *table == id);
            let (_, lost_rows, damage) =
                place.map_or((id, Some(0), Vec::new()), |place| damage.remove(place));
            let table = Recovered { table: id, definition: self.definition_of(id) };
            report.tables.push(SalvagedTable { table, rows: load.copy.len() as u64, lost_rows, damage });
        }
        Ok(report)
    }

    /// Opens the tree of a disk-only table in place. If it is damaged, copies the rows of its intact blocks
    /// to a new tree and returns the damage.
    fn salvage_tree(&self, image: TableImage, replay: &mut Replay) -> Result<Option<DiscError>, StoreError> {
        let generation = image.rows.unwrap_or(0);
        let table = image.table;
        let opened = self.open_rows(table, generation);
        let checked = opened.and_then(|found| match found {
            Some(found) => check_all(&*found.tree).map(|()| Some(found)),
            None => Ok(None),
        });
        let cause = match checked {
            Ok(found) => {
                self.create_from_image(image, found, replay)?;
                return Ok(None);
            }
            Err(cause) => cause,
        };
        self.create_from_image(TableImage { rows: Some(0), ..image }, None, replay)?;
        let copy = self.copy(table)?;
        copy.disc_only_part().iter().for_each(|disc_table| disc_table.begin_after(generation));
        let (mut logged, mut newest) = (0, 0);
        let saved = self.space()?.trees.salvage(u64::from(table.0), generation, &mut |key, value| {
            match decode_salvaged(key, value) {
                Some(SalvagedEntry::Meta(meta)) => logged = meta.clock,
                Some(SalvagedEntry::Row(row)) => {
                    newest = newest.max(row.version());
                    copy.restore(row);
                    self.flush_if_over_threshold();
                }
                // Indexes and expiry queues are rebuilt.
                None => {}
            }
        });
        if saved.is_ok() || newest > 0 {
            replay.rows.insert(table, logged.max(newest));
            replay.clock = replay.clock.max(logged).max(newest);
        }
        Ok(Some(cause))
    }

    /// Loads the rows of valid blocks into their table, creating it from the checkpoint's metadata if
    /// necessary.
    pub(super) fn salvage_rows(
        &self,
        salvage: &Salvage,
        files: TableFiles,
        replay: &mut Replay,
    ) -> Result<mnemon_disc::SalvagedCheckpoint, StoreError> {
        let (table, mut rows, mut replaced) = (files.table(), Vec::new(), ReplacedKeys::default());
        let read_patch = |patch| {
            salvage.read_checkpoint(&patch, |entry| {
                rows.extend(patch::written_row(entry.into()).map(row_image::decode_entry).transpose()?);
                replaced.insert(entry.into())
            })
        };
        let in_patch = files.patch.map(read_patch).transpose()?.unwrap_or_default();
        let mut found = salvage.read_checkpoint(&files.complete, |entry| {
            rows.extend(Some(row_image::decode(entry)?).filter(|row| !replaced.contains(row.key())));
            Ok::<(), StoreError>(())
        })?;
        found.entries += in_patch.entries;
        let outdated = (!in_patch.damage.is_empty()).then(outdated_rows);
        found.damage.extend(in_patch.damage.into_iter().chain(outdated));
        if !in_patch.meta.is_empty() {
            found.meta = in_patch.meta;
        }
        if self.copy(table).is_err() && salvage.manifest().is_none() && !found.meta.is_empty() {
            self.create_all(StoreImage::decode(&found.meta)?, replay)?;
        }
        if let Ok(copy) = self.copy(table) {
            rows.into_iter().for_each(|row| copy.restore(row));
        }
        Ok(found)
    }
}

/// The consequence of damage in a patch.
pub(super) fn outdated_rows() -> DiscError {
    DiscError::Missing {
        file: "part of the table's patch".to_owned(),
        what: "deleted or outdated rows may have returned from its last complete checkpoint".to_owned(),
    }
}
