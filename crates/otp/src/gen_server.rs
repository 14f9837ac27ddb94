//! Generic servers: processes that own a state and handle calls and casts one at a time.
//!
//! This module defines the callbacks, which follow OTP's. [`serving`] is the loop that invokes them,
//! [`starting`] starts a server, and [`server_ref`] is the client handle.

mod catch_panic;
mod server_ref;
mod serving;
mod starting;

use std::fmt;
use std::future::Future;
use std::time::Duration;

use crate::context::Context;
use crate::message::Message;
use crate::reason::ExitReason;
use crate::slot::{Guard, ReplySender};

pub(crate) use catch_panic::CatchPanic;
pub use catch_panic::catch_panic;
pub use server_ref::{CALL_LIMIT, ServerRef};
pub use starting::Start;

/// A server: OTP's `gen_server`, with typed calls and casts.
///
/// Messages are handled one at a time, in arrival order. A handler may await. A panic in a handler runs
/// `terminate` and exits the process with [`ExitReason::Panic`].
///
/// An exit signal stops a server that does not trap exits without running `terminate`. A server that traps
/// exits receives them in `handle_info`, except for the exit of its parent, which runs `terminate` and stops
/// the server.
///
/// ```
/// use mnemon_otp::{CallOutcome, Context, GenServer, Init, Next, ReplyTo, ServerRef, System};
///
/// struct Counter(i64);
///
/// impl GenServer for Counter {
///     type Args = i64;
///     type Call = ();
///     type Reply = i64;
///     type Cast = i64;
///     type Continue = ();
///
///     async fn init(start: i64, _: &mut Context) -> Init<Self> {
///         Init::Ready(Self(start))
///     }
///     async fn handle_call(&mut self, (): (), _: &ReplyTo<i64>, _: &mut Context) -> CallOutcome<Self> {
///         CallOutcome::reply(self.0)
///     }
///     async fn handle_cast(&mut self, by: i64, _: &mut Context) -> Next<Self> {
///         self.0 += by;
///         Next::Wait
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let system = System::new()?;
/// let counter = ServerRef::<Counter>::start(&system, 40).await?;
/// counter.cast(2)?;
/// assert_eq!(counter.call(()).await?, 42);
/// # Ok(())
/// # }
/// ```
pub trait GenServer: Sized + Send + 'static {
    /// The argument of `init`.
    type Args: Send + 'static;
    /// The request type for calls. Use an enum for several kinds of request.
    type Call: Send + 'static;
    /// The reply type for calls.
    type Reply: Send + 'static;
    /// The request type for casts, which have no reply.
    type Cast: Send + 'static;
    /// Deferred work that runs before the next message.
    type Continue: Send + 'static;

    /// Creates the state. The caller that starts the server waits for this to finish.
    fn init(args: Self::Args, ctx: &mut Context) -> impl Future<Output = Init<Self>> + Send;

    /// Handles a call. To reply later, keep a clone of `from`.
    fn handle_call(
        &mut self,
        call: Self::Call,
        from: &ReplyTo<Self::Reply>,
        ctx: &mut Context,
    ) -> impl Future<Output = CallOutcome<Self>> + Send;

    /// Handles a cast. The default logs and drops it.
    fn handle_cast(
        &mut self,
        cast: Self::Cast,
        ctx: &mut Context,
    ) -> impl Future<Output = Next<Self>> + Send {
        let pid = ctx.pid();
        drop(cast);
        async move {
            tracing::warn!(%pid, "dropped a cast: the server does not implement `handle_cast`");
            Next::Wait
        }
    }

    /// Handles a message that is not a call or a cast: an exit signal, a monitor's `Down`, a timer, an idle
    /// [`Info::Timeout`] or a message sent with `send`. The default logs and drops it.
    fn handle_info(&mut self, info: Info, ctx: &mut Context) -> impl Future<Output = Next<Self>> + Send {
        let pid = ctx.pid();
        async move {
            tracing::warn!(%pid, ?info, "dropped a message: the server does not implement `handle_info`");
            Next::Wait
        }
    }

    /// Runs work deferred by `init` or a handler, before the next message.
    fn handle_continue(
        &mut self,
        left: Self::Continue,
        _: &mut Context,
    ) -> impl Future<Output = Next<Self>> + Send {
        drop(left);
        async { Next::Wait }
    }

    /// Cleans up before the server exits. Not called if an exit signal stops a server that does not trap
    /// exits.
    fn terminate(&mut self, _reason: &ExitReason, _: &mut Context) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Describes the state for introspection. The default is the name of its type. A state that implements
    /// `Debug` can return `format!("{self:?}")`.
    fn state_text(&self) -> String {
        std::any::type_name::<Self>().to_owned()
    }
}

