//! Conversions between command replies and script values.

use std::borrow::Cow;

use mnemon_script::Value;
use mnemon_store::Collection;

use crate::answer::{Answer, HashPart};
use crate::protocol::{DecodeLimits, Reply, Version, decode};

/// Larger answers pass through the decoder, which limits their size.
const DIRECT_BYTES_MAX: usize = 1 << 20;

/// Converts an answer to a script value for the given protocol version.
pub(crate) fn value_of(answer: Answer, version: Version) -> Value {
    let is_small = answer.weight() <= DIRECT_BYTES_MAX;
    match answer {
        Answer::Int(number) => Value::Int(number),
        Answer::Body(row) => Value::Bulk(row.body().to_vec()),
        Answer::Static(b"+OK\r\n") => Value::Status(b"OK".to_vec()),
        Answer::Static(b":0\r\n") => Value::Int(0),
        Answer::Static(b":1\r\n") => Value::Int(1),
        Answer::Reply(Reply::Null | Reply::NullArray) => Value::Nil,
        Answer::Reply(Reply::Error(text)) => Value::Error(text.into_owned().into_bytes()),
        Answer::Reply(Reply::Bulk(bytes)) => Value::Bulk(bytes),
        Answer::Reply(Reply::Int(number)) => Value::Int(number),
        Answer::Reply(Reply::Array(items)) => {
            Value::Array(items.into_iter().map(|item| value_of(item.into(), version)).collect())
        }
        Answer::All(answers) if is_small => {
            Value::Array(answers.into_iter().map(|answer| value_of(answer, version)).collect())
        }
        Answer::Hash(ref row, HashPart::All)
            if is_small
                && version == Version::Resp2
                && let Some(Collection::Hash(hash)) = row.as_collection().as_deref() =>
        {
            let pairs = hash.iter().map(|element| [element.field().to_vec(), element.value().to_vec()]);
            Value::Array(pairs.flatten().map(Value::Bulk).collect())
        }
        other => match decode(&other.to_bytes(version), &DecodeLimits::default()) {
            Ok(Some((reply, _))) => value_of_reply(reply),
            _ => Value::Error(
                b"ERR the reply to a command that the script called is too large to pass to \
                    the script"
                    .to_vec(),
            ),
        },
    }
}

fn value_of_reply(reply: Reply) -> Value {
    let all = |replies: Vec<Reply>| replies.into_iter().map(value_of_reply).collect();
    let pairs = |pairs: Vec<(Reply, Reply)>| {
        pairs.into_iter().map(|(key, value)| (value_of_reply(key), value_of_reply(value))).collect()
    };
    match reply {
        Reply::Simple(text) => Value::Status(text.into_owned().into_bytes()),
        Reply::Error(text) => Value::Error(text.into_owned().into_bytes()),
        Reply::Int(number) => Value::Int(number),
        Reply::Bulk(bytes) => Value::Bulk(bytes),
        Reply::StaticBulk(text) => Value::Bulk(text.as_bytes().to_vec()),
        Reply::Null | Reply::NullArray => Value::Nil,
        Reply::Array(replies) | Reply::Push(replies) => Value::Array(all(replies)),
        Reply::Map(map) => Value::Map(pairs(map)),
        Reply::Pairs(list) => {
            let pair = |(key, value)| Value::Array(vec![value_of_reply(key), value_of_reply(value)]);
            Value::Array(list.into_iter().map(pair).collect())
        }
        Reply::Set(replies) => Value::Set(all(replies)),
        Reply::Double(number) => Value::Double(number),
        Reply::Bool(is_true) => Value::Bool(is_true),
        Reply::BigNumber(digits) => Value::Bulk(digits.into_bytes()),
        Reply::Verbatim { text, .. } => Value::Bulk(text.into_bytes()),
    }
}

/// Converts a script's return value to an answer.
pub(crate) fn answer_of(value: Value) -> Answer {
    match value {
        // Scripts may put any bytes into an error.
        Value::Error(text) => Answer::RawError(text),
        value => reply_of(value).into(),
    }
}

fn reply_of(value: Value) -> Reply {
    let text = |bytes: Vec<u8>| Cow::Owned(String::from_utf8_lossy(&bytes).into_owned());
    let all = |values: Vec<Value>| values.into_iter().map(reply_of).collect();
    match value {
        Value::Nil => Reply::Null,
        Value::Int(number) => Reply::Int(number),
        Value::Bulk(bytes) => Reply::Bulk(bytes),
        Value::Status(bytes) => Reply::Simple(text(bytes)),
        Value::Error(bytes) => Reply::Error(text(bytes)),
        Value::Array(values) => Reply::Array(all(values)),
        Value::Set(values) => Reply::Set(all(values)),
        Value::Map(pairs) => {
            Reply::Map(pairs.into_iter().map(|(key, value)| (reply_of(key), reply_of(value))).collect())
        }
        Value::Double(number) => Reply::Double(number),
        Value::Bool(is_true) => Reply::Bool(is_true),
    }
}
