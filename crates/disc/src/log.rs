//! The write-ahead log. Each node has one log. Any thread may append to it, and a single committer writes and
//! syncs it. A caller that needs only the write does it itself.
//!
//! Invariants:
//! - Entries become durable in sequence number order: if an entry is durable, so are all earlier ones.
//! - An entry acknowledged as durable is recovered, and a rejected entry is not. After a failed write or
//!   sync, the log accepts no more entries and waiters get an "outcome unknown" error. If the only cause was
//!   a full disk, the write or sync is retried when space is available.
//! - Recovery discards only incomplete writes. Any other invalid data is an error that names the file and
//!   offset.
//!
//! A commit has three steps. Call [`Log::reserve`] before taking any lock: it may wait for the disk, and
//! fails if there is no space. Call [`Log::append`] under the row locks: it copies in memory and does no I/O.
//! Then release the locks and wait on [`Log::synced`] or [`Log::written`].
//!
//! Entries belong to streams, so that several logical logs (one per Raft group, for example) can share syncs.
//! A stream can truncate its suffix and purge its prefix. The log does not interpret entries.

mod batch;
mod committer;
mod config;
mod entry_reader;
mod frame;
mod mark;
mod opening;
mod preparer;
mod reader;
mod record;
mod scan;
mod segment;
mod shared;
mod state;
mod statistics;
mod synced;
mod tail;
mod unsynced;
mod worker_run;
mod workers;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

pub use committer::Committer;
pub use config::LogConfig;
pub use entry_reader::{EntryReader, Location};
pub use frame::StreamId;
pub(crate) use mark::{LOG_MARK, lost_segment};
pub use opening::{Found, LogEnvironment, Opened, Torn, open};
pub(crate) use opening::{read_prefix as read_log_prefix, segments as log_segments, survey_segment};
pub use preparer::Preparer;
pub use reader::Reader;
pub use record::{Content, Record};
pub(crate) use segment::{parse_number, parse_segment_name, parse_spare_name, segment_name};
pub use statistics::{Counters, LATENCY_BUCKETS, LogStatistics};
pub use synced::Synced;
pub use worker_run::{WorkerExit, WorkerRun};
pub use workers::Workers;

use crate::error::DiscError;
use committer::WRITE_AT_BYTES;
use frame::FrameKind;
use shared::Shared;
use state::{CommitterState, LogState, capacity, cost};
use synced::Survives;

/// The size from which an entry is likely to need more segments than are preallocated.
const LARGE_ENTRY: usize = 1 << 20;

/// When an entry is synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Durability {
    /// The entry is synced as soon as a caller waits for it, and otherwise within a few milliseconds. The
    /// sync covers all entries appended by then.
    #[default]
    Commit,
    /// The entry is synced within this many milliseconds, and written to the operating system within a few
    /// milliseconds.
    Interval(u32),
    /// The entry requests no sync, so it becomes durable with the next sync that happens anyway. It is
    /// written to the operating system within a few milliseconds.
    None,
}

impl Durability {
    /// Returns the stricter of two levels, for an entry that affects tables with both.
    #[must_use]
    pub fn strictest(self, other: Self) -> Self {
        match (self, other) {
            (Self::Commit, _) | (_, Self::Commit) => Self::Commit,
            (Self::Interval(one), Self::Interval(two)) => Self::Interval(one.min(two)),
            (interval @ Self::Interval(_), Self::None) | (Self::None, interval) => interval,
        }
    }
}

/// The purpose of an entry. One segment is reserved for entries that free space, so that data can still be
/// deleted when the disk is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Purpose {
    /// The entry may add data.
    #[default]
    Write,
    /// The entry deletes data. It may use up to 15/16 of the segment that is reserved for freeing space.
    Delete,
    /// The entry is small, deletes whole tables of data, and may use the entire reserved segment.
    Clear,
}

/// The position of an entry in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The entry's sequence number, as used by [`Log::truncate`], [`Log::purge`] and [`Log::read`]. Sequence
    /// numbers increase but are not always consecutive.
    pub sequence: u64,
    /// The sequence number of the entry's last part.
    last: u64,
}

impl Position {
    /// The sequence number right after the entry.
    #[must_use]
    pub fn next(self) -> u64 {
        self.last + 1
    }
}

/// Log space reserved for one entry. Dropping an unused reservation releases the space.
#[derive(Debug)]
#[must_use = "dropping a reservation releases its space"]
pub struct Reservation<'l> {
    shared: &'l Shared,
    bytes: u64,
    /// The number of reserved bytes to release on drop.
    cost: u64,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        if self.cost > 0 {
            self.shared.state.lock().reserved -= self.cost;
            self.shared.room.notify_all();
        }
    }
}

