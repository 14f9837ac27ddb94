//! Recovery, phase two: loads the checkpoint rows, applies the log entries on top, and builds the indexes.
//!
//! Invariants: a table opens for readers and writers only when it is fully loaded. Reapplying an entry gives
//! the original result, because commits are deterministic. Each table's entries are applied in log order.
//! Different tables need no common order, because an operation sees only its own row.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;

use mnemon_disc::log::EntryReader;
use mnemon_disc::{DataDirectory, Disc, NodeId};
use parking_lot::Mutex;

use crate::checkpoint::failed;
use crate::checkpoint::patch::{SavedTable, TableFiles};
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::event::TableId;
use crate::gate::Damage;
use crate::history::{Recording, SavedHistory};
use crate::index_id::IndexId;
use crate::journal::entry::{self, Entry};
use crate::op::Op;
use crate::recovery::{LoggedOp, LoggedOps, swap};
use crate::row_guard::CommitContext;
use crate::row_image;
use crate::stamp::Stamp;
use crate::store::Store;

/// The number of log entries applied between checks of the stop flag.
const ENTRIES_PER_STOP_CHECK: usize = 1024;

/// The progress of loading a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoadProgress {
    /// Rows and entries of the log that have been read.
    pub done: u64,
    /// The total number of rows and entries.
    pub total: u64,
}

impl LoadProgress {
    /// Returns a value from 0 to 99, because a fully loaded table no longer reports progress.
    #[must_use]
    pub fn percent(self) -> u8 {
        let percent = self.done.saturating_mul(100) / self.total.max(1);
        u8::try_from(percent.min(99)).unwrap_or(99)
    }
}

/// A failure to load a table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LoadFailure {
    /// The table, or `None` if loading was stopped.
    pub table: Option<TableId>,
    /// The cause, including the file name.
    pub cause: StoreError,
}

impl fmt::Display for LoadFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.table {
            Some(table) => write!(f, "the table with ID {}: {}", table.0, self.cause),
            None => self.cause.fmt(f),
        }
    }
}

/// The data that remains to be loaded for a table.
pub(crate) struct TableLoad {
    pub(super) copy: Arc<TableReplica>,
    pub(super) checkpoint: Option<TableFiles>,
    pub(crate) history: Option<SavedHistory>,
    pub(super) logged: LoggedOps,
    pub(super) indexes: BTreeSet<IndexId>,
    /// The error, if the table's on-disk rows cannot be read.
    pub(super) broken: Option<StoreError>,
    /// The tables that this one was swapped with since the checkpoint. They are recovered together or not at
    /// all.
    pub(super) swapped: Vec<TableId>,
}

impl TableLoad {
    /// Describes the loading of a table from a group snapshot, whose checkpoint contains all the table's rows.
    pub(crate) fn of_image(
        copy: Arc<TableReplica>,
        checkpoint: Option<TableFiles>,
        indexes: Vec<IndexId>,
    ) -> Self {
        let indexes = indexes.into_iter().collect();
        let (history, logged, broken, swapped) = Default::default();
        Self { copy, checkpoint, history, logged, indexes, broken, swapped }
    }

    /// Whether the table has nothing to load.
    pub(super) fn is_empty(&self) -> bool {
        self.checkpoint.is_none() && self.history.is_none() && self.logged.is_empty() && self.broken.is_none()
    }

    /// Drops on-disk indexes that the table no longer has.
    pub(super) fn drop_obsolete_indexes(&self, store: &Store) -> Result<(), StoreError> {
        let gone = self.copy.indexed().into_iter().filter(|index| !self.indexes.contains(index));
        gone.into_iter().try_for_each(|index| store.del_index(&self.copy, &index))
    }

    /// Returns the indexes that must be built. For an in-memory table, that is all of them.
    pub(super) fn missing_indexes(&self) -> impl Iterator<Item = &IndexId> {
        let there = self.copy.indexed();
        self.indexes.iter().filter(move |index| !there.contains(index))
    }

