//! The handle through which a supervising process keeps a log worker running and observes its exit.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use super::shared::Shared;
use super::state::LogState;

/// Identifies one of the log's two workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkerKind {
    Committer,
    Preparer,
}

/// Supervision state of a worker.
#[derive(Debug, Default)]
pub(crate) struct WorkerWatch {
    /// Whether the worker must leave its thread, to resume later on another.
    pub(crate) recalled: bool,
    /// Whether the worker has panicked.
    pub(crate) crashed: bool,
    /// The number of live `WorkerRun` handles.
    runs: usize,
    /// The waker of the task that waits for the worker to exit.
    pub(crate) monitor: Option<Waker>,
}

impl LogState {
    pub(crate) fn watch(&mut self, worker_kind: WorkerKind) -> &mut WorkerWatch {
        match worker_kind {
            WorkerKind::Committer => &mut self.committer,
            WorkerKind::Preparer => &mut self.preparer,
        }
    }

    /// Takes the wakers of the tasks that wait for either worker to exit. Wake them after releasing the lock.
    pub(crate) fn monitors(&mut self) -> impl Iterator<Item = Waker> + use<> {
        [self.committer.monitor.take(), self.preparer.monitor.take()].into_iter().flatten()
    }
}

/// The reason why a worker exited.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkerExit {
    /// The log was closed.
    Closed,
    /// The log failed with this cause. A panic in the committer also fails the log.
    Failed(Arc<str>),
    /// The preparer panicked. The log continues with the segments already prepared, and the next call to
    /// `take_preparer` starts a new preparer.
    Crashed,
}

/// A handle that keeps the committer or the preparer running; see
/// [`Workers::take_committer`](super::Workers::take_committer). As a future, it completes when the worker
/// exits. Dropping the last handle stops the worker's thread.
#[derive(Debug)]
#[must_use = "dropping a run recalls the worker from its thread"]
pub struct WorkerRun {
    shared: Arc<Shared>,
    worker_kind: WorkerKind,
}

impl WorkerRun {
    /// Creates a handle. The worker keeps running until all of its handles are dropped.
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
            }
        }
    }
}