/// A handle to the log. Clones refer to the same log.
#[derive(Clone, Debug)]
pub struct Log {
    shared: Arc<Shared>,
}

impl Log {
    /// Reserves space for an entry of at most `bytes` bytes. Waits up to `timeout` if the write backlog is
    /// too large or segments are being prepared, so it must be called without holding locks.
    ///
    /// # Errors
    /// `Full` if the disk is full, `Busy` on timeout, `Stalled`, `TooLarge`, `Poisoned`, `Closed`. Nothing is changed.
    pub fn reserve(&self, bytes: usize, timeout: Duration) -> Result<Reservation<'_>, DiscError> {
        self.reserve_for(Purpose::Write, bytes, timeout)
    }

    /// Like [`Log::reserve`], for an entry with the given purpose.
    ///
    /// # Errors
    /// Same as [`Log::reserve`].
    pub fn reserve_for(
        &self,
        purpose: Purpose,
        bytes: usize,
        timeout: Duration,
    ) -> Result<Reservation<'_>, DiscError> {
        let mut state = self.shared.state.lock();
        let mut deadline_us = None;
        loop {
            match self.try_reserve_locked(&mut state, purpose, bytes) {
                Err(DiscError::Busy { buffered }) => {
                    let now_us = self.shared.monotonic_clock.now_us();
                    let wait_us = u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX);
                    let left_us = deadline_us
                        .get_or_insert_with(|| now_us.saturating_add(wait_us))
                        .saturating_sub(now_us);
                    if left_us == 0 {
                        return Err(DiscError::Busy { buffered });
                    }
                    // On a full disk, the preparer retries on its own schedule.
                    if state.no_space.is_none() {
                        self.shared.prepare.notify_all();
                    }
                    self.shared.room.wait_for(&mut state, Duration::from_micros(left_us));
                }
                done => return done,
            }
        }
    }

    /// Reserves space for an entry if it is available immediately. Never waits, so it may be called under
    /// locks.
    ///
    /// # Errors
    /// Same as [`Log::reserve`].
    pub fn try_reserve(&self, bytes: usize) -> Result<Reservation<'_>, DiscError> {
        let reserved = self.try_reserve_locked(&mut self.shared.state.lock(), Purpose::Write, bytes);
        if matches!(reserved, Err(DiscError::Busy { .. })) {
            self.shared.prepare.notify_all();
        }
        reserved
    }

    /// Whether an entry of `bytes` bytes would have to wait for space. If so, the log starts preparing that
    /// space. Usually costs one atomic load, and never waits.
    #[must_use]
    pub fn is_crowded(&self, bytes: usize) -> bool {
        if bytes < LARGE_ENTRY && !self.shared.crowded.load(Relaxed) {
            return false;
        }
        self.shared.crowded.store(false, Relaxed);
        // `try_reserve` sets the `crowded` flag again if it finds no space.
        matches!(self.try_reserve(bytes), Err(DiscError::Busy { .. }))
    }

    fn try_reserve_locked(
        &self,
        state: &mut LogState,
        purpose: Purpose,
        bytes: usize,
    ) -> Result<Reservation<'_>, DiscError> {
        check_writable(state)?;
        let (bytes, limit) = (bytes as u64, self.shared.config.max_entry_bytes);
        if bytes > limit {
            return Err(DiscError::TooLarge { bytes, limit });
        }
        if let Some(cause) = &state.halted {
            return Err(DiscError::Full { bytes, cause: cause.clone() });
        }
        if self.shared.stall.is_stalled() {
            return Err(DiscError::Stalled);
        }
        let cost = cost(bytes);
        let buffered = state.buffered();
        let most = self.shared.config.max_buffered_bytes;
        // Count a large entry as at most half the buffer limit. Otherwise a steady stream of small entries
        // could block it indefinitely.
        let is_much = buffered > 0 && buffered + cost.min(most / 2) > most;
        if buffered + cost > most || state.free_bytes_for(purpose) < state.reserved + cost {
            self.shared.crowded.store(true, Relaxed);
        }
        if state.free_bytes_for(purpose) < state.reserved + cost {
            state.request_space(purpose, state.reserved + cost);
            return Err(match &state.no_space {
                Some(cause) => DiscError::Full { bytes, cause: cause.clone() },
                None => DiscError::Busy { buffered },
            });
        }
        if is_much {
            return Err(DiscError::Busy { buffered });
        }
        state.reserved += cost;
        Ok(Reservation { shared: &self.shared, bytes, cost })
    }

    /// Appends an entry by copying it in memory under one short lock, without I/O. The log is ordered by
    /// append order. The unused part of the reservation is released. O(bytes).
    ///
    /// # Errors
    /// `Poisoned`, `Closed`, or `TooLarge` if `payload` exceeds the reservation. The entry was not appended,
    /// so the caller must not apply it.
    pub fn append(
        &self,
        mut reservation: Reservation<'_>,
        stream: StreamId,
        payload: &[u8],
        durability: Durability,
    ) -> Result<Position, DiscError> {
        let bytes = payload.len() as u64;
        if bytes > reservation.bytes || !std::ptr::eq(reservation.shared, &*self.shared) {
            return Err(DiscError::TooLarge { bytes, limit: reservation.bytes });
        }
        // Compute the expensive checksum before locking. If the payload is split, each part is checksummed
        // again.
        let checksum = crc32c::crc32c(payload);
        let mut state = self.shared.state.lock();
        check_writable(&state)?;
        state.reserved -= std::mem::take(&mut reservation.cost);
        let spares = state.spares.len();
        let (sequence, last) = state.append(stream, payload, checksum);
        let used_spare = state.spares.len() < spares;
        let wake = schedule_sync(&mut state, last, durability);
        drop(state);
        if wake {
            self.shared.work.notify_one();
        }
        if used_spare {
            self.shared.prepare.notify_one();
        }
        Ok(Position { sequence, last })
    }

    /// Returns a future (which also supports blocking) that completes when the entry is durable. Polling it
    /// triggers an immediate sync, regardless of the durability requested at append time.
    pub fn synced(&self, position: Position) -> Synced {
        Synced::new(self.shared.clone(), position.last, Survives::PowerLoss)
    }

    /// Like [`Log::synced`], but completes when the entry is written to the operating system, and so survives the end
    /// of this process. It yields once, and then writes all pending entries with one call, even during a sync.
    pub fn written(&self, position: Position) -> Synced {
        Synced::new(self.shared.clone(), position.last, Survives::ProcessExit)
    }

    /// The first sequence number that is not written to the operating system.
    #[must_use]
    pub fn written_until(&self) -> u64 {
        self.shared.written.until()
    }

    /// Like [`Log::synced`], for all entries below `sequence`.
    pub fn synced_before(&self, sequence: u64) -> Synced {
        let last = sequence.saturating_sub(1);
        self.synced(Position { sequence: last, last })
    }

    /// Whether an entry is durable. Costs one atomic load.
    #[must_use]
    pub fn is_durable(&self, position: Position) -> bool {
        position.last < self.durable()
    }

    /// The first sequence number that is not durable.
    #[must_use]
    pub fn durable(&self) -> u64 {
        self.shared.durable.until()
    }

    /// Returns the sequence number of the next entry. If all rows are locked during the call, replay from
    /// this number contains exactly the changes that the rows do not have yet.
    #[must_use]
    pub fn next(&self) -> u64 {
        self.shared.state.lock().next
    }

    /// Blocks until all entries appended so far are durable.
    ///
    /// # Errors
    /// `OutcomeUnknown`, `Timeout`.
    pub fn sync(&self, timeout: Duration) -> Result<(), DiscError> {
        let next = self.next();
        if next == self.durable() {
            return Ok(());
        }
        let last = next - 1;
        self.synced(Position { sequence: last, last }).wait(timeout)
    }

    /// Invalidates the existing entries of a stream from sequence number `from` onward. Readers receive a
    /// truncate record, and the owner of the stream must discard those entries.
    ///
    /// # Errors
    /// `Full`, `Busy`, `Poisoned`, `Closed`.
    pub fn truncate(
        &self,
        stream: StreamId,
        from: u64,
        durability: Durability,
    ) -> Result<Position, DiscError> {
        self.mark(FrameKind::Truncate, stream, from, durability)
    }

    /// Records that the entries of a stream below sequence number `below` are no longer needed, and frees the
    /// segments that no stream needs. The data that replaces the entries must already be durable.
    ///
    /// # Errors
    /// `Full`, `Busy`, `Poisoned`, `Closed`. The segments are freed even if there is no space for the purge
    /// record.
    pub fn purge(&self, stream: StreamId, below: u64) -> Result<(), DiscError> {
        let marked = self.mark(FrameKind::Purge, stream, below, Durability::None);
        if !matches!(marked, Err(DiscError::Poisoned { .. } | DiscError::Closed)) {
            self.shared.state.lock().release(stream, below);
            self.shared.prepare.notify_one();
        }
        marked.map(drop)
    }

    fn mark(
        &self,
        kind: FrameKind,
        stream: StreamId,
        argument: u64,
        durability: Durability,
    ) -> Result<Position, DiscError> {
        let mut state = self.shared.state.lock();
        let mut reservation = self.try_reserve_locked(&mut state, Purpose::Clear, size_of::<u64>())?;
        state.reserved -= std::mem::take(&mut reservation.cost);
        let sequence = state.mark(kind, stream, argument);
        let wake = schedule_sync(&mut state, sequence, durability);
        drop(state);
        if wake {
            self.shared.work.notify_one();
        }
        Ok(Position { sequence, last: sequence })
    }

    /// Reads the durable entries of all streams, starting at sequence number `from`, concurrently with
    /// appends.
    #[must_use]
    pub fn read(&self, from: u64) -> Reader {
        Reader::new(self.shared.clone(), from)
    }

    /// Returns whether the disk has stalled. Call this every [`STALL_CHECK_INTERVAL`](crate::STALL_CHECK_INTERVAL).
    /// During a stall, the log refuses new entries, and waits [with a deadline](Synced::with_deadline) fail.
    pub fn check_stall(&self) -> bool {
        let state = self.shared.state.lock();
        let has_work = state.in_flight + state.batch.bytes > 0 || state.sync_wanted > self.durable();
        let is_stalled = self.shared.stall.check(has_work && state.failure.is_none());
        drop(state);
        if is_stalled {
            self.shared.written.wake_all();
            self.shared.durable.wake_all();
            self.shared.room.notify_all();
        }
        is_stalled
    }

    /// Completes when the disk has [stalled](Self::check_stall). Works with any executor.
    pub async fn stalled(&self) {
        if !matches!(Synced::never(self.shared.clone()).await, Err(DiscError::Timeout { .. })) {
            // A log that has failed or is closed makes no request wait.
            std::future::pending().await
        }
    }

    /// The live counters, which do not keep the log open.
    #[must_use]
    pub fn counters(&self) -> Arc<Counters> {
        self.shared.counters.clone()
    }

    /// Counters since the log was opened.
    #[must_use]
    pub fn statistics(&self) -> LogStatistics {
        self.shared.counters.read()
    }

    /// Returns the log's status: size on disk, write backlog and space availability.
    #[must_use]
    pub fn status(&self) -> LogStatus {
        let state = self.shared.state.lock();
        LogStatus {
            bytes: state.size(),
            first: state.segments().first().copied().unwrap_or(state.next),
            next: state.next,
            buffered_bytes: state.buffered(),
            waiters: self.shared.durable.waiters(),
            no_space: state.halted.clone().or_else(|| {
                let needs_spares =
                    state.free_bytes_for(Purpose::Write) < capacity(self.shared.config.segment_bytes) / 4;
                state.no_space.clone().filter(|_| needs_spares)
            }),
            failure: state.failure.clone(),
        }
    }

    /// Closes the log. Appended entries are synced, and then the committer and the preparer exit. See
    /// [`Workers::close`].
    pub fn close(&self) {
        self.shared.close();
    }
}

