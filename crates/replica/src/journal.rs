//! A member's on-disk Raft log, and its truncation by snapshots.
//!
//! Invariants:
//! - A member acts on a record only when it and all earlier records are durable. One sync covers all pending
//!   records.
//! - A commit index is written with the next record, or when the engine's thread runs. A restarted member learns a
//!   later one from the leader.
//! - When a local snapshot is published, the log after it starts with a record of everything that the
//!   snapshot lacks.
//! - Another member's snapshot replaces the whole log, including later records; see [`SnapshotMeta::age`].
//! - The log is never purged beyond the current snapshot. Earlier records may stay for a lagging member.
//!
//! A RAM group has no disk log. A restarted replica has no state and joins as a new member.

mod reading;

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use mnemon_disc::log::{Content, Opened, Purpose, Reservation};
use mnemon_disc::time::MonotonicClock;
use mnemon_disc::{DataDirectory, DiscError, Durability, Log, LogConfig, Position, StreamId, Synced};
use raft::eraftpb::Entry;
use serde::{Deserialize, Serialize};

use crate::directory::{SnapshotMeta, UnpublishedSnapshot};
use crate::entry::{decode, encode};
use crate::error::GroupError;
use crate::log::MemoryLog;
use crate::member::{Need, Record};
use crate::timing::Timing;
use crate::wire::{HardStateRecord, LogEntry};
pub(crate) use reading::JournalRead;
use reading::Marks;

/// The group's entries in the log of its directory.
pub(crate) const STREAM: StreamId = match StreamId::new(2) {
    Some(stream) => stream,
    None => StreamId::LOCAL,
};

/// The disk space that is kept for writing the snapshot of nearly empty tables.
const SNAPSHOT_RESERVE_BYTES: u64 = 256 << 10;

/// The on-disk form of a record.
#[derive(Serialize, Deserialize)]
pub(crate) struct LogRecord<'a> {
    /// The `SnapshotMeta::age` of the snapshot that this record follows.
    pub(crate) age: u64,
    pub(crate) hard: HardStateRecord,
    #[serde(borrow)]
    pub(crate) entries: Vec<LogEntry<'a>>,
}

/// The start number of a RAM member. A disk member's numbers are higher, because it may have begun as a RAM learner.
const RAM_START: u64 = 1;

/// A read returns at least this fraction of a segment, because it loads a whole one.
const MIN_READ_DIVISOR: u64 = 16;

#[derive(Clone)]
struct Unwritten {
    number: u64,
    term: u64,
    is_awaited: bool,
    /// The index of its first entry.
    first: Option<u64>,
    bytes: Vec<u8>,
}

/// The records of one member.
pub(crate) struct Journal {
    pub(crate) directory: DataDirectory,
    /// The on-disk log, or `None` for a RAM group.
    log: Option<Log>,
    age: u64,
    /// The position of the record written at startup, which serves as the start number. No message that uses
    /// this number may be sent until the record is durable.
    start: Option<Position>,
    /// The record of the start, while it is [withheld](Self::withhold_start).
    withheld: VecDeque<Unwritten>,
    /// Records waiting for log space.
    unwritten: VecDeque<Unwritten>,
    /// Number, term and position of records not yet known to be durable. The position is `None` if nothing
    /// waits for the record.
    unsynced: VecDeque<(u64, u64, Option<Position>)>,
    syncs: VecDeque<Synced>,
    /// The number and hard state of the last record, if it only advances the commit index and is not written.
    unwritten_commit: Option<(u64, HardStateRecord)>,
    /// The last record that needed a sync at the previous tick.
    awaited_at_tick: Option<Position>,
    marks: Marks,
    /// The index of the current snapshot, and the value of `Marks::bytes` when it started.
    snapshot: (u64, u64),
    /// The sequence number below which the log has been purged.
    purged: u64,
    segment_bytes: u64,
}