/// The result of `init`.
pub enum Init<S: GenServer> {
    /// The server is ready.
    Ready(S),
    /// Ready, with deferred work to run before the first message. The caller does not wait for that work.
    Continue(S, S::Continue),
    /// Ready. The server receives [`Info::Timeout`] if no message arrives within this time.
    Timeout(S, Duration),
    /// The server cannot start. The caller gets [`Error::Start`](crate::Error::Start).
    Stop(ExitReason),
    /// The server declines to start, which is not a failure. The caller gets
    /// [`Error::Ignored`](crate::Error::Ignored).
    Ignore,
}

/// The server's next step after a handler returns.
pub enum Next<S: GenServer> {
    /// Wait for the next message.
    Wait,
    /// Wait for the next message, and deliver [`Info::Timeout`] if none arrives within this time.
    Timeout(Duration),
    /// Run `handle_continue` before the next message.
    Continue(S::Continue),
    /// Run `terminate` and exit.
    Stop(ExitReason),
}

impl<S: GenServer> fmt::Debug for Next<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Wait => f.write_str("Wait"),
            Self::Timeout(limit) => f.debug_tuple("Timeout").field(limit).finish(),
            Self::Continue(_) => f.write_str("Continue"),
            Self::Stop(reason) => f.debug_tuple("Stop").field(reason).finish(),
        }
    }
}

/// The outcome of a call: an optional reply and the server's next step.
pub struct CallOutcome<S: GenServer> {
    pub(crate) reply: Option<S::Reply>,
    pub(crate) next: Next<S>,
}

impl<S: GenServer> CallOutcome<S> {
    /// Replies to the caller.
    pub fn reply(reply: S::Reply) -> Self {
        Self { reply: Some(reply), next: Next::Wait }
    }

    /// Defers the reply to a clone of `from`. If no reply is ever sent, the caller waits until its timeout.
    #[must_use]
    pub fn no_reply() -> Self {
        Self { reply: None, next: Next::Wait }
    }

    /// Sets the server's next step.
    #[must_use]
    pub fn then(mut self, next: Next<S>) -> Self {
        self.next = next;
        self
    }

    /// Stops the server after sending the reply, if there is one.
    #[must_use]
    pub fn stop(self, reason: ExitReason) -> Self {
        self.then(Next::Stop(reason))
    }
}

/// A message that is neither call nor cast.
#[derive(Debug)]
pub enum Info {
    /// No message arrived within the timeout that a handler set.
    Timeout,
    /// A received message.
    Message(Message),
}

/// A handle for replying to a call. It can be cloned, stored and passed to other code. Only the first reply
/// is delivered, and a reply is dropped if the caller is no longer waiting.
pub struct ReplyTo<R>(ReplySender<R>);

impl<R> Clone for ReplyTo<R> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<R> ReplyTo<R> {
    /// Sends the reply. Returns `false` if the caller is no longer waiting.
    pub fn reply(&self, reply: R) -> bool {
        self.0.fill(reply)
    }

    /// Whether the caller is still waiting.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.0.is_awaited()
    }
}

impl<R> fmt::Debug for ReplyTo<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplyTo").field("awaited", &self.is_awaited()).finish()
    }
}

/// A call or cast, as sent to a server's mailbox.
pub(crate) enum Request<S: GenServer> {
    Call(S::Call, Guard<S::Reply>),
    Cast(S::Cast),
}