    /// Applies some entries. A disk-only table is flushed when too many changes are buffered.
    pub(super) fn apply(
        &self,
        store: &Store,
        log: &mut EntryReader,
        entries: &[LoggedOp],
    ) -> Result<(), StoreError> {
        for (position, entry) in entries.iter().enumerate() {
            apply(store, &self.copy, entry.home, &read_entry(log, entries, position)?)?;
            store.memory.release_if_low();
            if self.copy.is_disc_only() {
                store.flush_loading(&self.copy, entry.clock)?;
            }
        }
        Ok(())
    }

    /// Closes the table until it is loaded.
    pub(crate) fn begin(&self) {
        let rows = self.checkpoint.map_or(0, |of| of.files().map(|file| file.entries).sum());
        self.copy.begin_load(rows + self.logged.len() as u64);
    }
}

/// Tables that exist but whose rows have not been loaded yet.
pub struct Loading {
    disc: Arc<dyn Disc>,
    node: NodeId,
    loads: Vec<TableLoad>,
    stop: Arc<AtomicBool>,
}

/// A handle for stopping a [`Loading`] from another thread.
#[derive(Clone, Debug)]
pub struct StopLoading(Arc<AtomicBool>);

impl StopLoading {
    /// Stops loading within milliseconds. Unfinished tables stay closed.
    pub fn stop(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Loading {
    pub(crate) fn new(directory: &DataDirectory, loads: Vec<TableLoad>) -> Self {
        Self { disc: directory.disc().clone(), node: directory.node(), loads, stop: Arc::default() }
    }

    /// The tables that are to be loaded.
    pub fn tables(&self) -> impl Iterator<Item = TableId> {
        self.loads.iter().map(|load| load.copy.id())
    }

    /// Builds only the indexes for which `is_wanted` holds.
    pub fn retain_indexes(&mut self, is_wanted: impl Fn(TableId, &IndexId) -> bool) {
        for TableLoad { copy, indexes, .. } in &mut self.loads {
            indexes.retain(|index| is_wanted(copy.id(), index));
        }
    }

    /// Returns a handle that stops the loading early.
    #[must_use]
    pub fn stopper(&self) -> StopLoading {
        StopLoading(self.stop.clone())
    }

    /// Loads all tables with one thread per core: highest `order` first, and smallest first within the same
    /// order. `loaded` is called for each table when it becomes usable or is found damaged. A damaged table
    /// stays closed, and loading continues with the others. Blocks.
    ///
    /// # Errors
    /// Fails if loading was stopped or a log entry cannot be applied. Unfinished tables stay closed.
    pub fn run(
        self,
        store: &Store,
        order: impl Fn(TableId) -> i64,
        loaded: impl Fn(TableId) + Sync,
    ) -> Result<(), LoadFailure> {
        let Self { disc, node, mut loads, stop } = self;
        // A table that no longer exists was never fully created.
        loads.retain(|load| store.copy(load.copy.id()).is_ok());
        let weight = |load: &TableLoad| load.copy.load_progress().map_or(0, |progress| progress.total);
        // Loads are popped from the end.
        loads.sort_by_cached_key(|load| (Reverse(order(load.copy.id())), weight(load)));
        loads.reverse();
        let work = Work {
            store,
            disc: &disc,
            node,
            stop: &stop,
            loaded: &loaded,
            queue: Mutex::new(Queue { waiting: loads, reading: Vec::new() }),
            failure: Mutex::new(None),
        };
        // A disk-only replica must not add rows while it flushes, or its buffer could grow without limit.
        let threads = if store.is_disc_only() { 1 } else { mnemon_platform::thread::parallelism() };
        #[expect(clippy::disallowed_methods, reason = "in a simulation, no other thread is started")]
        thread::scope(|scope| {
            let others: Vec<_> = (1..threads).map(|_| scope.spawn(|| work.run())).collect();
            work.run();
            for thread in others {
                if thread.join().is_err() {
                    let cause = "a thread panicked while loading tables".to_owned();
                    work.fail(None, StoreError::Disc(cause));
                }
            }
        });
        work.failure.into_inner().map_or(Ok(()), Err)
    }
}

impl fmt::Debug for Loading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.tables()).finish()
    }
}

/// A table whose checkpoint is being read, by several threads.
struct Reading {
    load: TableLoad,
    checkpoint: SavedTable,
    next: AtomicUsize,
    /// The number of blocks not loaded yet.
    left: AtomicUsize,
    /// Why a block could not be read.
    damage: OnceLock<StoreError>,
}

