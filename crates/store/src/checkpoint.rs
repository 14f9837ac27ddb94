//! Checkpoints save the rows of disk-backed tables as of one commit, so that the earlier log can be purged.
//!
//! Invariants: writers are not blocked. `log_from` is the log position at which replay starts. A published
//! checkpoint contains every commit logged before that position, because a commit advances the clock before
//! it appends its entry, and the checkpoint reads the clock after it reads the position. A checkpoint may
//! also contain later commits; replay skips them by comparing clocks.

pub(crate) mod patch;
pub(crate) mod plan;
pub(crate) mod schedule;
pub(crate) mod writing;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_disc::checkpoint::MAX_META_BYTES;
use mnemon_disc::{CheckpointRef, DataDirectory, DiscError, StreamId};
use serde::{Deserialize, Serialize};

use crate::copy::{TableOptions, TableReplica};
use crate::disc_only::DiscOnlyTable;
use crate::encoding;
use crate::error::StoreError;
use crate::event::TableId;
use crate::gate::Damage;
use crate::history::Histories;
use crate::index_id::IndexId;
use crate::journal::Journal;
use crate::schema_job::SchemaJob;
use crate::snapshot::Snapshot;
use crate::storage::StorageChange;
use crate::store::Store;
use patch::TableFiles;
use plan::{Plan, UnsavedTable};
use writing::Writer;

/// How long a checkpoint may take before its snapshot is closed, in milliseconds.
const SNAPSHOT_TTL_MS: u64 = 3_600_000;
pub(crate) const SYNC_TIMEOUT: Duration = Duration::from_secs(60);
/// The log stream to which a checkpoint copies the entries of damaged tables, so that they survive when the
/// older log is purged.
pub(crate) const CARRIED_STREAM: StreamId = match StreamId::new(1) {
    Some(stream) => stream,
    None => StreamId::LOCAL,
};
/// The format of [`StoreImage`] when all tables are in memory.
const FORMAT: u8 = 1;
/// The format of [`StoreImage`] when some tables are disk-only. Each table is preceded by the generation
/// number of its on-disk tree.
const FORMAT_WITH_ROWS: u8 = 2;

/// The list of tables, stored in every manifest.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoreImage {
    pub(crate) clock: u64,
    pub(crate) time_ms: u64,
    pub(crate) tables: Vec<TableImage>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TableImage {
    pub(crate) table: TableId,
    pub(crate) spec: TableOptions,
    pub(crate) indexes: Vec<IndexId>,
    pub(crate) schema_version: u64,
    pub(crate) definition: Vec<u8>,
    /// For a disk-only table, the generation number of its on-disk tree, or 0 if it has no tree yet.
    #[serde(skip)]
    pub(crate) rows: Option<u64>,
}

/// [`StoreImage`] in the format that supports disk-only tables.
#[derive(Serialize, Deserialize)]
struct ImageWithRows<T> {
    clock: u64,
    time_ms: u64,
    tables: Vec<(Option<u64>, T)>,
}

impl TableImage {
    pub(crate) fn of(copy: &TableReplica) -> Self {
        Self {
            table: copy.id(),
            spec: TableOptions {
                disc: copy.disc(),
                max_entries: copy.bounds.max_entries(),
                max_bytes: copy.bounds.max_bytes(),
                ..copy.spec().clone()
            },
            indexes: copy.indexed(),
            schema_version: copy.schema_version(),
            definition: Vec::clone(&copy.definition.load()),
            rows: copy.disc_only_part().map(DiscOnlyTable::generation),
        }
    }
}

impl StoreImage {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, StoreError> {
        if self.tables.iter().all(|table| table.rows.is_none()) {
            return encoding::append(self, vec![FORMAT]);
        }
        let tables = self.tables.iter().map(|table| (table.rows, table)).collect();
        let image = ImageWithRows { clock: self.clock, time_ms: self.time_ms, tables };
        encoding::append(&image, vec![FORMAT_WITH_ROWS])
    }

