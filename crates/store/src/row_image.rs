//! A row as an entry of a checkpoint or a backup: version, expiry, key, value, in postcard's form. The order of fields is the
//! format; `docs/internals/formats.md` gives its history.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::collection::Collection;
use crate::encoding;
use crate::error::StoreError;
use crate::row::{Row, Value};

#[derive(Serialize, Deserialize)]
struct RowImage<'a> {
    version: u64,
    expires_at: Option<u64>,
    #[serde(borrow, with = "serde_bytes")]
    key: &'a [u8],
    #[serde(borrow)]
    value: ValueImage<'a>,
}

#[derive(Serialize, Deserialize)]
enum ValueImage<'a> {
    Bytes(#[serde(borrow, with = "serde_bytes")] &'a [u8]),
    Collection(#[serde(with = "crate::collection::formats")] Arc<Collection>),
}

/// The fields that precede a row's value.
#[derive(Deserialize)]
pub(crate) struct Head<'a> {
    pub(crate) version: u64,
    pub(crate) expires_at: Option<u64>,
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) key: &'a [u8],
}

/// Decodes a row's head without its value.
pub(crate) fn head(bytes: &[u8]) -> Result<Head<'_>, StoreError> {
    postcard::from_bytes(bytes).map_err(invalid)
}

fn invalid(cause: postcard::Error) -> StoreError {
    StoreError::Encoding(format!("a row in a checkpoint or backup is invalid: {cause}"))
}

/// Appends a row's bytes to a buffer.
///
/// # Errors
/// `Encoding`.
pub fn encode(row: &Row, out: Vec<u8>) -> Result<Vec<u8>, StoreError> {
    let value = match (row.value(), row.as_collection()) {
        (Value::Bytes(body), _) => ValueImage::Bytes(body),
        (Value::Collection(_), Some(shared)) => ValueImage::Collection(shared.clone()),
        (Value::Collection(collection), None) => ValueImage::Collection(Arc::new(collection.clone())),
    };
    let image = RowImage { version: row.version(), expires_at: row.expires_at(), key: row.key(), value };
    encoding::append(&image, out)
}

/// Decodes a row from arbitrary bytes. Does not check that the value is a valid record.
///
/// # Errors
/// `Encoding`.
pub fn decode(bytes: &[u8]) -> Result<Row, StoreError> {
    let image: RowImage<'_> = postcard::from_bytes(bytes).map_err(invalid)?;
    Ok(match image.value {
        ValueImage::Bytes(body) => Row::bytes(image.version, image.expires_at, image.key, body),
        ValueImage::Collection(value) => Row::collection(image.version, image.expires_at, image.key, value),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collection::{Bag, Hash};

    #[test]
    fn rows_come_back_from_their_bytes() {
        let mut hash = Hash::default();
        hash.insert(b"field", b"value");
        let mut bag = Bag::default();
        bag.insert(b"one");
        bag.insert(b"two");
        let collection = |value| Row::collection(7, Some(9), b"key", Arc::new(value));
        let rows = [
            Row::bytes(u64::MAX, None, b"", b""),
            Row::bytes(1, Some(5), b"key", &[0, 255]),
            collection(Collection::Hash(hash)),
            collection(Collection::Bag(bag)),
        ];
        for row in rows {
            let again = decode(&encode(&row, Vec::new()).unwrap()).unwrap();
            assert_eq!(format!("{again:?}"), format!("{row:?}"));
        }
        assert!(decode(&[1, 2]).is_err());
    }
}
