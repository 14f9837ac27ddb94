//! The task that runs a process. It polls the body, terminates it on an exit signal or a panic, and notifies
//! links and monitors.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;
use tokio::time::Instant;

use crate::context::Me;
use crate::panics::catch;
use crate::reason::{ExitReason, IntoExit};
use crate::sync::Ordering;

/// Only one in this many polls of a process is timed, because the two clock reads cost as much as a short
/// poll.
pub(crate) const POLL_SAMPLE_INTERVAL: u8 = 8;

pin_project! {
    /// A running process body. If it is dropped early, as on runtime shutdown, the process exits as killed
    /// unless an exit signal has already set a reason.
    pub(crate) struct Running<F: Future> {
        me: Me,
        started: bool,
        turn: u8,
        #[pin]
        body: Option<F>,
    }

    impl<F: Future> PinnedDrop for Running<F> {
        fn drop(this: Pin<&mut Self>) {
            let mut this = this.project();
            if this.body.is_some() {
                drop(catch(|| this.body.set(None)));
                let reason = this.me.process().pending_exit().unwrap_or(ExitReason::Killed);
                finish(this.me, &reason);
            }
        }
    }
}

impl<F: Future> Running<F> {
    pub(crate) fn new(me: Me, body: F) -> Self {
        Self { me, started: false, turn: 0, body: Some(body) }
    }
}

impl<F> Future for Running<F>
where
    F: Future,
    F::Output: IntoExit,
{
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let mut this = self.project();
        if !*this.started {
            *this.started = true;
            this.me.process().set_task(cx.waker());
        }
        let exit_pending = || this.me.process().is_exit_pending();
        let mut end = None;
        if !exit_pending() {
            *this.turn = (*this.turn + 1) % POLL_SAMPLE_INTERVAL;
            let began = (*this.turn == 0).then(Instant::now);
            let polled = catch(|| this.body.as_mut().as_pin_mut().map(|body| body.poll(cx)));
            if let Some(began) = began {
                let took_ns = u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX);
                this.me.process().timed_ns.fetch_add(took_ns, Ordering::Relaxed);
            }
            match polled {
                Ok(Some(Poll::Pending)) if !exit_pending() => return Poll::Pending,
                Ok(Some(Poll::Pending)) => {}
                Ok(Some(Poll::Ready(output))) => end = Some(output.into_exit()),
                Ok(None) => return Poll::Ready(()),
                Err(panic) => end = Some(panic),
            }
        }
        let reason = end.or_else(|| this.me.process().pending_exit()).unwrap_or(ExitReason::Killed);
        // Drop the state before sending notifications. A panic in its destructor does not change the exit
        // reason.
        drop(catch(|| this.body.set(None)));
        finish(this.me, &reason);
        Poll::Ready(())
    }
}

pin_project! {
    /// Converts the output of a body to its exit reason.
    pub(crate) struct Exiting<F> {
        #[pin]
        body: F,
    }
}

impl<F> Exiting<F> {
    pub(crate) fn new(body: F) -> Self {
        Self { body }
    }
}

impl<F: Future<Output: IntoExit>> Future for Exiting<F> {
    type Output = ExitReason;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<ExitReason> {
        self.project().body.poll(cx).map(IntoExit::into_exit)
    }
}

/// Logs the exit if it is a crash, and notifies links and monitors.
pub(crate) fn finish(me: &Me, reason: &ExitReason) {
    let process = me.process();
    if !reason.is_orderly() {
        let name = process.lock().rare.as_ref().and_then(|rare| rare.name.as_deref().map(str::to_owned));
        let (pid, module) = (process.pid, process.role.module);
        if *reason != ExitReason::Killed {
            tracing::error!(%pid, name = name.as_deref().unwrap_or(""), module, %reason, "a process crashed");
        }
        me.system().kernel().crashes.add(pid, name, module, reason.clone());
    }
    let unread = me.system().kernel().finish(process, reason);
    for envelope in unread {
        // Drop each message separately: a second panic during unwinding would abort the program.
        drop(catch(|| drop(envelope)));
    }
}
