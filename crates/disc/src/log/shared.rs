//! State shared by the log's handles, its committer and its preparer.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::task::Waker;

use mnemon_platform::Condvar;
use parking_lot::Mutex;

use super::config::LogConfig;
use super::state::{CommitterState, LogState};
use super::statistics::Counters;
use super::synced::Progress;
use super::tail::Tail;
use super::worker_run::WorkerKind;
use crate::disc::Disc;
use crate::identity::NodeId;
use crate::stall::StallWatch;
use crate::time::MonotonicClock;

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) disc: Arc<dyn Disc>,
    pub(crate) node: NodeId,
    pub(crate) config: LogConfig,
    pub(crate) monotonic_clock: Box<dyn MonotonicClock>,
    pub(crate) state: Mutex<LogState>,
    /// Signaled when there is data to write.
    pub(crate) work: Condvar,
    /// Signaled when a segment must be preallocated or removed.
    pub(crate) prepare: Condvar,
    /// Signaled when space may be available again.
    pub(crate) room: Condvar,
    /// Set if entries recently had to wait for space, or the next ones may have to.
    pub(crate) crowded: AtomicBool,
    /// The number of the most recently created spare file.
    pub(crate) last_spare: AtomicU64,
    pub(crate) tail: Mutex<Tail>,
    /// The entries that the operating system has received.
    pub(crate) written: Progress,
    /// The entries that are synced.
    pub(crate) durable: Progress,
    pub(crate) counters: Arc<Counters>,
    /// The committer's progress.
    pub(crate) stall: StallWatch,
}

impl Shared {
    /// Fails the log permanently. It accepts no more entries, and entries that are not yet durable have an
    /// unknown outcome.
    pub(crate) fn fail(&self, cause: &dyn Display) {
        let cause: Arc<str> = cause.to_string().into();
        let mut state = self.state.lock();
        let cause = state.failure.get_or_insert(cause).clone();
        let monitors = state.monitors();
        drop(state);
        self.written.fail(&cause);
        self.durable.fail(&cause);
        self.room.notify_all();
        self.work.notify_all();
        self.prepare.notify_all();
        monitors.for_each(Waker::wake);
    }

    /// Whether this worker has been asked to leave its thread.
    pub(crate) fn is_recalled(&self, worker_kind: WorkerKind) -> bool {
        self.state.lock().watch(worker_kind).recalled
    }

    /// Allows the worker to run again.
    pub(crate) fn end_recall(&self, worker_kind: WorkerKind) {
        let mut state = self.state.lock();
        let watch = state.watch(worker_kind);
        (watch.recalled, watch.crashed) = (false, false);
    }

    /// Records that the worker's thread panicked.
    pub(crate) fn record_crash(&self, worker_kind: WorkerKind) {
        let mut state = self.state.lock();
        let watch = state.watch(worker_kind);
        watch.crashed = true;
        let monitor = watch.monitor.take();
        drop(state);
        monitor.into_iter().for_each(Waker::wake);
    }

    /// Asks the committer to sync all entries up to and including `sequence` now.
    pub(crate) fn request_sync(&self, sequence: u64) {
        let mut state = self.state.lock();
        if state.awaited > sequence {
            return;
        }
        state.awaited = sequence + 1;
        state.sync_wanted = state.sync_wanted.max(sequence + 1);
        let wake = state.committer_state != CommitterState::Busy;
        drop(state);
        if wake {
            self.work.notify_one();
        }
    }

    /// Closes the log once all appended entries are durable.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.closing = true;
        let monitors = state.monitors();
        drop(state);
        self.work.notify_all();
        self.prepare.notify_all();
        self.room.notify_all();
        monitors.for_each(Waker::wake);
    }
}
