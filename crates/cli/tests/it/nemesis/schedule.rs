//! The progress of a run, which all its threads share.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::time::Instant;

use crate::crash::RandomSource;
use crate::process::{DEADLINE, wait_until};

/// How long a condition may take to hold while no fault is active.
const RECOVERS_WITHIN: Duration = DEADLINE.saturating_mul(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Faults,
    /// The faults have ended. The operator finishes its work, and the clients continue.
    Recovery,
    /// The clients stop.
    Over,
    /// A thread has panicked.
    Failed,
}

pub(super) struct Schedule {
    /// The number of faults.
    pub(super) rounds: u64,
    started: Instant,
    phase: Mutex<Phase>,
    phase_changed: Condvar,
    /// Incremented when a fault begins and when it ends, so it is odd during a fault.
    epoch: AtomicU64,
}

impl Schedule {
    pub(super) fn new(rounds: u64) -> Self {
        let (phase, phase_changed) = (Mutex::new(Phase::Faults), Condvar::new());
        Self { rounds, started: Instant::now(), phase, phase_changed, epoch: AtomicU64::new(0) }
    }

    /// Whether there is time for long faults and for operations on nodes.
    pub(super) fn is_long(&self) -> bool {
        self.rounds >= 20
    }

    pub(super) fn has_reached(&self, phase: Phase) -> bool {
        *self.phase.lock() >= phase
    }

    pub(super) fn advance(&self, to: Phase) {
        let mut phase = self.phase.lock();
        *phase = to.max(*phase);
        self.phase_changed.notify_all();
    }

    /// Prints an event with the time since the start of the run.
    pub(super) fn log(&self, event: impl Display) {
        println!("{:7.3} {event}", self.started.elapsed().as_secs_f64());
    }

    /// Unwinds without a message if another thread has panicked, so that only the cause is printed.
    pub(super) fn stop_if_failed(&self) {
        if self.has_reached(Phase::Failed) {
            std::panic::resume_unwind(Box::new(()));
        }
    }

    /// Waits this long, or until the run is over.
    pub(super) fn pause(&self, ms: u64) {
        let goes_on = |phase: &mut Phase| *phase < Phase::Over;
        self.phase_changed.wait_while_for(&mut self.phase.lock(), goes_on, Duration::from_millis(ms));
        self.stop_if_failed();
    }

    /// Marks a fault as active while `fault` runs.
    pub(super) fn as_fault(&self, fault: impl FnOnce()) {
        self.epoch.fetch_add(1, SeqCst);
        fault();
        self.epoch.fetch_add(1, SeqCst);
    }

    /// Runs `work`, and also returns whether a fault was active at any time during it.
    pub(super) fn overlaps_fault<T>(&self, work: impl FnOnce() -> T) -> (T, bool) {
        let epoch = self.epoch.load(SeqCst);
        (work(), !epoch.is_multiple_of(2) || self.epoch.load(SeqCst) != epoch)
    }

    /// Repeats an attempt until it succeeds. The deadline counts from the end of the last fault.
    #[track_caller]
    pub(super) fn retry<T, E: Display>(&self, what: &str, mut attempt: impl FnMut() -> Result<T, E>) -> T {
        loop {
            let (epoch, since, mut found) = (self.epoch.load(SeqCst), Instant::now(), None);
            let has_changed = || self.epoch.load(SeqCst) != epoch;
            wait_until(|| {
                self.stop_if_failed();
                match attempt() {
                    Ok(value) => found = Some(value),
                    Err(_) if has_changed() || !epoch.is_multiple_of(2) => {}
                    Err(cause) => assert!(since.elapsed() < RECOVERS_WITHIN, "cannot {what}: {cause}"),
                }
                found.is_some() || has_changed()
            });
            if let Some(value) = found {
                return value;
            }
        }
    }
}

/// Deals every card once in random order, then starts over.
pub(super) struct Deck<T> {
    cards: Vec<T>,
    left: Vec<T>,
}

impl<T: Clone> Deck<T> {
    pub(super) fn new(cards: &[T]) -> Self {
        Self { cards: cards.to_vec(), left: Vec::new() }
    }

    pub(super) fn deal(&mut self, rng: &mut RandomSource) -> T {
        if self.left.is_empty() {
            self.left.clone_from(&self.cards);
        }
        self.left.swap_remove(rng.below(self.left.len() as u64) as usize)
    }
}