impl Reading {
    fn is_damaged(&self) -> bool {
        self.damage.get().is_some()
    }
}

struct Queue {
    /// The tables whose loading has not started. The next one is at the end.
    waiting: Vec<TableLoad>,
    reading: Vec<Arc<Reading>>,
}

/// The next task for a loader thread.
enum Task {
    Block(Arc<Reading>, usize),
    /// Finish a table that has no checkpoint rows left to read.
    Finish(TableLoad),
    /// Mark a table as damaged because its checkpoint cannot be opened.
    GiveUp(TableLoad, StoreError),
}

struct Work<'w, L> {
    store: &'w Store,
    disc: &'w Arc<dyn Disc>,
    node: NodeId,
    stop: &'w AtomicBool,
    loaded: &'w L,
    queue: Mutex<Queue>,
    failure: Mutex<Option<LoadFailure>>,
}

impl<L: Fn(TableId) + Sync> Work<'_, L> {
    fn run(&self) {
        while !self.stop.load(Ordering::Relaxed) {
            let (table, done) = match self.next() {
                None => return,
                Some(Task::Finish(load)) => (load.copy.id(), self.finish(&load)),
                Some(Task::GiveUp(load, cause)) => (load.copy.id(), self.give_up(&load, &cause)),
                Some(Task::Block(reading, number)) => (reading.load.copy.id(), self.block(&reading, number)),
            };
            if let Err(cause) = done {
                self.fail(Some(table), cause);
                return;
            }
        }
        self.fail(None, StoreError::Disc("the loading of tables from disk was stopped".to_owned()));
    }

    /// Records the first failure and stops the other threads.
    fn fail(&self, table: Option<TableId>, cause: StoreError) {
        self.stop.store(true, Ordering::Relaxed);
        self.failure.lock().get_or_insert(LoadFailure { table, cause });
    }

    /// Leaves a table with an unreadable checkpoint empty and closed, and keeps its log entries.
    fn give_up(&self, load: &TableLoad, cause: &StoreError) -> Result<(), StoreError> {
        let copy = &load.copy;
        copy.clear_without_events(self.store.clock());
        copy.history.end();
        for index in &load.indexes {
            self.store.add_index(copy, index)?;
        }
        if load.swapped.is_empty() {
            let mut log = EntryReader::new(self.disc.clone(), self.node);
            let logged = Vec::from_iter(load.logged.iter());
            let read = |position| read_entry(&mut log, &logged, position).ok().map(Arc::from);
            copy.set_damage(Damage::of_load(cause, (0..load.logged.len()).map(read).collect()));
        } else {
            self.give_up_swapped(load, cause);
        }
        copy.end_load();
        (self.loaded)(copy.id());
        Ok(())
    }

    /// Marks swapped tables as damaged and keeps all their on-disk data, which can only be interpreted together.
    fn give_up_swapped(&self, load: &TableLoad, cause: &StoreError) {
        load.copy.set_damage(Damage::of_load(cause, None));
        let others = load.swapped.iter().filter_map(|table| self.store.copy(*table).ok());
        for other in others.filter(|other| other.id() != load.copy.id()) {
            other.history.end();
            other.set_damage(Damage::of_load(&swap::damaged_with(load.copy.id(), cause), None));
            (self.loaded)(other.id());
        }
    }

    fn next(&self) -> Option<Task> {
        let mut queue = self.queue.lock();
        // Skip the remaining blocks of damaged tables.
        queue.reading.retain(|reading| !reading.is_damaged());
        for reading in &queue.reading {
            let number = reading.next.fetch_add(1, Ordering::Relaxed);
            if number < reading.checkpoint.blocks() {
                return Some(Task::Block(reading.clone(), number));
            }
        }
        queue.reading.clear();
        let mut load = queue.waiting.pop()?;
        if let Some(cause) = load.broken.take() {
            return Some(Task::GiveUp(load, cause));
        }
        let Some(of) = load.checkpoint else { return Some(Task::Finish(load)) };
        let checkpoint = match of.open(&**self.disc, self.node) {
            Ok(checkpoint) => checkpoint,
            Err(cause) => return Some(Task::GiveUp(load, cause)),
        };
        let blocks = checkpoint.blocks();
        if blocks == 0 {
            return Some(Task::Finish(load));
        }
        let (next, left) = (AtomicUsize::new(1), AtomicUsize::new(blocks));
        let reading = Reading { load, checkpoint, next, left, damage: OnceLock::new() };
        let reading = Arc::new(reading);
        queue.reading.push(reading.clone());
        Some(Task::Block(reading, 0))
    }

    /// Reads a block unless the table is already damaged. The thread that completes the last block finishes
    /// the table.
    fn block(&self, reading: &Reading, number: usize) -> Result<(), StoreError> {
        if !reading.is_damaged()
            && let Err(cause) = read(reading, number)
        {
            // Only the first error is reported.
            let _ = reading.damage.set(cause);
        }
        self.store.memory.release_if_low();
        self.store.flush_trees_if_due()?;
        // Do not wait for blocks that will never be started.
        let blocks = reading.checkpoint.blocks();
        let mut ended = 1;
        if reading.is_damaged() {
            ended += blocks.saturating_sub(reading.next.swap(blocks, Ordering::SeqCst));
        }
        if reading.left.fetch_sub(ended, Ordering::SeqCst) != ended {
            return Ok(());
        }
        match reading.damage.get() {
            Some(cause) => self.give_up(&reading.load, cause),
            None => self.finish(&reading.load),
        }
    }

    /// Applies the log entries, builds the indexes, and opens the table.
    fn finish(&self, load: &TableLoad) -> Result<(), StoreError> {
        let copy = &load.copy;
        load.history.iter().for_each(|saved| saved.load(&copy.history, &**self.disc, self.node));
        let mut log = EntryReader::new(self.disc.clone(), self.node);
        for entries in load.logged.chunks(ENTRIES_PER_STOP_CHECK) {
            if self.stop.load(Ordering::Relaxed) {
                return Err(StoreError::Disc("the loading of tables from disk was stopped".to_owned()));
            }
            match load.apply(self.store, &mut log, &entries) {
                // A checkpoint may have purged the entries of a table that has since been dropped.
                Err(_) if self.store.copy(copy.id()).is_err() => return Ok(()),
                applied => applied?,
            }
            copy.advance_load(entries.len() as u64);
        }
        for index in load.missing_indexes() {
            self.store.add_index(copy, index)?;
        }
        copy.end_load();
        (self.loaded)(copy.id());
        Ok(())
    }
}