    /// # Errors
    /// `Encoding`, including for an unknown format.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        Self::decode_prefix(bytes).map(|(image, _)| image)
    }

    /// Like `decode`, but also returns the bytes that follow the image.
    pub(crate) fn decode_prefix(bytes: &[u8]) -> Result<(Self, &[u8]), StoreError> {
        let broken =
            |cause: String| StoreError::Encoding(format!("the saved list of tables is invalid: {cause}"));
        match bytes.split_first() {
            Some((&FORMAT, image)) => encoding::take(image).map_err(broken),
            Some((&FORMAT_WITH_ROWS, image)) => {
                let (image, rest): (ImageWithRows<TableImage>, _) = encoding::take(image).map_err(broken)?;
                let of = |(rows, table): (Option<u64>, TableImage)| {
                    let spec = TableOptions { disc_only: rows.is_some(), ..table.spec };
                    TableImage { rows, spec, ..table }
                };
                let tables = image.tables.into_iter().map(of).collect();
                Ok((Self { clock: image.clock, time_ms: image.time_ms, tables }, rest))
            }
            Some((format, _)) => Err(broken(format!(
                "it has format {format}, but this version supports up to {FORMAT_WITH_ROWS}"
            ))),
            None => Err(broken("it is empty".to_owned())),
        }
    }
}

/// A published checkpoint.
#[derive(Default)]
pub(crate) struct PublishedCheckpoint {
    pub(crate) report: CheckpointReport,
    image: StoreImage,
    /// Log entries before this one are no longer needed.
    log_from: u64,
    /// Tables that could not be written because the disk is full. They keep their old files and their part of
    /// the log.
    skipped_tables: Vec<TableId>,
}

/// The result of a checkpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckpointReport {
    /// Tables that were written.
    pub tables: usize,
    /// Rows that were written.
    pub rows: u64,
    /// Bytes on disk.
    pub bytes: u64,
    /// Whether the earlier log had to be kept for a table that became damaged while in use.
    pub holds_log: bool,
}

impl CheckpointReport {
    fn of(file: CheckpointRef) -> Self {
        Self { tables: 1, rows: file.entries, bytes: file.bytes, holds_log: false }
    }

    fn add(&mut self, more: Self) {
        self.tables += more.tables;
        self.rows += more.rows;
        self.bytes += more.bytes;
        self.holds_log |= more.holds_log;
    }
}

impl Store {
    /// Writes the rows of all disk-backed tables to the directory and purges the earlier log. Skips damaged
    /// tables and tables with no commits since their last checkpoint. Blocks the caller on disk I/O, but does
    /// not block writers.
    ///
    /// A table that does not fit on the disk is saved as a patch. If that does not fit either, the table is skipped,
    /// and retried after the others have freed space. [`CheckpointSchedule`](crate::CheckpointSchedule) decides when
    /// to call this.
    ///
    /// # Errors
    /// `Disc`, `SnapshotExpired`, or `Loading` while a table is being loaded.
    /// The previous checkpoints and log then remain current. `DiscFull` means that some
    /// tables did not fit; the part of the log that they need is kept.
    pub fn checkpoint(&self, directory: &mut DataDirectory) -> Result<CheckpointReport, StoreError> {
        let made = self.checkpoint_in_parts(directory);
        if directory.lacks_reserve() {
            directory.restore_reserve();
        }
        made
    }

    fn checkpoint_in_parts(&self, directory: &mut DataDirectory) -> Result<CheckpointReport, StoreError> {
        let mut report = CheckpointReport::default();
        let mut skipped_tables = usize::MAX;
        loop {
            let published = self.publish_checkpoint(directory, None, &SchemaJob::default())?;
            self.purge_obsolete_data(&published)?;
            report.add(published.report);
            match published.skipped_tables.len() {
                0 => return Ok(report),
                fewer if fewer < skipped_tables => skipped_tables = fewer,
                count => {
                    return Err(StoreError::DiscFull(format!(
                        "not enough space to checkpoint {count} of the changed tables"
                    )));
                }
            }
        }
    }

