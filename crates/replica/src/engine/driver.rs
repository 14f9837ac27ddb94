//! What runs an engine: a thread, and for a group in RAM also a task beside the links.
//!
//! A commit in RAM costs little more than the wake-ups on its way. So frames and proposals go to the task, on the runtime where they arrive,
//! and it does what is short. The thread keeps the time and does all that may block: schemas, members, snapshots, long commits.
//!
//! What must stay true: the task never waits for the engine's lock; frames reach the engine in their order, whichever of the two takes them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::thread::{self, ThreadId};
use std::time::Duration;

use mnemon_disc::log::Committer;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::announcing::LINGER_MS;
use super::busy_poll::BusyPoll;
use super::quiescence::LONGEST_SLEEP_MS;
use super::{Engine, Input};
use crate::error::GroupError;
use crate::member::Work;

/// Bytes of entries that the task applies at once: about a millisecond's work.
const SHORT_BYTES: usize = 128 << 10;

/// An engine, shared by its thread and its task.
pub(crate) struct Driver {
    state: Mutex<State>,
    /// What has come for the task.
    queue: Mutex<Vec<Input>>,
    queued: Notify,
    /// The thread that has received the last frame.
    receiver: Mutex<Option<ThreadId>>,
    /// To the thread.
    outlet: Sender<Input>,
    busy_poll: Duration,
}

enum State {
    Running(Box<Engine>),
    /// The task has failed, and the thread closes the copy.
    Failed(String),
    Ended,
}

/// Which of the two runs the engine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Runner {
    Thread,
    Task,
}

/// How a turn of the task has ended.
enum Progress {
    /// Whether something is to be sent soon.
    Done {
        lingers: bool,
    },
    /// So many callers were answered, and nothing was proposed since.
    Answered(usize),
    /// Entries are still to be applied, once what was sent has left.
    Sent,
    LeftToThread,
    Ended,
}

pub(super) fn is_short(work: &Work) -> bool {
    work.snapshot.is_none()
        && work.committed.iter().map(|entry| entry.data.len()).sum::<usize>() <= SHORT_BYTES
}

/// The library panics on what it takes for impossible: that ends this copy, and no other.
fn guarded<T>(work: impl FnOnce() -> Result<T, GroupError>) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(done) => done.map_err(|cause| cause.to_string()),
        Err(_) => Err("the consensus library has panicked; see the log".to_owned()),
    }
}

impl Driver {
    pub(crate) fn new(mut engine: Engine, outlet: Sender<Input>) -> Arc<Self> {
        engine.member.lead_alone(engine.base.own);
        let busy_poll = engine.around.timing.busy_poll;
        let state = Mutex::new(State::Running(Box::new(engine)));
        Arc::new(Self {
            state,
            queue: Mutex::default(),
            queued: Notify::new(),
            receiver: Mutex::default(),
            outlet,
            busy_poll,
        })
    }

    /// Gives the task a frame, or has it look for proposals and reads.
    pub(crate) fn queue(&self, input: Input) {
        if matches!(input, Input::Frame(_)) {
            *self.receiver.lock() = Some(thread::current().id());
        }
        let mut queue = self.queue.lock();
        let was_empty = queue.is_empty();
        queue.push(input);
        drop(queue);
        if was_empty {
            self.queued.notify_one();
        }
    }

    fn take_queued(&self, engine: &mut Engine) -> Result<(), GroupError> {
        let queued = std::mem::take(&mut *self.queue.lock());
        queued.into_iter().try_for_each(|input| engine.take(input))
    }

    /// The thread. Works until it is told to end, or this copy cannot go on: then it says why. Gives back the writer of the log.
    pub(crate) fn run_thread(&self, inbox: &Receiver<Input>) -> (Option<String>, Option<Committer>) {
        let mut state = self.state.lock();
        let failure = guarded(|| self.serve(&mut state, inbox)).err();
        let ended = std::mem::replace(&mut *state, State::Ended);
        drop(state);
        self.queued.notify_one();
        match ended {
            State::Running(engine) => (failure, engine.committer),
            State::Failed(cause) => (Some(cause), None),
            State::Ended => (failure, None),
        }
    }

