//! Introspection and control of a running behaviour: OTP's `sys`.
//!
//! Requests go through the mailbox in order with all other messages, and do not count against its capacity.
//! Every behaviour in this crate handles them. For a plain process, the request fails with
//! [`Error::NotSupported`] as soon as the process receives it.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use crate::error::{Error, Result};
use crate::kernel::Kernel;
use crate::message::{Envelope, Message};
use crate::pid::Pid;
use crate::process::Process;
use crate::reason::ExitReason;
use crate::slot::{Guard, slot};
use crate::system::System;

/// The maximum number of events that a trace keeps, regardless of the number requested.
pub const MAX_TRACE: usize = 10_000;

pub(crate) enum SysRequest {
    State(Guard<String>),
    Stop(ExitReason, Guard<()>),
    Suspend(Guard<()>),
    Resume(Guard<()>),
    Statistics(Guard<Statistics>),
    /// Start tracing, and keep at most this many events.
    Trace(usize, Guard<()>),
    Traced(Guard<Vec<String>>),
}

/// Message counters of a behaviour since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Statistics {
    /// Messages received, including calls and casts. Requests from this module are not counted.
    pub messages_in: u64,
    /// Calls whose handler returned a reply directly.
    pub replies: u64,
}

/// Returns the state of `pid` as described by its [`state_text`](crate::GenServer::state_text).
///
/// # Errors
/// [`Error::NoProcess`], [`Error::NotSupported`], [`Error::Timeout`].
pub async fn get_state(system: &System, pid: Pid, limit: Duration) -> Result<String> {
    ask(system.kernel(), &system.find(pid)?, limit, SysRequest::State).await
}

/// Suspends `pid`: it handles only this module's requests until it is [`resume`]d. Other messages stay in its
/// mailbox.
///
/// # Errors
/// As [`get_state`].
pub async fn suspend(system: &System, pid: Pid, limit: Duration) -> Result<()> {
    ask(system.kernel(), &system.find(pid)?, limit, SysRequest::Suspend).await
}

/// Resumes message handling in `pid`.
///
/// # Errors
/// As [`get_state`].
pub async fn resume(system: &System, pid: Pid, limit: Duration) -> Result<()> {
    ask(system.kernel(), &system.find(pid)?, limit, SysRequest::Resume).await
}

/// Returns the message counters of `pid`.
///
/// # Errors
/// As [`get_state`].
pub async fn statistics(system: &System, pid: Pid, limit: Duration) -> Result<Statistics> {
    ask(system.kernel(), &system.find(pid)?, limit, SysRequest::Statistics).await
}

/// Makes `pid` record its last `events` messages and replies, up to [`MAX_TRACE`]. Zero turns tracing off.
/// Each event is also logged at the `debug` level.
///
/// # Errors
/// As [`get_state`].
pub async fn trace(system: &System, pid: Pid, events: usize, limit: Duration) -> Result<()> {
    ask(system.kernel(), &system.find(pid)?, limit, |asker| SysRequest::Trace(events, asker)).await
}

/// Returns the recorded trace events, oldest first.
///
/// # Errors
/// As [`get_state`].
pub async fn traced(system: &System, pid: Pid, limit: Duration) -> Result<Vec<String>> {
    ask(system.kernel(), &system.find(pid)?, limit, SysRequest::Traced).await
}

/// Sends a request and waits for its reply.
pub(crate) async fn ask<T>(
    kernel: &Kernel,
    process: &Arc<Process>,
    limit: Duration,
    request: impl FnOnce(Guard<T>) -> SysRequest,
) -> Result<T> {
    let (guard, mut receiver) = slot();
    if process.signal(Envelope::System(Box::new(request(guard)))).is_err() {
        return Err(Error::NoProcess);
    }
    let answer = poll_fn(|cx| receiver.poll_take(cx));
    match tokio::time::timeout(limit, answer).await {
        Err(_) => Err(Error::Timeout(limit)),
        Ok(Some(answer)) => Ok(answer),
        // The request was dropped: either the process is exiting or it does not handle system requests.
        Ok(None) if process.is_exit_pending() || kernel.table.get(process.pid).is_none() => {
            Err(Error::NoProcess)
        }
        Ok(None) => Err(Error::NotSupported(process.pid)),
    }
}

/// The `sys` state of a behaviour: its suspension flag, statistics and trace.
#[derive(Default)]
pub(crate) struct SysState {
    suspended: bool,
    statistics: Statistics,
    trace: Option<Box<Trace>>,
}

struct Trace {
    keep: usize,
    events: VecDeque<String>,
}

impl Trace {
    fn note(&mut self, event: String) {
        tracing::debug!(target: "mnemon_otp::trace", event);
        while self.events.len() >= self.keep {
            self.events.pop_front();
        }
        self.events.push_back(event);
    }
}

impl SysState {
    pub(crate) fn is_suspended(&self) -> bool {
        self.suspended
    }

    pub(crate) fn record_message(&mut self, message: &Message) {
        self.statistics.messages_in += 1;
        if let Some(trace) = &mut self.trace {
            trace.note(format!("in {message:?}"));
        }
    }

    pub(crate) fn record_reply(&mut self) {
        self.statistics.replies += 1;
        if let Some(trace) = &mut self.trace {
            trace.note("out reply".to_owned());
        }
    }

    /// Handles the requests that do not need the server's state. The server loop handles the others first.
    pub(crate) fn answer(&mut self, request: SysRequest) {
        match request {
            SysRequest::Suspend(asker) => {
                self.suspended = true;
                asker.fill(());
            }
            SysRequest::Resume(asker) => {
                self.suspended = false;
                asker.fill(());
            }
            SysRequest::Statistics(asker) => {
                asker.fill(self.statistics);
            }
            SysRequest::Trace(events, asker) => {
                let keep = events.min(MAX_TRACE);
                self.trace = (keep > 0).then(|| Box::new(Trace { keep, events: VecDeque::new() }));
                asker.fill(());
            }
            SysRequest::Traced(asker) => {
                let events = self.trace.as_ref().map(|trace| trace.events.iter().cloned().collect());
                asker.fill(events.unwrap_or_default());
            }
            SysRequest::State(asker) => drop(asker),
            SysRequest::Stop(_, asker) => drop(asker),
        }
    }
}