/// Inserts the rows of a block.
fn read(reading: &Reading, number: usize) -> Result<(), StoreError> {
    let copy = &reading.load.copy;
    reading.checkpoint.read_block(number, |images| {
        for image in images {
            copy.restore(row_image::decode_entry(*image)?);
        }
        copy.advance_load(images.len() as u64);
        Ok(())
    })?
}

fn read_entry<'l>(
    log: &'l mut EntryReader,
    entries: &[LoggedOp],
    position: usize,
) -> Result<Cow<'l, [u8]>, StoreError> {
    let upcoming = entries[position + 1..].iter().map(|entry| entry.location);
    log.read(entries[position].location, upcoming).map_err(failed)
}

/// Applies an entry's operations on the rows that were in the table `home`, following swaps.
fn apply(store: &Store, copy: &TableReplica, mut home: TableId, bytes: &[u8]) -> Result<(), StoreError> {
    let (clock, entry, stamp) = entry::decode(bytes)?;
    if let Entry::Commit { time_ms, ops } | Entry::Switch { time_ms, ops, .. } = entry {
        let (mut context, mut outcome) = (CommitContext::new(clock, time_ms, None), None);
        context.recording = (stamp != Stamp::NONE).then(|| Recording::new(stamp));
        for op in &ops {
            context.removed = None;
            context.follow(&op.op, outcome.take().as_ref());
            if let Op::Swap { with } = op.op {
                home = swap::moved((op.table, with), home);
            } else if op.table == home {
                outcome = Some(store.reapply(copy, &mut context, &op.op)?);
            }
        }
        context
            .recording
            .iter_mut()
            .for_each(|recording| recording.add_to(copy, store.limits().change_bytes()));
    }
    Ok(())
}
