//! The leader lease, during which the leader serves reads and read indexes without a quorum round.
//!
//! Invariant: while a lease holds, no other member is leader and this replica has every acknowledged write.
//! To ensure that:
//! - The lease starts before a ReadIndex request that a quorum confirmed, and ends before any of those voters
//!   may vote again. A member never votes within one election timeout of a leader's message or of its own
//!   startup.
//! - The lease ends when the voters change. After a leadership transfer is requested there is no lease for
//!   the rest of the term, because the transfer may take effect late and its election ignores the promise not
//!   to vote.
//! - The commit index is recorded here before a write is acknowledged.
//! - The lease lasts 80 % of an election timeout by a clock that also runs during a suspend
//!   ([`LeaseClock`](crate::LeaseClock)). The remainder allows for different clock rates and for the
//!   granularity of ticks.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The lease state that readers check.
#[derive(Default)]
pub(crate) struct Lease {
    /// Expiry on the monotonic clock, or 0 if there is no lease.
    until_ms: AtomicU64,
    /// The commit index.
    committed: AtomicU64,
    /// Whether a read has used the lease since the last renewal check.
    is_used: AtomicBool,
}

impl Lease {
    /// Whether a replica with this applied index may serve reads now.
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

    /// Whether no other member can be leader now. Counts as a use, so that the leader obtains or renews a lease.
    pub(crate) fn covers(&self, now_ms: u64) -> bool {
        self.is_used.store(true, Ordering::Relaxed);
        now_ms < self.until_ms.load(Ordering::SeqCst)
    }

    /// Whether a lease was granted and not ended. It may have expired.
    pub(crate) fn is_granted(&self) -> bool {
        self.until_ms.load(Ordering::SeqCst) > 0
    }

    /// The index that a replica must have applied to serve reads under the lease.
    pub(crate) fn committed(&self) -> u64 {
        self.committed.load(Ordering::SeqCst)
    }

    pub(crate) fn set_committed(&self, index: u64) {
        self.committed.store(index, Ordering::SeqCst);
    }

    fn end(&self) {
        self.until_ms.store(0, Ordering::SeqCst);
    }
}

/// The lease state that only the engine uses, to extend or end the lease.
#[derive(Default)]
pub(crate) struct LeaseKeeper {
    /// Only ReadIndex requests sent at or after this time extend the lease.
    since_ms: u64,
    /// The last term in which a leadership transfer was requested.
    handed_over: u64,
    length_ms: u64,
}

impl LeaseKeeper {
    pub(crate) fn new(election_ms: u64) -> Self {
        Self { length_ms: election_ms * 4 / 5, ..Self::default() }
    }

    /// Ends the lease because the voters have changed.
    pub(crate) fn reset(&mut self, lease: &Lease, now_ms: u64) {
        self.since_ms = now_ms + 1;
        lease.end();
    }

    /// Ends the lease because a leadership transfer was requested.
    pub(crate) fn hand_over(&mut self, lease: &Lease, term: u64) {
        self.handed_over = term;
        lease.end();
    }

    /// Extends the lease after a quorum confirmed the ReadIndex request that this leader sent at `asked_ms`.
    pub(crate) fn answered(&self, lease: &Lease, term: u64, asked_ms: u64) {
        if term != self.handed_over && asked_ms >= self.since_ms {
            lease.until_ms.fetch_max(asked_ms + self.length_ms, Ordering::SeqCst);
        }
    }

    /// Ends the lease because this member is not the leader.
    pub(crate) fn follow(&self, lease: &Lease) {
        if lease.until_ms.load(Ordering::Relaxed) > 0 {
            lease.end();
        }
    }

    /// Whether the lease is in use and needs renewal.
    pub(crate) fn is_due(&self, lease: &Lease, now_ms: u64) -> bool {
        lease.until_ms.load(Ordering::Relaxed) < now_ms + self.length_ms / 2
            && lease.is_used.swap(false, Ordering::Relaxed)
    }
}
