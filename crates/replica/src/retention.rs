//! Decides which log entries a replica keeps, and whether in memory or on disk.
//!
//! The log in memory is limited by the replica's [share](LogShare). A leader reads older entries back from its
//! journal, or in a RAM group from its [spill](Spill). It keeps them there for a member that is catching up, even
//! during a long snapshot transfer, until they are much larger than a new snapshot or the disk is short of space.
//!
//! Invariants: only applied entries leave memory. The journal keeps every entry after the current snapshot.

use std::io;

use mnemon_store::Store;
use raft::eraftpb::Entry;

use crate::catch_up::{Obstacle, Shortage};
use crate::error::GroupError;
use crate::journal::{Journal, JournalRead};
use crate::log::MemoryLog;
use crate::log_memory::{LogLimits, LogShare, ReadPermit};
use crate::member::{Follower, Member};
use crate::snapshots::{Job, row_bytes};
use crate::spill::{Chunk, Spill};
use crate::timing::Timing;

/// The disk holds at most this multiple of the rows for a lagging member. If the member receives data faster than it
/// is written, less than the rows accumulates during a transfer.
const ROWS_FACTOR: u64 = 3;
/// The lower bound of that limit, as a multiple of `snapshot_bytes`.
const MIN_DISC_FACTOR: u64 = 4;
/// The free space below which the disk holds nothing for a lagging member, as a multiple of `snapshot_bytes`.
const FREE_SPACE_FACTOR: u64 = 2;
/// The number of reads or spill files into which a limit is divided.
const PARTS: u64 = 4;

/// A pending read of evicted entries.
pub(crate) enum LogRead {
    Journal(JournalRead),
    Spill(Chunk),
}

impl LogRead {
    pub(crate) fn run(self) -> Result<Vec<Entry>, String> {
        match self {
            Self::Journal(read) => read.run().map_err(|cause| cause.to_string()),
            Self::Spill(chunk) => chunk.read().map_err(|cause| cause.to_string()),
        }
    }
}

/// The state of a replica that decides what its log retains.
pub(crate) struct Demand<'a> {
    pub(crate) store: &'a Store,
    pub(crate) applied: u64,
    /// The followers that are expected to catch up soon.
    pub(crate) present: &'a [Follower],
    /// The index of a snapshot that is being written.
    pub(crate) next_snapshot: Option<u64>,
    pub(crate) tick: u64,
}

pub(crate) struct Retention {
    share: LogShare,
    limits: LogLimits,
    timing: Timing,
    spill: Spill,
    /// The tick at which the running write to the spill began.
    spilling_since: Option<u64>,
    /// The earliest tick for writing to the spill after a failure.
    next_spill: u64,
    is_reading: bool,
    /// The tick of the last update, and the size of the log at which the next one is due. `None` if it is due now.
    updated: Option<(u64, u64)>,
    /// Why the disk last gave up entries that a member may have needed.
    pub(crate) loss: Obstacle,
}

impl Retention {
    pub(crate) fn new(share: LogShare, timing: Timing) -> Self {
        Self {
            limits: share.limits(),
            share,
            timing,
            spill: Spill::default(),
            spilling_since: None,
            next_spill: 0,
            is_reading: false,
            updated: None,
            loss: Obstacle::TooSlow,
        }
    }

    pub(crate) fn is_due(&self, log: &MemoryLog, tick: u64) -> bool {
        self.awaits_read(log) || self.updated.is_none_or(|(at, bytes)| at != tick || log.bytes() > bytes)
    }

    /// Makes the next update due.
    pub(crate) fn invalidate(&mut self) {
        self.updated = None;
    }

    /// Whether a follower waits for evicted entries that are not being read.
    pub(crate) fn awaits_read(&self, log: &MemoryLog) -> bool {
        log.is_read_wanted() && !self.is_reading
    }

    /// Whether proposals must wait, because the log grows faster than the spill is written.
    pub(crate) fn is_congested(&self, log: &MemoryLog) -> bool {
        self.spilling_since.is_some() && log.bytes() / 2 > self.limits.most
    }

    /// Drops the few entries that a busy RAM group has just outgrown. The task calls this after each turn, so that
    /// their memory is reused at once by the thread that allocated it. A long log is left to [`Self::update`].
    pub(crate) fn trim(&self, member: &mut Member, applied: u64) {
        let retained = self.limits.retained;
        if (retained..2 * retained).contains(&member.log().bytes()) {
            let unneeded = member.min_match_index(|_| true).min(applied);
            member.log_mut().shorten(unneeded, retained);
        }
    }

