//! The log's in-memory state, protected by one lock: sequence numbers, space accounting, streams and the
//! pending batch. Nothing here does I/O or waits.
//!
//! Invariant: all reservations fit into the prepared segments, regardless of append order. An entry that does
//! not fit into the rest of a segment is split, so at most [`MARGIN`] bytes per segment are wasted.
//!
//! Segments differ in size, so that a log that is rarely written takes little space. Spares are used smallest
//! first, and the largest is reserved for entries that free space. Other entries never reach that spare, so
//! it is still available after a crash.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::Purpose;
use super::batch::{Batch, Opening, Spare};
use super::config::LogConfig;
use super::frame::{self, FrameHeader, FrameKind, StreamId, frame_len};
use super::segment;
use super::worker_run::WorkerWatch;
use crate::identity::NodeId;

/// Bytes per segment that cannot be reserved. They leave space for the extra frame header of an entry that is
/// split across segments, and for a leftover at the end that is too short for a frame.
const MARGIN: u64 = 64;
/// A part of a split entry is written to a segment only if at least this many bytes remain.
const MIN_PART_BYTES: u64 = frame::HEADER as u64 + 4;

/// The last sequence number of each stream that has entries in a segment.
pub(crate) type Streams = BTreeMap<StreamId, u64>;

/// A segment that is full or already existed at startup.
#[derive(Clone, Debug)]
pub(crate) struct Sealed {
    pub(crate) first: u64,
    pub(crate) len: u64,
    pub(crate) streams: Streams,
}

/// The segment that is being filled.
#[derive(Debug)]
struct Active {
    first: u64,
    len: u64,
    used: u64,
    salt: u32,
    streams: Streams,
}

/// All mutable state of the log, protected by its lock.
#[derive(Debug)]
pub(crate) struct LogState {
    node: NodeId,
    /// The maximum size of a new segment.
    segment_bytes: u64,
    /// The size of the next spare to create. No spare is larger.
    pub(crate) spare_bytes: u64,
    /// The next sequence number.
    pub(crate) next: u64,
    /// All entries below this sequence number are durable before any part of the current batch is written.
    pub(crate) floor: u64,
    active: Option<Active>,
    pub(crate) sealed: VecDeque<Sealed>,
    /// Names of segments that are no longer needed, oldest first.
    pub(crate) retired: VecDeque<String>,
    /// Ordered by size, smallest first.
    pub(crate) spares: VecDeque<Spare>,
    floors: BTreeMap<StreamId, u64>,
    /// The sequence number at which replay started when the log was opened.
    opened_from: u64,
    /// The first sequence number of the newest segment on disk.
    placed: u64,
    /// Bytes of frames held by outstanding reservations.
    pub(crate) reserved: u64,
    /// Bytes taken by the committer that are not written yet.
    pub(crate) in_flight: u64,
    pub(crate) batch: Batch,
    /// Entries below this sequence number must be synced with the next batch.
    pub(crate) sync_wanted: u64,
    /// A caller is waiting for entries below this sequence number, so the next batch must not be delayed.
    pub(crate) awaited: u64,
    /// The shortest sync interval requested since the last sync.
    pub(crate) interval_ms: Option<u32>,
    /// The deadline of the next interval sync. The committer sets it from `interval_ms`.
    pub(crate) due_us: Option<u64>,
    /// The free space, in bytes, that rejected reservations need. The preparer adds segments until it is
    /// available.
    pub(crate) demand: u64,
    /// Whether even an entry that may use the whole reserve was rejected.
    pub(crate) is_demand_urgent: bool,
    /// The error from allocating a segment. Cleared when allocation succeeds.
    pub(crate) no_space: Option<String>,
    /// The error that keeps the committer from writing its batch. Cleared when the write succeeds.
    pub(crate) halted: Option<String>,
    pub(crate) failure: Option<Arc<str>>,
    pub(crate) closing: bool,
    /// Supervision state of the committer.
    pub(crate) committer: WorkerWatch,
    /// Supervision state of the preparer.
    pub(crate) preparer: WorkerWatch,
    /// Whether the close mark has been appended.
    pub(crate) marked: bool,
    pub(crate) committer_state: CommitterState,
}

/// The committer's activity, which lets writers avoid unnecessary wakeups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitterState {
    /// The committer is working and will check the batch without being woken.
    Busy,
    /// The committer will check the batch within a few milliseconds. Wake it only for urgent work.
    BriefWait,
    /// The committer is waiting for a wakeup or for a distant sync deadline.
    Asleep,
}

/// Returns the number of log bytes that an entry occupies.
pub(crate) fn cost(payload: u64) -> u64 {
    (payload + frame::HEADER as u64).next_multiple_of(frame::ALIGN as u64)
}

