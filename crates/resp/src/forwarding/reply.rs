//! The reply to a forwarded command, as it travels between nodes.
//!
//! The payload is followed by one tag byte, so that a large payload is not copied. Only the tag decides whether a command is retried.

use crate::answer::Answer;
use crate::failure::{Failure, Rejection};
use crate::protocol::Version;

/// The result of running a command for another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForwardedReply {
    /// The command ran. Holds the RESP reply for the client, which may be an error.
    Done(Vec<u8>),
    /// The command did not complete. Holds the error text for the client.
    Failed(Failure, Box<str>),
}

impl ForwardedReply {
    pub(crate) fn new(answer: Answer, version: Version) -> Self {
        match answer {
            Answer::Failed(failure, text) => Self::Failed(failure, text),
            Answer::Encoded(bytes) => Self::Done(bytes),
            answer => Self::Done(answer.to_bytes(version)),
        }
    }

    /// Whether nothing was applied and another replica may be able to run the command.
    #[must_use]
    pub fn allows_failover(&self) -> bool {
        matches!(self, Self::Failed(Failure::Rejected(Rejection::NoQuorum | Rejection::Loading), _))
    }

    /// Serializes the reply.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        let (mut bytes, tag) = match self {
            Self::Done(bytes) => (bytes, 0),
            Self::Failed(failure, text) => (text.into_string().into_bytes(), tag_of(failure)),
        };
        bytes.reserve_exact(1);
        bytes.push(tag);
        bytes
    }

    /// Deserializes a reply. A malformed reply means that the outcome is unknown.
    #[must_use]
    pub fn decode(mut bytes: Vec<u8>) -> Self {
        let tag = bytes.pop();
        if tag == Some(0) {
            return Self::Done(bytes);
        }
        match tag.and_then(failure_of) {
            Some(failure) => Self::Failed(failure, String::from_utf8_lossy(&bytes).into()),
            None => {
                let text = "OUTCOMEUNKNOWN the command was forwarded to another node, which sent a \
                    malformed reply; check whether the command was applied before retrying";
                Self::Failed(Failure::Unknown, text.into())
            }
        }
    }
}

impl From<ForwardedReply> for Answer {
    fn from(reply: ForwardedReply) -> Self {
        match reply {
            ForwardedReply::Done(bytes) => Self::Encoded(bytes),
            ForwardedReply::Failed(failure, text) => Self::Failed(failure, text),
        }
    }
}

fn tag_of(failure: Failure) -> u8 {
    match failure {
        Failure::Unknown => 1,
        Failure::Rejected(Rejection::Busy) => 2,
        Failure::Rejected(Rejection::NoCopy) => 3,
        Failure::Rejected(Rejection::Loading) => 4,
        Failure::Rejected(Rejection::NoQuorum) => 5,
        Failure::Rejected(Rejection::NoTable) => 6,
        Failure::Rejected(Rejection::Partitioned) => 7,
        Failure::Rejected(Rejection::DiscFull) => 8,
        Failure::Rejected(Rejection::Unavailable) => 9,
    }
}

fn failure_of(tag: u8) -> Option<Failure> {
    Some(Failure::Rejected(match tag {
        1 => return Some(Failure::Unknown),
        2 => Rejection::Busy,
        3 => Rejection::NoCopy,
        4 => Rejection::Loading,
        5 => Rejection::NoQuorum,
        6 => Rejection::NoTable,
        7 => Rejection::Partitioned,
        8 => Rejection::DiscFull,
        9 => Rejection::Unavailable,
        _ => return None,
    }))
}

#[cfg(test)]
mod tests {
    use mnemon_table::TableError;

    use super::*;

    fn received(answer: Answer) -> ForwardedReply {
        ForwardedReply::decode(ForwardedReply::new(answer, Version::Resp2).encode())
    }

    #[test]
    fn only_a_rejection_by_the_server_allows_failover() {
        let loading = Answer::refused(&TableError::Loading { table: "db1".to_owned(), percent: 5 });
        let bytes = loading.to_bytes(Version::Resp2);
        let imitation = received(Answer::RawError(bytes[1..bytes.len() - 2].to_vec()));
        assert!(!imitation.allows_failover());
        assert_eq!(imitation, ForwardedReply::Done(bytes.clone()));
        let rejection = received(loading);
        assert!(rejection.allows_failover());
        assert_eq!(Answer::from(rejection).to_bytes(Version::Resp2), bytes);
    }

    #[test]
    fn failures_keep_their_type_between_nodes() {
        for tag in 1..=9 {
            let reply = ForwardedReply::Failed(failure_of(tag).unwrap(), "ERR text".into());
            assert_eq!(ForwardedReply::decode(reply.clone().encode()), reply);
        }
    }

    #[test]
    fn a_malformed_reply_has_an_unknown_outcome() {
        for bytes in [Vec::new(), b"+OK\r\n".to_vec()] {
            assert!(matches!(ForwardedReply::decode(bytes), ForwardedReply::Failed(Failure::Unknown, _)));
        }
    }
}