    /// Writes and publishes a checkpoint, applying `change` to one table. Publishing is the last step that
    /// can fail and is the commit point.
    pub(crate) fn publish_checkpoint(
        &self,
        directory: &mut DataDirectory,
        change: Option<&StorageChange>,
        job: &SchemaJob,
    ) -> Result<PublishedCheckpoint, StoreError> {
        let Some(journal) = self.journal() else { return Ok(PublishedCheckpoint::default()) };
        if let Some(loading) = self.copies().iter().find(|copy| copy.is_loading() && !copy.is_vacated()) {
            return Err(StoreError::Loading(loading.id()));
        }
        let kept = |copy: &TableReplica| match change {
            Some(change) if change.table == copy.id() => change.disc,
            _ => copy.disc(),
        };
        let mut log_from = journal.log.next();
        let snapshot = self.snapshot(SNAPSHOT_TTL_MS);
        let mut report = CheckpointReport::default();
        let (mut refs, mut unsaved, mut skipped_tables) = (Vec::new(), Vec::new(), Vec::new());
        let (copies, disc) = (self.copies(), directory.disc().clone());
        for copy in copies.iter().filter(|copy| kept(copy).is_some()) {
            let damage = damage_of(copy);
            if copy.is_disc_only() && damage.is_none() {
                // A disk-only table needs no checkpoint file. After this flush, its tree holds everything
                // logged before `log_from`.
                match with_reserve(directory, |_| self.flush_rows(copy)) {
                    Ok(flushed) => {
                        report.tables += usize::from(flushed.rows > 0);
                        report.rows += flushed.rows;
                    }
                    Err(StoreError::DiscFull(_)) if change.is_none() => skipped_tables.push(copy.id()),
                    Err(cause) => return Err(cause),
                }
                continue;
            }
            let last_logged = copy.last_logged.load(Ordering::SeqCst);
            let known = TableFiles::find(&directory.manifest().checkpoints, copy.id());
            if let Some(damage) = damage {
                // Keep the table's file and its log entries for repair.
                let is_whole = known.is_some_and(|known| known.clock() >= last_logged);
                refs.extend(known);
                match &damage.carried {
                    Some(entries) => self.copy_log_entries(journal, entries)?,
                    None if is_whole => {}
                    None => report.holds_log = true,
                }
                continue;
            }
            // A table that has never been written needs no file.
            let is_current = known.map_or(0, |known| known.clock()) >= last_logged;
            if is_current && !known.is_some_and(|known| known.can_be_merged(copy.len(), &*disc)) {
                refs.extend(known);
                continue;
            }
            let writer =
                Writer { store: self, copy, snapshot: &snapshot, disc: &disc, node: directory.node() };
            let meta = self.file_meta(copy, snapshot.clock())?;
            unsaved.push(UnsavedTable { writer, known, is_current, meta });
        }
        for (table, files) in unsaved.iter().zip(save_tables(directory, &unsaved, change, job)?) {
            refs.extend(files.or(table.known));
            match files.map(|files| files.newest()) {
                None => skipped_tables.push(table.writer.copy.id()),
                Some(file) if table.known.is_some_and(|known| table.is_current && known.newest() == file) => {
                }
                Some(file) => report.add(CheckpointReport::of(file)),
            }
        }
        if report.holds_log || !skipped_tables.is_empty() {
            log_from = log_from.min(directory.manifest().log_from);
        }
        // The image may show a part of a switch, so the sync must include that entry.
        let mut image = self.image(&snapshot, change);
        let histories = Histories::of(copies.iter().filter(|copy| kept(copy).is_some()));
        keep_spares(directory, &copies, report.holds_log, &mut image, &mut refs)?;
        let mut files = Vec::from_iter(refs.iter().flat_map(|table| table.files()));
        files.extend(histories.write(&directory.manifest().checkpoints, &disc, directory.node())?);
        journal.log.sync(SYNC_TIMEOUT).map_err(failed)?;
        job.decide()?;
        publish(directory, log_from, files, &histories.append_headers(image.encode()?)?)?;
        Ok(PublishedCheckpoint { report, image, log_from, skipped_tables })
    }

    /// Frees the on-disk rows and log entries that a published checkpoint has made obsolete.
    ///
    /// # Errors
    /// `Disc`. The checkpoint remains valid, and the next one frees the rest.
    pub(crate) fn purge_obsolete_data(&self, published: &PublishedCheckpoint) -> Result<(), StoreError> {
        let Some(journal) = self.journal() else { return Ok(()) };
        self.remove_unlisted_trees(&published.image)?;
        for stream in [StreamId::LOCAL, CARRIED_STREAM] {
            // If there is no space for the purge record, the next checkpoint purges the log.
            if let Err(cause @ (DiscError::Poisoned { .. } | DiscError::Closed)) =
                journal.log.purge(stream, published.log_from)
            {
                return Err(failed(cause));
            }
        }
        Ok(())
    }