    /// Reduces the log to its limits, and starts the reads and writes that lagging members need.
    pub(crate) fn update(
        &mut self,
        (member, journal): (&mut Member, &mut Journal),
        demand: &Demand<'_>,
        jobs: &mut Vec<Job>,
    ) -> Result<(), GroupError> {
        self.limits = self.share.limits();
        let log = member.log();
        // A member that needs a snapshot continues after it.
        let snapshots = [Some(log.snapshot_mark().index), demand.next_snapshot];
        let after_snapshot = snapshots.into_iter().flatten().find(|index| *index >= log.start());
        let positions = Vec::from_iter(demand.present.iter().filter_map(|of| of.position.or(after_snapshot)));
        let on_disc = self.lowest_affordable(&positions, log, journal, demand);
        let unneeded = member.min_match_index(|_| true).min(demand.applied);
        let log = member.log_mut();
        let first_in_memory = log.memory_start();
        if journal.is_in_ram() {
            log.shorten(unneeded, self.limits.retained);
            log.shorten(on_disc.min(demand.applied), self.limits.most);
            self.spill.forget(log.start());
            jobs.extend(self.start_spill(log, journal, demand));
        } else {
            log.evict(positions.into_iter().fold(demand.applied, u64::min), self.limits.retained);
            log.evict(demand.applied, self.limits.most);
            log.forget_evicted(journal.purge_until(on_disc)?);
        }
        debug_assert!(
            log.memory_start() <= first_in_memory.max(demand.applied),
            "only applied entries leave memory"
        );
        let next = Vec::from_iter(demand.present.iter().filter_map(|of| of.next_index));
        if let Some(first) = log.retain_loaded(&next).filter(|_| !self.is_reading) {
            jobs.extend(self.start_read(first, log, journal).map(|(read, permit)| Job::Read(read, permit)));
        }
        self.share.set_bytes(log.bytes() + log.loaded_bytes());
        self.updated = Some((demand.tick, log.bytes() + self.limits.retained));
        Ok(())
    }

    fn disc_limit_bytes(&self, store: &Store) -> u64 {
        (ROWS_FACTOR * row_bytes(store)).max(self.timing.snapshot_bytes.saturating_mul(MIN_DISC_FACTOR))
    }

    /// The lowest of `positions` whose later entries the disk may hold. `u64::MAX` if there is none.
    fn lowest_affordable(
        &mut self,
        positions: &[u64],
        log: &MemoryLog,
        journal: &Journal,
        demand: &Demand<'_>,
    ) -> u64 {
        let mut lowest = u64::MAX;
        for &position in positions {
            let is_free = if journal.is_in_ram() {
                self.spill.is_empty() && log.bytes() <= self.limits.most
            } else {
                position >= journal.snapshot_index()
            };
            match (!is_free).then(|| self.refusal(position, log, journal, demand)).flatten() {
                Some(cause) => self.loss = cause,
                None => lowest = lowest.min(position),
            }
        }
        lowest
    }

    /// Why the disk cannot hold the entries after `position`.
    fn refusal(
        &self,
        position: u64,
        log: &MemoryLog,
        journal: &Journal,
        demand: &Demand<'_>,
    ) -> Option<Obstacle> {
        if demand.tick < self.next_spill {
            return Some(self.loss.clone());
        }
        // A journal stops growing once less space is free than it occupies.
        let logged = journal.bytes_after(position);
        let margin = self.timing.snapshot_bytes.saturating_mul(FREE_SPACE_FACTOR).saturating_add(logged);
        if journal.directory.disc().free_bytes().is_some_and(|free| free < margin)
            || journal.allocation_failure().is_some()
        {
            return Some(Obstacle::LeaderShortage(Shortage::Space(None)));
        }
        let is_overdue = |since: u64| demand.tick - since > self.timing.election_ticks as u64;
        if self.is_congested(log) && self.spilling_since.is_some_and(is_overdue) {
            return Some(Obstacle::Unwritable("the disk is too slow".to_owned()));
        }
        let bytes = self.spill.bytes_after(position) + logged;
        (bytes > self.disc_limit_bytes(demand.store)).then_some(Obstacle::TooSlow)
    }

    fn start_spill(&mut self, log: &MemoryLog, journal: &Journal, demand: &Demand<'_>) -> Option<Job> {
        if log.bytes() <= self.limits.most || self.spilling_since.is_some() {
            return None;
        }
        let entries = log.oldest(demand.applied, self.limits.most / 2);
        if entries.is_empty() {
            return None;
        }
        self.spilling_since = Some(demand.tick);
        let (disc, file_bytes) =
            (journal.directory.disc().clone(), self.disc_limit_bytes(demand.store) / PARTS);
        Some(Job::Spill(self.spill.write(disc, entries, self.limits.most / PARTS, file_bytes)))
    }

    fn start_read(
        &mut self,
        first: u64,
        log: &MemoryLog,
        journal: &Journal,
    ) -> Option<(LogRead, ReadPermit)> {
        let permit = self.share.begin_read()?;
        let read = match journal.read(first, log, self.limits.most / PARTS) {
            Some(read) => LogRead::Journal(read),
            None => LogRead::Spill(self.spill.find(first)?),
        };
        self.is_reading = true;
        Some((read, permit))
    }

    pub(crate) fn finish_spill(&mut self, written: io::Result<Vec<Chunk>>, log: &mut MemoryLog, tick: u64) {
        (self.spilling_since, self.updated) = (None, None);
        match written {
            Ok(chunks) => {
                log.evict(chunks.last().map_or(0, |chunk| chunk.last), 0);
                self.spill.extend(chunks);
            }
            Err(cause) => {
                self.next_spill = tick + self.timing.election_ticks as u64;
                self.loss = match cause.kind() {
                    io::ErrorKind::StorageFull => Obstacle::LeaderShortage(Shortage::Space(None)),
                    _ => Obstacle::Unwritable(cause.to_string()),
                };
            }
        }
    }

    /// Sends the entries that were read. If they are unreadable, their members get a new snapshot instead.
    pub(crate) fn finish_read(&mut self, read: Result<Vec<Entry>, String>, member: &mut Member) {
        (self.is_reading, self.updated) = (false, None);
        match read {
            Ok(entries) => member.send_loaded(entries),
            Err(cause) => {
                member.log_mut().forget_evicted(u64::MAX);
                self.loss = Obstacle::Unreadable(cause);
            }
        }
    }
}
