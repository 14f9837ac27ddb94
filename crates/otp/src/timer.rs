//! Timers: messages that are delivered later.
//!
//! All timers share one ordered map and one task, which runs only while timers are pending. The task uses
//! tokio's clock, so a test that pauses the clock runs in virtual time. A timer whose process has exited
//! fires without effect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::error::{Error, Result};
use crate::message::{Envelope, Message, Payload};
use crate::panics::catch;
use crate::pid::Ref;
use crate::process::Process;
use crate::sync::Mutex;

/// A handle to a pending timer, for use with [`cancel_timer`](crate::System::cancel_timer).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TimerRef {
    at: Instant,
    reference: Ref,
}

impl TimerRef {
    /// Returns the reference that identifies this timer in its message.
    #[must_use]
    pub fn reference(self) -> Ref {
        self.reference
    }
}

/// Returns the instant `delay` from now. On overflow, returns an instant thirty years away, which is
/// effectively never.
pub(crate) fn deadline_after(delay: Duration) -> Instant {
    let now = Instant::now();
    now.checked_add(delay).unwrap_or_else(|| now + Duration::from_secs(30 * 365 * 86_400))
}

#[derive(Default)]
struct State {
    due: BTreeMap<TimerRef, (Arc<Process>, Payload)>,
    running: bool,
}

pub(crate) struct Timers {
    state: Mutex<State>,
    /// Notified when the earliest timer changes.
    earliest_changed: Notify,
    limit: usize,
}

impl Timers {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { state: Mutex::default(), earliest_changed: Notify::new(), limit })
    }

    /// Delivers `payload` to `process` after `delay`. O(log n) in the number of pending timers.
    pub(crate) fn start(
        self: &Arc<Self>,
        handle: &Handle,
        reference: Ref,
        process: Arc<Process>,
        delay: Duration,
        payload: Payload,
    ) -> Result<TimerRef> {
        let (timer, wanted) = self.add(reference, process, delay, payload)?;
        match wanted {
            TimerAction::Start => drop(handle.spawn(run(self.clone()))),
            TimerAction::Reschedule => self.earliest_changed.notify_one(),
            TimerAction::Nothing => {}
        }
        Ok(timer)
    }

    /// Inserts a timer and returns whether the timer task must be started or woken as a result.
    pub(crate) fn add(
        &self,
        reference: Ref,
        process: Arc<Process>,
        delay: Duration,
        payload: Payload,
    ) -> Result<(TimerRef, TimerAction)> {
        let timer = TimerRef { at: deadline_after(delay), reference };
        let mut state = self.state.lock();
        if state.due.len() >= self.limit {
            return Err(Error::TooManyTimers(self.limit));
        }
        let is_first = state.due.first_key_value().is_none_or(|(first, _)| timer < *first);
        state.due.insert(timer, (process, payload));
        let wanted = if !std::mem::replace(&mut state.running, true) {
            TimerAction::Start
        } else if is_first {
            TimerAction::Reschedule
        } else {
            TimerAction::Nothing
        };
        Ok((timer, wanted))
    }

    /// Cancels a timer and returns its remaining time, or `None` if it has fired.
    pub(crate) fn cancel(&self, timer: TimerRef) -> Option<Duration> {
        let entry = self.state.lock().due.remove(&timer)?;
        drop(entry);
        Some(timer.at.saturating_duration_since(Instant::now()))
    }

    pub(crate) fn remaining(&self, timer: TimerRef) -> Option<Duration> {
        let runs = self.state.lock().due.contains_key(&timer);
        runs.then(|| timer.at.saturating_duration_since(Instant::now()))
    }

    /// Delivers one due timer. If none is due, returns the time at which the next one is due.
    pub(crate) fn next(&self) -> Step {
        let mut state = self.state.lock();
        let Some(entry) = state.due.first_entry() else {
            state.running = false;
            return Step::Idle;
        };
        if entry.key().at > Instant::now() {
            return Step::Wait(entry.key().at);
        }
        let (timer, (process, payload)) = entry.remove_entry();
        // Deliver under the lock, so that a caller that sees the timer as fired also finds its message.
        let message = Message::Timer { reference: timer.reference, payload };
        let late = process.signal(Envelope::Message(message));
        drop(state);
        // Destructors are user code: they may start timers, and a panic must not affect other timers.
        drop(catch(|| drop((late, process))));
        Step::Delivered
    }
}

/// What the caller must do with the timer task after adding a timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimerAction {
    /// The task is not running and must be spawned.
    Start,
    /// The task must wake earlier.
    Reschedule,
    Nothing,
}

/// The result of one step of the timer task.
#[derive(Debug)]
pub(crate) enum Step {
    Delivered,
    Wait(Instant),
    Idle,
}

async fn run(timers: Arc<Timers>) {
    loop {
        match timers.next() {
            Step::Idle => return,
            Step::Delivered => tokio::task::consume_budget().await,
            Step::Wait(at) => {
                tokio::select! {
                    () = tokio::time::sleep_until(at) => {}
                    () = timers.earliest_changed.notified() => {}
                }
            }
        }
    }
}