    /// Copies the log entries of a damaged table to the end of the log, so that the older log can be purged.
    /// Recovery recognizes duplicate entries by their clocks.
    fn copy_log_entries(&self, journal: &Journal, entries: &[Arc<[u8]>]) -> Result<(), StoreError> {
        for entry in entries {
            let room = journal.log.reserve(entry.len(), SYNC_TIMEOUT).map_err(failed)?;
            journal.log.append(room, CARRIED_STREAM, entry, mnemon_disc::Durability::None).map_err(failed)?;
        }
        Ok(())
    }

    /// Deletes the on-disk trees that `image` does not list. Deletes nothing while a disk-only table is
    /// damaged, because its rows may be in an unlisted tree.
    pub(crate) fn remove_unlisted_trees(&self, image: &StoreImage) -> Result<(), StoreError> {
        let Some(space) = self.space.get() else { return Ok(()) };
        if self.copies().iter().any(|copy| copy.is_disc_only() && copy.damage().is_some()) {
            return Ok(());
        }
        let named =
            |table: &TableImage| Some((u64::from(table.table.0), table.rows.filter(|rows| *rows > 0)?));
        let named: Vec<(u64, u64)> = image.tables.iter().filter_map(named).collect();
        space.trees.retain(&named).map_err(failed)
    }

    /// Returns the current list of tables, which includes every table that the log referred to when the
    /// checkpoint started.
    fn image(&self, snapshot: &Snapshot, change: Option<&StorageChange>) -> StoreImage {
        let image = |copy: &TableReplica| {
            let mut image = TableImage::of(copy);
            if let Some(change) = change.filter(|change| change.table == copy.id()) {
                image.spec.disc = change.disc;
                image.definition.clone_from(&change.definition);
            }
            image
        };
        let mut tables: Vec<TableImage> = self.copies().iter().map(|copy| image(copy)).collect();
        tables.sort_unstable_by_key(|image| image.table);
        StoreImage { clock: snapshot.clock(), time_ms: self.now_ms(), tables }
    }

    /// Encodes a table list that contains only `copy`, so that repair can identify its file without a manifest.
    fn file_meta(&self, copy: &TableReplica, clock: u64) -> Result<Vec<u8>, StoreError> {
        let meta =
            StoreImage { clock, time_ms: self.now_ms(), tables: vec![TableImage::of(copy)] }.encode()?;
        Ok(if meta.len() <= MAX_META_BYTES { meta } else { Vec::new() })
    }
}

/// Carries over the undefined tables of the previous checkpoint, which a restart has dropped. The rows of a damaged
/// database may be in the files of such a table, if a restore has swapped the two.
fn keep_spares(
    directory: &DataDirectory,
    copies: &[Arc<TableReplica>],
    holds_log: bool,
    image: &mut StoreImage,
    refs: &mut Vec<TableFiles>,
) -> Result<(), StoreError> {
    let manifest = directory.manifest();
    let is_needed = holds_log && copies.iter().any(|copy| copy.damaged().is_some() && copy.swapped() > 0);
    if !is_needed || manifest.meta.is_empty() {
        return Ok(());
    }
    for spare in StoreImage::decode(&manifest.meta)?.tables {
        let id = spare.table;
        if spare.definition.is_empty() && spare.rows.is_none() && image.tables.iter().all(|of| of.table != id)
        {
            refs.retain(|files| files.table() != id);
            refs.extend(TableFiles::find(&manifest.checkpoints, id));
            image.tables.push(spare);
        }
    }
    Ok(())
}

