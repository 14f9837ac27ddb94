//! The server loop: receives a message, invokes the callback and performs the step that it returns.

use std::any::Any;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::Sleep;

use super::{CatchPanic, GenServer, Info, Init, Next, ReplyTo, Request};
use crate::context::{Context, Me};
use crate::error::{Error, Result};
use crate::message::{Envelope, Message};
use crate::name::Name;
use crate::panics::catch;
use crate::pid::Pid;
use crate::reason::ExitReason;
use crate::slot::Guard;
use crate::sys::{SysRequest, SysState};

/// The minimum number of pending calls at which the server prunes the calls whose caller has stopped waiting.
const MIN_PRUNE_THRESHOLD: usize = 16;

/// The loop's next step.
enum NextStep<S: GenServer> {
    Receive(Option<Duration>),
    Continue(S::Continue),
}

/// A message, classified for dispatch.
enum Job<S: GenServer> {
    Call(S::Call, Guard<S::Reply>, ReplyTo<S::Reply>),
    Cast(S::Cast),
    Info(Info),
    Stop(ExitReason),
    Nothing,
}

/// The loop's own state, separate from the server's.
struct LoopState<R> {
    /// Calls with a deferred reply. They fail when the server exits, even if clones of their reply handles
    /// exist.
    pending: Vec<Guard<R>>,
    /// The length of `pending` that triggers the next pruning.
    prune_at: usize,
    sys_state: SysState,
}

/// The body of a server's process.
///
/// This is a single async block to save memory in every server: a future stores a captured variable once, but
/// stores a parameter of an async function twice.
#[expect(clippy::manual_async_fn, reason = "an async function would store its parameters twice")]
pub(crate) fn serve<S: GenServer>(
    mut ctx: Context,
    args: S::Args,
    name: Name,
    started: Guard<Result<()>>,
) -> impl Future<Output = ExitReason> + Send {
    async move {
        if let Err(error) = name.claim(&ctx) {
            started.fill(Err(error));
            return ExitReason::Normal;
        }
        let (mut server, mut todo) = match CatchPanic::new(S::init(args, &mut ctx)).await {
            Ok(Init::Ready(server)) => (server, NextStep::Receive(None)),
            Ok(Init::Timeout(server, limit)) => (server, NextStep::Receive(Some(limit))),
            Ok(Init::Continue(server, left)) => (server, NextStep::Continue(left)),
            Ok(Init::Ignore) => return fail_start(&ctx, &name, started, Error::Ignored, ExitReason::Normal),
            Ok(Init::Stop(reason)) | Err(reason) => {
                return fail_start(&ctx, &name, started, Error::Start(reason.clone()), reason);
            }
        };
        started.fill(Ok(()));
        let mut loop_state =
            LoopState { pending: Vec::new(), prune_at: MIN_PRUNE_THRESHOLD, sys_state: SysState::default() };
        let reason = loop {
            let job = match todo {
                NextStep::Continue(left) => {
                    let next = CatchPanic::new(server.handle_continue(left, &mut ctx)).await;
                    todo = match after(next) {
                        Ok(todo) => todo,
                        Err(reason) => break reason,
                    };
                    continue;
                }
                NextStep::Receive(limit) => match receive(&mut ctx, &loop_state.sys_state, limit).await {
                    None => Job::Info(Info::Timeout),
                    Some(Envelope::Message(message)) => loop_state.classify::<S>(&ctx, message),
                    Some(Envelope::System(request)) => {
                        if let Some(reason) = loop_state.answer(&server, request) {
                            break reason;
                        }
                        // Resume waiting. The idle timeout restarts, as in OTP.
                        todo = NextStep::Receive(limit);
                        continue;
                    }
                },
            };
            let next = match job {
                Job::Cast(cast) => CatchPanic::new(server.handle_cast(cast, &mut ctx)).await,
                Job::Info(info) => CatchPanic::new(server.handle_info(info, &mut ctx)).await,
                Job::Stop(reason) => Err(reason),
                Job::Nothing => Ok(Next::Wait),
                Job::Call(call, caller, from) => {
                    match CatchPanic::new(server.handle_call(call, &from, &mut ctx)).await {
                        Ok(outcome) => {
                            loop_state.reply_or_defer(caller, outcome.reply);
                            Ok(outcome.next)
                        }
                        Err(panic) => Err(panic),
                    }
                }
            };
            todo = match after(next) {
                Ok(todo) => todo,
                Err(reason) => break reason,
            };
        };
        match CatchPanic::new(server.terminate(&reason, &mut ctx)).await {
            Ok(()) => reason,
            Err(panic) => panic,
        }
    }
}

/// Releases the name before reporting the failure, so that the caller can retry immediately.
fn fail_start(
    ctx: &Context,
    name: &Name,
    started: Guard<Result<()>>,
    error: Error,
    reason: ExitReason,
) -> ExitReason {
    name.release(ctx);
    started.fill(Err(error));
    reason
}

