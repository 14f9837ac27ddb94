//! The leader's lease: for how long it may answer reads without asking the others.
//!
//! What must stay true: while a lease holds, no other member leads, and this copy has all that was acknowledged. So
//! - it begins before the question that most voters have answered, and ends before one of them may vote again: a member that has heard a
//!   leader gives no vote for an election's time, whatever else it hears, nor in the first election's time after a start;
//! - it ends when the voters change, and there is none in the rest of a term in which another member was asked to lead: the answer to that
//!   may come late, and such an election heeds no promise;
//! - what is agreed on is noted here before it is acknowledged;
//! - it lasts 80 % of an election timeout by a clock that also runs during a suspend ([`LeaseClock`](crate::LeaseClock)). The remainder
//!   allows for different clock rates and for the granularity of ticks.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A lease, as those who read see it.
#[derive(Default)]
pub(crate) struct Lease {
    /// By the monotonic clock; 0: there is none.
    until_ms: AtomicU64,
    /// The last entry that was agreed on.
    committed: AtomicU64,
    /// Somebody has read under it since it was last looked at.
    is_used: AtomicBool,
}

impl Lease {
    /// Whether a copy that has applied so much may answer reads now.
    #[inline]
    pub(crate) fn holds(&self, applied: u64, now_ms: impl FnOnce() -> u64) -> bool {
        let until_ms = self.until_ms.load(Ordering::SeqCst);
        if until_ms == 0 {
            return false;
        }
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
        self.committed.load(Ordering::SeqCst) <= applied && now_ms() < until_ms
    }

    pub(crate) fn note_committed(&self, index: u64) {
        self.committed.store(index, Ordering::SeqCst);
    }

    fn end(&self) {
        self.until_ms.store(0, Ordering::SeqCst);
    }
}

/// What the copy's engine knows of its lease.
#[derive(Default)]
pub(crate) struct Leasing {
    /// Only questions that were asked from then on count.
    since_ms: u64,
    /// The term in which another member was asked to lead.
    handed_over: u64,
    length_ms: u64,
}

impl Leasing {
    pub(crate) fn new(election_ms: u64) -> Self {
        Self { length_ms: election_ms * 4 / 5, ..Self::default() }
    }

    /// The voters have changed.
    pub(crate) fn begin_again(&mut self, lease: &Lease, now_ms: u64) {
        self.since_ms = now_ms + 1;
        lease.end();
    }

    /// Another member is asked to lead.
    pub(crate) fn hand_over(&mut self, lease: &Lease, term: u64) {
        self.handed_over = term;
        lease.end();
    }

    /// Most voters have answered what the leader of this term had asked then.
    pub(crate) fn answered(&self, lease: &Lease, term: u64, asked_ms: u64) {
        if term != self.handed_over && asked_ms >= self.since_ms {
            lease.until_ms.fetch_max(asked_ms + self.length_ms, Ordering::SeqCst);
        }
    }

    /// This member does not lead.
    pub(crate) fn follow(&self, lease: &Lease) {
        if lease.until_ms.load(Ordering::Relaxed) > 0 {
            lease.end();
        }
    }

    /// Whether a lease that is in use is to be renewed.
    pub(crate) fn is_due(&self, lease: &Lease, now_ms: u64) -> bool {
        lease.until_ms.load(Ordering::Relaxed) < now_ms + self.length_ms / 2
            && lease.is_used.swap(false, Ordering::Relaxed)
    }
}
