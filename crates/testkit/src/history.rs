//! Records the reads and writes of concurrent transactions, ordered by a shared logical clock.
//!
//! Each row carries the number of the write that produced it, unique within a history, so a read identifies
//! the write that it saw. Every run of a transaction's closure is recorded, including aborted runs.
//! [`crate::serializability`] checks the result.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

/// A row's table and key.
pub type Place = (u32, u64);

/// The contents of a row: the number of its write and the indexed attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cell {
    /// The number of the write.
    pub write: u64,
    /// The indexed attribute.
    pub group: u64,
}

/// One read and its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// A read of one key.
    Key(Place, Option<Cell>),
    /// A read of a table's keys in a half-open range, in key order.
    Range(u32, u64, u64, Vec<(u64, Cell)>),
    /// A read of a table's rows with this attribute value, sorted by key.
    Group(u32, u64, Vec<(u64, Cell)>),
}

/// One run of a transaction's closure.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// A label for the run in failure messages.
    pub(crate) label: String,
    pub(crate) began: u64,
    pub(crate) ended: u64,
    /// Each read, with the number of this run's writes that preceded it.
    pub(crate) reads: Vec<(usize, Read)>,
    /// The rows written, in order. `None` is a deletion.
    pub(crate) writes: Vec<(Place, Option<Cell>)>,
    /// The commit version of the run's writes, if it committed.
    pub(crate) version: Option<u64>,
}

impl Attempt {
    /// Records a read.
    pub fn saw(&mut self, read: Read) {
        self.reads.push((self.writes.len(), read));
    }

    /// Whether the run has written nothing so far.
    #[must_use]
    pub fn is_reading(&self) -> bool {
        self.writes.is_empty()
    }

    /// The time at which the run's closure returned.
    #[must_use]
    pub fn ended(&self) -> u64 {
        self.ended
    }

    /// Records a write, which is buffered until the commit.
    pub fn wrote(&mut self, place: Place, cell: Option<Cell>) {
        self.writes.push((place, cell));
    }
}

/// A history being recorded.
#[derive(Debug, Default)]
pub struct History {
    ticks: AtomicU64,
    attempts: Mutex<Vec<Attempt>>,
}

impl History {
    /// Advances the logical clock and returns the current time.
    pub fn now(&self) -> u64 {
        self.ticks.fetch_add(1, Ordering::SeqCst)
    }

    /// Starts a run that began no earlier than `since`, which is when the transaction was called or its
    /// previous run ended. The time of entering the closure would be wrong, because the snapshot may have
    /// been chosen earlier. `label` describes the kind of run.
    #[must_use]
    pub fn begin(&self, label: impl Into<String>, since: u64) -> Attempt {
        Attempt {
            label: label.into(),
            began: since,
            ended: u64::MAX,
            reads: Vec::new(),
            writes: Vec::new(),
            version: None,
        }
    }

    /// Records that a run's closure has returned, so the run makes no further reads.
    pub fn pause(&self, attempt: &mut Attempt) {
        attempt.ended = self.now();
    }

    /// Records an aborted or read-only run. Unless `pause` was called, its closure is taken to have returned
    /// now.
    pub fn end(&self, mut attempt: Attempt) {
        if attempt.ended == u64::MAX {
            self.pause(&mut attempt);
        }
        self.attempts.lock().push(attempt);
    }

    /// Records a run that has just committed, with the version of all its writes.
    pub fn committed(&self, mut attempt: Attempt, version: u64) {
        attempt.version = Some(version);
        attempt.ended = self.now();
        self.attempts.lock().push(attempt);
    }

    /// Returns all runs, ordered by start time.
    #[must_use]
    pub fn attempts(&self) -> Vec<Attempt> {
        let mut attempts = self.attempts.lock().clone();
        attempts.sort_by_key(|attempt| attempt.began);
        attempts
    }
}
