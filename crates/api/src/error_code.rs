//! The error codes that decide how a node handles a failure.

use super::Failure;

/// An error code that nodes act on. A [`Failure`] may also have other codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorCode {
    /// The request is invalid, or the node does not know it.
    BadQuery,
    /// The metric does not exist.
    NoSeries,
    /// The node keeps no history of its metrics.
    NoHistory,
    /// The node is not a member of the cluster.
    NoNode,
    /// The process does not exist.
    NoProcess,
    /// The table has no running change.
    NoChange,
    /// The node is still moving its tables to other nodes.
    Moving,
    /// The node is still joining its cluster.
    Joining,
    /// Too few nodes are reachable.
    NoQuorum,
    /// The node did not reply.
    Unreachable,
    /// The request failed for another reason.
    Internal,
    /// The change is not confirmed, and may still take effect.
    OutcomeUnknown,
}

impl ErrorCode {
    const ALL: [Self; 12] = [
        Self::BadQuery,
        Self::NoSeries,
        Self::NoHistory,
        Self::NoNode,
        Self::NoProcess,
        Self::NoChange,
        Self::Moving,
        Self::Joining,
        Self::NoQuorum,
        Self::Unreachable,
        Self::Internal,
        Self::OutcomeUnknown,
    ];

    /// The code as it appears in JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::BadQuery => "BADQUERY",
            Self::NoSeries => "NOSERIES",
            Self::NoHistory => "NOHISTORY",
            Self::NoNode => "NONODE",
            Self::NoProcess => "NOPROCESS",
            Self::NoChange => "NOCHANGE",
            Self::Moving => "MOVING",
            Self::Joining => "JOINING",
            Self::NoQuorum => "NOQUORUM",
            Self::Unreachable => "UNREACHABLE",
            Self::Internal => "ERR",
            Self::OutcomeUnknown => "OUTCOMEUNKNOWN",
        }
    }
}

impl Failure {
    /// Creates a failure with a code that nodes act on.
    #[must_use]
    pub fn new(code: ErrorCode, message: String) -> Self {
        Self { error: code.as_str().to_owned(), message }
    }

    /// The failure's code, if it is one that nodes act on.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        ErrorCode::ALL.into_iter().find(|code| code.as_str() == self.error)
    }
}
