//! What the log's handles, its committer and its preparer share.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::task::Waker;

use parking_lot::{Condvar, Mutex};

use super::config::LogConfig;
use super::state::{CommitterState, LogState};
use super::statistics::Counters;
use super::synced::Durable;
use super::worker_run::WorkerKind;
use crate::disc::Disc;
use crate::identity::NodeId;
use crate::time::MonotonicClock;

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) disc: Arc<dyn Disc>,
    pub(crate) node: NodeId,
    pub(crate) config: LogConfig,
    pub(crate) monotonic_clock: Box<dyn MonotonicClock>,
    pub(crate) state: Mutex<LogState>,
    /// There is something to write.
    pub(crate) work: Condvar,
    /// There is something to reserve or to remove.
    pub(crate) prepare: Condvar,
    /// There may be room again.
    pub(crate) room: Condvar,
    /// Entries had to wait for room a moment ago, or the next ones may have to.
    pub(crate) crowded: AtomicBool,
    /// The number of the last file that was made to be a segment.
    pub(crate) last_spare: AtomicU64,
    pub(crate) durable: Durable,
    pub(crate) counters: Counters,
}

impl Shared {
    /// The log takes nothing more: what was not durable before is of unknown outcome. Never undone.
    pub(crate) fn fail(&self, cause: &dyn Display) {
        let cause: Arc<str> = cause.to_string().into();
        let mut state = self.state.lock();
        let cause = state.failure.get_or_insert(cause).clone();
        let monitors = state.monitors();
        drop(state);
        self.durable.fail(&cause);
        self.room.notify_all();
        self.work.notify_all();
        self.prepare.notify_all();
        monitors.for_each(Waker::wake);
    }

    /// Whether this worker was called off its thread.
    pub(crate) fn is_recalled(&self, worker_kind: WorkerKind) -> bool {
        self.state.lock().watch(worker_kind).recalled
    }

    /// It may go on.
    pub(crate) fn end_recall(&self, worker_kind: WorkerKind) {
        let mut state = self.state.lock();
        let watch = state.watch(worker_kind);
        (watch.recalled, watch.crashed) = (false, false);
    }

    /// It has left its thread by a panic.
    pub(crate) fn note_crash(&self, worker_kind: WorkerKind) {
        let mut state = self.state.lock();
        let watch = state.watch(worker_kind);
        watch.crashed = true;
        let monitor = watch.monitor.take();
        drop(state);
        monitor.into_iter().for_each(Waker::wake);
    }

    /// Has the committer sync now what was appended up to this sequence number.
    pub(crate) fn ask_for_sync(&self, sequence: u64) {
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

    /// Ends the log after all that was appended is durable.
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
