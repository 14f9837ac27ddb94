//! Uncommitted changes, layered over the stored rows. Transactions, `MULTI` and scripts read their own writes
//! here.
//!
//! An overlay applies operations with the same code as a commit, but never touches a store. Its owner reads
//! the stored rows, from the current state or a snapshot, and builds the commit.

mod slot;

use std::collections::HashMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use smallvec::SmallVec;

use crate::apply::apply;
use crate::commit::Check;
use crate::event::TableId;
use crate::freeing;
use crate::kind::Kind;
use crate::op::{Op, OpError, Outcome};
use crate::row::Row;
use crate::row_slot::RowSlot;
use slot::OverlaySlot;

/// Up to this many entries are searched linearly, which is faster than hashing their keys.
const LINEAR_MAX: usize = 32;

type Key = SmallVec<u8, 24>;

/// The overlay's state for one key.
#[derive(Clone, Debug, Default)]
enum State {
    #[default]
    Unknown,
    Loaded(Option<Row>),
    Written(Option<Row>),
}

/// A key that was read or written.
#[derive(Debug)]
pub struct OverlayEntry {
    /// Its table.
    pub table: TableId,
    /// The version of the stored row when it was read: `Some(0)` if it was absent, or `None` if it was never
    /// read.
    pub seen: Option<u64>,
    key: Key,
    state: State,
    /// How many times the table had been cleared when `state` was set. A later clear invalidates the state.
    generation: u32,
}

impl OverlayEntry {
    /// The key's bytes.
    #[must_use]
    #[inline]
    pub fn key(&self) -> &[u8] {
        &self.key
    }
}

/// Reads and uncommitted writes, by table and key. Finding a key is O(1), and two short keys need no allocation.
///
/// After a [`swap`](Self::swap), resolve each table with [`origin`](Self::origin) before passing it to the
/// other methods.
///
/// ```
/// use mnemon_store::{Kind, Op, Overlay, Row, TableId};
///
/// let (table, mut overlay) = (TableId(1), Overlay::default());
/// overlay.load(table, b"k", Some(Row::bytes(7, None, b"k", b"old")));
/// let append = Op::Append { key: b"k"[..].into(), tail: b"er"[..].into() };
/// overlay.apply(table, Kind::Set, &append, 1)?;
/// assert_eq!(overlay.row(table, b"k").flatten().map(Row::body), Some(&b"older"[..]));
/// assert_eq!(overlay.checks().count(), 1);
/// # Ok::<(), mnemon_store::OpError>(())
/// ```
#[derive(Debug, Default)]
pub struct Overlay {
    entries: SmallVec<OverlayEntry, 2>,
    /// An index into `entries`, built when there are more than `LINEAR_MAX` of them.
    positions: Option<HashMap<(TableId, Key), usize>>,
    /// The position that was last found or added. One operation looks up its key several times.
    recent: AtomicUsize,
    /// Tables that were cleared, and how often.
    generations: Vec<(TableId, u32)>,
    /// Swapped tables, each paired with the table that stores its rows.
    origins: Vec<(TableId, TableId)>,
    /// The states that writes have replaced while a savepoint is open.
    undo: Vec<(usize, State)>,
    savepoints: usize,
}

/// Reads.
impl Overlay {
    /// The keys, in the order in which they were first read or written.
    #[must_use]
    #[inline]
    pub fn entries(&self) -> &[OverlayEntry] {
        &self.entries
    }

    /// The position of a key among the [`entries`](Self::entries).
    #[must_use]
    #[inline]
    pub fn position(&self, table: TableId, key: &[u8]) -> Option<usize> {
        let is_wanted = |entry: &OverlayEntry| entry.table == table && *entry.key == *key;
        let recent = self.recent.load(Relaxed);
        if self.entries.get(recent).is_some_and(is_wanted) {
            return Some(recent);
        }
        let found = match &self.positions {
            None => self.entries.iter().position(is_wanted),
            Some(positions) => positions.get(&(table, Key::from(key))).copied(),
        };
        found.inspect(|position| self.recent.store(*position, Relaxed))
    }

