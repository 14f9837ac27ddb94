//! Converts command replies to JSON for the operator API.

use mnemon_api::Failure;
use mnemon_resp::protocol::Reply;
use serde_json::{Map, Number, Value};

/// The largest integer that every JSON parser represents exactly. Larger integers are sent as strings.
const MAX_SAFE_INTEGER: i64 = 1 << 53;

/// Converts a reply to JSON, or an error reply to a `Failure`.
pub(crate) fn answer_json(reply: Reply) -> Result<Value, Failure> {
    match reply {
        Reply::Error(text) => {
            let (word, rest) = text.split_once(' ').unwrap_or(("ERR", &text));
            Err(Failure { error: word.to_owned(), message: rest.to_owned() })
        }
        reply => Ok(value(reply)),
    }
}

fn bytes(bytes: Vec<u8>) -> Value {
    String::from_utf8(bytes).map_or_else(
        |binary| {
            let hex: String = binary.as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
            Value::Object(Map::from_iter([("$hex".to_owned(), Value::String(hex))]))
        },
        Value::String,
    )
}

fn value(reply: Reply) -> Value {
    match reply {
        Reply::Simple(text) => Value::String(text.into_owned()),
        Reply::Error(text) => {
            Value::Object(Map::from_iter([("error".to_owned(), Value::String(text.into_owned()))]))
        }
        Reply::Int(number) if number.unsigned_abs() > MAX_SAFE_INTEGER.unsigned_abs() => {
            Value::String(number.to_string())
        }
        Reply::Int(number) => Value::Number(number.into()),
        Reply::Bulk(text) => bytes(text),
        Reply::StaticBulk(text) => Value::String(text.to_owned()),
        Reply::Null | Reply::NullArray => Value::Null,
        Reply::Array(all) | Reply::Set(all) | Reply::Push(all) => {
            Value::Array(all.into_iter().map(value).collect())
        }
        // Encoded as pairs, because distinct keys may convert to the same string.
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            let pair = |(key, of)| Value::Array(vec![value(key), value(of)]);
            Value::Array(pairs.into_iter().map(pair).collect())
        }
        Reply::Double(number) => {
            Number::from_f64(number).map_or_else(|| Value::String(number.to_string()), Value::Number)
        }
        Reply::Bool(is_so) => Value::Bool(is_so),
        Reply::BigNumber(digits) => Value::String(digits),
        Reply::Verbatim { text, .. } => Value::String(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_without_a_json_type_are_encoded_losslessly() {
        let reply = Reply::Array(vec![
            Reply::Int(7),
            Reply::Int(i64::MAX),
            Reply::Bulk(vec![0xff, 1]),
            Reply::Map(vec![(Reply::bulk("k"), Reply::Null)]),
            Reply::Double(f64::INFINITY),
        ]);
        let expected = r#"[7,"9223372036854775807",{"$hex":"ff01"},[["k",null]],"inf"]"#;
        assert_eq!(answer_json(reply).unwrap().to_string(), expected);
        let refused = answer_json(Reply::error("NOTABLE there is no table \"x\"")).unwrap_err();
        assert_eq!(
            (refused.error.as_str(), refused.message.as_str()),
            ("NOTABLE", "there is no table \"x\"")
        );
    }
}
