//! Postcard encoding that copies byte strings in bulk. Serde's default works byte by byte, which costs more than the
//! rest of a log entry. The output is identical.

use postcard::{DecodeError, DeserializerError};
use serde::{Deserialize, Serialize, Serializer};
use serde_bytes::Bytes as Piece;

use crate::error::StoreError;
use crate::op::Bytes;

/// Appends a value's bytes to a buffer.
///
/// # Errors
/// `Encoding` for encoder errors, which do not occur in practice.
pub(crate) fn append(value: &impl Serialize, bytes: Vec<u8>) -> Result<Vec<u8>, StoreError> {
    let written = postcard::serialize_with_flavor(value, bytes);
    written.map_err(|cause| StoreError::Encoding(cause.to_string()))
}

/// Decodes the value at the start of `bytes`, and returns the bytes that follow it.
///
/// # Errors
/// Describes what is wrong with the bytes.
pub fn take<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> Result<(T, &'b [u8]), String> {
    postcard::take_from_bytes(bytes).map_err(|cause| match cause {
        DeserializerError::Decode(DecodeError::Pop(_)) => "the data ends too early".to_owned(),
        cause => format!("the data has an invalid value ({cause})"),
    })
}

/// Decodes the value at the start of `bytes`.
///
/// # Errors
/// Describes what is wrong with the bytes.
pub fn decode<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> Result<T, String> {
    take(bytes).map(|(value, _)| value)
}

pub(crate) fn list<S: Serializer>(list: &[Bytes<'_>], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(list.iter().map(|bytes| Piece::new(bytes)))
}

pub(crate) fn pairs<S: Serializer>(pairs: &[(Bytes<'_>, Bytes<'_>)], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(pairs.iter().map(|(one, other)| (Piece::new(one), Piece::new(other))))
}

pub(crate) fn scores<S: Serializer>(scores: &[(f64, Bytes<'_>)], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(scores.iter().map(|(score, member)| (score, Piece::new(member))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decoding_error_tells_missing_bytes_from_invalid_ones() {
        assert_eq!(decode::<u32>(&[0x80]).unwrap_err(), "the data ends too early");
        assert_eq!(decode::<bool>(&[2]).unwrap_err(), "the data has an invalid value (BadBool)");
    }

    #[test]
    fn bulk_encoding_matches_default_encoding() {
        #[derive(Serialize)]
        struct Whole<'a> {
            #[serde(with = "serde_bytes")]
            one: Bytes<'a>,
            #[serde(with = "serde_bytes")]
            perhaps: Option<Bytes<'a>>,
            #[serde(serialize_with = "list")]
            list: Vec<Bytes<'a>>,
            #[serde(serialize_with = "pairs")]
            pairs: Vec<(Bytes<'a>, Bytes<'a>)>,
        }
        let bytes = |bytes: &'static [u8]| Bytes::Borrowed(bytes);
        let long = [7; 300];
        let list = vec![bytes(b""), bytes(&[0, 255, 128]), Bytes::Borrowed(&long[..])];
        let pairs = vec![(bytes(b"field"), bytes(b"value")), (bytes(b""), bytes(b""))];
        let plain = (bytes(b"one"), Some(bytes(b"more")), list.clone(), pairs.clone());
        let whole = Whole { one: bytes(b"one"), perhaps: Some(bytes(b"more")), list, pairs };
        assert_eq!(append(&whole, Vec::new()).unwrap(), postcard::to_vec(&plain).unwrap());
    }
}
