//! Recovery, phase one: determines which tables exist and which log entries belong to each. Phase two,
//! [`Loading`], loads the rows table by table, and each table is usable as soon as it is loaded.
//!
//! Invariants: an entry whose effect is already in a checkpoint is skipped by its clock. Phase one restores
//! the commit clock, so new commits on loaded tables are newer than anything that is still to be loaded.

mod loading;
mod logged_ops;
mod reapply;
mod salvage;
mod snapshot_salvage;
mod swap;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::iter;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_disc::log::{Content, Location, Opened, Record};
use mnemon_disc::time::MonotonicClock;
use mnemon_disc::{DataDirectory, DiscError, LogConfig, StreamId};

pub(crate) use loading::TableLoad;
pub use loading::{LoadFailure, LoadProgress, Loading, StopLoading};
use logged_ops::LoggedOps;
pub use salvage::{Salvaged, SalvagedTable};
pub use snapshot_salvage::DamagedSnapshot;

use crate::checkpoint::patch::TableFiles;
use crate::checkpoint::{CARRIED_STREAM, StoreImage, TableImage, failed};
use crate::commit::TableOp;
use crate::copy::TableReplica;
use crate::disc_only::{Meta, OpenedTree};
use crate::error::StoreError;
use crate::event::TableId;
use crate::history::{Headers, HistoryStep};
use crate::index_id::IndexId;
use crate::journal::entry::{self, Entry};
use crate::op::Op;
use crate::replica::SchemaChange;
use crate::stamp::Stamp;
use crate::store::Store;

/// A recovered table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovered {
    /// The table ID.
    pub table: TableId,
    /// The definition stored by the layers above the store. Empty if the table's creation never finished.
    pub definition: Vec<u8>,
}

/// State collected while replaying the log.
#[derive(Default)]
struct Replay {
    /// For each disk-only table, the last stamp of a logged commit that its tree has already.
    flushed_stamps: HashMap<TableId, Stamp>,
    checkpoints: HashMap<TableId, TableFiles>,
    /// For each disk-only table, the clock up to which its tree contains commits.
    rows: HashMap<TableId, u64>,
    /// The errors of tables whose on-disk rows cannot be read.
    broken: HashMap<TableId, StoreError>,
    indexes: HashMap<TableId, BTreeSet<IndexId>>,
    /// For each table, the log entries that are not in its checkpoint, in order.
    logged: HashMap<TableId, LoggedOps>,
    /// The clock of the last commit that cleared each table. Earlier commits are irrelevant.
    cleared: HashMap<TableId, u64>,
    /// The clocks of the entries seen so far, per table. Used to skip entries that a checkpoint copied to the
    /// end of the log.
    carried: HashMap<TableId, HashSet<u64>>,
    /// Tables that were swapped since their checkpoints.
    swapped: swap::SwappedTables,
    clock: u64,
    /// The clock and timestamp of the newest commit. This need not be the highest timestamp, because time may
    /// have stepped back.
    time: (u64, u64),
}

/// An entry that is to be applied to the rows of a table. It stays on disk until then, because the log can be nearly as
/// large as the tables.
#[derive(Clone, Copy)]
struct LoggedOp {
    /// The table that held the affected rows before the commit. A swap can move them to another table.
    home: TableId,
    clock: u64,
    location: Location,
}

/// A commit read from the log.
struct LoggedCommit<'r> {
    clock: u64,
    stamp: Stamp,
    location: Location,
    ops: Vec<TableOp<'r>>,
    /// Whether a checkpoint appended this entry again so that the earlier log could be purged.
    is_carried: bool,
}

impl Replay {
    /// Whether the table's on-disk state already reflects the commit with this clock.
    fn holds(&self, table: TableId, clock: u64) -> bool {
        self.checkpoints.get(&table).is_some_and(|of| clock <= of.clock())
            || self.cleared.get(&table).is_some_and(|at| clock < *at)
            || self.rows.get(&table).is_some_and(|rows| clock <= *rows)
    }

