//! The wire format for remote functions and servers.
//!
//! The envelope is encoded with `postcard`, so the Mnemon versions on both nodes must know its layout.
//! Arguments and results are the program's own types, encoded as MessagePack with field names. Two versions
//! of a program can therefore interoperate as long as new fields have defaults.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_otp::{ExitReason, PanicReport};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::groups::{Change, ChangeNumber};

/// A request from one node to another.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request<'a> {
    /// Check that the node is up.
    Ping,
    /// Run a function.
    Call {
        function: &'a str,
        left_ms: u64,
        #[serde(with = "serde_bytes")]
        argument: &'a [u8],
    },
    /// Call a server.
    CallServer {
        server: &'a str,
        left_ms: u64,
        #[serde(with = "serde_bytes")]
        call: &'a [u8],
    },
    /// Reply with the exit reason when this server exits.
    Watch { server: &'a str },
    /// List all group members on the node.
    Members,
}

/// A one-way message from one node to another.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message<'a> {
    /// Run a function.
    Cast {
        function: &'a str,
        #[serde(with = "serde_bytes")]
        argument: &'a [u8],
    },
    /// Cast to a server.
    CastServer {
        server: &'a str,
        #[serde(with = "serde_bytes")]
        cast: &'a [u8],
    },
    /// Send an exit signal to a server.
    Exit { server: &'a str, reason: Reason },
    /// The sequence number of the sender's latest group membership change. The change itself is included when
    /// it is first announced.
    Group {
        last: ChangeNumber,
        #[serde(borrow)]
        change: Option<Change<'a>>,
    },
}

/// The reply to a request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    Pong,
    /// The result from the function or server.
    Value(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The watched server has exited.
    Ended(Reason),
    Refused(RemoteError),
    /// The group members as of sequence number `last`.
    Members {
        last: ChangeNumber,
        members: BTreeMap<String, Vec<String>>,
    },
}

/// The reason that a request produced no value.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RemoteError {
    /// No function or server of this name.
    Unknown,
    /// The argument cannot be decoded.
    Argument(String),
    /// The result cannot be encoded.
    Result(String),
    /// The mailbox is full, or there are too many processes.
    Busy,
    /// The deadline passed.
    Late,
    /// The function or server exited.
    Exit(Reason),
    /// The other node's version does not support the request.
    Older,
}

/// The wire form of [`ExitReason`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reason {
    Normal,
    Shutdown,
    ShutdownWith(String),
    Kill,
    Killed,
    NoProcess,
    NoConnection,
    Timeout,
    Panic { message: String, location: Option<String> },
    Error(String),
}

impl From<&ExitReason> for Reason {
    fn from(reason: &ExitReason) -> Self {
        match reason {
            ExitReason::Normal => Self::Normal,
            ExitReason::Shutdown => Self::Shutdown,
            ExitReason::ShutdownWith(detail) => Self::ShutdownWith(detail.as_str().to_owned()),
            ExitReason::Kill => Self::Kill,
            ExitReason::Killed => Self::Killed,
            ExitReason::NoProcess => Self::NoProcess,
            ExitReason::NoConnection => Self::NoConnection,
            ExitReason::Timeout => Self::Timeout,
            ExitReason::Panic(report) => {
                Self::Panic { message: report.message.clone(), location: report.location.clone() }
            }
            other => Self::Error(other.to_string()),
        }
    }
}

impl From<Reason> for ExitReason {
    fn from(reason: Reason) -> Self {
        match reason {
            Reason::Normal => Self::Normal,
            Reason::Shutdown => Self::Shutdown,
            Reason::ShutdownWith(detail) => Self::shutdown(detail),
            Reason::Kill => Self::Kill,
            Reason::Killed => Self::Killed,
            Reason::NoProcess => Self::NoProcess,
            Reason::NoConnection => Self::NoConnection,
            Reason::Timeout => Self::Timeout,
            Reason::Panic { message, location } => Self::Panic(Arc::new(PanicReport { message, location })),
            Reason::Error(detail) => Self::error(detail),
        }
    }
}

pub(crate) fn encode_envelope(envelope: &impl Serialize) -> Vec<u8> {
    // Envelopes contain only strings, numbers and bytes, so encoding cannot fail.
    postcard::to_vec(envelope).unwrap_or_default()
}

pub(crate) fn decode_envelope<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}

/// Encodes an application value, such as a function's argument or result.
pub(crate) fn encode(value: &(impl Serialize + ?Sized)) -> Result<Vec<u8>, Error> {
    rmp_serde::to_vec_named(value).map_err(|cause| Error::Unserializable(cause.to_string()))
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    rmp_serde::from_slice(bytes).map_err(|cause| cause.to_string())
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn exit_reasons_round_trip() {
        let panic = PanicReport { message: "no".to_owned(), location: Some("a.rs:1:2".to_owned()) };
        for reason in [
            ExitReason::Normal,
            ExitReason::Shutdown,
            ExitReason::shutdown("upgrade"),
            ExitReason::Kill,
            ExitReason::Killed,
            ExitReason::NoProcess,
            ExitReason::NoConnection,
            ExitReason::Timeout,
            ExitReason::Panic(Arc::new(panic)),
            ExitReason::error("disc full"),
        ] {
            let bytes = encode_envelope(&Reason::from(&reason));
            assert_eq!(ExitReason::from(decode_envelope::<Reason>(&bytes).unwrap()), reason);
        }
    }

    #[test]
    fn a_program_reads_the_values_of_its_earlier_version_and_of_its_next_one() {
        #[derive(Serialize, Deserialize)]
        struct Old {
            id: u32,
        }
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct New {
            name: Option<String>,
            id: u32,
        }
        let old = encode(&Old { id: 7 }).unwrap();
        assert_eq!(decode::<New>(&old).unwrap(), New { name: None, id: 7 });
        let new = encode(&New { name: Some("Ada".to_owned()), id: 8 }).unwrap();
        assert_eq!(decode::<Old>(&new).unwrap().id, 8);
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Request<'_>>("request");
        pin_postcard::<Message<'_>>("message");
        pin_postcard::<Reply>("reply");
    }
}
