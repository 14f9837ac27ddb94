//! A leader's part in a cut across groups: it appends no proposals for a moment, and takes a snapshot at the end of
//! its log. `engine/holding.rs` is the engine's side.
//!
//! The hold only fixes a log index. The snapshot is opened when that entry is applied, which may be after the
//! release, so a slow disk does not prolong the pause. No clock decides whether a hold was intact: the engine records
//! that it has let a proposal through.

use std::pin::Pin;
use std::sync::Arc;

use mnemon_store::group::WriteHold;
use mnemon_store::{Replica, Snapshot};
use tokio::sync::oneshot;

use crate::engine::Input;
use crate::raft_replica::RaftReplica;

/// How long a hold delays writes. This leaves time for a late timer within the documented 100 ms.
const LAPSE_AFTER_MS: u64 = 80;

/// The state of a replica's latest hold.
#[derive(Default)]
pub(crate) struct HoldState {
    number: u64,
    pub(crate) phase: Phase,
    /// When the hold lapses, on the monotonic clock.
    pub(crate) until_ms: u64,
    /// Set until the engine has chosen the snapshot's index.
    pub(crate) request: Option<SnapshotRequest>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    None,
    Holding,
    /// The time is up, but no proposal has arrived yet.
    Lapsed,
    /// The hold is over. The next one must wait until the delayed proposals are appended.
    Draining,
}

pub(crate) struct SnapshotRequest {
    /// The term of the last entry when the hold began.
    pub(crate) term: u64,
    pub(crate) ttl_ms: u64,
    pub(crate) reply: oneshot::Sender<Snapshot>,
}

impl HoldState {
    /// Starts a hold and returns its number, unless another one is delaying proposals.
    fn begin(&mut self, request: SnapshotRequest, until_ms: u64) -> Option<u64> {
        matches!(self.phase, Phase::None | Phase::Lapsed).then(|| {
            *self = Self { number: self.number + 1, phase: Phase::Holding, until_ms, request: Some(request) };
            self.number
        })
    }

    /// Ends a hold. Returns `false` if it was already over.
    fn end(&mut self, number: u64) -> bool {
        let is_intact = self.number == number && matches!(self.phase, Phase::Holding | Phase::Lapsed);
        if is_intact {
            self.phase = Phase::Draining;
        }
        is_intact
    }
}

struct LeaderHold {
    replica: Arc<RaftReplica>,
    number: u64,
    term: u64,
    snapshot: oneshot::Receiver<Snapshot>,
}

/// See [`Group::hold_writes`](mnemon_store::Group::hold_writes).
pub(crate) fn begin(replica: Arc<RaftReplica>, ttl_ms: u64) -> Option<Box<dyn WriteHold>> {
    let (term, (reply, snapshot)) = (replica.last_entry().term, oneshot::channel());
    let until_ms = replica.store().monotonic_ms() + LAPSE_AFTER_MS;
    let number = replica.shared.hold.lock().begin(SnapshotRequest { term, ttl_ms, reply }, until_ms)?;
    // The engine's thread ends the hold on time, even if the caller's runtime is blocked.
    replica.inbox.send_to_thread(Input::CheckForWork);
    Some(Box::new(LeaderHold { replica, number, term, snapshot }))
}

impl LeaderHold {
    /// Lets writes continue, and returns whether the hold was still intact.
    fn end(&self) -> bool {
        let was_intact = self.replica.shared.hold.lock().end(self.number);
        if was_intact {
            self.replica.inbox.send_to_thread(Input::CheckForWork);
        }
        was_intact
    }
}

impl WriteHold for LeaderHold {
    fn release(mut self: Box<Self>) -> Pin<Box<dyn Future<Output = Option<Snapshot>> + Send>> {
        let barrier = self.end().then(|| self.replica.read());
        Box::pin(async move {
            // If a newer leader has acknowledged a write, the barrier brings an entry of its term into this log.
            barrier?.await.ok()?;
            let snapshot = (&mut self.snapshot).await.ok()?;
            (self.replica.last_entry().term == self.term).then_some(snapshot)
        })
    }
}

impl Drop for LeaderHold {
    fn drop(&mut self) {
        self.end();
    }
}
