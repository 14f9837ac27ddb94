//! Signals that stop a running script.

use std::cell::Cell;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use mnemon_platform::system::thread_cpu_time;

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

/// Shorter time limits count CPU time, so that a script is not stopped because its thread was preempted.
const CPU_LIMIT_BELOW: Duration = Duration::from_secs(1);
const UNMEASURED: u64 = u64::MAX;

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
    /// The CPU time after which the script stops, or 0 if it stops at its deadline.
    cpu_limit_us: AtomicU64,
    /// The thread's CPU time at the script's start. Reading it takes a system call, so under a CPU limit it is estimated
    /// once half of that limit has passed.
    cpu_start_us: AtomicU64,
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
            cpu_limit_us: AtomicU64::new(0),
            cpu_start_us: AtomicU64::new(UNMEASURED),
        }
    }
}

fn micros(time: Duration) -> u64 {
    time.as_secs().saturating_mul(1_000_000).saturating_add(time.subsec_micros().into())
}

fn thread_cpu_us() -> u64 {
    thread_cpu_time().map_or(0, micros)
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
        let (first_us, cpu_limit_us, cpu_start_us) = if within < CPU_LIMIT_BELOW {
            (micros(within) / 2, micros(within), UNMEASURED)
        } else {
            (micros(within), 0, thread_cpu_us())
        };
        self.deadline_us.store(now.saturating_add(first_us), Ordering::Relaxed);
        self.cpu_limit_us.store(cpu_limit_us, Ordering::Relaxed);
        self.cpu_start_us.store(cpu_start_us, Ordering::Relaxed);
        self.stop.store(0, Ordering::Relaxed);
    }

    /// The CPU time of the last script or, if that was not measured, its duration. Call this on the script's thread.
    #[must_use]
    pub fn took(&self) -> Duration {
        Duration::from_micros(match self.cpu_start_us.load(Ordering::Relaxed) {
            UNMEASURED => {
                micros(self.created_at.elapsed()).saturating_sub(self.started_us.load(Ordering::Relaxed))
            }
            start_us => thread_cpu_us().saturating_sub(start_us),
        })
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
        let now_us = micros(self.created_at.elapsed());
        if self.stopped().is_none() && now_us >= self.deadline_us.load(Ordering::Relaxed) {
            match self.cpu_left_us() {
                0 => self.stop.store(TIMED_OUT, Ordering::Relaxed),
                left_us => self.deadline_us.store(now_us + left_us, Ordering::Relaxed),
            }
        }
        self.stopped()
    }

    fn cpu_left_us(&self) -> u64 {
        let limit_us = self.cpu_limit_us.load(Ordering::Relaxed);
        if self.cpu_start_us.load(Ordering::Relaxed) == UNMEASURED {
            self.cpu_start_us.store(thread_cpu_us().saturating_sub(limit_us / 2), Ordering::Relaxed);
        }
        limit_us.saturating_sub(micros(self.took()))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_limit_counts_cpu_time_and_a_long_one_elapsed_time() {
        let after_deadline = |within| {
            let signals = Signals::default();
            signals.begin(within);
            // As if the thread had been preempted.
            signals.deadline_us.store(0, Ordering::Relaxed);
            signals.check_stop()
        };
        assert_eq!(after_deadline(CPU_LIMIT_BELOW / 2), None);
        assert_eq!(after_deadline(CPU_LIMIT_BELOW), Some(Stop::TimedOut));
    }
}
