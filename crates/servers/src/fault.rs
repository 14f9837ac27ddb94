//! Classifies the failures of handlers and effects.

use std::time::Duration;

use futures_util::future::BoxFuture;
use mnemon::otp::{ExitReason, catch_panic};

use crate::{BoxError, Error, Permanent};

/// Why a callback has not succeeded.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// The message is not at fault, and must not lose an attempt.
    Unavailable(mnemon::Error),
    /// The message has to wait for another version of the program, or for an operator.
    Stuck(String),
    /// The message has to wait for room in the mailbox of these servers.
    Full(String),
    Failed(String),
    /// No retry can succeed.
    Permanent(String),
    /// Holds the name of the setting, and its value.
    TimedOut(&'static str, Duration),
    Panicked(ExitReason),
}

impl From<mnemon::Error> for Fault {
    fn from(error: mnemon::Error) -> Self {
        use mnemon::Error::{Aborted, BadSchema, Damaged, NeedsUpgrade, NoTable, NotLoaded, ReadOnly};
        let needs_operator = matches!(
            error,
            BadSchema(_) | Damaged { .. } | NeedsUpgrade { .. } | NoTable(_) | NotLoaded { .. } | ReadOnly(_)
        );
        if needs_operator {
            Self::Stuck(error.to_string())
        // Inside a transaction, only the program itself returns `Aborted`.
        } else if error.is_outcome_unknown() || error.is_retryable() && !matches!(error, Aborted(_)) {
            Self::Unavailable(error)
        } else {
            Self::Failed(error.to_string())
        }
    }
}

impl From<mnemon::term::Error> for Fault {
    fn from(error: mnemon::term::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<BoxError> for Fault {
    fn from(error: BoxError) -> Self {
        let mut causes =
            std::iter::successors(Some(&*error as &dyn std::error::Error), |error| error.source());
        let known = causes.find_map(|cause| match cause.downcast_ref() {
            Some(Error::Table(error)) => Some(Self::from(error.clone())),
            Some(Error::MailboxFull { servers }) => Some(Self::Full(servers.clone())),
            _ if cause.is::<Permanent>() => Some(Self::Permanent(error.to_string())),
            _ => cause.downcast_ref::<mnemon::Error>().cloned().map(Self::from),
        });
        known
            .filter(|fault| !matches!(fault, Self::Failed(_)))
            .unwrap_or_else(|| Self::Failed(error.to_string()))
    }
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unavailable(error) => error.fmt(f),
            Self::Stuck(cause) | Self::Failed(cause) | Self::Permanent(cause) => f.write_str(cause),
            Self::Full(servers) => write!(f, "it waits for room in a mailbox of the servers {servers:?}"),
            Self::TimedOut(setting, limit) => {
                write!(f, "it ran for longer than the `{setting}` of {limit:?}")
            }
            Self::Panicked(reason) => reason.fmt(f),
        }
    }
}

/// Limits the time of a callback, and catches its panics.
pub(crate) async fn guarded<T>(
    setting: &'static str,
    limit: Duration,
    work: BoxFuture<'_, Result<T, Fault>>,
) -> Result<T, Fault> {
    tokio::time::timeout(limit, catch_panic(work))
        .await
        .map_err(|_| Fault::TimedOut(setting, limit))?
        .map_err(Fault::Panicked)?
}