/// The status of a log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LogStatus {
    /// Size on disk of all segments in use.
    pub bytes: u64,
    /// The oldest sequence number still in the log.
    pub first: u64,
    /// The next sequence number.
    pub next: u64,
    /// Bytes that are reserved or waiting to be written.
    pub buffered_bytes: u64,
    /// The number of callers waiting for a sync.
    pub waiters: usize,
    /// The error from allocating another segment, set while less than a quarter of `segment_bytes` remains
    /// for writes.
    pub no_space: Option<String>,
    /// The failure that stopped the log from accepting entries.
    pub failure: Option<Arc<str>>,
}

fn check_writable(state: &LogState) -> Result<(), DiscError> {
    match &state.failure {
        Some(cause) => Err(DiscError::Poisoned { cause: cause.clone() }),
        None if state.closing => Err(DiscError::Closed),
        None => Ok(()),
    }
}

/// Records when an entry must be durable. Returns whether the committer must be woken.
fn schedule_sync(state: &mut LogState, last: u64, durability: Durability) -> bool {
    match durability {
        Durability::Commit => state.sync_wanted = state.sync_wanted.max(last + 1),
        Durability::Interval(ms) => {
            state.interval_ms = Some(state.interval_ms.map_or(ms, |known| known.min(ms)));
        }
        Durability::None => {}
    }
    match state.committer_state {
        CommitterState::Busy => false,
        CommitterState::Asleep => true,
        // Do not wake the committer for a sync: the first caller that waits for one does that. Until then, more
        // entries can join the batch.
        CommitterState::BriefWait => state.batch.bytes >= WRITE_AT_BYTES,
    }
}
