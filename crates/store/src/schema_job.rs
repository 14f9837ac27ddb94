//! Progress reporting and cancellation for long-running table changes.
//!
//! Invariants: a change is either cancelled or *decided* (past the point of no return), never both, however
//! late the cancellation arrives. The code that runs the change must roll it back after a cancellation.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::error::StoreError;

const RUNNING: u8 = 0;
const CANCELLED: u8 = 1;
const DECIDED: u8 = 2;

/// The state of one change. The thread that runs the change updates it, and other threads observe or cancel
/// it.
#[derive(Debug, Default)]
pub struct SchemaJob {
    phase: Mutex<&'static str>,
    done: AtomicU64,
    total: AtomicU64,
    state: AtomicU8,
}

/// The progress of a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobProgress {
    /// The current phase.
    pub phase: &'static str,
    /// Rows completed in this phase.
    pub done: u64,
    /// The approximate total, because rows may be added or deleted concurrently. 0 if the phase does not
    /// count rows.
    pub total: u64,
}

impl SchemaJob {
    /// Starts a phase that covers `total` rows.
    pub fn enter(&self, phase: &'static str, total: u64) {
        let mut now = self.phase.lock();
        *now = phase;
        self.done.store(0, Ordering::Relaxed);
        self.total.store(total, Ordering::Relaxed);
    }

    /// Adds `rows` to the completed count.
    pub fn advance(&self, rows: u64) {
        self.done.fetch_add(rows, Ordering::Relaxed);
    }

    /// Checks for cancellation. The thread that runs the change calls this every few hundred rows.
    ///
    /// # Errors
    /// `Cancelled`. The caller must roll back its work.
    pub fn check(&self) -> Result<(), StoreError> {
        if self.is_cancelled() { Err(StoreError::Cancelled) } else { Ok(()) }
    }

    /// Call this right before the change takes effect. Afterwards it cannot be cancelled. Idempotent.
    ///
    /// # Errors
    /// `Cancelled`.
    pub fn decide(&self) -> Result<(), StoreError> {
        match self.state.compare_exchange(RUNNING, DECIDED, Ordering::SeqCst, Ordering::SeqCst) {
            Ok(_) | Err(DECIDED) => Ok(()),
            Err(_) => Err(StoreError::Cancelled),
        }
    }

    /// Cancels the change. Returns `true` if it will be rolled back, or `false` if it is too late.
    pub fn cancel(&self) -> bool {
        let before = self.state.compare_exchange(RUNNING, CANCELLED, Ordering::SeqCst, Ordering::SeqCst);
        !matches!(before, Err(DECIDED))
    }

    /// Whether the change was cancelled before it took effect.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.state.load(Ordering::SeqCst) == CANCELLED
    }

    /// Returns the current progress.
    #[must_use]
    pub fn progress(&self) -> JobProgress {
        let phase = self.phase.lock();
        JobProgress {
            phase: *phase,
            done: self.done.load(Ordering::Relaxed),
            total: self.total.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_cancelled_or_decided_and_stays_so() {
        let cancelled = SchemaJob::default();
        assert!(cancelled.check().is_ok() && cancelled.cancel() && cancelled.cancel());
        assert_eq!(
            (cancelled.check(), cancelled.decide()),
            (Err(StoreError::Cancelled), Err(StoreError::Cancelled))
        );
        let decided = SchemaJob::default();
        assert!(decided.decide().is_ok() && !decided.cancel());
        assert_eq!((decided.check(), decided.decide(), decided.is_cancelled()), (Ok(()), Ok(()), false));
    }
}