    /// Whether an entry with this clock was already seen for the table, and records the clock as seen.
    /// Duplicates occur because checkpoints copy entries to the end of the log.
    fn is_duplicate(&mut self, table: TableId, clock: u64) -> bool {
        let logged = self.logged.get(&table);
        let clocks = || logged.into_iter().flat_map(LoggedOps::iter).map(|logged| logged.clock).collect();
        !self.carried.entry(table).or_insert_with(clocks).insert(clock)
    }
}

/// An error from the log or from decoding an entry.
struct Failure(StoreError);

impl From<DiscError> for Failure {
    fn from(cause: DiscError) -> Self {
        Self(failed(cause))
    }
}

impl Store {
    /// Recovers the directory into this store, which must be empty. The caller must then start the log and
    /// pass it to [`Store::set_log`]. Blocks, and reads checkpoints with one thread per core.
    ///
    /// # Errors
    /// `Disc` (including corruption, with the file name), `Damaged` with the first damaged table, or
    /// `Encoding`. The directory is unchanged.
    pub fn recover(
        &self,
        directory: &DataDirectory,
        config: LogConfig,
        monotonic_clock: Box<dyn MonotonicClock>,
    ) -> Result<(Vec<Recovered>, Opened), StoreError> {
        let (tables, opened, loading) = self.begin_recovery(directory, config, monotonic_clock)?;
        loading.run(self, |_| 0, |_| ()).map_err(|failure| failure.cause)?;
        self.copies().iter().try_for_each(|copy| copy.check_open())?;
        Ok((tables, opened))
    }

    /// Phase one of [`Store::recover`]. Afterwards all tables exist and can be exposed, and the log can be
    /// started and passed to [`Store::set_log`]. Tables with rows on disk return `Loading` until
    /// [`Loading::run`] has loaded them; the others are usable. Blocks to read the whole log, but reads no
    /// checkpoint.
    ///
    /// # Errors
    /// Same as [`Store::recover`].
    pub fn begin_recovery(
        &self,
        directory: &DataDirectory,
        config: LogConfig,
        monotonic_clock: Box<dyn MonotonicClock>,
    ) -> Result<(Vec<Recovered>, Opened, Loading), StoreError> {
        let mut replay = Replay::default();
        let manifest = directory.manifest();
        let saved =
            (!manifest.meta.is_empty()).then(|| StoreImage::decode_prefix(&manifest.meta)).transpose()?;
        let (image, headers) = saved.unzip();
        if let Some(image) = &image {
            self.create_all(image.clone(), &mut replay)?;
        }
        let headers = Headers::decode(headers.unwrap_or_default())?;
        let install = |copy: &Arc<TableReplica>| (copy.id(), headers.install(copy, &manifest.checkpoints));
        let mut histories: HashMap<_, _> = self.copies().iter().map(install).collect();
        self.last_stamp.raise(headers.newest());
        let is_undamaged = directory.damaged().is_empty() && replay.broken.is_empty();
        for files in TableFiles::list(&manifest.checkpoints) {
            // A checkpoint without a table belongs to a dropped table.
            let Ok(copy) = self.copy(files.table()) else { continue };
            copy.last_logged.store(files.clock(), Ordering::SeqCst);
            replay.checkpoints.insert(files.table(), files);
        }
        let opened = directory
            .open_log(config, monotonic_clock, |record| self.replay(&record, &mut replay).map_err(Failure));
        let opened = opened.map_err(|Failure(cause)| cause)?;
        // Clean up only now that the log has confirmed the manifest. After any damage, all files are kept for repair.
        if let Some(image) = image.filter(|_| is_undamaged) {
            self.remove_unlisted_trees(&image)?;
        }
        self.set_clock(replay.clock);
        self.time().resume(replay.time.1);
        let mut copies = self.copies();
        copies.sort_unstable_by_key(|copy| copy.id());
        let recovered = |id| Recovered { table: id, definition: self.definition_of(id) };
        let tables = copies.iter().map(|copy| recovered(copy.id())).collect();
        let mut loads = Vec::new();
        for copy in copies {
            let id = copy.id();
            copy.history.lose_unsaved(replay.flushed_stamps.remove(&id).unwrap_or_default());
            let load = TableLoad {
                checkpoint: replay.checkpoints.remove(&id),
                history: histories.remove(&id).flatten(),
                logged: replay.logged.remove(&id).unwrap_or_default(),
                indexes: replay.indexes.remove(&id).unwrap_or_default(),
                broken: replay.broken.remove(&id),
                swapped: replay.swapped.with(id),
                copy,
            };
            load.drop_obsolete_indexes(self)?;
            if !load.swapped.is_empty() {
                load.copy.record_swap_clock(replay.clock);
            }
            if load.is_empty() {
                load.missing_indexes().try_for_each(|index| self.add_index(&load.copy, index))?;
                continue;
            }
            load.begin();
            loads.push(load);
        }
        Ok((tables, opened, Loading::new(directory, loads)))
    }

