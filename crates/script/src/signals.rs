//! Signals that stop a running script.

use std::cell::Cell;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Why a script stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The script was killed on request.
    Killed,
    /// The script exceeded its time limit.
    TimedOut,
}

/// The error raised in a script that must stop.
pub(crate) const STOPPED: &str = "the script was stopped";
/// The number of work steps between checks of the stop signal. Processing one byte is about one step.
const STOP_CHECK_STEPS: usize = 4_096;
/// Number of steps that one Lua value counts as.
const VALUE_STEPS: usize = 64;

const KILLED: u8 = 1;
const TIMED_OUT: u8 = 2;

/// The stop flag and deadline that an interpreter checks while it runs a script.
#[derive(Debug)]
pub struct Signals {
    created_at: Instant,
    stop: AtomicU8,
    /// The script's start time, in microseconds after `created_at`.
    started_us: AtomicU64,
    /// The script's deadline, in microseconds after `created_at`.
    deadline_us: AtomicU64,
}

impl Default for Signals {
    #[expect(
        clippy::disallowed_methods,
        reason = "this measures only how long a script runs; the time is never stored"
    )]
    fn default() -> Self {
        Self {
            created_at: Instant::now(),
            stop: AtomicU8::new(0),
            started_us: AtomicU64::new(0),
            deadline_us: AtomicU64::new(u64::MAX),
        }
    }
}

fn micros(time: Duration) -> u64 {
    time.as_secs().saturating_mul(1_000_000).saturating_add(time.subsec_micros().into())
}

impl Signals {
    /// Stops the running script.
    pub fn kill(&self) {
        self.stop.store(KILLED, Ordering::Relaxed);
    }

    /// Marks the start of a script with a time limit.
    pub(crate) fn begin(&self, within: Duration) {
        let now = micros(self.created_at.elapsed());
        self.started_us.store(now, Ordering::Relaxed);
        self.deadline_us.store(now.saturating_add(micros(within)), Ordering::Relaxed);
        self.stop.store(0, Ordering::Relaxed);
    }

    /// How long the last script has run.
    #[must_use]
    pub fn took(&self) -> Duration {
        self.created_at
            .elapsed()
            .saturating_sub(Duration::from_micros(self.started_us.load(Ordering::Relaxed)))
    }

    /// The reason the script must stop, if any.
    pub(crate) fn stopped(&self) -> Option<Stop> {
        match self.stop.load(Ordering::Relaxed) {
            KILLED => Some(Stop::Killed),
            TIMED_OUT => Some(Stop::TimedOut),
            _ => None,
        }
    }

    /// Checks whether the deadline has passed, then returns the reason the script must stop, if any.
    pub(crate) fn check_stop(&self) -> Option<Stop> {
        if self.stopped().is_none()
            && micros(self.created_at.elapsed()) >= self.deadline_us.load(Ordering::Relaxed)
        {
            self.stop.store(TIMED_OUT, Ordering::Relaxed);
        }
        self.stopped()
    }
}

/// Lets a long-running Rust function check the stop signal, because Lua's instruction hook does not run
/// inside Rust code.
pub(crate) struct StopCheck<'s> {
    signals: &'s Signals,
    steps: Cell<usize>,
}

impl<'s> StopCheck<'s> {
    pub(crate) fn new(signals: &'s Signals) -> Self {
        Self { signals, steps: Cell::new(0) }
    }

    /// Counts steps of work, and fails if the script must stop.
    pub(crate) fn count(&self, steps: usize) -> Result<(), &'static str> {
        let steps = self.steps.take() + steps;
        if steps < STOP_CHECK_STEPS {
            self.steps.set(steps);
            return Ok(());
        }
        self.signals.check_stop().map_or(Ok(()), |_| Err(STOPPED))
    }

    /// Counts the work of reading or creating one Lua value.
    pub(crate) fn count_value(&self) -> Result<(), &'static str> {
        self.count(VALUE_STEPS)
    }
}