/// Whether a trapped exit signal stops the server. A signal from the parent always does. A server without a
/// parent is stopped by a shutdown signal from outside any process, but only if this crate implements the
/// server (a supervisor, for example). A user-defined server receives that signal as an ordinary message.
fn is_stop_signal(me: &Me, from: Pid, reason: &ExitReason) -> bool {
    match me.parent() {
        Some(parent) => parent == from,
        None => {
            from == Pid::OUTSIDE && *reason == ExitReason::Shutdown && me.process().role.kind.is_builtin()
        }
    }
}

/// Whether a suspended server accepts the envelope: only `sys` requests and the signal to stop.
fn accepts_while_suspended(me: &Me, envelope: &Envelope) -> bool {
    match envelope {
        Envelope::System(_) => true,
        Envelope::Message(Message::Exit { from, reason }) => is_stop_signal(me, *from, reason),
        Envelope::Message(_) => false,
    }
}

/// Converts a handler's result into the next step or an exit reason.
fn after<S: GenServer>(next: Result<Next<S>, ExitReason>) -> Result<NextStep<S>, ExitReason> {
    match next? {
        Next::Wait => Ok(NextStep::Receive(None)),
        Next::Timeout(limit) => Ok(NextStep::Receive(Some(limit))),
        Next::Continue(left) => Ok(NextStep::Continue(left)),
        Next::Stop(reason) => Err(reason),
    }
}

/// Receives the next envelope. A suspended server receives only envelopes that [`accepts_while_suspended`] accepts. Returns
/// `None` after `limit`.
fn receive(
    ctx: &mut Context,
    sys_state: &SysState,
    limit: Option<Duration>,
) -> impl Future<Output = Option<Envelope>> + Send {
    let suspended = sys_state.is_suspended();
    // Most servers have no idle timeout, so the timer is boxed to keep their futures small.
    let mut timer: Option<Pin<Box<Sleep>>> =
        limit.filter(|_| !suspended).map(|limit| Box::pin(tokio::time::sleep(limit)));
    let mut seen = 0;
    poll_fn(move |cx| {
        let envelope = if suspended {
            let me = ctx.me();
            ctx.poll_where(&mut seen, |envelope| accepts_while_suspended(&me, envelope), cx)
        } else {
            ctx.poll_envelope(cx)
        };
        if let Poll::Ready(envelope) = envelope {
            return Poll::Ready(Some(envelope));
        }
        match &mut timer {
            Some(timer) => timer.as_mut().poll(cx).map(|()| None),
            None => Poll::Pending,
        }
    })
}

impl<R: Send + 'static> LoopState<R> {
    fn classify<S: GenServer<Reply = R>>(&mut self, ctx: &Context, message: Message) -> Job<S> {
        self.sys_state.record_message(&message);
        let payload = match message {
            Message::User(payload) => payload,
            Message::Exit { from, reason } if is_stop_signal(ctx, from, &reason) => return Job::Stop(reason),
            other => return Job::Info(Info::Message(other)),
        };
        match payload.downcast::<Request<S>>() {
            Ok(Request::Cast(cast)) => Job::Cast(cast),
            Ok(Request::Call(call, caller)) => match caller.sender().cloned() {
                Some(sender) => Job::Call(call, caller, ReplyTo(sender)),
                None => Job::Nothing,
            },
            Err(payload) => Job::Info(Info::Message(Message::User(payload))),
        }
    }

    /// Replies to a call, or keeps it pending until it gets a reply or its caller stops waiting.
    fn reply_or_defer(&mut self, caller: Guard<R>, reply: Option<R>) {
        if let Some(reply) = reply {
            self.sys_state.record_reply();
            caller.fill(reply);
            return;
        }
        if self.pending.len() >= self.prune_at {
            self.pending.retain(|call| call.sender().is_some_and(|sender| sender.is_awaited()));
            self.prune_at = (self.pending.len() * 2).max(MIN_PRUNE_THRESHOLD);
        }
        self.pending.push(caller);
    }

    /// Handles a `sys` request. Returns an exit reason if the server must stop.
    fn answer<S: GenServer>(&mut self, server: &S, request: Box<dyn Any + Send>) -> Option<ExitReason> {
        match *request.downcast::<SysRequest>().ok()? {
            SysRequest::State(asker) => {
                // Inspecting a server must not crash it.
                let text = catch(|| server.state_text());
                asker.fill(text.unwrap_or_else(|panic| format!("cannot show the state: {panic}")));
                None
            }
            SysRequest::Stop(reason, asker) => {
                asker.fill(());
                Some(reason)
            }
            other => {
                self.sys_state.answer(other);
                None
            }
        }
    }
}
