//! The log that the `raft` library reads, starting at the oldest entry that may still be needed.
//!
//! Its older entries may be *evicted*: only the disk holds them, and they are *loaded* in batches for the followers
//! that lack them. `retention.rs` decides both.

mod evicted;

use std::cell::Cell;
use std::collections::VecDeque;

use raft::eraftpb::{Entry, EntryType, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Result, Storage, StorageError, util};

use crate::log_position::LogPosition;
use crate::members::MemberId;
use crate::wire::{HardStateRecord, Voters, raft_snapshot};
pub(crate) use evicted::Evicted;

/// Identifies a snapshot on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SnapshotMark {
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// The configuration at that index.
    pub(crate) voters: Voters,
}

impl SnapshotMark {
    fn position(&self) -> LogPosition {
        LogPosition { term: self.term, index: self.index }
    }
}

/// The entries and the hard state.
pub(crate) struct MemoryLog {
    evicted: Evicted,
    /// Batches of consecutive evicted entries.
    loaded: Vec<Vec<Entry>>,
    /// Set when the library has asked for evicted entries that are not loaded.
    is_read_wanted: Cell<bool>,
    /// The entry before the first one in memory.
    before: LogPosition,
    entries: VecDeque<Entry>,
    bytes: u64,
    hard: HardState,
    snapshot: SnapshotMark,
    /// Set when a member needs a newer snapshot than the current one.
    is_snapshot_wanted: Cell<bool>,
}

/// The first of `entries` that fit into `max_bytes`, but at least one.
fn page<'e>(entries: impl Iterator<Item = &'e Entry>, max_bytes: Option<u64>) -> Vec<Entry> {
    let (mut bytes, mut found) = (0, Vec::new());
    for entry in entries {
        bytes += u64::from(util::entry_approximate_size(entry) as u32);
        if !found.is_empty() && max_bytes.is_some_and(|max| bytes > max) {
            break;
        }
        found.push(entry.clone());
    }
    found
}

/// The entries of a batch from `index` on, if it has that entry.
fn tail(batch: &[Entry], index: u64) -> Option<&[Entry]> {
    let place = usize::try_from(index.checked_sub(batch.first()?.index)?).ok()?;
    batch.get(place..).filter(|tail| !tail.is_empty())
}

pub(crate) fn bytes_of(entry: &Entry) -> u64 {
    (size_of::<Entry>() + entry.data.len() + entry.context.len()) as u64
}

impl MemoryLog {
    /// Creates an empty log that follows `snapshot`.
    pub(crate) fn new(snapshot: SnapshotMark, hard: HardStateRecord) -> Self {
        // A snapshot holds only committed entries, but the last record may have an older commit index.
        let hard = HardStateRecord { commit: hard.commit.max(snapshot.index), ..hard };
        Self {
            evicted: Evicted::after(snapshot.position()),
            loaded: Vec::new(),
            is_read_wanted: Cell::new(false),
            before: snapshot.position(),
            entries: VecDeque::new(),
            bytes: 0,
            hard: hard.into(),
            snapshot,
            is_snapshot_wanted: Cell::new(false),
        }
    }

    /// Appends entries. Each replaces any existing entries at or after its index.
    pub(crate) fn append(&mut self, entries: impl IntoIterator<Item = Entry>) {
        for entry in entries {
            if entry.index <= self.before.index {
                // Already covered by a snapshot, or committed and evicted.
                continue;
            }
            let place = usize::try_from(entry.index - self.before.index - 1).unwrap_or(usize::MAX);
            assert!(place <= self.entries.len(), "entry {} would leave a gap in the log", entry.index);
            self.bytes -= self.entries.drain(place..).map(|replaced| bytes_of(&replaced)).sum::<u64>();
            self.bytes += bytes_of(&entry);
            self.entries.push_back(entry);
        }
    }

    pub(crate) fn set_hard(&mut self, hard: HardState) {
        self.hard = hard;
    }

    pub(crate) fn hard(&self) -> HardStateRecord {
        HardStateRecord::from(&self.hard)
    }

    pub(crate) fn snapshot_mark(&self) -> &SnapshotMark {
        &self.snapshot
    }

    /// Replaces the whole log with a snapshot.
    pub(crate) fn reset(&mut self, snapshot: SnapshotMark) {
        self.entries.clear();
        self.bytes = 0;
        self.before = snapshot.position();
        self.evicted = Evicted::after(self.before);
        self.snapshot = snapshot;
        self.is_snapshot_wanted.set(false);
    }

    /// Records a newer local snapshot.
    pub(crate) fn set_snapshot(&mut self, snapshot: SnapshotMark) {
        self.snapshot = snapshot;
        self.is_snapshot_wanted.set(false);
    }

