//! Returns the undeclared keys that a script has used together with its reply, for client tracking.
//!
//! A call asks for them with a suffix on its number of keys, as in `EVAL script 1|keys key`, and is routed, batched and
//! retried like any other. If the script has run, the reply is an array of the encoded [`UsedKeys`] and the script's own
//! reply. Other nodes understand the suffix from format level 19.

use std::collections::BTreeMap;

use mnemon_script::{ScriptError, Value};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::protocol::{Args, ArgsBuf, DecodeLimits, Reply, Version, decode};

const SUFFIX: &[u8] = b"|keys";
/// Keys beyond this size are not listed.
const BYTES_MAX: usize = 1 << 20;
/// The estimated size of an entry, without its key.
const ENTRY_BYTES: usize = 16;

/// Whether a script call asks for its keys.
pub(crate) fn is_requested(args: Args<'_>) -> bool {
    arg(args, 2).ends_with(SUFFIX)
}

/// The same script call, asking for its keys.
pub(crate) fn request(args: Args<'_>) -> ArgsBuf {
    let count = [arg(args, 2), SUFFIX].concat();
    args.first(2).iter().chain([&count[..]]).chain(args.skip(3).iter()).collect()
}

/// The number of keys of a script call, without the request.
pub(crate) fn key_count_text(args: Args<'_>) -> &[u8] {
    let text = arg(args, 2);
    text.strip_suffix(SUFFIX).unwrap_or(text)
}

/// The keys of a script's commands.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct UsedKeys {
    /// Each database and key, and whether a command may have written it.
    keys: BTreeMap<(usize, ByteBuf), bool>,
    /// The size of the keys, including those that are not listed.
    bytes: usize,
}

impl UsedKeys {
    pub(super) fn add(&mut self, database: usize, key: &[u8], is_written: bool) {
        if self.is_complete() {
            let known = self.keys.entry((database, ByteBuf::from(key))).or_insert_with(|| {
                self.bytes += key.len() + ENTRY_BYTES;
                false
            });
            *known |= is_written;
        }
    }

    pub(super) fn remove(&mut self, database: usize, key: &[u8]) {
        self.keys.remove(&(database, ByteBuf::from(key)));
    }

    /// Whether all keys are listed.
    pub(crate) fn is_complete(&self) -> bool {
        self.bytes <= BYTES_MAX
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, &[u8], bool)> {
        self.keys.iter().map(|((database, key), is_written)| (*database, &key[..], *is_written))
    }

    /// Adds the keys to the result of a script that has run to its end, or to an error of its own.
    pub(super) fn attach(mut self, result: Result<Value, ScriptError>) -> Result<Value, ScriptError> {
        let value = match result {
            Err(ScriptError::Raised(text)) => Value::Error(text),
            result => result?,
        };
        if !self.is_complete() {
            self.keys.clear();
        }
        let keys = postcard::to_vec(&self).expect("a map of bytes and numbers can be encoded");
        Ok(Value::Array(vec![Value::Bulk(keys), value]))
    }

    /// Separates the keys from the script's own reply. An answer without keys shows that the script has had no result.
    pub(crate) fn detach(answer: Answer, version: Version) -> (Option<Self>, Answer) {
        let bytes = answer.to_bytes(version);
        if let Some(rest) = bytes.strip_prefix(b"*2\r\n")
            && let Ok(Some((Reply::Bulk(keys), length))) = decode(rest, &DecodeLimits::default())
        {
            // Keys that cannot be decoded count as unlisted.
            let unlisted = |_| Self { keys: BTreeMap::new(), bytes: usize::MAX };
            let own = match answer {
                Answer::Reply(Reply::Array(mut parts)) => parts.swap_remove(1).into(),
                _ => Answer::Encoded(rest[length..].to_vec()),
            };
            return (Some(postcard::from_bytes(&keys).unwrap_or_else(unlisted)), own);
        }
        (None, answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        mnemon_testkit::formats::pin_postcard::<UsedKeys>("used_keys");
    }
}
