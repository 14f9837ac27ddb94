//! Runs an engine on a thread and, for a RAM group, also on a task of the links' runtime.
//!
//! Wake-ups dominate the cost of a RAM commit. Frames and proposals therefore go to the task, on the runtime
//! that received them, and it handles short work. The thread runs the ticks and everything that may block:
//! schema and membership changes, snapshots, calls, and long commits.
//!
//! The task never blocks on the engine's lock: if the lock is taken, it leaves the work to the thread. Both take
//! frames from one queue while they hold that lock, so the frames reach the engine in order.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::RecvTimeoutError;
use std::thread::{self, ThreadId};
use std::time::Duration;

use mnemon_disc::log::Committer;
use mnemon_platform::channel::{Receiver, Sender};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::busy_poll::BusyPoll;
use super::quiescence::MAX_SLEEP_MS;
use super::thrifty::LINGER_MS;
use super::{Engine, Input};
use crate::error::GroupError;
use crate::member::Work;

/// Bytes of entries that the task applies at once: about a millisecond's work.
const MAX_TASK_APPLY_BYTES: usize = 128 << 10;

/// An engine, shared by its thread and its task.
pub(crate) struct Driver {
    state: Mutex<State>,
    /// Inputs queued for the task.
    queue: Mutex<Queue>,
    queued: Notify,
    /// The thread that received the most recent frame.
    receiver: Mutex<Option<ThreadId>>,
    /// Sends inputs to the thread.
    input_sender: Sender<Input>,
    busy_poll: Duration,
}

#[derive(Default)]
struct Queue {
    frames: Vec<Input>,
    /// The number of `Input::CheckForWork`. One check serves them all.
    checks: usize,
}

impl Queue {
    fn inputs(&self) -> usize {
        self.frames.len() + self.checks
    }
}

enum State {
    Running(Box<Engine>),
    /// The task failed. The thread will close the replica.
    Failed(String),
    Ended,
}

/// Whether the thread or the task is running the engine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Runner {
    Thread,
    Task,
}

/// The outcome of one turn of the task.
enum Progress {
    /// All work is done. `lingers` is set if a delayed message is due soon.
    Done {
        lingers: bool,
    },
    /// This many callers received replies, and nothing has been proposed since.
    Answered(usize),
    /// Entries remain to be applied after the sent messages have been flushed.
    Sent,
    LeftToThread,
    Ended,
}

pub(super) fn fits_in_task(work: &Work) -> bool {
    work.committed.iter().map(|entry| entry.data.len()).sum::<usize>() <= MAX_TASK_APPLY_BYTES
}

/// Catches panics of the Raft library, so that a violated invariant closes only this replica.
fn guarded<T>(work: impl FnOnce() -> Result<T, GroupError>) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(done) => done.map_err(|cause| cause.to_string()),
        Err(_) => Err("the Raft replica panicked; see the node's log output".to_owned()),
    }
}

impl Driver {
    pub(crate) fn new(mut engine: Engine, input_sender: Sender<Input>) -> Arc<Self> {
        engine.begin();
        let busy_poll = engine.context.timing.busy_poll;
        let state = Mutex::new(State::Running(Box::new(engine)));
        Arc::new(Self {
            state,
            queue: Mutex::default(),
            queued: Notify::new(),
            receiver: Mutex::default(),
            input_sender,
            busy_poll,
        })
    }

    /// Queues a frame for the task, or asks it to check for proposals and reads.
    pub(crate) fn queue(&self, input: Input) {
        if matches!(input, Input::Frame(_)) {
            *self.receiver.lock() = Some(thread::current().id());
        }
        let mut queue = self.queue.lock();
        let was_empty = queue.inputs() == 0;
        match input {
            Input::CheckForWork => queue.checks += 1,
            frame => queue.frames.push(frame),
        }
        drop(queue);
        if was_empty {
            self.queued.notify_one();
        }
    }

    fn take_queued(&self, engine: &mut Engine) -> Result<(), GroupError> {
        let Queue { frames, checks } = std::mem::take(&mut *self.queue.lock());
        if checks > 0 {
            engine.take(Input::CheckForWork)?;
        }
        frames.into_iter().try_for_each(|input| engine.take(input))
    }

    /// The thread's main function. Runs until `Input::End` or a fatal error. Returns the error, if any, and
    /// the log's committer.
    pub(crate) fn run_thread(&self, inbox: &Receiver<Input>) -> (Option<String>, Option<Committer>) {
        let mut state = self.state.lock();
        let mut is_damage = false;
        let failure =
            guarded(|| self.serve(&mut state, inbox).inspect_err(|cause| is_damage = cause.is_damage()))
                .err();
        let ended = std::mem::replace(&mut *state, State::Ended);
        drop(state);
        self.queued.notify_one();
        match ended {
            State::Running(engine) => {
                engine.context.shared.is_damaged.store(is_damage, Ordering::SeqCst);
                (failure, engine.committer)
            }
            State::Failed(cause) => (Some(cause), None),
            State::Ended => (failure, None),
        }
    }