/// The position at which the log continues after a snapshot.
#[derive(Clone, Copy)]
pub(crate) struct ResumePosition {
    /// The snapshot's index.
    pub(crate) index: u64,
    position: Option<Position>,
    /// The value of `Marks::bytes` after the record at that position.
    bytes: u64,
}

impl Journal {
    /// Creates the journal for a member of a RAM group.
    pub(crate) fn in_ram(directory: DataDirectory) -> Self {
        Self {
            directory,
            log: None,
            age: 0,
            start: None,
            withheld: VecDeque::new(),
            unwritten: VecDeque::new(),
            unsynced: VecDeque::new(),
            syncs: VecDeque::new(),
            unwritten_commit: None,
            awaited_at_tick: None,
            marks: Marks::default(),
            snapshot: (0, 0),
            purged: 0,
            segment_bytes: 0,
        }
    }

    pub(crate) fn is_in_ram(&self) -> bool {
        self.log.is_none()
    }

    /// Opens the log after a snapshot and records this start. The caller must start the log's threads. Most
    /// committed entries are evicted from the returned log.
    ///
    /// # Errors
    /// `Disc`, or `Store` for unreadable records.
    pub(crate) fn open(
        mut directory: DataDirectory,
        snapshot: &SnapshotMeta,
        config: LogConfig,
        monotonic_clock: Box<dyn MonotonicClock>,
        timing: &Timing,
    ) -> Result<(Self, Opened, MemoryLog), GroupError> {
        let (from, segment_bytes) = (directory.manifest().log_from, config.segment_bytes);
        let mut found = MemoryLog::new(snapshot.mark(), snapshot.hard);
        let mut marks = Marks::starting_at(snapshot.index + 1, from);
        let opened = directory.open_log(config, monotonic_clock, |record| {
            let Content::Entry(bytes) = &record.content else { return Ok(()) };
            let kept: LogRecord<'_> = decode(bytes)?;
            if record.stream == STREAM && kept.age == snapshot.age {
                let mut entries = kept.entries.into_iter().map(LogEntry::into_entry).peekable();
                marks.record(entries.peek().map(|entry| entry.index), record.sequence, bytes.len());
                found.append(entries);
                // A snapshot holds only committed entries, but a record may have an older commit index.
                found.set_hard(
                    HardStateRecord { commit: kept.hard.commit.max(snapshot.index), ..kept.hard }.into(),
                );
                found.evict(kept.hard.commit, timing.retained_log_bytes());
            }
            Ok::<_, GroupError>(())
        })?;
        directory.keep_reserve(SNAPSHOT_RESERVE_BYTES);
        let bytes = encode(&LogRecord { age: snapshot.age, hard: found.hard(), entries: Vec::new() })?;
        let start = Unwritten { number: 0, term: found.hard().term, is_awaited: true, first: None, bytes };
        // The previous run may have kept earlier segments for a lagging member.
        let has_obsolete_segments = opened.log.status().bytes > marks.bytes + 2 * segment_bytes;
        let starts = if opened.log.next() > RAM_START { 1 } else { 2 };
        let journal = Self {
            log: Some(opened.log.clone()),
            age: snapshot.age,
            unwritten: vec![start; starts].into(),
            marks,
            snapshot: (snapshot.index, 0),
            purged: if has_obsolete_segments { 0 } else { from },
            segment_bytes,
            ..Self::in_ram(directory)
        };
        Ok((journal, opened, found))
    }

    /// Delays the record of this start until [`Self::release_start`] or the next record. An older copy of a directory
    /// would otherwise get a higher start number with every restart, and no longer look older.
    pub(crate) fn withhold_start(&mut self) {
        self.withheld = std::mem::take(&mut self.unwritten);
    }

    pub(crate) fn release_start(&mut self) {
        self.unwritten.append(&mut self.withheld);
    }

