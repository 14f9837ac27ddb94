//! The crate's error type. Messages suggest what to do next.

use std::time::Duration;

use crate::pid::Pid;
use crate::reason::ExitReason;

/// The result of this crate's operations.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation of this crate failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The target process has exited or never existed.
    #[error("the process has exited or does not exist; if it has a name, look it up again")]
    NoProcess,
    /// The mailbox is full and stayed full for the time allowed.
    #[error("the mailbox of process {pid} is full ({capacity} messages); send more slowly or retry later")]
    MailboxFull {
        /// The owner of the mailbox.
        pid: Pid,
        /// The mailbox capacity, in messages.
        capacity: u32,
    },
    /// No reply arrived in time. The request may or may not have been executed, and may still be.
    #[error("no reply within {0:?}; the request may still be executed")]
    Timeout(Duration),
    /// The process exited before replying.
    #[error("the process exited before it replied: {0}")]
    Exit(ExitReason),
    /// A process failed to start: its `init` stopped, panicked or was terminated.
    #[error("the process did not start: {0}")]
    Start(ExitReason),
    /// `init` returned `Ignore`, so the process was not started.
    #[error("the process was not started because its `init` returned `Ignore`")]
    Ignored,
    /// The name is already registered to a process.
    #[error("a process with this name is already running as {0}")]
    AlreadyStarted(Pid),
    /// The key is already registered to a process in a registry with unique keys.
    #[error("the key is already registered by process {0}")]
    AlreadyRegistered(Pid),
    /// The system has reached its process limit.
    #[error("the system has reached its limit of {0} processes; raise `max_processes` or stop some")]
    TooManyProcesses(u32),
    /// The system has reached its timer limit.
    #[error("the system has reached its limit of {0} timers; raise `max_timers` or cancel some")]
    TooManyTimers(usize),
    /// The process does not support this request: it is not a behaviour, or is a behaviour of another type.
    #[error("process {0} does not handle this kind of request")]
    NotSupported(Pid),
    /// The supervisor has no child with this ID.
    #[error("the supervisor has no child `{0}`; `which_children` lists its children")]
    ChildNotFound(String),
    /// The supervisor already has a child specification with this ID.
    #[error("child `{0}` already exists; restart it, or delete it first")]
    ChildPresent(String),
    /// The child is running.
    #[error("child `{0}` is running; terminate it first")]
    ChildRunning(String),
    /// A dynamic supervisor has reached its child limit.
    #[error("the supervisor has reached its limit of {0} children")]
    TooManyChildren(usize),
    /// An event manager has no such handler.
    #[error("the event manager has no handler `{0}`")]
    HandlerNotFound(String),
    /// An event manager already has a handler with this name.
    #[error("handler `{0}` is already installed")]
    HandlerPresent(String),
    /// No application of this name was loaded.
    #[error("application `{0}` is not loaded")]
    ApplicationNotLoaded(String),
    /// The application is already running.
    #[error("application `{0}` is already started")]
    ApplicationAlreadyStarted(String),
    /// The application, or one of its dependencies, is not running.
    #[error(
        "application `{0}` is not started; use `ensure_all_started` to start an application with its dependencies"
    )]
    ApplicationNotStarted(String),
    /// The application dependencies form a cycle.
    #[error("application `{0}` has a circular dependency on itself")]
    ApplicationCycle(String),
}

impl Error {
    /// Whether the same request may succeed a little later.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::NoProcess
                | Self::MailboxFull { .. }
                | Self::Timeout(_)
                | Self::Exit(_)
                | Self::TooManyProcesses(_)
                | Self::TooManyTimers(_)
        )
    }
}

impl From<Error> for ExitReason {
    fn from(error: Error) -> Self {
        match error {
            Error::NoProcess => Self::NoProcess,
            Error::Timeout(_) => Self::Timeout,
            Error::Exit(reason) | Error::Start(reason) => reason,
            other => Self::error(other.to_string()),
        }
    }
}
