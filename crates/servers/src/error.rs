//! The errors of durable servers.

/// The error of a handler or an effect.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Wraps the error of a handler or an effect for which no retry can succeed, such as a declined card. Its attempt is then
/// the last: `return Err(Permanent::new("the card was declined").into())`.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Permanent(BoxError);

impl Permanent {
    /// Wraps an error or a text.
    pub fn new(error: impl Into<BoxError>) -> Self {
        Self(error.into())
    }
}

/// An error from [`Servers`](crate::Servers). Unless a variant states otherwise, the operation had no effect.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The handler returned an error or ran for too long, or its writes were refused.
    #[error("a server of {servers:?} failed to handle the call: {cause}")]
    Failed {
        /// The name of the servers.
        servers: String,
        /// The text of the error.
        cause: String,
    },
    /// The handler panicked.
    #[error("a server of {servers:?} crashed while handling the call: {cause}")]
    Panicked {
        /// The name of the servers.
        servers: String,
        /// The panic's message and location.
        cause: String,
    },
    /// Too many messages are waiting for this key.
    #[error("the mailbox of a server of {servers:?} is full; retry later, or raise `mailbox_limit`")]
    MailboxFull {
        /// The name of the servers.
        servers: String,
    },
    /// The idempotency key has already been used for a different message, which has taken effect.
    #[error("a server of {servers:?} has already received a different message with this idempotency key")]
    KeyReused {
        /// The name of the servers.
        servers: String,
    },
    /// A cron expression or its time zone is invalid.
    #[error("cannot use the schedule {schedule:?}: {cause}")]
    BadSchedule {
        /// The expression and the time zone.
        schedule: String,
        /// The reason.
        cause: String,
    },
    /// No node could handle the call in time.
    #[error("no server of {servers:?} could handle the call in time: {cause}")]
    Unavailable {
        /// The name of the servers.
        servers: String,
        /// The last obstacle.
        cause: String,
    },
    /// The call may have taken effect, or may still do so.
    #[error(
        "a call to {servers:?} may or may not have taken effect: {cause}; repeat it only with an idempotency key"
    )]
    OutcomeUnknown {
        /// The name of the servers.
        servers: String,
        /// The last obstacle.
        cause: String,
    },
    /// The call has taken effect, but this program cannot decode the reply.
    #[error("a call to {servers:?} has taken effect, but its reply cannot be decoded: {cause}")]
    UnreadableReply {
        /// The name of the servers.
        servers: String,
        /// The decoding error.
        cause: String,
    },
    /// A handler used [`Servers::call`](crate::Servers::call) or [`Servers::send`](crate::Servers::send), which would
    /// not be part of its transaction.
    #[error("a handler cannot call a server, or send outside its transaction; use `Context::send`")]
    InsideHandler,
    /// The servers cannot be opened or started as configured.
    #[error("cannot start the servers {servers:?}: {cause}")]
    NotStarted {
        /// The name of the servers.
        servers: String,
        /// The reason.
        cause: String,
    },
    /// A table operation has failed, or a value cannot be encoded. The inner error says whether the outcome is unknown.
    #[error(transparent)]
    Table(#[from] mnemon::Error),
}

impl Error {
    /// Whether nothing was applied, and the same request may succeed later.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Table(error) => error.is_retryable(),
            other => matches!(other, Self::MailboxFull { .. } | Self::Unavailable { .. }),
        }
    }

    /// Whether the operation may have taken effect, or may still do so.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Table(error) => error.is_outcome_unknown(),
            other => matches!(other, Self::OutcomeUnknown { .. }),
        }
    }
}

impl From<mnemon::term::Error> for Error {
    fn from(error: mnemon::term::Error) -> Self {
        Self::Table(error.into())
    }
}
