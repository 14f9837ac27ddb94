//! Enforces the deadlines of requests while the engine's thread waits for the disk, and cannot do so itself.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use mnemon_disc::StallWatch;
use mnemon_store::StoreError;
use tokio::sync::Notify;

use crate::raft_replica::RaftReplica;
use crate::reads::fail_readers;
use crate::timing::Timing;

const CAUSE: &str = "the disk of this replica has stalled, or it is loading a large snapshot; check the volume, or use another node";

/// Whether the engine's thread is blocked.
#[derive(Default)]
pub(crate) struct Stall {
    watch: StallWatch,
    is_working: AtomicBool,
    /// Notified by each check during a stall.
    found: Arc<Notify>,
}

impl Stall {
    /// Records that the thread starts or stops work that is short on a healthy disk. Applying an entry is not such
    /// work, because it may build an index.
    pub(crate) fn set_working(&self, is_working: bool) {
        self.watch.advance();
        self.is_working.store(is_working, Relaxed);
    }

    /// Refuses a request during a stall.
    #[inline]
    pub(crate) fn admit(&self) -> Result<(), StoreError> {
        if self.watch.is_stalled() { Err(refusal()) } else { Ok(()) }
    }

    /// Fails a read barrier during a stall. The engine may already have taken it, where no other thread reaches it.
    pub(crate) fn limit<F>(&self, barrier: F) -> impl Future<Output = F::Output> + use<F>
    where
        F: Future<Output = Result<(), StoreError>>,
    {
        let found = self.found.clone();
        async move {
            tokio::select! {
                biased;
                result = barrier => result,
                () = found.notified() => Err(refusal()),
            }
        }
    }
}

fn refusal() -> StoreError {
    StoreError::NoQuorum(CAUSE.to_owned())
}

impl RaftReplica {
    /// Fails the overdue requests if the replica's disk has stalled. New reads and commits are then refused until it
    /// recovers. Call this every [`STALL_CHECK_INTERVAL`](mnemon_disc::STALL_CHECK_INTERVAL).
    pub fn check_stall(&self, timing: &Timing) {
        let (shared, stall) = (&self.shared, &self.shared.stall);
        if !stall.watch.check(stall.is_working.load(Relaxed)) {
            return;
        }
        let now_ms = shared.store.monotonic_ms();
        let mut proposals = shared.proposals.lock();
        proposals.start_timeouts(now_ms);
        let refused = proposals.fail_before(now_ms.saturating_sub(timing.request_timeout_ms()), CAUSE);
        drop(proposals);
        shared.refused.fetch_add(refused, Relaxed);
        fail_readers(shared.take_readers(), CAUSE);
        stall.found.notify_waiters();
    }
}
