//! Lazily encoded replies. Records are first looked up without copying, and are encoded only when the outbox
//! has capacity for them.

use std::sync::Arc;

use mnemon_table::{Object, Table};

use crate::answer::{Answer, ErrorReply};
use crate::read::Read;

/// The reply to a request.
pub(crate) enum Reply {
    Ready(Answer),
    Found(Box<Found>),
}

/// The result of a read, not yet encoded.
pub(crate) struct Found {
    pub(crate) read: Read,
    pub(crate) table: Arc<Table>,
    pub(crate) objects: Vec<Object>,
    /// For a read in a transaction, the fingerprint of the result, with which the read is validated later.
    pub(crate) token: Option<Vec<u8>>,
    pub(crate) max_bytes: usize,
}

impl Reply {
    /// The approximate encoded size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Ready(answer) => answer.as_bytes().len(),
            Self::Found(found) => {
                let records = found.objects.iter().map(|object| object.record().as_bytes().len());
                records.sum::<usize>().min(found.max_bytes)
            }
        }
    }

    pub(crate) fn encode(self) -> Answer {
        let found = match self {
            Self::Ready(answer) => return answer,
            Self::Found(found) => found,
        };
        match (found.read.encode_results(&found.table, &found.objects, found.max_bytes), &found.token) {
            (Ok(encoded), None) => Answer::encoded(&encoded),
            (Ok(encoded), Some(token)) => Answer::with_token(&encoded, token),
            (Err(refusal), _) => refusal.into(),
        }
    }
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        Self::Ready(answer)
    }
}

impl From<ErrorReply> for Reply {
    fn from(refusal: ErrorReply) -> Self {
        Self::Ready(refusal.into())
    }
}

impl From<Found> for Reply {
    fn from(found: Found) -> Self {
        Self::Found(Box::new(found))
    }
}

impl From<Result<Reply, ErrorReply>> for Reply {
    fn from(result: Result<Reply, ErrorReply>) -> Self {
        result.unwrap_or_else(Into::into)
    }
}
