//! The threads of a log: the committer's and the preparer's.

use std::sync::Arc;
use std::thread::{self, JoinHandle};

use parking_lot::Mutex;

use super::committer::{Committer, End};
use super::preparer::Preparer;
use super::shared::Shared;
use super::worker_run::{WorkerKind, WorkerRun};
use crate::error::DiscError;

/// The threads. Dropping this closes the log and waits for what was appended to be durable.
#[derive(Debug)]
pub struct Workers {
    shared: Arc<Shared>,
    committer: Mutex<CommitterThread>,
    /// `None`: no thread could be made, or it has ended for good.
    preparer: Mutex<Option<JoinHandle<()>>>,
}

/// Where the committer is.
#[derive(Debug)]
enum CommitterThread {
    /// At work on a thread.
    Working(JoinHandle<End>),
    /// It has ended, with its failure if there was one.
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

    /// The threads beside a committer that its owner works by itself, calling [`Committer::step`].
    pub(crate) fn beside(shared: Arc<Shared>, preparer: Preparer) -> Result<Self, DiscError> {
        let preparer = Mutex::new(Some(spawn_preparer(preparer)?));
        Ok(Self { shared, committer: Mutex::new(CommitterThread::Ended(Ok(()))), preparer })
    }

    /// As [`close`](Self::close), with the committer that was worked by its owner.
    ///
    /// # Errors
    /// Why the log had failed, or that no thread could be made: `Io`.
    pub fn close_with(mut self, committer: Committer) -> Result<(), DiscError> {
        *self.committer.get_mut() = CommitterThread::Working(spawn(committer)?);
        self.end()
    }

    /// The committer's present time at work, to be watched over: as long as a run is held, it works; when the last one is
    /// dropped, it leaves its thread after the batch at hand. The caller that takes the next run puts it on a new thread. What was
    /// appended meanwhile waits, and nothing is lost. Waits for the batch at hand.
    ///
    /// # Errors
    /// Why the log had failed, or that no thread could be made: `Io`.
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
                    // Without a thread it is lost, and the log with it.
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

    /// As [`take_committer`](Self::take_committer), of the one who keeps segments ready. While it is off its thread, commits go on as
    /// long as there is room in the segments that are ready. One that has panicked is replaced. Waits for the file at hand.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`, or that no thread could be made: `Io`.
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
                // A panic was reported by the thread itself.
                let _ = thread.join();
            }
            self.shared.end_recall(WorkerKind::Preparer);
            *slot = Some(spawn_preparer(Preparer::over(self.shared.clone()))?);
        }
        Ok(worker_run)
    }

    /// Makes durable what was appended, says in the log that it was closed in order, and ends the threads. Waits for the
    /// disc as long as that takes.
    ///
    /// # Errors
    /// Why the log had failed.
    pub fn close(mut self) -> Result<(), DiscError> {
        self.end()
    }

    fn end(&mut self) -> Result<(), DiscError> {
        self.shared.close();
        let slot = std::mem::replace(self.committer.get_mut(), CommitterThread::Ended(Ok(())));
        let committed = match join(slot) {
            End::Done(outcome) => outcome,
            // Nobody has taken the next run: the rest is done here.
            End::Recalled(committer) => {
                self.shared.end_recall(WorkerKind::Committer);
                match committer.run() {
                    End::Done(outcome) => outcome,
                    End::Recalled(_) => Ok(()),
                }
            }
        };
        if let Some(thread) = self.preparer.get_mut().take() {
            // A panic was reported by the thread itself.
            let _ = thread.join();
        }
        committed
    }
}

fn spawn(committer: Committer) -> Result<JoinHandle<End>, DiscError> {
    let started = thread::Builder::new().name("log-committer".to_owned()).spawn(move || committer.run());
    started.map_err(DiscError::io("start a thread for", "the log"))
}

fn spawn_preparer(preparer: Preparer) -> Result<JoinHandle<()>, DiscError> {
    let started = thread::Builder::new().name("log-preparer".to_owned()).spawn(move || preparer.run());
    started.map_err(DiscError::io("start a thread for", "the log"))
}

/// How the committer left its thread. A panic was reported by the thread itself, and has failed the log.
fn join(slot: CommitterThread) -> End {
    match slot {
        CommitterThread::Working(thread) => thread.join().unwrap_or(End::Done(Ok(()))),
        CommitterThread::Ended(outcome) => End::Done(outcome),
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        // The caller that wants to know calls `close`.
        let _ = self.end();
    }
}
