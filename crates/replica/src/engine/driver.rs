//! Runs an engine on a thread and on a task of the links' runtime.
//!
//! Wake-ups dominate the cost of a commit. Frames and proposals therefore go to the task, on the runtime that received
//! them, and it handles short work. The thread runs the ticks and everything that may block: schema and membership
//! changes, snapshots and long commits. The log has its own thread for writes and syncs. A disk-only replica has no task,
//! because any commit may read from its disk.
//!
//! The task never blocks on the engine's lock: if the lock is taken, it leaves the work to the thread. Both take
//! frames from one queue while they hold that lock, so the frames reach the engine in order.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::task::{Context, Poll};
use std::thread::{self, ThreadId};
use std::time::Duration;

use mnemon_platform::channel::Receiver;
use parking_lot::{Mutex, MutexGuard};
use raft::eraftpb::Entry;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::busy_poll::BusyPoll;
use super::quiescence::MAX_SLEEP_MS;
use super::thrifty::LINGER_MS;
use super::{Engine, Inbox, Input};
use crate::error::GroupError;
use crate::member::{Work, is_snapshot};

/// Bytes of entries that the task logs or applies at once: about a millisecond's work.
const MAX_TASK_BYTES: usize = 128 << 10;
/// Ticks without a turn of the task after which the thread wakes it, to see whether it can run.
const PROBE_AFTER_TICKS: u64 = 4;

thread_local! {
    static IS_IN_TURN: Cell<bool> = const { Cell::new(false) };
}

/// An engine, shared by its thread and its task.
pub(crate) struct Driver {
    state: Mutex<State>,
    /// Inputs queued for the task.
    queue: Mutex<Queue>,
    queued: Notify,
    ticks_without_task: AtomicU64,
    /// The thread that received the most recent frame.
    receiver: Mutex<Option<ThreadId>>,
    inbox: Arc<Inbox>,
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
    Failed(Failure),
    Ended,
}

/// Why an engine has stopped.
pub(crate) struct Failure {
    pub(crate) cause: String,
    pub(crate) is_damage: bool,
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
    let bytes = |entries: &[Entry]| entries.iter().map(|entry| entry.data.len()).sum::<usize>();
    // Sending a snapshot opens its files.
    bytes(&work.committed).max(bytes(&work.record.entries)) <= MAX_TASK_BYTES
        && !work.messages.iter().any(is_snapshot)
}

/// Unlike [`tokio::task::yield_now`], this does not make the runtime poll its sockets.
async fn yield_to_ready_tasks() {
    let mut has_yielded = false;
    let poll = |context: &mut Context<'_>| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    };
    std::future::poll_fn(poll).await;
}

/// Catches panics of the Raft library, so that a violated invariant closes only this replica.
fn guarded<T>(work: impl FnOnce() -> Result<T, GroupError>) -> Result<T, Failure> {
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(done) => done.map_err(|cause| Failure { cause: cause.to_string(), is_damage: cause.is_damage() }),
        Err(_) => {
            let cause = "the Raft replica panicked; see the node's log output".to_owned();
            Err(Failure { cause, is_damage: false })
        }
    }
}

impl Driver {
    pub(crate) fn new(mut engine: Engine, inbox: Arc<Inbox>) -> Arc<Self> {
        engine.begin();
        // A disk group waits for syncs, which take longer than a wake-up.
        let busy_poll =
            if engine.journal.is_in_ram() { engine.context.timing.busy_poll } else { Duration::ZERO };
        let state = Mutex::new(State::Running(Box::new(engine)));
        Arc::new(Self {
            state,
            queue: Mutex::default(),
            queued: Notify::new(),
            ticks_without_task: AtomicU64::new(0),
            receiver: Mutex::default(),
            inbox,
            busy_poll,
        })
    }

    /// Whether the caller is an engine's task, which that engine's thread may be waiting for.
    pub(crate) fn is_in_turn() -> bool {
        IS_IN_TURN.get()
    }

