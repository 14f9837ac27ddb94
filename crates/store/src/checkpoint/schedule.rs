//! Decides when a checkpoint of the local tables, or a snapshot of a replica, is due.
//!
//! A checkpoint rewrites the changed tables, so the log must first grow in proportion to them. Their new files are at
//! most as large as their rows in memory, and at most as large as their old files plus the log. A checkpoint is due
//! once either bound is 1.5 times the log. Each byte of log thus costs at most 3.5 bytes of writes: itself, its
//! preallocation and its share of the checkpoint.
//!
//! If space is short, the checkpoint starts while it still fits. An attempt that has failed, or that has left the log
//! full, is not repeated until something has changed.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use mnemon_disc::{CheckpointRef, DataDirectory, Disc as _, Headroom};

use crate::store::Store;

/// The shortest time between a fruitless attempt and the next one.
const MIN_PAUSE_MS: u64 = 500;
/// An attempt is also repeated after a pause that doubles, because the end of a quota or an I/O error is not visible.
const FIRST_PAUSE_MS: u64 = 2_000;
const MAX_PAUSE_MS: u64 = 600_000;

/// The state of the log that a checkpoint would free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Bytes logged since the last checkpoint began.
    pub log_bytes: u64,
    /// Whether the log has no space to grow.
    pub is_log_full: bool,
    /// Whether the caller needs a checkpoint regardless of the log's size.
    pub is_wanted: bool,
}

/// The checkpoint schedule of one store. All times are in milliseconds of a monotonic clock.
#[derive(Debug)]
pub struct CheckpointSchedule {
    min_log_bytes: u64,
    /// The time of `latest`.
    observed_ms: Option<u64>,
    latest: Observation,
    last_attempt: Option<Attempt>,
}

/// The saved tables and their disk at one time.
#[derive(Clone, Copy, Debug, Default)]
struct Observation {
    tables: usize,
    /// The clock of the last commit.
    last_logged: u64,
    /// The size of the changed tables in memory.
    memory_bytes: u64,
    /// The size of the changed tables' files.
    file_bytes: u64,
    /// The space that a checkpoint may use.
    free_bytes: u64,
    is_log_full: bool,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    before: Observation,
    has_failed: bool,
    ended_ms: u64,
    pause_ms: u64,
}

impl CheckpointSchedule {
    /// A schedule that lets the log grow to at least `min_log_bytes`.
    #[must_use]
    pub fn new(min_log_bytes: u64) -> Self {
        Self { min_log_bytes, observed_ms: None, latest: Observation::default(), last_attempt: None }
    }

    /// Whether to start a checkpoint now. Record its outcome before the next call. O(1) below `min_log_bytes`; otherwise
    /// O(tables) and a system call, once per value of `now_ms`.
    pub fn is_due(
        &mut self,
        store: &Store,
        directory: &DataDirectory,
        backlog: Backlog,
        now_ms: u64,
    ) -> bool {
        let has_failed = self.last_attempt.is_some_and(|last| last.has_failed);
        let is_needed = has_failed || backlog.is_wanted || backlog.is_log_full;
        if !is_needed && backlog.log_bytes < self.min_log_bytes {
            return false;
        }
        if self.observed_ms.replace(now_ms) != Some(now_ms) {
            self.latest = Observation::of(store, directory);
        }
        self.latest.is_log_full = backlog.is_log_full;
        let may_be_futile = has_failed || backlog.is_log_full && !backlog.is_wanted;
        match self.last_attempt {
            Some(last) if may_be_futile => last.is_worth_repeating(&self.latest, now_ms),
            _ => is_needed || self.latest.calls_for_checkpoint(backlog.log_bytes),
        }
    }

    /// Records that a checkpoint was published.
    pub fn record_success(&mut self, directory: &DataDirectory, now_ms: u64) {
        self.record(false, directory, now_ms);
    }

    /// Records that a checkpoint has failed. Its files must have been removed.
    pub fn record_failure(&mut self, directory: &DataDirectory, now_ms: u64) {
        self.record(true, directory, now_ms);
    }