/// Writes the tables and returns their files, or `None` for a table that is skipped for lack of space.
fn save_tables(
    directory: &mut DataDirectory,
    tables: &[UnsavedTable<'_>],
    change: Option<&StorageChange>,
    job: &SchemaJob,
) -> Result<Vec<Option<TableFiles>>, StoreError> {
    let mut plan = Plan::new(tables, directory.disc(), job)?;
    if !plan.fits() && directory.use_reserve() {
        plan = Plan::new(tables, directory.disc(), job)?;
    }
    // Tables that have swapped their rows must be written together or not at all.
    let may_skip = |table: &UnsavedTable<'_>| {
        change.is_none() && table.writer.copy.swapped() <= table.known.map_or(0, |known| known.clock())
    };
    if tables.iter().enumerate().any(|(position, table)| !plan.includes(position) && !may_skip(table)) {
        return Err(plan.lack_of_space());
    }
    let mut saved = Vec::new();
    for (position, table) in tables.iter().enumerate() {
        let copy = table.writer.copy;
        let is_changed = change.is_some_and(|change| change.table == copy.id());
        job.enter("writing to disc", if is_changed { copy.len() as u64 } else { 0 });
        match with_reserve(directory, |_| plan.write(position, table, job)) {
            Ok(files) => saved.push(Some(files)),
            Err(StoreError::DiscFull(_)) if may_skip(table) => saved.push(None),
            Err(cause) => {
                directory.discard(&Vec::from_iter(saved.into_iter().flatten().flat_map(TableFiles::files)));
                return Err(cause);
            }
        }
    }
    Ok(saved)
}

/// Publishes the files of a checkpoint, or deletes them if the disk is too full for that.
fn publish(
    directory: &mut DataDirectory,
    log_from: u64,
    files: Vec<CheckpointRef>,
    meta: &[u8],
) -> Result<(), StoreError> {
    let published = with_reserve(directory, |directory| {
        directory.publish(log_from, files.clone(), meta.to_vec()).map_err(failed)
    });
    if matches!(published, Err(StoreError::DiscFull(_))) {
        directory.discard(&files);
    }
    published
}

/// Returns why the replica is damaged, if it is. Waits for logged commits to finish first, because a commit
/// that clears the table also repairs it.
fn damage_of(copy: &TableReplica) -> Option<Arc<Damage>> {
    copy.damaged()?;
    copy.quiesce();
    copy.damaged()
}

/// Runs `write`. If the disk is full, releases the directory's checkpoint reserve and retries once.
fn with_reserve<T>(
    directory: &mut DataDirectory,
    mut write: impl FnMut(&mut DataDirectory) -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    match write(directory) {
        Err(StoreError::DiscFull(_)) if directory.use_reserve() => write(directory),
        done => done,
    }
}

/// Converts a disk error to a store error.
pub(crate) fn failed(cause: DiscError) -> StoreError {
    if cause.is_full() || matches!(cause, DiscError::Busy { .. }) {
        StoreError::DiscFull(cause.to_string())
    } else {
        StoreError::Disc(cause.to_string())
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;
    use crate::durability::Durability;
    use crate::kind::Kind;

    fn image(rows: [Option<u64>; 2]) -> StoreImage {
        let table = |(number, rows): (u32, Option<u64>)| TableImage {
            table: TableId(number),
            spec: TableOptions {
                disc: Some(Durability::Commit),
                disc_only: rows.is_some(),
                ..TableOptions::new(Kind::Bag)
            },
            indexes: vec![IndexId::on(1)],
            schema_version: 3,
            definition: b"{}".to_vec(),
            rows,
        };
        StoreImage { clock: 9, time_ms: 5, tables: [(7, rows[0]), (8, rows[1])].map(table).into() }
    }

    /// These bytes exist in data directories, so they must always remain readable.
    #[test]
    fn lists_of_tables_are_read_in_both_formats() {
        let first =
            b"\x01\x09\x05\x02\x07\x02\0\0\x01\0\x01\x01\x03\x02{}\x08\x02\0\0\x01\0\x01\x01\x03\x02{}";
        assert_eq!(StoreImage::decode(first).unwrap(), image([None, None]));
        assert_eq!(image([None, None]).encode().unwrap(), first);
        let second = b"\x02\x09\x05\x02\0\x07\x02\0\0\x01\0\x01\x01\x03\x02{}\x01\x04\x08\x02\0\0\x01\0\x01\x01\x03\x02{}";
        assert_eq!(StoreImage::decode(second).unwrap(), image([None, Some(4)]));
        assert_eq!(image([None, Some(4)]).encode().unwrap(), second);
        assert!(StoreImage::decode(b"\x03").unwrap_err().to_string().contains("supports up to 2"));
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<StoreImage>("store_image");
    }
}