    fn serve(&self, state: &mut MutexGuard<'_, State>, inbox: &Receiver<Input>) -> Result<(), GroupError> {
        let (mut first, mut next_tick_ms) = (None, None);
        while let State::Running(engine) = &mut **state {
            engine.apply_committed(Runner::Thread)?;
            if let Some(work) = engine.postponed.take() {
                engine.carry_out(work)?;
                engine.apply_committed(Runner::Thread)?;
            }
            // All that waits, so that it shares an entry and a message. The task's queue comes last: a `Resume` is sent after it was filled.
            for input in first.into_iter().chain(inbox.try_iter()) {
                if matches!(input, Input::End) {
                    return Ok(());
                }
                engine.take(input)?;
            }
            self.take_queued(engine)?;
            let (now_ms, tick_ms) = (engine.now_ms(), engine.around.timing.tick_ms());
            if now_ms >= *next_tick_ms.get_or_insert(now_ms + tick_ms) && !engine.is_asleep() {
                // Ticks that were missed are not made up for.
                next_tick_ms = Some(now_ms + tick_ms);
                engine.tick()?;
            }
            engine.work()?;
            self.start_jobs(engine)?;
            next_tick_ms = next_tick_ms.filter(|_| !engine.is_asleep());
            let until_ms = next_tick_ms.into_iter().chain(engine.next_send_ms()).min();
            let wait_ms =
                until_ms.map_or(LONGEST_SLEEP_MS, |until_ms| until_ms.saturating_sub(engine.now_ms()));
            first = match MutexGuard::unlocked(state, || inbox.recv_timeout(Duration::from_millis(wait_ms))) {
                Ok(input) => Some(input),
                Err(RecvTimeoutError::Timeout) => until_ms.is_none().then_some(Input::Look),
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            };
        }
        Ok(())
    }

    fn start_jobs(&self, engine: &mut Engine) -> Result<(), GroupError> {
        for job in engine.jobs.drain(..) {
            let (shared, links, outlet) =
                (engine.around.shared.clone(), engine.around.links.clone(), self.outlet.clone());
            // An engine that has ended needs not know.
            let work = move || drop(outlet.send(Input::Done(job.run(&shared.store, &*links))));
            thread::Builder::new()
                .name("group-snapshot".to_owned())
                .spawn(work)
                .map_err(GroupError::Thread)?;
        }
        Ok(())
    }

    /// The task. Ends with the thread.
    pub(crate) async fn run_task(self: Arc<Self>) {
        let linger = sleep(Duration::ZERO);
        tokio::pin!(linger);
        let mut is_lingering = false;
        let mut busy_poll = BusyPoll::new(self.busy_poll);
        loop {
            let wait = busy_poll.begin_wait(|| self.is_worth_polling()).await;
            tokio::select! {
                () = self.queued.notified() => {}
                () = &mut linger, if is_lingering => is_lingering = false,
            }
            busy_poll.end_wait(wait);
            let mut may_gather = true;
            let lingers = loop {
                match self.work_briefly(may_gather) {
                    Progress::Done { lingers } => break lingers,
                    Progress::Answered(callers) => {
                        may_gather = false;
                        self.gather(callers).await;
                    }
                    Progress::Sent => tokio::task::yield_now().await,
                    Progress::LeftToThread => {
                        drop(self.outlet.send(Input::Resume));
                        break false;
                    }
                    Progress::Ended => return,
                }
            };
            if lingers && !std::mem::replace(&mut is_lingering, true) {
                linger.as_mut().reset(Instant::now() + Duration::from_millis(LINGER_MS));
            }
        }
    }

    /// Not when there is input, nor when another thread of the runtime reads the sockets: that one has to wake up anyway, and a task that sleeps
    /// is resumed on it.
    fn is_worth_polling(&self) -> bool {
        self.queue.lock().is_empty() && *self.receiver.lock() == Some(thread::current().id())
    }

    /// Lets callers that were just answered propose again, as long as they keep coming. Else they would split into two waves, each of which
    /// waits for the entry of the other.
    async fn gather(&self, callers: usize) {
        let mut seen = 0;
        while seen < callers {
            tokio::task::yield_now().await;
            let before = std::mem::replace(&mut seen, self.queue.lock().len());
            if seen <= before {
                return;
            }
        }
    }

    fn work_briefly(&self, may_gather: bool) -> Progress {
        let Some(mut state) = self.state.try_lock() else { return Progress::LeftToThread };
        let State::Running(engine) = &mut *state else { return Progress::Ended };
        // A member that wakes needs its ticks again.
        if engine.is_asleep() || engine.postponed.is_some() {
            return Progress::LeftToThread;
        }
        let turn = guarded(|| {
            engine.answered = 0;
            engine.apply_committed(Runner::Task)?;
            if engine.is_interrupted() {
                return Ok(Progress::LeftToThread);
            }
            self.take_queued(engine)?;
            engine.end_lease_of_follower();
            engine.carry_out_all(Runner::Task)?;
            // A follower sends its own proposals also while entries wait: more may come all the time.
            if engine.postponed.is_none() && (engine.unapplied.is_empty() || !engine.member.is_leader()) {
                if may_gather && engine.answered > 0 && engine.answered + engine.waiting.len() > 1 {
                    return Ok(Progress::Answered(engine.answered));
                }
                engine.work_on(Runner::Task)?;
            }
            let has_long_work = !engine.jobs.is_empty() || engine.member.log().is_snapshot_wanted();
            Ok(if engine.postponed.is_some() || has_long_work {
                Progress::LeftToThread
            } else if engine.is_interrupted() {
                Progress::Sent
            } else {
                Progress::Done { lingers: engine.next_send_ms().is_some() }
            })
        });
        turn.unwrap_or_else(|cause| {
            *state = State::Failed(cause);
            Progress::LeftToThread
        })
    }
}