    /// The start number, which identifies this run of the member and increases with every restart. `None`
    /// until it is durable, so that it is never reused.
    pub(crate) fn start(&self) -> Option<u64> {
        match &self.log {
            Some(log) => self.start.filter(|start| log.is_durable(*start)).map(|start| start.sequence),
            None => Some(RAM_START),
        }
    }

    /// Bytes of log since the last snapshot.
    pub(crate) fn written(&self) -> u64 {
        self.marks.bytes - self.snapshot.1
    }

    /// The index after which the log is never purged.
    pub(crate) fn snapshot_index(&self) -> u64 {
        self.snapshot.0
    }

    /// The approximate size on disk of the entries after `index`.
    pub(crate) fn bytes_after(&self, index: u64) -> u64 {
        self.marks.bytes_after(index)
    }

    /// Prepares a read of about `max_bytes` of the evicted entries of `log`, from `first` on. `None` in a RAM group.
    pub(crate) fn read(&self, first: u64, log: &MemoryLog, max_bytes: u64) -> Option<JournalRead> {
        Some(JournalRead {
            log: self.log.clone()?,
            sequence: self.marks.find(first)?.sequence,
            first,
            evicted: log.evicted().clone(),
            max_bytes: max_bytes.max(self.segment_bytes / MIN_READ_DIVISOR),
        })
    }

    /// Appends a record; `persisted` reports when it is durable. If the log has no space, the record is
    /// queued and the member stalls.
    ///
    /// # Errors
    /// `Disc` if the log has failed or is closed.
    pub(crate) fn append(&mut self, record: &Record) -> Result<(), GroupError> {
        let Record { number, need, hard, .. } = *record;
        if self.is_in_ram() || need != Need::Sync {
            match self.unwritten.back_mut() {
                Some(last) => last.number = number,
                None => self.unsynced.push_back((number, hard.term, None)),
            }
            if !self.is_in_ram() && (need == Need::Write || self.unwritten_commit.is_some()) {
                self.unwritten_commit = Some((number, hard));
            }
            return Ok(());
        }
        self.unwritten_commit = None;
        self.queue(record)
    }

    /// Writes the commit index, unless a record has it.
    pub(crate) fn write_commit_index(&mut self) -> Result<(), GroupError> {
        let Some((number, hard)) = self.unwritten_commit.take() else { return Ok(()) };
        self.queue(&Record { number, hard, entries: Vec::new(), need: Need::Write })
    }

    fn queue(&mut self, record: &Record) -> Result<(), GroupError> {
        let Record { number, need, hard: HardStateRecord { term, .. }, .. } = *record;
        let bytes = self.encode(record.hard, record.entries.iter())?;
        self.release_start();
        let first = record.entries.first().map(|entry| entry.index);
        self.unwritten.push_back(Unwritten { number, term, is_awaited: need == Need::Sync, first, bytes });
        self.write()
    }

