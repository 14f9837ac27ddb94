//! The system's record of one process: its mailbox, links, monitors and exit reason.
//!
//! One lock protects the record. It is held briefly and never together with another process's lock, except by
//! [`link`](crate::kernel::Kernel::link) and `unlink`, which take two locks in pid order. No function here
//! awaits, and wakers run after the lock is released. Invariant: nothing enters the mailbox after `exit` is
//! set.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use tokio::time::Instant;

use crate::kind::Role;
use crate::message::{Envelope, Message, Payload};
use crate::pid::{Pid, Ref};
use crate::reason::ExitReason;
use crate::slot::Guard;
use crate::small_map::SmallMap;
use crate::sync::{AtomicBool, AtomicU64, Mutex, MutexGuard, Ordering};

/// A mailbox queue of up to this length is read one message at a time. A longer one is taken in one batch.
const BATCH_THRESHOLD: usize = 4;

/// An empty message buffer is freed if its capacity exceeds this number of messages.
const MAX_IDLE_CAPACITY: usize = 64;

/// The recipient of a one-time exit notification.
pub(crate) enum Observer {
    /// A process, which receives a `Down`.
    Process(Pid),
    /// Code outside any process, or a caller whose server is exiting.
    Outside(Guard<ExitReason>),
}

/// A registry that must remove a process's names when the process exits.
pub(crate) trait ExitHook: Send + Sync {
    /// Called when `pid` exits, before links and monitors are notified and with no lock held.
    fn on_process_exit(&self, pid: Pid);
}

/// Fields that few processes use. They are boxed to keep `State` small.
#[derive(Default)]
pub(crate) struct ColdFields {
    pub(crate) hooks: Vec<Arc<dyn ExitHook>>,
    /// Senders waiting for mailbox space.
    pub(crate) room: Vec<Waker>,
    pub(crate) name: Option<Arc<str>>,
    /// The exit reason of the process that this process replaces.
    pub(crate) last_exit: Option<ExitReason>,
}

pub(crate) struct State {
    pub(crate) queue: VecDeque<Envelope>,
    /// Total messages sent that count against the capacity.
    sent: u64,
    /// Total messages sent, of all kinds.
    arrived: u64,
    /// The waker of the pending receive, which belongs to the task or to one of its sub-futures.
    receiver: Option<Waker>,
    /// The task's waker, used when the process must exit.
    task: Option<Waker>,
    trap_exit: bool,
    pending_exit: Option<ExitReason>,
    pub(crate) exit: Option<ExitReason>,
    pub(crate) links: SmallMap<Pid, ()>,
    pub(crate) monitored_by: SmallMap<Ref, Observer>,
    pub(crate) monitoring: SmallMap<Ref, Pid>,
    /// The process's child ID in its supervisor.
    pub(crate) child: Option<Arc<str>>,
    pub(crate) rare: Option<Box<ColdFields>>,
}

impl State {
    pub(crate) fn rare(&mut self) -> &mut ColdFields {
        self.rare.get_or_insert_default()
    }

    pub(crate) fn traps_exits(&self) -> bool {
        self.trap_exit
    }

    /// Total messages sent, of all kinds.
    pub(crate) fn arrived(&self) -> u64 {
        self.arrived
    }

    fn put(&mut self, envelope: Envelope) -> Option<Waker> {
        self.arrived += 1;
        self.queue.push_back(envelope);
        self.receiver.take()
    }
}

/// Why a mailbox rejected a message. Each variant hands the message back to the sender.
#[derive(Debug)]
pub(crate) enum Refused {
    /// The process has exited.
    Gone(Payload),
    /// The mailbox is full.
    Full(Payload),
}

/// Where an exit signal comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// An explicit call to `exit`.
    Request,
    /// A linked process exited.
    Link,
    /// A link could not be created.
    FailedLink,
}

/// One process. The process table holds it while it is alive; handles may hold it longer.
pub(crate) struct Process {
    pub(crate) pid: Pid,
    pub(crate) parent: Option<Pid>,
    pub(crate) role: Role,
    pub(crate) started: Instant,
    /// The maximum number of user messages in the mailbox.
    pub(crate) capacity: u32,
    /// The size of the task's future in bytes, set at spawn.
    pub(crate) task_bytes: crate::sync::AtomicU32,
    /// Whether the process has been ordered to exit (`pending_exit` is set). Readable without the lock.
    exit_pending: AtomicBool,
    /// Whether `exit` is set. Readable without the lock.
    ended: AtomicBool,
    /// Whether a sender is waiting for mailbox space.
    has_waiting_senders: AtomicBool,
    /// Total user messages received. Only the process itself writes this counter.
    received: AtomicU64,
    /// Total messages received, of all kinds. Only the process itself writes this counter.
    pub(crate) handled: AtomicU64,
    /// Total duration of the sampled polls of the process's task. Only some polls are timed.
    pub(crate) timed_ns: AtomicU64,
    state: Mutex<State>,
}