/// The guaranteed capacity of an empty segment of `len` bytes.
pub(crate) fn capacity(len: u64) -> u64 {
    len.saturating_sub(segment::HEADER as u64 + MARGIN)
}

/// The space that is held back from entries with this `purpose`, if the reserved segment has `len` bytes.
fn reserved_against(purpose: Purpose, len: u64) -> u64 {
    match purpose {
        Purpose::Write => capacity(len),
        Purpose::Delete => capacity(len) / 16,
        Purpose::Clear => 0,
    }
}

impl LogState {
    pub(crate) fn new(node: NodeId, config: &LogConfig, next: u64) -> Self {
        Self {
            node,
            segment_bytes: config.segment_bytes,
            spare_bytes: config.initial_segment_bytes(),
            next,
            floor: next,
            active: None,
            sealed: VecDeque::new(),
            retired: VecDeque::new(),
            spares: VecDeque::new(),
            floors: BTreeMap::new(),
            opened_from: next,
            placed: 0,
            reserved: 0,
            in_flight: 0,
            batch: Batch::default(),
            sync_wanted: 0,
            awaited: 0,
            interval_ms: None,
            due_us: None,
            demand: 0,
            is_demand_urgent: false,
            no_space: None,
            halted: None,
            failure: None,
            committer: WorkerWatch::default(),
            preparer: WorkerWatch::default(),
            closing: false,
            marked: false,
            committer_state: CommitterState::Busy,
        }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// Raises the size of new spares to `bytes`, up to the maximum.
    fn grow_spares(&mut self, bytes: u64) {
        self.spare_bytes = self.spare_bytes.max(bytes).min(self.segment_bytes);
    }

    /// Adds a prepared spare. A spare from an earlier run restores the size that the log had grown to.
    pub(crate) fn add_spare(&mut self, spare: Spare) {
        self.grow_spares(spare.len);
        let place = self.spares.partition_point(|known| known.len <= spare.len);
        self.spares.insert(place, spare);
    }

    /// Records that entries with this `purpose` need `bytes` bytes of free space. New spares grow to match,
    /// so that a large entry does not wait for many small files.
    pub(crate) fn request_space(&mut self, purpose: Purpose, bytes: u64) {
        self.grow_spares(bytes.next_power_of_two());
        self.is_demand_urgent |= purpose == Purpose::Clear;
        self.demand = self.demand.max(bytes + reserved_against(purpose, self.spare_bytes));
    }

    /// Whether anything was written since the log was opened.
    pub(crate) fn is_open(&self) -> bool {
        self.active.is_some()
    }

    fn left(&self) -> u64 {
        self.active.as_ref().map_or(0, |active| active.len.saturating_sub(active.used))
    }

    /// Bytes of frames that are guaranteed to fit, including reserved ones.
    pub(crate) fn room(&self) -> u64 {
        self.left().saturating_sub(MARGIN) + self.spares.iter().map(|spare| capacity(spare.len)).sum::<u64>()
    }

    /// Like `room`, but excludes the space that is held back from entries with this `purpose` so that
    /// deletions still fit on a full disk.
    pub(crate) fn free_bytes_for(&self, purpose: Purpose) -> u64 {
        // Without a spare, the reserved segment is already in use.
        let active = self.active.as_ref().map_or(0, |active| active.len);
        let len = self.spares.back().map_or(active, |spare| spare.len);
        self.room().saturating_sub(reserved_against(purpose, len))
    }

    /// Bytes waiting to be written, including reservations.
    pub(crate) fn buffered(&self) -> u64 {
        self.reserved + self.batch.bytes + self.in_flight
    }

    /// Appends an entry whose space has been reserved. Returns its first and last sequence numbers.
    pub(crate) fn append(&mut self, stream: StreamId, payload: &[u8], checksum: u32) -> (u64, u64) {
        let first = self.next;
        let whole = frame_len(payload.len()) as u64;
        self.batch.entries += 1;
        if whole <= self.left() {
            self.push(FrameKind::Whole, stream, payload, checksum);
        } else {
            self.append_parts(stream, payload);
        }
        (first, self.next - 1)
    }

    fn append_parts(&mut self, stream: StreamId, payload: &[u8]) {
        let mut rest = payload;
        let mut begun = false;
        loop {
            if self.left() < MIN_PART_BYTES {
                self.roll();
            }
            let space = usize::try_from(self.left()).unwrap_or(usize::MAX) - frame::HEADER;
            // Rounded down, so that the padding fits as well.
            let (part, after) = rest.split_at(rest.len().min(space & !(frame::ALIGN - 1)));
            let kind = match (begun, after.is_empty()) {
                (false, true) => FrameKind::Whole,
                (false, false) => FrameKind::First,
                (true, false) => FrameKind::Middle,
                (true, true) => FrameKind::Last,
            };
            self.push(kind, stream, part, crc32c::crc32c(part));
            if after.is_empty() {
                return;
            }
            (rest, begun) = (after, true);
        }
    }

    /// Appends a control frame (truncate, purge or close) whose space has been reserved. Such a frame refers
    /// only to earlier entries, so it does not keep its segment from being freed.
    pub(crate) fn mark(&mut self, kind: FrameKind, stream: StreamId, argument: u64) -> u64 {
        let payload = argument.to_le_bytes();
        if (frame_len(payload.len()) as u64) > self.left() {
            self.roll();
        }
        self.push(kind, stream, &payload, crc32c::crc32c(&payload));
        self.next - 1
    }

    fn push(&mut self, kind: FrameKind, stream: StreamId, payload: &[u8], payload_checksum: u32) {
        let sequence = self.next;
        let active = self.active.as_mut().expect("the caller has ensured that a segment is open");
        let header = FrameHeader {
            payload_checksum,
            sequence,
            length: u32::try_from(payload.len()).expect("a part is shorter than a segment"),
            unsynced: u32::try_from(sequence - self.floor).unwrap_or(u32::MAX),
            kind,
            stream,
        };
        let tail = self.batch.tail(active.used);
        let before = tail.len();
        tail.extend_from_slice(&header.encode(active.salt));
        tail.extend_from_slice(payload);
        tail.resize(before + frame_len(payload.len()), 0);
        let len = (tail.len() - before) as u64;
        active.used += len;
        self.batch.bytes += len;
        if kind.pins() {
            active.streams.insert(stream, sequence);
        }
        self.next += 1;
    }

    /// Switches to a new segment.
    fn roll(&mut self) {
        let spare = self.spares.pop_front().expect("the reservation guarantees a spare segment");
        if let Some(full) = self.active.take() {
            self.sealed.push_back(Sealed { first: full.first, len: full.len, streams: full.streams });
            self.grow_spares(2 * self.spare_bytes);
        }
        let len = spare.len;
        let (opening, salt) = Opening::new(spare, self.next, self.node);
        self.batch.open(opening);
        let used = segment::HEADER as u64;
        self.active = Some(Active { first: self.next, len, used, salt, streams: Streams::new() });
    }

    /// Records that a stream no longer needs entries below `below`.
    pub(crate) fn release(&mut self, stream: StreamId, below: u64) {
        let floor = self.floors.entry(stream).or_insert(0);
        *floor = (*floor).max(below);
        self.retire();
    }

    /// Records that the segment starting at `first` now exists on disk.
    pub(crate) fn placed(&mut self, first: u64) {
        self.placed = first;
        self.retire();
    }

    /// Queues the segments that no stream needs for removal or reuse. Two kinds of segment are always kept:
    ///
    /// - The newest segment on disk, because it records where the log ends. A newer segment that exists only in
    ///   memory cannot do that.
    /// - A segment that extends past the next startup's replay position, even if it has only control frames
    ///   there. Recovery could not verify that the missing frames held no data.
    fn retire(&mut self) {
        let read_from = self.next_replay_start();
        while let Some(oldest) = self.sealed.front()
            && oldest.first < self.placed
            && self.first_after_oldest().is_some_and(|next| next <= read_from)
            && oldest
                .streams
                .iter()
                .all(|(stream, last)| self.floors.get(stream).is_some_and(|floor| floor > last))
        {
            self.retired.push_back(segment::segment_name(oldest.first));
            self.sealed.pop_front();
        }
    }

    /// Returns the sequence number from which the next startup replays the log. This is the purge position of
    /// the local stream or, if it has none, the highest purge position of any stream. Before any purge, it is
    /// the position at which the last replay started.
    fn next_replay_start(&self) -> u64 {
        let floor = self.floors.get(&StreamId::LOCAL).or_else(|| self.floors.values().max());
        floor.map_or(self.opened_from, |floor| self.opened_from.max(*floor))
    }

    /// Returns the first sequence number of the segment after the oldest sealed one.
    fn first_after_oldest(&self) -> Option<u64> {
        let sealed = self.sealed.get(1).map(|sealed| sealed.first);
        sealed.or_else(|| self.active.as_ref().map(|active| active.first))
    }

    /// First sequence numbers of all segments, oldest first.
    pub(crate) fn segments(&self) -> Vec<u64> {
        let active = self.active.as_ref().map(|active| active.first);
        self.sealed.iter().map(|sealed| sealed.first).chain(active).collect()
    }

    /// Bytes of all segments in use.
    pub(crate) fn size(&self) -> u64 {
        let active = self.active.as_ref().map(|active| active.len);
        self.sealed.iter().map(|sealed| sealed.len).chain(active).sum()
    }
}
