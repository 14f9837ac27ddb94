//! The log's committer and preparer threads.

use std::sync::Arc;

use mnemon_platform::thread::{self, JoinHandle};
use parking_lot::Mutex;

use super::committer::{Committer, End};
use super::preparer::Preparer;
use super::shared::Shared;
use super::worker_run::{WorkerKind, WorkerRun};
use crate::error::DiscError;

/// The worker threads. Dropping this closes the log and waits until all appended entries are durable.
#[derive(Debug)]
pub struct Workers {
    shared: Arc<Shared>,
    committer: Mutex<CommitterThread>,
    /// `None` if the thread could not be spawned or has stopped permanently.
    preparer: Mutex<Option<JoinHandle<()>>>,
}

/// The state of the committer's thread.
#[derive(Debug)]
enum CommitterThread {
    /// The committer is running on a thread.
    Working(JoinHandle<End>),
    /// The committer has exited with this result.
    Ended(Result<(), DiscError>),
}

impl Workers {
    pub(crate) fn start(
        shared: Arc<Shared>,
        committer: Committer,
        preparer: Preparer,
    ) -> Result<Self, DiscError> {
        let preparer = Mutex::new(Some(spawn_preparer(preparer)?));
        let mut workers = Self { shared, committer: Mutex::new(CommitterThread::Ended(Ok(()))), preparer };
        *workers.committer.get_mut() = CommitterThread::Working(spawn(committer)?);
        Ok(workers)
    }

    /// Returns a handle for supervising the committer. The committer runs as long as a handle exists. When
    /// the last handle is dropped, it finishes the current batch and leaves its thread, and the next call
    /// restarts it on a new thread. Entries appended in between are queued, not lost. This call waits for the
    /// current batch.
    ///
    /// # Errors
    /// The error that failed the log, or `Io` if a thread cannot be spawned.
    pub fn take_committer(&self) -> Result<WorkerRun, DiscError> {
        let mut slot = self.committer.lock();
        let worker_run = WorkerRun::new(self.shared.clone(), WorkerKind::Committer);
        if let CommitterThread::Working(thread) = &*slot
            && (self.shared.is_recalled(WorkerKind::Committer) || thread.is_finished())
        {
            let ended = std::mem::replace(&mut *slot, CommitterThread::Ended(Ok(())));
            *slot = match join(ended) {
                End::Recalled(committer) => {
                    self.shared.end_recall(WorkerKind::Committer);
                    // If the thread cannot be spawned, the committer is lost, so fail the log.
                    CommitterThread::Working(spawn(*committer).inspect_err(|cause| self.shared.fail(cause))?)
                }
                End::Done(outcome) => CommitterThread::Ended(outcome),
            };
        }
        match &*slot {
            CommitterThread::Working(_) => Ok(worker_run),
            CommitterThread::Ended(Ok(())) => Err(DiscError::Closed),
            CommitterThread::Ended(Err(cause)) => {
                Err(DiscError::Poisoned { cause: cause.to_string().into() })
            }
        }
    }

    /// Like [`take_committer`](Self::take_committer), for the preparer. While the preparer is stopped,
    /// commits continue as long as the prepared segments have space. A preparer that panicked is replaced.
    /// This call waits for the current file operation.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`, or `Io` if a thread cannot be spawned.
    pub fn take_preparer(&self) -> Result<WorkerRun, DiscError> {
        let mut slot = self.preparer.lock();
        let worker_run = WorkerRun::new(self.shared.clone(), WorkerKind::Preparer);
        {
            let state = self.shared.state.lock();
            if let Some(cause) = &state.failure {
                return Err(DiscError::Poisoned { cause: cause.clone() });
            }
            if state.closing {
                return Err(DiscError::Closed);
            }
        }
        let is_off =
            |thread: &JoinHandle<()>| thread.is_finished() || self.shared.is_recalled(WorkerKind::Preparer);
        if slot.as_ref().is_none_or(is_off) {
            if let Some(thread) = slot.take() {
                // The thread has already reported any panic.
                let _ = thread.join();
            }
            self.shared.end_recall(WorkerKind::Preparer);
            *slot = Some(spawn_preparer(Preparer::over(self.shared.clone()))?);
        }
        Ok(worker_run)
    }

    /// Syncs all appended entries, writes a clean-shutdown mark, and stops the threads. Waits for the disk
    /// without a timeout.
    ///
    /// # Errors
    /// The error that failed the log.
    pub fn close(mut self) -> Result<(), DiscError> {
        self.end()
    }

    fn end(&mut self) -> Result<(), DiscError> {
        self.shared.close();
        let slot = std::mem::replace(self.committer.get_mut(), CommitterThread::Ended(Ok(())));
        let committed = match join(slot) {
            End::Done(outcome) => outcome,
            // The committer left its thread and was not restarted, so finish its work on this thread.
            End::Recalled(committer) => {
                self.shared.end_recall(WorkerKind::Committer);
                match committer.run() {
                    End::Done(outcome) => outcome,
                    End::Recalled(_) => Ok(()),
                }
            }
        };
        if let Some(thread) = self.preparer.get_mut().take() {
            // The thread has already reported any panic.
            let _ = thread.join();
        }
        committed
    }
}

fn spawn(committer: Committer) -> Result<JoinHandle<End>, DiscError> {
    let started = thread::spawn("log-committer", move || committer.run());
    started.map_err(DiscError::io("start a thread for", "the log"))
}

fn spawn_preparer(preparer: Preparer) -> Result<JoinHandle<()>, DiscError> {
    let started = thread::spawn("log-preparer", move || preparer.run());
    started.map_err(DiscError::io("start a thread for", "the log"))
}

/// Waits for the committer's thread to exit. If it panicked, it has already reported the panic and failed the
/// log.
fn join(slot: CommitterThread) -> End {
    match slot {
        CommitterThread::Working(thread) => thread.join().unwrap_or(End::Done(Ok(()))),
        CommitterThread::Ended(outcome) => End::Done(outcome),
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        // Callers that need the result use `close`.
        let _ = self.end();
    }
}
