//! Exit reasons, as carried by links and monitors.

use std::fmt;
use std::sync::Arc;

use serde::{Serialize, Serializer};

/// The reason that a process exited or is asked to exit. It takes sixteen bytes, and clones share their data.
///
/// It is displayed as in OTP: `normal`, `shutdown`, `{shutdown,text}`, `killed`, `noproc`, …
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExitReason {
    /// The process finished its work. A linked process that does not trap exits ignores this signal.
    Normal,
    /// The process was asked to stop. This is an orderly exit.
    Shutdown,
    /// Like [`Shutdown`](Self::Shutdown), with an explanation: OTP's `{shutdown, Term}`.
    ShutdownWith(Detail),
    /// An exit signal that cannot be trapped. Its target exits with [`Killed`](Self::Killed). `Kill` is an
    /// exit reason only if a process body returns it.
    Kill,
    /// The process was killed.
    Killed,
    /// The process did not exist. This is the result of monitoring or linking to a dead process.
    NoProcess,
    /// The process's node is unreachable. The process may still be running there.
    NoConnection,
    /// The process timed out.
    Timeout,
    /// The process panicked.
    Panic(Arc<PanicReport>),
    /// Any other reason, as text.
    Error(Detail),
}

impl ExitReason {
    /// Creates an error reason from a message.
    #[must_use]
    pub fn error(text: impl Into<String>) -> Self {
        Self::Error(Detail::new(text))
    }

    /// Creates an orderly shutdown reason with an explanation.
    #[must_use]
    pub fn shutdown(text: impl Into<String>) -> Self {
        Self::ShutdownWith(Detail::new(text))
    }

    /// Whether the reason is `normal`, `shutdown` or `{shutdown, _}`. Such an exit is not logged as a crash
    /// and does not restart a transient child.
    #[must_use]
    pub fn is_orderly(&self) -> bool {
        matches!(self, Self::Normal | Self::Shutdown | Self::ShutdownWith(_))
    }
}

impl fmt::Display for ExitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Normal => f.write_str("normal"),
            Self::Shutdown => f.write_str("shutdown"),
            Self::ShutdownWith(detail) => write!(f, "{{shutdown,{detail}}}"),
            Self::Kill => f.write_str("kill"),
            Self::Killed => f.write_str("killed"),
            Self::NoProcess => f.write_str("noproc"),
            Self::NoConnection => f.write_str("noconnection"),
            Self::Timeout => f.write_str("timeout"),
            Self::Panic(report) => fmt::Display::fmt(report, f),
            Self::Error(detail) => fmt::Display::fmt(detail, f),
        }
    }
}

impl fmt::Debug for ExitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for ExitReason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The text of a reason. It is one pointer wide, which keeps reasons small in a mailbox.
#[derive(Clone, PartialEq, Eq)]
pub struct Detail(Arc<String>);

impl Detail {
    /// Creates a detail from `text`.
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        Self(Arc::new(text.into()))
    }

    /// Returns the text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Detail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Detail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The message and location of a panic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PanicReport {
    /// The panic message, or a fixed text if the panic payload was not a string.
    pub message: String,
    /// `file:line:column`, if known.
    pub location: Option<String>,
}

impl fmt::Display for PanicReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Some(location) => write!(f, "panic at {location}: {}", self.message),
            None => write!(f, "panic: {}", self.message),
        }
    }
}

/// A return type for a process body: `()`, an exit reason, or a result whose error is the exit reason.
pub trait IntoExit {
    /// Returns the reason that the process exits with.
    fn into_exit(self) -> ExitReason;
}

impl IntoExit for () {
    fn into_exit(self) -> ExitReason {
        ExitReason::Normal
    }
}

impl IntoExit for ExitReason {
    fn into_exit(self) -> ExitReason {
        self
    }
}

impl<T, E: Into<ExitReason>> IntoExit for Result<T, E> {
    fn into_exit(self) -> ExitReason {
        match self {
            Ok(_) => ExitReason::Normal,
            Err(error) => error.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_read_as_those_of_otp() {
        let panic = PanicReport { message: "no".to_owned(), location: Some("a.rs:1:2".to_owned()) };
        for (reason, text) in [
            (ExitReason::Normal, "normal"),
            (ExitReason::shutdown("upgrade"), "{shutdown,upgrade}"),
            (ExitReason::NoProcess, "noproc"),
            (ExitReason::error("disc full"), "disc full"),
            (ExitReason::Panic(Arc::new(panic)), "panic at a.rs:1:2: no"),
        ] {
            assert_eq!(reason.to_string(), text);
        }
    }

    #[test]
    fn only_normal_and_shutdown_reasons_are_orderly() {
        assert!(ExitReason::Normal.is_orderly() && ExitReason::shutdown("x").is_orderly());
        assert!(!ExitReason::Killed.is_orderly() && !ExitReason::Timeout.is_orderly());
    }

    #[test]
    fn a_reason_takes_two_words() {
        assert!(size_of::<ExitReason>() <= 16);
    }
}
