//! The requests of a cut's coordinator, and their replies.

use mnemon_term::{Record, RecordRef, from_record, to_record};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::TableError;
use crate::router::remote::RemoteError;
use crate::schema::Schema;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Open(Wanted),
    InSession(u64, Step),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Step {
    Hold,
    Release,
    /// Reads the next page of the piece at this position in [`Captured::pieces`].
    Page(usize),
    KeepAlive,
    Close,
}

/// The contents of a cut.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Wanted {
    /// The replicated tables and partitions.
    pub(super) pieces: Vec<String>,
    /// The local tables, or `None` for all.
    pub(super) local: Option<Vec<String>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    Opened { session: u64, leads_groups: bool },
    Done,
    Captured(Captured),
    Page(Page),
    Refused(RemoteError),
}

/// The snapshots of one node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Captured {
    pub(super) pieces: Vec<CapturedPiece>,
    /// The local tables that are damaged, loading or being rewritten.
    pub(super) unreadable: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CapturedPiece {
    /// The schema as JSON.
    #[serde(with = "serde_bytes")]
    pub(super) definition: Vec<u8>,
    pub(super) is_local: bool,
    /// Whether this is an unused local database. A node has up to 16, which need not be read.
    pub(super) is_unused: bool,
}

/// A page of a row stream.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Page {
    #[serde(with = "serde_bytes")]
    pub(super) bytes: Vec<u8>,
    pub(super) is_last: bool,
}

impl CapturedPiece {
    pub(super) fn schema(&self) -> Result<Schema, TableError> {
        serde_json::from_slice(&self.definition).map_err(|cause| TableError::BadSchema(cause.to_string()))
    }
}

pub(super) fn encode(message: impl Serialize) -> Option<Vec<u8>> {
    to_record(&(message,)).ok().map(Record::into_bytes)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    RecordRef::parse(bytes).and_then(from_record).ok().map(|(message,)| message)
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_record;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_record::<(Request,)>("cut_request");
        pin_record::<(Reply,)>("cut_reply");
    }
}
