//! A member's records in its log on disc, and the snapshots that take their place.
//!
//! What must stay true:
//! - A member goes by a record when it and all before it are durable; one sync serves all that have come meanwhile.
//! - Once a snapshot of this copy counts, the log behind it begins with a record of all that the snapshot lacks.
//! - A snapshot of another member takes the place of the whole log, also of what stands behind it: see [`SnapshotMeta::age`].
//!
//! A group in RAM has no log on disc. A member that starts anew has nothing, and is another member.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use mnemon_disc::log::{Content, Opened};
use mnemon_disc::time::MonotonicClock;
use mnemon_disc::{DataDirectory, DiscError, Durability, Log, LogConfig, Position, StreamId, Synced};
use raft::eraftpb::Entry;
use serde::{Deserialize, Serialize};

use crate::directory::{SnapshotMeta, Unpublished};
use crate::entry::{decode, encode};
use crate::error::GroupError;
use crate::member::Record;
use crate::wire::{HardStateRecord, LogEntry};

/// The group's entries in the log of its directory.
const STREAM: StreamId = match StreamId::new(2) {
    Some(stream) => stream,
    None => StreamId::LOCAL,
};

/// A record as it stands in the log.
#[derive(Serialize, Deserialize)]
struct LogRecord<'a> {
    /// That of the snapshot that it follows on.
    age: u64,
    hard: HardStateRecord,
    #[serde(borrow)]
    entries: Vec<LogEntry<'a>>,
}

/// What a member finds behind its snapshot when it starts.
pub(crate) struct Found {
    pub(crate) hard: HardStateRecord,
    pub(crate) entries: Vec<Entry>,
}

struct Unwritten {
    number: u64,
    term: u64,
    is_awaited: bool,
    bytes: Vec<u8>,
}

/// The records of one member.
pub(crate) struct Journal {
    pub(crate) directory: DataDirectory,
    /// `None`: the group is in RAM.
    log: Option<Log>,
    age: u64,
    /// Where this start was noted; nothing that names it may be said before that is durable.
    start: Option<Position>,
    /// For which there was no room yet.
    unwritten: VecDeque<Unwritten>,
    /// Number and term of records that are not known to be durable; without a position, when nothing waits for them.
    unsynced: VecDeque<(u64, u64, Option<Position>)>,
    syncs: VecDeque<Synced>,
    /// Bytes that were written since the last snapshot was begun.
    written: u64,
}

/// Where the log goes on behind a snapshot.
#[derive(Clone, Copy)]
pub(crate) struct Behind(Option<Position>);

impl Journal {
    /// That of a member whose group is in RAM.
    pub(crate) fn in_ram(directory: DataDirectory) -> Self {
        Self {
            directory,
            log: None,
            age: 0,
            start: None,
            unwritten: VecDeque::new(),
            unsynced: VecDeque::new(),
            syncs: VecDeque::new(),
            written: 0,
        }
    }

    pub(crate) fn is_in_ram(&self) -> bool {
        self.log.is_none()
    }

    /// Opens the log behind a snapshot, and notes that the member has started. The log's threads are to be started by the caller.
    ///
    /// # Errors
    /// `Disc`, `Store` for records that cannot be read.
    pub(crate) fn open(
        directory: DataDirectory,
        snapshot: &SnapshotMeta,
        config: LogConfig,
        monotonic_clock: Box<dyn MonotonicClock>,
    ) -> Result<(Self, Opened, Found), GroupError> {
        let mut found = Found { hard: snapshot.hard, entries: Vec::new() };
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
        found.entries.retain(|entry| entry.index > snapshot.index);
        let bytes = encode(&LogRecord { age: snapshot.age, hard: found.hard, entries: Vec::new() })?;
        let start = Unwritten { number: 0, term: found.hard.term, is_awaited: true, bytes };
        let journal = Self {
            directory,
            syncs: VecDeque::new(),
            log: Some(opened.log.clone()),
            age: snapshot.age,
            start: None,
            unwritten: VecDeque::from([start]),
            unsynced: VecDeque::new(),
            written: 0,
        };
        Ok((journal, opened, found))
    }

    /// A number that grows from start to start, once it is certain that it is not given again.
    pub(crate) fn start(&self) -> Option<u64> {
        match &self.log {
            Some(log) => self.start.filter(|start| log.is_durable(*start)).map(|start| start.sequence),
            None => Some(1),
        }
    }

    /// Bytes of log since the last snapshot.
    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// Takes a record; [`Self::kept`] tells when it is durable. Where there is no room it waits for that, and the member with it.
    ///
    /// # Errors
    /// `Disc` when the log takes nothing any more.
    pub(crate) fn append(&mut self, record: &Record) -> Result<(), GroupError> {
        if self.is_in_ram() {
            self.unsynced.push_back((record.number, record.hard.term, None));
            return Ok(());
        }
        let bytes = self.encode(record.hard, record.entries.iter())?;
        let Record { number, is_awaited, hard: HardStateRecord { term, .. }, .. } = *record;
        self.unwritten.push_back(Unwritten { number, term, is_awaited, bytes });
        self.write()
    }