    fn record(&mut self, has_failed: bool, directory: &DataDirectory, ended_ms: u64) {
        let free_bytes = self.latest.free_bytes.min(free_bytes(directory));
        let before = Observation { free_bytes, ..self.latest };
        let previous = self.last_attempt.filter(|_| has_failed || before.is_log_full);
        let pause_ms = previous.map_or(FIRST_PAUSE_MS, |last| (2 * last.pause_ms).min(MAX_PAUSE_MS));
        self.last_attempt = Some(Attempt { before, has_failed, ended_ms, pause_ms });
        self.observed_ms = None;
    }

    /// By how many bytes the size of the tables lets the log exceed `min_log_bytes`, as last observed.
    #[must_use]
    pub fn extra_log_bytes(&self) -> u64 {
        self.latest.proportional_log_bytes().saturating_sub(self.min_log_bytes)
    }
}

impl Observation {
    fn of(store: &Store, directory: &DataDirectory) -> Self {
        let mut files = HashMap::<u64, (u64, u64)>::new();
        for file in &directory.manifest().checkpoints {
            let (clock, bytes) = files.entry(file.table & !CheckpointRef::PATCH).or_default();
            (*clock, *bytes) = (file.clock.max(*clock), *bytes + file.bytes);
        }
        let mut seen = Self { free_bytes: free_bytes(directory), ..Self::default() };
        // A store without a journal belongs to a replica, which saves all its tables.
        for copy in store.copies().iter().filter(|copy| store.journal().is_none() || copy.disc().is_some()) {
            let last_logged = copy.last_logged.load(Ordering::SeqCst);
            let (clock, bytes) = files.get(&u64::from(copy.id().0)).copied().unwrap_or_default();
            let history_bytes = copy.unsaved_history_bytes(&directory.manifest().checkpoints);
            seen.file_bytes += history_bytes;
            seen.memory_bytes += history_bytes;
            seen.tables += 1;
            seen.last_logged = seen.last_logged.max(last_logged);
            if let Some(damage) = copy.damaged() {
                // The checkpoint copies these entries, which must not make the next one due.
                let carried: u64 = damage.carried.iter().flatten().map(|entry| entry.len() as u64).sum();
                seen.file_bytes += 2 * carried;
                seen.memory_bytes += 6 * carried;
            } else if last_logged > clock && !copy.is_disc_only() {
                seen.file_bytes += bytes;
                seen.memory_bytes += copy.recent_memory() as u64;
            }
        }
        seen
    }

    fn proportional_log_bytes(&self) -> u64 {
        (2 * self.file_bytes).min(self.memory_bytes / 3 * 2)
    }

    fn calls_for_checkpoint(&self, log_bytes: u64) -> bool {
        let checkpoint_bytes = self.memory_bytes.min(self.file_bytes + log_bytes);
        // The log refuses writes once less space is free than it occupies.
        log_bytes >= self.proportional_log_bytes() || self.free_bytes < checkpoint_bytes + 2 * log_bytes
    }
}

impl Attempt {
    fn is_worth_repeating(&self, now: &Observation, now_ms: u64) -> bool {
        let (before, waited_ms) = (&self.before, now_ms.saturating_sub(self.ended_ms));
        let has_more_space = now.free_bytes > before.free_bytes.saturating_add(before.free_bytes / 64);
        // A full log accepts only deletions.
        let has_less_data = now.tables < before.tables
            || now.memory_bytes < before.memory_bytes && self.has_failed
            || now.is_log_full && now.last_logged != before.last_logged;
        let has_changed = has_more_space || has_less_data || now.is_log_full != before.is_log_full;
        waited_ms >= if has_changed { MIN_PAUSE_MS } else { self.pause_ms }
    }
}

fn free_bytes(directory: &DataDirectory) -> u64 {
    Headroom::new(directory.disc().clone()).free_bytes().unwrap_or(u64::MAX)
}