    /// Evicts the oldest entries, up to index `until`, until the log in memory has shrunk to `bytes`.
    pub(crate) fn evict(&mut self, until: u64, bytes: u64) {
        while self.bytes > bytes
            && self.before.index < until
            && let Some(first) = self.entries.pop_front()
        {
            self.bytes -= bytes_of(&first);
            self.before = LogPosition::of(&first);
            self.evicted.push(first);
        }
    }

    /// The entries that [`Self::evict`] would evict.
    pub(crate) fn oldest(&self, until: u64, bytes: u64) -> Vec<Entry> {
        let mut left = self.bytes;
        let is_excess = |entry: &&Entry| {
            let is_excess = entry.index <= until && left > bytes;
            left -= bytes_of(entry);
            is_excess
        };
        self.entries.iter().take_while(is_excess).cloned().collect()
    }

    /// Drops the evicted entries up to `until`, even if no snapshot covers them. A member that needs them waits for
    /// one.
    pub(crate) fn forget_evicted(&mut self, until: u64) {
        self.evicted.forget(until.min(self.before.index));
    }

    /// Like [`Self::evict`], for entries that the disk does not hold either.
    pub(crate) fn shorten(&mut self, until: u64, bytes: u64) {
        self.evict(until, bytes);
        self.forget_evicted(until);
    }

    /// The index before the first entry that a follower can get.
    pub(crate) fn start(&self) -> u64 {
        self.evicted.start()
    }

    /// The index before the first entry in memory.
    pub(crate) fn memory_start(&self) -> u64 {
        self.before.index
    }

    pub(crate) fn evicted(&self) -> &Evicted {
        &self.evicted
    }

    /// Makes consecutive evicted entries available to the library.
    pub(crate) fn add_loaded(&mut self, batch: Vec<Entry>) {
        self.loaded.push(batch);
    }

    /// Keeps only the loaded batches that have one of the `next` entries. Returns the first of those entries that must
    /// be read.
    pub(crate) fn retain_loaded(&mut self, next: &[u64]) -> Option<u64> {
        self.is_read_wanted.set(false);
        let evicted = self.start() + 1..=self.before.index;
        let next = || next.iter().copied().filter(|index| evicted.contains(index));
        self.loaded.retain(|batch| next().any(|index| tail(batch, index).is_some()));
        next().find(|index| self.loaded.iter().all(|batch| tail(batch, *index).is_none()))
    }

    pub(crate) fn is_read_wanted(&self) -> bool {
        self.is_read_wanted.get()
    }

    pub(crate) fn loaded_bytes(&self) -> u64 {
        self.loaded.iter().flatten().map(bytes_of).sum()
    }

    /// The memory used by the entries that are not evicted.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Records that the snapshot was deleted, or must not be sent.
    pub(crate) fn forget_snapshot(&mut self) {
        self.snapshot.index = 0;
    }

    /// The entries after `index`. Of the evicted ones, only membership changes are included.
    pub(crate) fn after(&self, index: u64) -> impl Iterator<Item = &Entry> {
        self.evicted.member_changes().chain(&self.entries).filter(move |entry| entry.index > index)
    }

    /// Whether an entry after index `from`, up to `to`, changes the members.
    pub(crate) fn has_member_change(&self, from: u64, to: u64) -> bool {
        let place = |index: u64| {
            usize::try_from(index.saturating_sub(self.before.index))
                .unwrap_or(usize::MAX)
                .min(self.entries.len())
        };
        self.entries
            .range(place(from)..place(to.max(from)))
            .any(|entry| entry.get_entry_type() != EntryType::EntryNormal)
    }

    /// Whether a member is waiting for a new snapshot.
    pub(crate) fn is_snapshot_wanted(&self) -> bool {
        self.is_snapshot_wanted.get()
    }

    pub(crate) fn request_snapshot(&self) {
        self.is_snapshot_wanted.set(true);
    }

    /// Whether the snapshot includes a member, and the log has all entries after it.
    pub(crate) fn has_snapshot_for(&self, member: MemberId) -> bool {
        self.snapshot.index >= self.start() && self.snapshot.voters.contains(member)
    }

    pub(crate) fn last_entry(&self) -> LogPosition {
        self.entries.back().map_or(self.before, LogPosition::of)
    }

    fn last(&self) -> u64 {
        self.before.index + self.entries.len() as u64
    }
}