    fn encode<'e>(
        &self,
        hard: HardStateRecord,
        entries: impl Iterator<Item = &'e Entry>,
    ) -> Result<Vec<u8>, GroupError> {
        Ok(encode(&LogRecord { age: self.age, hard, entries: entries.map(LogEntry::of).collect() })?)
    }

    /// Writes what there is room for.
    pub(crate) fn write(&mut self) -> Result<(), GroupError> {
        let Some(log) = &self.log else { return Ok(()) };
        while let Some(record) = self.unwritten.front() {
            let room = match log.try_reserve(record.bytes.len()) {
                Ok(room) => room,
                Err(DiscError::Busy { .. } | DiscError::Full { .. }) => return Ok(()),
                Err(cause) => return Err(cause.into()),
            };
            let durability = if record.is_awaited { Durability::Commit } else { Durability::None };
            let position = log.append(room, STREAM, &record.bytes, durability)?;
            self.start.get_or_insert(position);
            self.written += record.bytes.len() as u64;
            self.unsynced.push_back((record.number, record.term, record.is_awaited.then_some(position)));
            if record.is_awaited {
                // The newest of those that were not asked for yet stands for all.
                self.syncs.push_back(log.synced(position));
            }
            self.unwritten.pop_front();
        }
        Ok(())
    }

    /// Whether a record is on its way to the disc that something waits for.
    pub(crate) fn is_syncing(&self) -> bool {
        let awaited = self.unsynced.iter().rev().find_map(|(_, _, position)| *position);
        !self.unwritten.is_empty() || awaited.is_some_and(|position| !self.is_durable(Behind(Some(position))))
    }

    /// Why records have no room, if that is so.
    pub(crate) fn lacks_room(&self) -> Option<String> {
        let status = self.log.as_ref()?.status();
        status.no_space.filter(|_| !self.unwritten.is_empty())
    }

    /// The last record that is durable with all before it, if there are new ones; with its term. `waker` is woken when there
    /// may be more.
    ///
    /// # Errors
    /// `Disc` when the log has failed.
    pub(crate) fn persisted(&mut self, waker: &Waker) -> Result<Option<(u64, u64)>, GroupError> {
        self.write()?;
        self.syncs.retain(|synced| !synced.is_durable());
        // What has come together is synced together.
        if let Some(newest) = self.syncs.back_mut()
            && let Poll::Ready(Err(cause)) = Pin::new(newest).poll(&mut Context::from_waker(waker))
        {
            return Err(cause.into());
        }
        let mut last = None;
        while let Some((number, term, position)) = self.unsynced.front()
            && self.is_durable(Behind(*position))
        {
            last = Some((*number, *term));
            self.unsynced.pop_front();
        }
        Ok(last)
    }

    /// Begins the log behind a snapshot that is still to be written: with all that it lacks. `None`: not now.
    pub(crate) fn carry<'e>(
        &mut self,
        hard: HardStateRecord,
        entries: impl Iterator<Item = &'e Entry>,
    ) -> Result<Option<Behind>, GroupError> {
        if !self.unwritten.is_empty() {
            return Ok(None);
        }
        let bytes = self.encode(hard, entries)?;
        let Some(log) = &self.log else { return Ok(Some(Behind(None))) };
        let Ok(room) = log.try_reserve(bytes.len()) else { return Ok(None) };
        let position = log.append(room, STREAM, &bytes, Durability::Commit)?;
        self.syncs.push_back(log.synced(position));
        self.written = 0;
        Ok(Some(Behind(Some(position))))
    }

    pub(crate) fn is_durable(&self, Behind(position): Behind) -> bool {
        match (&self.log, position) {
            (Some(log), Some(position)) => log.is_durable(position),
            // Nothing waits for it.
            _ => true,
        }
    }

    /// Removes the snapshot of a group in RAM, which only a member needs that joins.
    ///
    /// # Errors
    /// `Disc`.
    pub(crate) fn remove_snapshot(&mut self, left: &SnapshotMeta) -> Result<(), GroupError> {
        Ok(self.directory.publish(1, Vec::new(), left.to_bytes()?)?)
    }

    /// Lets a snapshot of this copy count, with the log from where it was [carried](Self::carry) on.
    ///
    /// # Errors
    /// `Disc`.
    pub(crate) fn publish(&mut self, snapshot: &Unpublished, carried: Behind) -> Result<(), GroupError> {
        let from = carried.0.map_or(1, |position| position.sequence);
        snapshot.publish(&mut self.directory, from)?;
        self.purge(from)
    }

    /// Lets another member's snapshot count, and nothing else.
    ///
    /// # Errors
    /// `Disc`.
    pub(crate) fn begin_again(&mut self, snapshot: &mut Unpublished) -> Result<(), GroupError> {
        self.age = self.age.max(snapshot.snapshot.age) + 1;
        snapshot.snapshot.age = self.age;
        // Records behind this one may have been written, and are void by their age.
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
            // Without room for the note it goes at the next snapshot.
            _ => Ok(()),
        }
    }
}