    fn definition_of(&self, table: TableId) -> Vec<u8> {
        self.copy(table).map(|copy| Vec::clone(&copy.definition.load())).unwrap_or_default()
    }

    fn create_all(&self, image: StoreImage, replay: &mut Replay) -> Result<(), StoreError> {
        replay.clock = replay.clock.max(image.clock);
        replay.time = (image.clock, image.time_ms);
        for table in image.tables {
            let (id, generation) = (table.table, table.rows.unwrap_or(0));
            match self.open_rows(id, generation) {
                Ok(found) => self.create_from_image(table, found, replay)?,
                Err(cause) => {
                    self.create_from_image(table, None, replay)?;
                    self.copy(id)?
                        .disc_only_part()
                        .iter()
                        .for_each(|disc_table| disc_table.retain_damaged_tree(generation));
                    replay.broken.insert(id, failed(cause));
                }
            }
        }
        Ok(())
    }

    /// Creates a table listed in the manifest, backed by its tree if one was found.
    fn create_from_image(
        &self,
        table: TableImage,
        found: Option<OpenedTree>,
        replay: &mut Replay,
    ) -> Result<(), StoreError> {
        let copy = self.create_with_tree(table.table, table.spec, found.as_ref())?;
        if let Some(OpenedTree { meta, .. }) = found {
            replay.clock = replay.clock.max(meta.clock);
            replay.rows.insert(table.table, meta.clock);
            copy.last_logged.store(meta.clock, Ordering::SeqCst);
        }
        copy.definition.store(table.definition.into());
        copy.schema_version.store(table.schema_version, Ordering::SeqCst);
        replay.indexes.insert(table.table, table.indexes.into_iter().collect());
        Ok(())
    }

    /// Opens the tree of a disk-only table. Returns `None` if it has none yet.
    fn open_rows(&self, table: TableId, generation: u64) -> Result<Option<OpenedTree>, DiscError> {
        let Some(space) = self.space.get().filter(|_| generation > 0) else { return Ok(None) };
        let tree = space.trees.open(u64::from(table.0), generation)?;
        let meta = Meta::read(&*tree)?;
        Ok(Some(OpenedTree { tree, generation, meta }))
    }

    fn replay(&self, record: &Record<'_>, replay: &mut Replay) -> Result<(), StoreError> {
        let Content::Entry(bytes) = &record.content else { return Ok(()) };
        if record.stream != StreamId::LOCAL && record.stream != CARRIED_STREAM {
            return Ok(());
        }
        let (clock, entry, stamp) = entry::decode(bytes)?;
        self.last_stamp.raise(stamp);
        replay.clock = replay.clock.max(clock);
        let (time_ms, ops, changes) = match entry {
            Entry::Commit { time_ms, ops } => (time_ms, ops, Vec::new()),
            Entry::Switch { time_ms, ops, changes } => (time_ms, ops, changes),
            Entry::Schema(change) => return self.replay_schema(&change, replay),
            Entry::History { table, step } => return self.replay_history(table, &step, stamp),
        };
        if clock > replay.time.0 {
            replay.time = (clock, time_ms);
        }
        let is_carried = record.stream == CARRIED_STREAM;
        self.queue_commit(&LoggedCommit { clock, stamp, location: record.location, ops, is_carried }, replay);
        changes.iter().filter(|_| !is_carried).try_for_each(|change| self.replay_schema(change, replay))
    }