    /// The entry of a key.
    #[must_use]
    #[inline]
    pub fn get(&self, table: TableId, key: &[u8]) -> Option<&OverlayEntry> {
        self.position(table, key).map(|position| &self.entries[position])
    }

    #[inline]
    fn entry(&mut self, table: TableId, key: &[u8]) -> usize {
        if let Some(position) = self.position(table, key) {
            return position;
        }
        let (position, key) = (self.entries.len(), Key::from(key));
        self.entries.push(OverlayEntry { table, key, seen: None, state: State::Unknown, generation: 0 });
        *self.recent.get_mut() = position;
        if position >= LINEAR_MAX {
            self.index_new_entries();
        }
        position
    }

    fn index_new_entries(&mut self) {
        let positions = self.positions.get_or_insert_default();
        let new = self.entries.iter().enumerate().skip(positions.len());
        positions.extend(new.map(|(position, entry)| ((entry.table, entry.key.clone()), position)));
    }

    /// Records the version of a stored row that was read. Version 0 means that the row was absent.
    #[inline]
    pub fn note_read(&mut self, table: TableId, key: &[u8], version: u64) {
        let position = self.entry(table, key);
        self.entries[position].seen = Some(version);
    }

    /// Records a read and keeps the stored row, for later reads and operations. Does nothing if the key is loaded or written.
    pub fn load(&mut self, table: TableId, key: &[u8], row: Option<Row>) {
        let position = self.entry(table, key);
        let entry = &mut self.entries[position];
        if matches!(entry.state, State::Unknown) {
            entry.seen = Some(row.as_ref().map_or(0, Row::read_version));
            entry.state = State::Loaded(row);
        }
    }

    /// Returns the row under a key: `Some(None)` if it is known to be absent, or `None` if the caller must
    /// read the store.
    #[must_use]
    pub fn row(&self, table: TableId, key: &[u8]) -> Option<Option<&Row>> {
        match self.position(table, key).map(|position| self.state(&self.entries[position])) {
            Some(State::Loaded(row) | State::Written(row)) => Some(row.as_ref()),
            _ => self.is_cleared(table).then_some(None),
        }
    }

    #[inline]
    fn state<'e>(&self, entry: &'e OverlayEntry) -> &'e State {
        if entry.generation == self.generation(entry.table) { &entry.state } else { &State::Unknown }
    }

    /// Returns the read set, as checks for a commit.
    #[inline]
    pub fn checks(&self) -> impl Iterator<Item = Check<'_>> {
        self.entries.iter().filter_map(|entry| {
            Some(Check::Key { table: entry.table, key: entry.key().into(), version: entry.seen? })
        })
    }

    /// Drops all cached rows but keeps the [`checks`](Self::checks). Call this before committing, because a
    /// commit can update a row in place only if nothing else references it.
    pub fn release_rows(&mut self) {
        for entry in &mut self.entries {
            match std::mem::take(&mut entry.state) {
                State::Written(Some(row)) if row.unpacked().is_some() => freeing::inline(|| drop(row)),
                other => drop(other),
            }
        }
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        self.release_rows();
    }
}

/// Writes.
impl Overlay {
    /// Sets the row under a key; `None` deletes it.
    #[inline]
    pub fn write(&mut self, table: TableId, key: &[u8], row: Option<Row>) {
        *self.state_for_write(table, key) = State::Written(row);
    }

    /// Applies an operation on one key as a commit at `now_ms` would, except that written rows get version
    /// zero. A row that is neither loaded nor written counts as absent. Changing a collection copies only the
    /// affected tree path.
    ///
    /// # Errors
    /// The operation's errors, or `WrongType` if it has no key.
    pub fn apply(
        &mut self,
        table: TableId,
        kind: Kind,
        op: &Op<'_>,
        now_ms: u64,
    ) -> Result<Outcome, OpError> {
        let key = op.key().ok_or(OpError::WrongType)?;
        let state = self.state_for_write(table, key);
        let row = match std::mem::take(state) {
            State::Unknown => None,
            State::Loaded(row) | State::Written(row) => row,
        };
        let mut slot = OverlaySlot { key, kind, now_ms, row };
        let outcome = apply(&mut slot, op);
        // A row may be written with an expiry in the past.
        slot.expire();
        *state = State::Written(slot.row);
        outcome
    }