    fn encode<'e>(
        &self,
        hard: HardStateRecord,
        entries: impl Iterator<Item = &'e Entry>,
    ) -> Result<Vec<u8>, GroupError> {
        Ok(encode(&LogRecord { age: self.age, hard, entries: entries.map(LogEntry::of).collect() })?)
    }

    /// Writes as many queued records as there is space for.
    pub(crate) fn write(&mut self) -> Result<(), GroupError> {
        let Some(log) = &self.log else { return Ok(()) };
        while let Some(record) = self.unwritten.front() {
            let room = match reserve(log, record.bytes.len()) {
                Ok(room) => room,
                Err(DiscError::Busy { .. } | DiscError::Full { .. }) => return Ok(()),
                Err(cause) => return Err(cause.into()),
            };
            let durability = if record.is_awaited { Durability::Commit } else { Durability::None };
            let position = log.append(room, STREAM, &record.bytes, durability)?;
            if position.sequence > RAM_START {
                self.start.get_or_insert(position);
            }
            self.marks.record(record.first, position.sequence, record.bytes.len());
            self.unsynced.push_back((record.number, record.term, record.is_awaited.then_some(position)));
            if record.is_awaited {
                // Only the newest sync is polled, because it covers the earlier ones.
                self.syncs.push_back(log.synced(position));
            }
            self.unwritten.pop_front();
        }
        Ok(())
    }

    /// Whether a record is unwritten, or an awaited record is not yet durable.
    pub(crate) fn is_syncing(&self) -> bool {
        !self.unwritten.is_empty() || !self.has_synced(self.last_awaited())
    }

    fn last_awaited(&self) -> Option<Position> {
        self.unsynced.iter().rev().find_map(|(_, _, position)| *position)
    }

    /// Blocks until the records that were waiting for a sync at the previous call are durable, or the disk is full or
    /// has failed. It checks for a full disk every `interval`.
    pub(crate) fn wait_for_overdue_sync(&mut self, interval: Duration) {
        if let (Some(log), Some(overdue)) = (&self.log, self.awaited_at_tick) {
            while matches!(log.synced(overdue).wait(interval), Err(DiscError::Timeout { .. }))
                && log.status().no_space.is_none()
            {}
        }
        self.awaited_at_tick = self.last_awaited().filter(|_| self.allocation_failure().is_none());
    }

    /// The cause, if the log is full or nearly full and cannot grow.
    pub(crate) fn allocation_failure(&self) -> Option<String> {
        self.log.as_ref()?.status().no_space
    }

    /// Whether the log has more space than it keeps for clearing tables.
    pub(crate) fn has_space_for_deletes(&self) -> bool {
        let is_full = |log: &Log| {
            matches!(log.reserve_for(Purpose::Delete, 0, Duration::ZERO), Err(DiscError::Full { .. }))
        };
        !self.log.as_ref().is_some_and(is_full)
    }

    /// The cause, if records are waiting for disk space.
    pub(crate) fn no_space_cause(&self) -> Option<String> {
        self.allocation_failure().filter(|_| !self.unwritten.is_empty())
    }

    /// The number and term of the last record in the durable prefix, if that has advanced. `waker` is woken
    /// when it may advance again.
    ///
    /// # Errors
    /// `Disc` when the log has failed.
    pub(crate) fn persisted(&mut self, waker: &Waker) -> Result<Option<(u64, u64)>, GroupError> {
        self.write()?;
        self.syncs.retain(|synced| !synced.is_durable());
        // Polling the newest sync commits all pending records together.
        if let Some(newest) = self.syncs.back_mut()
            && let Poll::Ready(Err(cause)) = Pin::new(newest).poll(&mut Context::from_waker(waker))
        {
            return Err(cause.into());
        }
        let mut last = None;
        while let Some((number, term, position)) = self.unsynced.front()
            && self.has_synced(*position)
        {
            debug_assert!(
                last.is_none_or(|(earlier, _)| earlier <= *number),
                "records become durable in order"
            );
            last = Some((*number, *term));
            self.unsynced.pop_front();
        }
        Ok(last)
    }

    /// Prepares the log for an upcoming snapshot: appends one record with the hard state and the entries that
    /// the snapshot will not contain. Returns that record's position, or `None` if the log has no space yet.
    pub(crate) fn carry(
        &mut self,
        memory: &MemoryLog,
        index: u64,
    ) -> Result<Option<ResumePosition>, GroupError> {
        if !self.unwritten.is_empty() {
            return Ok(None);
        }
        let Some(log) = &self.log else {
            return Ok(Some(ResumePosition { index, position: None, bytes: 0 }));
        };
        let bytes = self.encode(memory.hard(), memory.after(index))?;
        let Ok(room) = reserve(log, bytes.len()) else { return Ok(None) };
        let position = log.append(room, STREAM, &bytes, Durability::Commit)?;
        self.syncs.push_back(log.synced(position));
        self.marks.set(index + 1, position.sequence);
        self.marks.record(None, position.sequence, bytes.len());
        Ok(Some(ResumePosition { index, position: Some(position), bytes: self.marks.bytes }))
    }

    pub(crate) fn is_durable(&self, carried: ResumePosition) -> bool {
        self.has_synced(carried.position)
    }

    fn has_synced(&self, position: Option<Position>) -> bool {
        match (&self.log, position) {
            (Some(log), Some(position)) => log.is_durable(position),
            // No sync is needed.
            _ => true,
        }
    }

    /// Deletes a RAM group's snapshot, which is needed only by a joining member.
    ///
    /// # Errors
    /// `Disc`.
    pub(crate) fn remove_snapshot(&mut self, left: &SnapshotMeta) -> Result<(), GroupError> {
        Ok(self.directory.publish(1, Vec::new(), left.to_bytes()?)?)
    }

    /// Publishes a local snapshot. The log before the [carried](Self::carry) record may then be purged.
    ///
    /// # Errors
    /// `Disc`.
    pub(crate) fn publish(
        &mut self,
        snapshot: &UnpublishedSnapshot,
        carried: ResumePosition,
    ) -> Result<(), GroupError> {
        debug_assert!(self.is_durable(carried), "the log has everything that a published snapshot lacks");
        snapshot.publish(&mut self.directory, carried.position.map_or(1, |position| position.sequence))?;
        self.snapshot = (carried.index, carried.bytes);
        Ok(())
    }

    /// Purges entries up to `index`, as far as the snapshot covers them. Returns the index after which all remain.
    ///
    /// # Errors
    /// `Disc`.
    pub(crate) fn purge_until(&mut self, index: u64) -> Result<u64, GroupError> {
        let Some(kept) = self.marks.find(index.min(self.snapshot.0) + 1) else { return Ok(u64::MAX) };
        let below = kept.sequence.min(self.directory.manifest().log_from);
        // A purge is a record, which must not precede the record of this start.
        if below > self.purged && self.start.is_some() {
            self.purge(below)?;
        }
        self.marks.remove_before(kept);
        Ok(kept.index - 1)
    }

    /// Publishes another member's snapshot and discards the whole log.
    ///
    /// # Errors
    /// `Disc`.
    pub(crate) fn reset(&mut self, snapshot: &mut UnpublishedSnapshot) -> Result<(), GroupError> {
        self.age = self.age.max(snapshot.snapshot.age) + 1;
        snapshot.snapshot.age = self.age;
        // Later records may already be written. Their lower age invalidates them.
        let from = self.log.as_ref().map_or(1, Log::durable);
        snapshot.publish(&mut self.directory, from)?;
        self.unwritten.clear();
        self.unwritten_commit = None;
        self.unsynced.clear();
        self.marks = Marks::starting_at(snapshot.snapshot.index + 1, from);
        self.snapshot = (snapshot.snapshot.index, 0);
        self.purge(from)
    }

    fn purge(&mut self, below: u64) -> Result<(), GroupError> {
        debug_assert!(below <= self.directory.manifest().log_from, "the log after the snapshot is kept");
        self.purged = below;
        match self.log.as_ref().map_or(Ok(()), |log| log.purge(STREAM, below).map(drop)) {
            Err(cause @ (DiscError::Poisoned { .. } | DiscError::Closed)) => Err(cause.into()),
            // If there is no space to record the purge, the next snapshot repeats it.
            _ => Ok(()),
        }
    }
}

/// Reserves log space without waiting. On a full disk, any record may use the log's reserve, because a member
/// cannot skip one. `engine/full_disc.rs` limits what is proposed.
fn reserve(log: &Log, bytes: usize) -> Result<Reservation<'_>, DiscError> {
    match log.try_reserve(bytes) {
        Err(DiscError::Full { .. }) => log.reserve_for(Purpose::Clear, bytes, Duration::ZERO),
        reserved => reserved,
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<LogRecord<'_>>("log_record");
    }
}
