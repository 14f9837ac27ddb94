//! A worker's time at work, as its monitor holds it.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use super::shared::Shared;
use super::state::LogState;

/// Which of the log's two workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkerKind {
    Committer,
    Preparer,
}

/// How a worker is watched over.
#[derive(Debug, Default)]
pub(crate) struct WorkerWatch {
    /// Whether it is to leave its thread, to go on on another one.
    pub(crate) recalled: bool,
    /// Whether it has panicked.
    pub(crate) crashed: bool,
    /// Runs that are held.
    runs: usize,
    /// Who watches over it.
    pub(crate) monitor: Option<Waker>,
}

impl LogState {
    pub(crate) fn watch(&mut self, worker_kind: WorkerKind) -> &mut WorkerWatch {
        match worker_kind {
            WorkerKind::Committer => &mut self.committer,
            WorkerKind::Preparer => &mut self.preparer,
        }
    }

    /// A worker's monitor, to be woken without the lock.
    pub(crate) fn monitors(&mut self) -> impl Iterator<Item = Waker> + use<> {
        [self.committer.monitor.take(), self.preparer.monitor.take()].into_iter().flatten()
    }
}

/// How a worker's last run has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkerExit {
    /// The log was closed.
    Closed,
    /// The log has failed, with the cause. A committer that panics fails it.
    Failed(Arc<str>),
    /// The preparer has panicked. The log goes on with the segments that are ready; the caller that takes the next run puts
    /// another preparer to work.
    Crashed,
}

/// A run of the committer or of the preparer: see [`Workers::take_committer`](super::Workers::take_committer). As a future it waits
/// for the worker's last one. Dropping the last one there is calls the worker off its thread.
#[derive(Debug)]
#[must_use = "a worker leaves its thread when its run is dropped"]
pub struct WorkerRun {
    shared: Arc<Shared>,
    worker_kind: WorkerKind,
}

impl WorkerRun {
    /// From now on the end of an older run calls nobody off.
    pub(crate) fn new(shared: Arc<Shared>, worker_kind: WorkerKind) -> Self {
        shared.state.lock().watch(worker_kind).runs += 1;
        Self { shared, worker_kind }
    }
}

impl Future for WorkerRun {
    type Output = WorkerExit;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.shared.state.lock();
        if let Some(cause) = &state.failure {
            return Poll::Ready(WorkerExit::Failed(cause.clone()));
        }
        if state.closing {
            return Poll::Ready(WorkerExit::Closed);
        }
        let watch = state.watch(self.worker_kind);
        if watch.crashed {
            return Poll::Ready(WorkerExit::Crashed);
        }
        watch.monitor = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for WorkerRun {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        let watch = state.watch(self.worker_kind);
        watch.runs -= 1;
        if watch.runs == 0 {
            watch.recalled = true;
            drop(state);
            match self.worker_kind {
                WorkerKind::Committer => self.shared.work.notify_all(),
                WorkerKind::Preparer => self.shared.prepare.notify_all(),
            };
        }
    }
}
