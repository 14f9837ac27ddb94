//! Calls and their responses between nodes. They are encoded with their field names, so versions can interoperate.

use mnemon::Term;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    #[serde(with = "exact")]
    pub(crate) key: Term,
    #[serde(with = "exact")]
    pub(crate) message: Term,
    pub(crate) origin: Origin,
    /// When the first try that may have an effect was sent, by the caller's clock.
    pub(crate) sent_ms: u64,
}

/// Identifies a call among its retries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// The caller's idempotency key.
    Keyed(String),
    /// `oldest` is the lowest number among the session's unfinished calls to this key.
    Session { name: String, number: u64, oldest: u64 },
    /// Not a call: asks whether the node is working on the key, to which it responds `Blocked`.
    Inquiry,
}

/// The result of one try. Only `Reply` and `Unknown` may have had an effect.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Reply(#[serde(with = "exact")] Term),
    Failed(String),
    Panicked(String),
    MailboxFull,
    KeyReused,
    /// The call or an earlier message has to wait, so no node can handle the call yet.
    Blocked(String),
    /// Another node may be able to handle the call.
    Refused(String),
    Unknown(String),
}

/// Carries a term as the bytes of a record. Other formats do not distinguish atoms from strings, or tuples from lists.
mod exact {
    use mnemon::{Record, Term};
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer, de, ser};

    pub(super) fn serialize<S: Serializer>(term: &Term, serializer: S) -> Result<S::Ok, S::Error> {
        Record::new([term]).map_err(ser::Error::custom)?.serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Term, D::Error> {
        let terms = Record::deserialize(deserializer)?.as_ref().to_terms().map_err(de::Error::custom)?;
        terms.into_iter().next().ok_or_else(|| de::Error::custom("the record is empty"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different versions exchange these bytes.
    #[test]
    fn the_encoding_is_pinned() {
        let origin = Origin::Session { name: "s".to_owned(), number: 2, oldest: 1 };
        let request = Request { key: Term::from("k"), message: Term::atom("add"), origin, sent_ms: 3 };
        let bytes =
            rmp_serde::to_vec_named(&(&request, Response::Reply(Term::tuple([Term::from(1)])))).unwrap();
        assert_eq!(
            bytes.escape_ascii().to_string(),
            concat!(
                r"\x92\x84\xa3key\xc4\x03\x01Ak\xa7message\xc4\x05\x01\x83add\xa6origin\x81\xa7Session\x83\xa4name\xa1s",
                r"\xa6number\x02\xa6oldest\x01\xa7sent_ms\x03\x81\xa5Reply\xc4\x05\x01\xac\x01\x01\x01"
            )
        );
        let (again, _): (Request, Response) = rmp_serde::from_slice(&bytes).unwrap();
        assert_eq!((again.key, again.message), (request.key, request.message));
    }
}
