//! Converts keys, messages, replies and effects, with the code that converts records.

use mnemon::Term;
use mnemon::servers_support::ValueCodec;
use mnemon::term::Error;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Server;
use crate::fault::Fault;

/// The codecs of one type of server. Each must be used with the type for which it was made.
pub(crate) struct Codecs {
    pub(crate) key: Codec,
    pub(crate) message: Codec,
    pub(crate) reply: Codec,
    pub(crate) effect: Codec,
}

impl Codecs {
    pub(crate) fn of<S: Server>() -> Self {
        let codec = |what, values| Codec { what, values, retired: S::RETIRED_FIELDS };
        Self {
            key: codec("a key", ValueCodec::of::<S::Key>()),
            message: codec("a message", ValueCodec::of::<S::Message>()),
            reply: codec("a reply", ValueCodec::of::<S::Reply>()),
            effect: codec("an effect", ValueCodec::of::<S::Effect>()),
        }
    }
}

pub(crate) struct Codec {
    what: &'static str,
    pub(crate) values: ValueCodec,
    retired: &'static [&'static str],
}

impl Codec {
    /// Encodes a value for an entry. A value that its own program cannot decode is refused, because it would wait forever.
    pub(crate) fn store<T: Serialize + DeserializeOwned>(&self, value: T) -> Result<Term, Error> {
        let term = self.values.encode(value)?;
        self.values.decode::<T>(&term)?;
        Ok(term)
    }

    /// Decodes a value of which this program knows every part.
    pub(crate) fn load<T: Serialize + DeserializeOwned>(&self, term: &Term) -> Result<T, Fault> {
        let stuck = |cause: String| Fault::Stuck(format!("cannot decode {}: {cause}", self.what));
        let value = self.values.decode(term).map_err(|cause| stuck(cause.to_string()))?;
        match self.values.unknown_fields(term, &value).into_iter().find(|path| !self.is_retired(path)) {
            Some(path) => {
                Err(stuck(format!("this program lacks its field `{path}`, which is not in `RETIRED_FIELDS`")))
            }
            None => Ok(value),
        }
    }

    fn is_retired(&self, path: &str) -> bool {
        let is_end = |name: &&str| {
            path.strip_suffix(name).is_some_and(|start| start.is_empty() || start.ends_with('.'))
        };
        self.retired.iter().any(is_end)
    }

    pub(crate) fn are_equal<T: Serialize + DeserializeOwned>(&self, one: &Term, other: &Term) -> bool {
        self.values.are_equal::<T>(one, other)
    }
}
