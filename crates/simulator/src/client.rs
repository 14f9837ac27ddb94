//! Clients for a node's Redis port, HTTP port and table handles. They run on the node's machine.

pub(crate) mod embedded;
pub(crate) mod http;
mod resp;

use std::fmt;

pub(crate) use resp::{Client, text};

use crate::history::Outcome;

/// The error code of a request that was not sent, because the node is not listening.
pub(crate) const NOT_CONNECTED: &str = "NOTCONNECTED";

/// A failed request.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) code: String,
    message: String,
}

impl Failure {
    pub(crate) fn new(code: &str, message: impl fmt::Display) -> Self {
        Self { code: code.to_owned(), message: message.to_string() }
    }

    /// A request that was sent but not answered.
    pub(crate) fn unanswered(message: impl fmt::Display) -> Self {
        Self::new("OUTCOMEUNKNOWN", message)
    }

    /// The failure of a request on several tables, whose `NOTABLE` may concern any of them.
    pub(crate) fn on_several_tables(self) -> Self {
        if self.code == "NOTABLE" { Self::new("ERR", self) } else { self }
    }

    /// Whether the request may have had an effect. All other errors promise that it had none.
    pub(crate) fn is_unknown(&self) -> bool {
        matches!(self.code.as_str(), "OUTCOMEUNKNOWN" | "INCOMPLETE")
    }

    pub(crate) fn outcome(&self) -> Outcome {
        if self.is_unknown() {
            Outcome::Unknown(self.to_string())
        } else {
            Outcome::Refused(self.to_string())
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.code, self.message)
    }
}