    fn serve(&self, state: &mut MutexGuard<'_, State>, inbox: &Receiver<Input>) -> Result<(), GroupError> {
        if let State::Running(engine) = &mut **state {
            engine.replay()?;
        }
        let (mut first, mut next_tick_ms) = (None, None);
        let mut releases = None;
        while let State::Running(engine) = &mut **state {
            engine.context.shared.stall.set_working(true);
            releases
                .get_or_insert_with(|| engine.context.shared.store.memory.release_requests())
                .serve_pending();
            engine.apply_committed(Runner::Thread)?;
            if let Some(work) = engine.postponed.take() {
                engine.process_ready(work)?;
                engine.apply_committed(Runner::Thread)?;
            }
            // Drain all inputs, so that they share one entry and one message. The task's queue is drained
            // last, because `Resume` is sent after it is filled.
            for input in first.into_iter().chain(inbox.try_iter()) {
                if matches!(input, Input::End) {
                    return Ok(());
                }
                engine.take(input)?;
            }
            self.take_queued(engine)?;
            let (now_ms, tick_ms) = (engine.now_ms(), engine.context.timing.tick_ms());
            if now_ms >= *next_tick_ms.get_or_insert(now_ms + tick_ms) && !engine.is_asleep() {
                // Missed ticks are skipped.
                next_tick_ms = Some(now_ms + tick_ms);
                engine.tick()?;
            }
            engine.work()?;
            self.start_jobs(engine)?;
            next_tick_ms = next_tick_ms.filter(|_| !engine.is_asleep());
            let until_ms =
                next_tick_ms.into_iter().chain(engine.next_send_ms()).chain(engine.hold_deadline_ms()).min();
            let wait_ms = until_ms.map_or(MAX_SLEEP_MS, |until_ms| until_ms.saturating_sub(engine.now_ms()));
            engine.context.shared.stall.set_working(false);
            first = match MutexGuard::unlocked(state, || inbox.recv_timeout(Duration::from_millis(wait_ms))) {
                Ok(input) => Some(input),
                Err(RecvTimeoutError::Timeout) => until_ms.is_none().then_some(Input::CheckForWork),
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            };
        }
        Ok(())
    }

    fn start_jobs(&self, engine: &mut Engine) -> Result<(), GroupError> {
        for job in engine.jobs.drain(..) {
            let (shared, links, input_sender) =
                (engine.context.shared.clone(), engine.context.links.clone(), self.input_sender.clone());
            // Ignore the send error if the engine has stopped.
            let work = move || drop(input_sender.send(Input::Done(job.run(&shared.store, &*links))));
            mnemon_platform::thread::spawn("group-snapshot", work).map_err(GroupError::Thread)?;
        }
        Ok(())
    }

    /// The task's main function. Exits when the thread does.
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
                match self.run_task_turn(may_gather) {
                    Progress::Done { lingers } => break lingers,
                    Progress::Answered(callers) => {
                        may_gather = false;
                        self.gather(callers).await;
                    }
                    Progress::Sent => tokio::task::yield_now().await,
                    Progress::LeftToThread => {
                        drop(self.input_sender.send(Input::Resume));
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

    /// Whether busy polling can reduce latency. It cannot if input is already queued, or if another runtime
    /// thread reads the sockets: that thread wakes up anyway, and then runs this task.
    fn is_worth_polling(&self) -> bool {
        self.queue.lock().inputs() == 0 && *self.receiver.lock() == Some(thread::current().id())
    }

    /// Yields while the callers that just received replies keep submitting proposals, so that these share one
    /// log entry. Otherwise the callers would split into two batches, each waiting for the other's entry.
    async fn gather(&self, callers: usize) {
        let mut seen = 0;
        while seen < callers {
            tokio::task::yield_now().await;
            let before = std::mem::replace(&mut seen, self.queue.lock().inputs());
            if seen <= before {
                return;
            }
        }
    }

    fn run_task_turn(&self, may_gather: bool) -> Progress {
        let Some(mut state) = self.state.try_lock() else { return Progress::LeftToThread };
        let State::Running(engine) = &mut *state else { return Progress::Ended };
        // A member that wakes up needs the thread to resume its ticks.
        if engine.is_asleep() || engine.postponed.is_some() || engine.installing.is_some() {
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
            engine.process_all_ready(Runner::Task)?;
            // A follower sends its proposals even while entries are unapplied, because new entries may keep
            // arriving.
            if engine.postponed.is_none() && (engine.unapplied.is_empty() || !engine.member.is_leader()) {
                if may_gather && engine.answered > 0 && engine.answered + engine.waiting.len() > 1 {
                    return Ok(Progress::Answered(engine.answered));
                }
                engine.work_on(Runner::Task)?;
            }
            let log = engine.member.log();
            let has_long_work = engine.has_calls() && engine.has_applied_log()
                || !engine.jobs.is_empty()
                || log.is_snapshot_wanted()
                || engine.retention.awaits_read(log);
            Ok(if engine.postponed.is_some() || has_long_work {
                Progress::LeftToThread
            } else if engine.is_interrupted() {
                Progress::Sent
            } else {
                engine.retention.trim(&mut engine.member, engine.context.shared.applied());
                Progress::Done { lingers: engine.next_send_ms().is_some() }
            })
        });
        turn.unwrap_or_else(|cause| {
            *state = State::Failed(cause);
            Progress::LeftToThread
        })
    }
}
