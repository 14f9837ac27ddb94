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
    #[error("no such process: it has exited; look up its name again")]
    NoProcess,
    /// The mailbox is full and stayed full for the time allowed.
    #[error(
        "the mailbox of {pid} is full ({capacity} messages); send more slowly, or wait for free capacity"
    )]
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
    #[error("the process asked not to be started (ignore)")]
    Ignored,
    /// The name is already registered to a process.
    #[error("already started as {0}")]
    AlreadyStarted(Pid),
    /// The key is already registered to a process in a registry with unique keys.
    #[error("the key is already registered by {0}")]
    AlreadyRegistered(Pid),
    /// The system has reached its process limit.
    #[error("the system has reached its limit of {0} processes; raise `max_processes` or stop some")]
    TooManyProcesses(u32),
    /// The system has reached its timer limit.
    #[error("the system has reached its limit of {0} timers; raise `max_timers` or cancel some")]
    TooManyTimers(usize),
    /// The process does not support this request: it is not a behaviour, or is a behaviour of another type.
    #[error("{0} does not handle this kind of request")]
    NotSupported(Pid),
    /// The supervisor has no child with this ID.
    #[error("no child `{0}`; `which_children` lists them")]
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
    #[error("no handler `{0}` is installed")]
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
    #[error("application `{0}` is not started; `ensure_all_started` also starts dependencies")]
    ApplicationNotStarted(String),
    /// The application dependencies form a cycle.
    #[error("application `{0}` depends on itself")]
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
