//! A member's on-disk Raft log, and its truncation by snapshots.
//!
//! Invariants:
//! - A member acts on a record only when it and all earlier records are durable. One sync covers all pending
//!   records.
//! - When a local snapshot is published, the log after it starts with a record of everything that the
//!   snapshot lacks.
//! - Another member's snapshot replaces the whole log, including later records; see [`SnapshotMeta::age`].
//!
//! A RAM group has no disk log. A restarted replica has no state and joins as a new member.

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
use crate::member::{Need, Record};
use crate::wire::{HardStateRecord, LogEntry};

/// The group's entries in the log of its directory.
const STREAM: StreamId = match StreamId::new(2) {
    Some(stream) => stream,
    None => StreamId::LOCAL,
};

/// The disk space that is kept for writing the snapshot of nearly empty tables.
const SNAPSHOT_RESERVE_BYTES: u64 = 256 << 10;

/// The on-disk form of a record.
#[derive(Serialize, Deserialize)]
struct LogRecord<'a> {
    /// The `SnapshotMeta::age` of the snapshot that this record follows.
    age: u64,
    hard: HardStateRecord,
    #[serde(borrow)]
    entries: Vec<LogEntry<'a>>,
}

/// The start number of a RAM member. A disk member's numbers are higher, because it may have begun as a RAM learner.
const RAM_START: u64 = 1;

/// The state recovered from the log after the snapshot.
pub(crate) struct RecoveredLog {
    pub(crate) hard: HardStateRecord,
    pub(crate) entries: Vec<Entry>,
}

#[derive(Clone)]
struct Unwritten {
    number: u64,
    term: u64,
    is_awaited: bool,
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
    /// Bytes written since the last snapshot started.
    written: u64,
}

/// The position at which the log continues after a snapshot.
#[derive(Clone, Copy)]
pub(crate) struct ResumePosition(Option<Position>);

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
            written: 0,
        }
    }

    pub(crate) fn is_in_ram(&self) -> bool {
        self.log.is_none()
    }

    /// Opens the log after a snapshot and records this start. The caller must start the log's threads.
    ///
    /// # Errors
    /// `Disc`, or `Store` for unreadable records.
    pub(crate) fn open(
        mut directory: DataDirectory,
        snapshot: &SnapshotMeta,
        config: LogConfig,
        monotonic_clock: Box<dyn MonotonicClock>,
    ) -> Result<(Self, Opened, RecoveredLog), GroupError> {
        let mut found = RecoveredLog { hard: snapshot.hard, entries: Vec::new() };
        let opened = directory.open_log(config, monotonic_clock, |record| {
            let Content::Entry(bytes) = &record.content else { return Ok(()) };
            let kept: LogRecord<'_> = decode(bytes)?;
            if record.stream == STREAM && kept.age == snapshot.age {
                found.hard = kept.hard;
                for entry in kept.entries {
                    let entry = entry.into_entry();
                    let place = found.entries.partition_point(|known| known.index < entry.index);
                    found.entries.truncate(place);
                    found.entries.push(entry);
                }
            }
            Ok::<_, GroupError>(())
        })?;
        directory.keep_reserve(SNAPSHOT_RESERVE_BYTES);
        found.entries.retain(|entry| entry.index > snapshot.index);
        let bytes = encode(&LogRecord { age: snapshot.age, hard: found.hard, entries: Vec::new() })?;
        let start = Unwritten { number: 0, term: found.hard.term, is_awaited: true, bytes };
        let starts = if opened.log.next() > RAM_START { 1 } else { 2 };
        let journal = Self {
            directory,
            syncs: VecDeque::new(),
            log: Some(opened.log.clone()),
            age: snapshot.age,
            start: None,
            withheld: VecDeque::new(),
            unwritten: vec![start; starts].into(),
            unsynced: VecDeque::new(),
            written: 0,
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
        self.written
    }

    /// Appends a record; `persisted` reports when it is durable. If the log has no space, the record is
    /// queued and the member stalls.
    ///
    /// # Errors
    /// `Disc` if the log has failed or is closed.
    pub(crate) fn append(&mut self, record: &Record) -> Result<(), GroupError> {
        let Record { number, need, hard: HardStateRecord { term, .. }, .. } = *record;
        if self.is_in_ram() || need == Need::Nothing {
            match self.unwritten.back_mut() {
                Some(last) => last.number = number,
                None => self.unsynced.push_back((number, term, None)),
            }
            return Ok(());
        }
        let bytes = self.encode(record.hard, record.entries.iter())?;
        self.release_start();
        self.unwritten.push_back(Unwritten { number, term, is_awaited: need == Need::Sync, bytes });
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
            self.written += record.bytes.len() as u64;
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
        let awaited = self.unsynced.iter().rev().find_map(|(_, _, position)| *position);
        !self.unwritten.is_empty()
            || awaited.is_some_and(|position| !self.is_durable(ResumePosition(Some(position))))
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
            && self.is_durable(ResumePosition(*position))
        {
            last = Some((*number, *term));
            self.unsynced.pop_front();
        }
        Ok(last)
    }

    /// Prepares the log for an upcoming snapshot: appends one record with the hard state and the entries that
    /// the snapshot will not contain. Returns that record's position, or `None` if the log has no space yet.
    pub(crate) fn carry<'e>(
        &mut self,
        hard: HardStateRecord,
        entries: impl Iterator<Item = &'e Entry>,
    ) -> Result<Option<ResumePosition>, GroupError> {
        if !self.unwritten.is_empty() {
            return Ok(None);
        }
        let bytes = self.encode(hard, entries)?;
        let Some(log) = &self.log else { return Ok(Some(ResumePosition(None))) };
        let Ok(room) = reserve(log, bytes.len()) else { return Ok(None) };
        let position = log.append(room, STREAM, &bytes, Durability::Commit)?;
        self.syncs.push_back(log.synced(position));
        self.written = 0;
        Ok(Some(ResumePosition(Some(position))))
    }

    pub(crate) fn is_durable(&self, ResumePosition(position): ResumePosition) -> bool {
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

    /// Publishes a local snapshot and purges the log before the [carried](Self::carry) record.
    ///
    /// # Errors
    /// `Disc`.
    pub(crate) fn publish(
        &mut self,
        snapshot: &UnpublishedSnapshot,
        carried: ResumePosition,
    ) -> Result<(), GroupError> {
        let from = carried.0.map_or(1, |position| position.sequence);
        snapshot.publish(&mut self.directory, from)?;
        self.purge(from)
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
        self.unsynced.clear();
        self.written = 0;
        self.purge(from)
    }

    fn purge(&self, below: u64) -> Result<(), GroupError> {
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