    /// Queues a frame for the task, or asks it to check for proposals and reads.
    pub(super) fn queue(&self, input: Input) {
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

    /// The thread's main function. Runs until `Input::End` or a fatal error. Returns the error, if any. It
    /// starts the task on `runtime`, if there is one.
    pub(crate) fn run_thread(
        self: &Arc<Self>,
        inbox: &Receiver<Input>,
        runtime: Option<Handle>,
    ) -> Option<Failure> {
        let mut state = self.state.lock();
        let failure = guarded(|| self.serve(&mut state, inbox, runtime)).err();
        let ended = std::mem::replace(&mut *state, State::Ended);
        drop(state);
        self.queued.notify_one();
        if let State::Failed(failure) = ended { Some(failure) } else { failure }
    }

    fn serve(
        self: &Arc<Self>,
        state: &mut MutexGuard<'_, State>,
        inbox: &Receiver<Input>,
        runtime: Option<Handle>,
    ) -> Result<(), GroupError> {
        if let State::Running(engine) = &mut **state {
            engine.replay()?;
        }
        // The task would otherwise apply new entries before the replayed ones.
        if let Some(runtime) = &runtime {
            self.inbox.connect_task(self);
            runtime.spawn(self.clone().run_task());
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
                    return engine.journal.write_commit_index();
                }
                engine.take(input)?;
            }
            self.take_queued(engine)?;
            let (now_ms, tick_ms) = (engine.now_ms(), engine.context.timing.tick_ms());
            if now_ms >= *next_tick_ms.get_or_insert(now_ms + tick_ms) && !engine.is_asleep() {
                // A leader whose disk has stalled must stop its heartbeats, so that another member takes over.
                engine.journal.wait_for_overdue_sync(engine.context.timing.tick);
                // Missed ticks are skipped.
                next_tick_ms = Some(engine.now_ms() + tick_ms);
                if runtime.is_some() {
                    self.check_task(engine);
                }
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

    /// Isolates the member while its I/O thread is blocked. Its heartbeats would otherwise continue without its entries.
    fn check_task(&self, engine: &mut Engine) {
        let ticks = self.ticks_without_task.fetch_add(1, Ordering::Relaxed);
        if ticks >= PROBE_AFTER_TICKS {
            self.queued.notify_one();
        }
        let is_blocked = ticks >= PROBE_AFTER_TICKS + engine.context.timing.election_ticks as u64;
        engine.set_isolated(is_blocked && engine.context.links.runtime().is_some());
    }

    fn start_jobs(&self, engine: &mut Engine) -> Result<(), GroupError> {
        for job in engine.jobs.drain(..) {
            let (shared, links, inbox) =
                (engine.context.shared.clone(), engine.context.links.clone(), self.inbox.clone());
            let work = move || inbox.send(Input::Done(job.run(&shared.store, &*links)));
            mnemon_platform::thread::spawn("group-snapshot", work).map_err(GroupError::Thread)?;
        }
        Ok(())
    }

    /// The task's main function. Exits when the thread does.
    async fn run_task(self: Arc<Self>) {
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
                    Progress::Sent => yield_to_ready_tasks().await,
                    Progress::LeftToThread => {
                        self.inbox.send(Input::Resume);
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
        self.ticks_without_task.store(0, Ordering::Relaxed);
        let Some(mut state) = self.state.try_lock() else { return Progress::LeftToThread };
        let State::Running(engine) = &mut *state else { return Progress::Ended };
        // A member that wakes up needs the thread to resume its ticks. A quarantine writes files.
        if engine.is_asleep()
            || engine.postponed.is_some()
            || engine.installing.is_some()
            || engine.machine.quarantine.is_active()
        {
            return Progress::LeftToThread;
        }
        IS_IN_TURN.set(true);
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
            let has_long_work =
                !engine.jobs.is_empty() || log.is_snapshot_wanted() || engine.retention.awaits_read(log);
            Ok(if engine.postponed.is_some() || has_long_work {
                Progress::LeftToThread
            } else if engine.is_interrupted() {
                Progress::Sent
            } else {
                // A disk group keeps its evicted entries for members that lag behind the next leader.
                if engine.journal.is_in_ram() {
                    engine.retention.trim(&mut engine.member, engine.context.shared.applied());
                }
                Progress::Done { lingers: engine.next_send_ms().is_some() }
            })
        });
        IS_IN_TURN.set(false);
        turn.unwrap_or_else(|failure| {
            *state = State::Failed(failure);
            Progress::LeftToThread
        })
    }
}