impl Process {
    pub(crate) fn new(pid: Pid, parent: Option<Pid>, role: Role, capacity: u32) -> Self {
        Self {
            pid,
            parent,
            role,
            started: Instant::now(),
            capacity: capacity.max(1),
            task_bytes: crate::sync::AtomicU32::new(0),
            exit_pending: AtomicBool::new(false),
            ended: AtomicBool::new(false),
            has_waiting_senders: AtomicBool::new(false),
            received: AtomicU64::new(0),
            handled: AtomicU64::new(0),
            timed_ns: AtomicU64::new(0),
            state: Mutex::new(State {
                queue: VecDeque::new(),
                sent: 0,
                arrived: 0,
                receiver: None,
                task: None,
                trap_exit: false,
                pending_exit: None,
                exit: None,
                links: SmallMap::new(),
                monitored_by: SmallMap::new(),
                monitoring: SmallMap::new(),
                child: None,
                rare: None,
            }),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Whether the process has not exited.
    pub(crate) fn is_alive(&self) -> bool {
        !self.ended.load(Ordering::Acquire)
    }

    /// Records the exit.
    pub(crate) fn set_exit(&self, state: &mut State, reason: &ExitReason) {
        state.exit = Some(reason.clone());
        self.ended.store(true, Ordering::Release);
    }

    fn is_full(&self, state: &State) -> bool {
        // `received` never exceeds `sent` here: both are read under the lock that every sender holds, and a
        // message is received only after it was sent.
        state.sent.saturating_sub(self.received.load(Ordering::SeqCst)) >= u64::from(self.capacity)
    }

    /// Puts a user message, which counts against the capacity, into the mailbox.
    pub(crate) fn post(&self, payload: Payload) -> Result<(), Refused> {
        let mut state = self.lock();
        if state.exit.is_some() {
            return Err(Refused::Gone(payload));
        }
        if self.is_full(&state) {
            return Err(Refused::Full(payload));
        }
        state.sent += 1;
        let waker = state.put(Envelope::Message(Message::User(payload)));
        drop(state);
        wake(waker);
        Ok(())
    }

    /// Like [`post`](Self::post), but waits for space. `payload` stays `Some` while the result is `Pending`.
    pub(crate) fn poll_post(
        &self,
        payload: &mut Option<Payload>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), Payload>> {
        let Some(message) = payload.take() else {
            return Poll::Ready(Ok(()));
        };
        match self.post(message) {
            Ok(()) => return Poll::Ready(Ok(())),
            Err(Refused::Gone(message)) => return Poll::Ready(Err(message)),
            Err(Refused::Full(message)) => *payload = Some(message),
        }
        let mut state = self.lock();
        if state.exit.is_some() {
            return Poll::Ready(payload.take().map_or(Ok(()), Err));
        }
        let rare = state.rare();
        if !rare.room.iter().any(|known| known.will_wake(cx.waker())) {
            rare.room.push(cx.waker().clone());
        }
        self.has_waiting_senders.store(true, Ordering::SeqCst);
        // Check again: the receiver may have freed space and read `has_waiting_senders` before it was set.
        if !self.is_full(&state) {
            let waker = cx.waker().clone();
            drop(state);
            waker.wake();
        }
        Poll::Pending
    }

    /// Enqueues an envelope that does not count against the capacity. Returns it if the process has exited.
    pub(crate) fn signal(&self, envelope: Envelope) -> Result<(), Envelope> {
        let mut state = self.lock();
        if state.exit.is_some() {
            return Err(envelope);
        }
        let waker = state.put(envelope);
        drop(state);
        wake(waker);
        Ok(())
    }

    /// Polls for the next message, first from the batch in `local` and then from the queue. A short queue
    /// yields one message, so `local` needs no allocation. A long queue is moved to `local` under a single
    /// lock.
    pub(crate) fn poll_next(&self, local: &mut VecDeque<Envelope>, cx: &mut Context<'_>) -> Poll<Envelope> {
        if let Some(envelope) = local.pop_front() {
            self.count_received(&envelope);
            return Poll::Ready(envelope);
        }
        let mut state = self.lock();
        if state.queue.len() > BATCH_THRESHOLD {
            std::mem::swap(local, &mut state.queue);
        }
        let next = local.pop_front().or_else(|| state.queue.pop_front());
        let Some(envelope) = next else {
            self.park(state, local, cx);
            return Poll::Pending;
        };
        drop(state);
        self.count_received(&envelope);
        Poll::Ready(envelope)
    }

    /// Moves the messages in `local` back to the front of the queue, unless the process has exited.
    pub(crate) fn requeue(&self, local: &mut VecDeque<Envelope>) {
        if local.is_empty() {
            return;
        }
        let mut state = self.lock();
        if state.exit.is_none() {
            local.append(&mut state.queue);
            std::mem::swap(local, &mut state.queue);
        }
    }

    /// Appends all queued messages to `local`, or waits if there are none.
    pub(crate) fn poll_more(&self, local: &mut VecDeque<Envelope>, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.lock();
        if state.queue.is_empty() {
            self.park(state, local, cx);
            return Poll::Pending;
        }
        local.append(&mut state.queue);
        Poll::Ready(())
    }

    /// Registers the receiver's waker, frees large empty buffers and wakes senders waiting for space.
    fn park(&self, mut state: MutexGuard<'_, State>, local: &mut VecDeque<Envelope>, cx: &mut Context<'_>) {
        if !state.receiver.as_ref().is_some_and(|known| known.will_wake(cx.waker())) {
            state.receiver = Some(cx.waker().clone());
        }
        if state.queue.capacity() > MAX_IDLE_CAPACITY {
            state.queue = VecDeque::new();
        }
        if local.is_empty() && local.capacity() > MAX_IDLE_CAPACITY {
            *local = VecDeque::new();
        }
        let room = self.take_waiting_senders(&mut state);
        drop(state);
        room.into_iter().for_each(Waker::wake);
    }

    /// Counts a message as received, and wakes waiting senders once half of the mailbox is free.
    pub(crate) fn count_received(&self, envelope: &Envelope) {
        let handled = self.handled.load(Ordering::Relaxed);
        self.handled.store(handled + 1, Ordering::Relaxed);
        if !envelope.is_counted() {
            return;
        }
        let received = self.received.load(Ordering::Relaxed) + 1;
        self.received.store(received, Ordering::SeqCst);
        if self.has_waiting_senders.load(Ordering::SeqCst) {
            let mut state = self.lock();
            let held = state.sent.saturating_sub(received);
            if held <= u64::from(self.capacity / 2) {
                let room = self.take_waiting_senders(&mut state);
                drop(state);
                room.into_iter().for_each(Waker::wake);
            }
        }
    }

    fn take_waiting_senders(&self, state: &mut State) -> Vec<Waker> {
        if !self.has_waiting_senders.load(Ordering::SeqCst) {
            return Vec::new();
        }
        self.has_waiting_senders.store(false, Ordering::SeqCst);
        state.rare.as_mut().map(|rare| std::mem::take(&mut rare.room)).unwrap_or_default()
    }

    /// Stores the task's waker, so that an exit signal can wake the task.
    pub(crate) fn set_task(&self, waker: &Waker) {
        self.lock().task = Some(waker.clone());
    }

    pub(crate) fn set_trap_exit(&self, on: bool) -> bool {
        std::mem::replace(&mut self.lock().trap_exit, on)
    }

    /// Whether the process must exit. Cheap, because it is checked before each poll.
    pub(crate) fn is_exit_pending(&self) -> bool {
        self.exit_pending.load(Ordering::Acquire)
    }

    /// The reason that the process must exit with.
    pub(crate) fn pending_exit(&self) -> Option<ExitReason> {
        self.lock().pending_exit.clone()
    }

    /// Handles an incoming exit signal.
    pub(crate) fn receive_exit(&self, from: Pid, reason: &ExitReason, origin: Origin) {
        let mut state = self.lock();
        if state.exit.is_some() || (origin == Origin::Link && state.links.remove(from).is_none()) {
            return;
        }
        let waker = if origin == Origin::Request && *reason == ExitReason::Kill {
            self.mark_for_exit(&mut state, ExitReason::Killed)
        } else if state.trap_exit {
            state.put(Envelope::Message(Message::Exit { from, reason: reason.clone() }))
        } else if *reason == ExitReason::Normal && from != self.pid {
            None
        } else {
            self.mark_for_exit(&mut state, reason.clone())
        };
        drop(state);
        wake(waker);
    }

    /// Marks the process for exit. The first reason wins, because signals take effect in arrival order.
    fn mark_for_exit(&self, state: &mut State, reason: ExitReason) -> Option<Waker> {
        state.pending_exit.get_or_insert(reason);
        self.exit_pending.store(true, Ordering::Release);
        state.task.clone()
    }

    /// Delivers a `Down` for the monitored process `pid`.
    pub(crate) fn receive_down(&self, reference: Ref, pid: Pid, reason: &ExitReason) {
        let mut state = self.lock();
        if state.exit.is_some() || state.monitoring.remove(reference).is_none() {
            return;
        }
        let waker = state.put(Envelope::Message(Message::Down { reference, pid, reason: reason.clone() }));
        drop(state);
        wake(waker);
    }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}