    #[inline]
    fn state_for_write(&mut self, table: TableId, key: &[u8]) -> &mut State {
        let (position, generation) = (self.entry(table, key), self.generation(table));
        let entry = &mut self.entries[position];
        if entry.generation != generation {
            (entry.generation, entry.state) = (generation, State::Unknown);
        }
        if self.savepoints > 0 {
            self.undo.push((position, entry.state.clone()));
        }
        &mut entry.state
    }

    /// Returns the row written under the entry's key: `Some(None)` if it was deleted, or `None` if the key
    /// was not written.
    #[must_use]
    #[inline]
    pub fn written<'e>(&self, entry: &'e OverlayEntry) -> Option<Option<&'e Row>> {
        if let State::Written(row) = self.state(entry) { Some(row.as_ref()) } else { None }
    }

    /// Iterates over the written keys, each with its new row or `None` for a deletion.
    #[inline]
    pub fn writes(&self) -> impl Iterator<Item = (&OverlayEntry, Option<&Row>)> {
        self.entries.iter().filter_map(|entry| Some((entry, self.written(entry)?)))
    }

    /// Iterates over the rows written to `table`, which a scan must return in addition to the stored rows.
    /// O(entries).
    pub fn written_rows(&self, table: TableId) -> impl Iterator<Item = &Row> {
        self.writes().filter_map(move |(entry, row)| row.filter(|_| entry.table == table))
    }

    /// Whether a scan must skip the stored row under `key`, because the overlay has replaced or deleted it.
    #[must_use]
    #[inline]
    pub fn hides(&self, table: TableId, key: &[u8]) -> bool {
        self.is_cleared(table) || self.get(table, key).is_some_and(|entry| self.written(entry).is_some())
    }

    /// Opens a savepoint for writes of rows. It does not cover `clear` and `swap`.
    pub fn savepoint(&mut self) -> usize {
        self.savepoints += 1;
        self.undo.len()
    }

    /// Closes the innermost savepoint. If `roll_back` is set, undoes the writes made since it was opened.
    /// Recorded reads are kept either way.
    pub fn close_savepoint(&mut self, savepoint: usize, roll_back: bool) {
        self.savepoints = self.savepoints.saturating_sub(1);
        if roll_back {
            for (position, old) in self.undo.drain(savepoint.min(self.undo.len())..).rev() {
                self.entries[position].state = old;
            }
        }
        if self.savepoints == 0 {
            self.undo.clear();
        }
    }
}

/// Whole tables. Each method is O(tables that were cleared or swapped).
impl Overlay {
    /// Deletes all rows of a table.
    pub fn clear(&mut self, table: TableId) {
        match self.generations.iter_mut().find(|(cleared, _)| *cleared == table) {
            Some((_, generation)) => *generation += 1,
            None => self.generations.push((table, 1)),
        }
    }

    /// Whether the table was cleared in this overlay.
    #[must_use]
    #[inline]
    pub fn is_cleared(&self, table: TableId) -> bool {
        self.generation(table) > 0
    }

    #[inline]
    fn generation(&self, table: TableId) -> u32 {
        self.generations
            .iter()
            .find(|(cleared, _)| *cleared == table)
            .map_or(0, |(_, generation)| *generation)
    }

    /// Swaps the rows of two tables.
    pub fn swap(&mut self, one: TableId, other: TableId) {
        let swapped = [(one, self.origin(other)), (other, self.origin(one))];
        self.origins.retain(|(table, _)| *table != one && *table != other);
        self.origins.extend(swapped);
    }

    /// Returns the stored table whose rows `table` now refers to, taking this overlay's swaps into account.
    #[must_use]
    pub fn origin(&self, table: TableId) -> TableId {
        self.origins.iter().find(|(swapped, _)| *swapped == table).map_or(table, |(_, origin)| *origin)
    }
}