impl Storage for MemoryLog {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(RaftState::new(self.hard.clone(), (&self.snapshot.voters).into()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        if low <= self.start() {
            return Err(Error::Store(StorageError::Compacted));
        }
        if low <= self.before.index {
            // Evicted entries are applied, so the library asks for them only to send them.
            let Some(loaded) = self.loaded.iter().find_map(|batch| tail(batch, low)) else {
                self.is_read_wanted.set(true);
                return Err(Error::Store(StorageError::LogTemporarilyUnavailable));
            };
            return Ok(page(loaded.iter().take_while(|entry| entry.index < high), max_size.into()));
        }
        if high > self.last() + 1 {
            return Err(Error::Store(StorageError::Unavailable));
        }
        let place = |index: u64| usize::try_from(index - self.before.index - 1).unwrap_or(usize::MAX);
        Ok(page(self.entries.range(place(low)..place(high)), max_size.into()))
    }

    fn term(&self, index: u64) -> Result<u64> {
        if index <= self.before.index {
            return self.evicted.term(index).ok_or(Error::Store(StorageError::Compacted));
        }
        let place = usize::try_from(index - self.before.index - 1).unwrap_or(usize::MAX);
        self.entries.get(place).map(|entry| entry.term).ok_or(Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.start() + 1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.last())
    }

    /// Returns the snapshot only if its configuration includes member `to`. Otherwise requests a new one.
    fn snapshot(&self, request_index: u64, to: u64) -> Result<Snapshot> {
        let snapshot = &self.snapshot;
        if snapshot.index < request_index || !self.has_snapshot_for(MemberId(to)) {
            self.request_snapshot();
            return Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        Ok(raft_snapshot(snapshot.index, snapshot.term, &snapshot.voters))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index, term, ..Entry::default() }
    }

    fn log() -> MemoryLog {
        let snapshot = SnapshotMark { index: 5, term: 5, voters: Voters::first(&[MemberId(1)]) };
        let mut log = MemoryLog::new(snapshot, HardStateRecord::default());
        log.append([entry(6, 5), entry(7, 5), entry(8, 5)]);
        log
    }

    #[test]
    fn entries_replace_all_from_their_index_on() {
        let mut log = log();
        log.append([entry(7, 6)]);
        assert_eq!((log.last_index().unwrap(), log.term(7).unwrap(), log.term(6).unwrap()), (7, 6, 5));
        assert!(log.term(8).is_err() && log.term(4).is_err());
    }

    #[test]
    fn a_snapshot_is_not_sent_to_a_member_missing_from_it() {
        let mut log = log();
        assert_eq!(log.snapshot(0, 1).unwrap().get_metadata().index, 5);
        assert!(log.snapshot(0, 2).is_err() && log.is_snapshot_wanted());
        log.set_snapshot(SnapshotMark {
            index: 7,
            term: 5,
            voters: Voters::first(&[MemberId(1), MemberId(2)]),
        });
        log.shorten(6, 0);
        assert_eq!((log.first_index().unwrap(), log.last_index().unwrap()), (7, 8));
        assert_eq!(log.snapshot(6, 2).unwrap().get_metadata().index, 7);
        assert!(!log.is_snapshot_wanted());
    }

    #[test]
    fn a_log_is_shortened_to_its_bound_but_keeps_what_is_needed() {
        let mut log = log();
        let one = bytes_of(&entry(0, 0));
        log.append([entry(8, 6), entry(9, 6)]);
        log.shorten(u64::MAX, 3 * one);
        assert_eq!(log.first_index().unwrap(), 7);
        log.shorten(7, one);
        assert_eq!((log.first_index().unwrap(), log.bytes), (8, 2 * one));
    }

    #[test]
    fn dropped_entries_without_a_snapshot_request_a_new_snapshot() {
        let mut log = log();
        log.shorten(7, 0);
        assert_eq!((log.first_index().unwrap(), log.term(7).unwrap()), (8, 5));
        assert!(log.snapshot(0, 1).is_err() && log.is_snapshot_wanted());
        log.set_snapshot(SnapshotMark { index: 8, term: 5, voters: Voters::first(&[MemberId(1)]) });
        assert_eq!(log.snapshot(0, 1).unwrap().get_metadata().index, 8);
        log.forget_snapshot();
        assert!(log.snapshot(0, 1).is_err() && log.is_snapshot_wanted());
    }

    #[test]
    fn evicted_entries_keep_their_terms_and_are_sent_once_loaded() {
        let mut log = log();
        log.append([entry(9, 6), entry(10, 6)]);
        log.evict(9, 0);
        assert_eq!([5, 8, 9, 10].map(|index| log.term(index).unwrap()), [5, 5, 6, 6]);
        let read = |log: &MemoryLog| log.entries(7, 11, None, GetEntriesContext::empty(true));
        assert!(read(&log).is_err() && log.is_read_wanted());
        assert_eq!(log.retain_loaded(&[10, 7]), Some(7));
        log.add_loaded(vec![entry(6, 5), entry(7, 5), entry(8, 5)]);
        assert_eq!((log.retain_loaded(&[7]), read(&log).unwrap().len()), (None, 2));
        assert_eq!((log.retain_loaded(&[9]), log.loaded_bytes()), (Some(9), 0));
        log.forget_evicted(8);
        assert_eq!((log.first_index().unwrap(), log.term(8).unwrap()), (9, 5));
    }

    #[test]
    fn a_page_contains_at_least_one_entry() {
        let log = log();
        let page = |max| log.entries(6, 9, max, GetEntriesContext::empty(false)).unwrap().len();
        assert_eq!((page(Some(0)), page(None)), (1, 3));
    }
}