    /// Queues a commit for each of its tables that does not contain it yet.
    fn queue_commit(&self, commit: &LoggedCommit<'_>, replay: &mut Replay) {
        let LoggedCommit { clock, location, .. } = *commit;
        let swaps = swap::pairs(&commit.ops);
        let named = commit.ops.iter().flat_map(|op| iter::once(op.table).chain(op.op.other_table()));
        let tables: BTreeSet<TableId> = named.collect();
        // A checkpoint has left out a missing table, so its earlier rows cannot be replayed.
        let is_settled = |id: TableId| replay.holds(id, clock) || !swaps.is_empty() && self.copy(id).is_err();
        let holding: Vec<TableId> = tables.iter().copied().filter(|id| is_settled(*id)).collect();
        for table in tables {
            let is_in = holding.contains(&table);
            let Ok(copy) = self.copy(table) else { continue };
            if is_in && copy.is_disc_only() && commit.stamp != Stamp::NONE {
                replay.flushed_stamps.insert(table, commit.stamp);
            }
            // Log entries of a RAM-only table date from when it was disk-backed, or from an unfinished
            // storage change.
            if is_in || copy.disc().is_none() || commit.is_carried && replay.is_duplicate(table, clock) {
                continue;
            }
            let is_cleared = commit.ops.iter().any(|op| op.table == table && matches!(op.op, Op::Clear));
            if is_cleared && commit.stamp == Stamp::NONE {
                // Either the history began later, or it has ended because the table was damaged.
                copy.history.end();
            }
            if swaps.iter().any(|pair| pair.0 == table || pair.1 == table) {
                copy.history.lose_until(commit.stamp);
            }
            if is_cleared && swaps.is_empty() && !copy.history.is_recording() {
                // The old contents need not be read, so it does not matter if they are damaged.
                replay.checkpoints.remove(&table);
                replay.broken.remove(&table);
                replay.logged.remove(&table);
                replay.cleared.insert(table, clock);
                replay.swapped.leave(table);
            }
            copy.last_logged.fetch_max(clock, Ordering::SeqCst);
            replay.logged.entry(table).or_default().push(LoggedOp { home: table, clock, location });
        }
        swaps.into_iter().for_each(|pair| replay.swap_rows(pair, &holding));
    }

    /// Replays a step of a history, which the manifest may already reflect. The history of a RAM table ends with its rows.
    fn replay_history(&self, table: TableId, step: &HistoryStep, next: Stamp) -> Result<(), StoreError> {
        if let Some(copy) = self.copy(table).ok().filter(|copy| copy.disc().is_some()) {
            self.last_stamp.raise(copy.history.apply(step, next, true)?);
        }
        Ok(())
    }

    /// Replays a schema change, which the manifest may already reflect.
    fn replay_schema(&self, change: &SchemaChange, replay: &mut Replay) -> Result<(), StoreError> {
        match change {
            SchemaChange::Create { table, .. } | SchemaChange::CreateDiscOnly { table, .. }
                if self.copy(*table).is_ok() =>
            {
                Ok(())
            }
            SchemaChange::AddIndex { table, index } => {
                replay.indexes.entry(*table).or_default().insert(index.clone());
                Ok(())
            }
            SchemaChange::DelIndex { table, index } => {
                replay.indexes.entry(*table).or_default().remove(index);
                Ok(())
            }
            SchemaChange::Drop { table } | SchemaChange::Replace { replaces: table, .. } => {
                replay.indexes.remove(table);
                replay.checkpoints.remove(table);
                replay.rows.remove(table);
                replay.broken.remove(table);
                replay.logged.remove(table);
                replay.cleared.remove(table);
                self.install_if_table_exists(change)
            }
            // A transformation that was interrupted by a shutdown or crash must not leave the table
            // write-locked.
            SchemaChange::Version { table, version, .. } => {
                self.install_if_table_exists(&SchemaChange::Version {
                    table: *table,
                    version: *version,
                    sealed: false,
                })
            }
            SchemaChange::Create { .. }
            | SchemaChange::CreateDiscOnly { .. }
            | SchemaChange::Define { .. } => self.install_if_table_exists(change),
        }
    }

    fn install_if_table_exists(&self, change: &SchemaChange) -> Result<(), StoreError> {
        match self.install(change) {
            Err(StoreError::NoTable(_)) => Ok(()),
            answer => answer,
        }
    }
}
