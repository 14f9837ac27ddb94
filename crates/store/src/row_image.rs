//! A row as an entry of a checkpoint or a backup: version, expiry, key, value, in postcard's form. The order of fields is the
//! format; `docs/internals/formats.md` gives its history. A large row is encoded and decoded in [`Pieces`].

mod pieces;
pub(crate) mod tokens;

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_disc::checkpoint::Entry;
use serde::{Deserialize, Serialize};

use pieces::Head;
pub use pieces::{Piece, Pieces, decode_pieces, length};

use crate::checkpoint::failed;
use crate::collection::Collection;
use crate::encoding;
use crate::error::StoreError;
use crate::row::Row;

#[derive(Serialize, Deserialize)]
pub(crate) struct RowImage<'a> {
    version: u64,
    expires_at: Option<u64>,
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) key: &'a [u8],
    #[serde(borrow)]
    value: ValueImage<'a>,
}

#[derive(Serialize, Deserialize)]
enum ValueImage<'a> {
    Bytes(#[serde(borrow, with = "serde_bytes")] &'a [u8]),
    Collection(#[serde(with = "crate::collection::formats")] Arc<Collection>),
}

impl<'a> RowImage<'a> {
    #[inline(always)]
    pub(crate) fn of(row: &'a Row) -> Self {
        let value = row.to_collection().map_or_else(|| ValueImage::Bytes(row.body()), ValueImage::Collection);
        Self { version: row.version(), expires_at: row.expires_at(), key: row.key(), value }
    }

    #[inline]
    pub(crate) fn into_row(self) -> Row {
        match self.value {
            ValueImage::Bytes(body) => Row::bytes(self.version, self.expires_at, self.key, body),
            ValueImage::Collection(value) => Row::collection(self.version, self.expires_at, self.key, value),
        }
    }
}

/// Decodes the head of a row in a checkpoint, without its value.
pub(crate) fn head(entry: Entry<'_>) -> Result<Head<'_>, StoreError> {
    match entry.whole() {
        Some(bytes) => encoding::decode(bytes).map_err(invalid),
        None => read_pieces(entry, Head::of_pieces),
    }
}

/// Decodes a row in a checkpoint.
pub(crate) fn decode_entry(entry: Entry<'_>) -> Result<Row, StoreError> {
    entry.whole().map_or_else(|| read_pieces(entry, |pieces| decode_pieces(pieces)), decode)
}

/// Passes an entry's pieces to `read`. An unreadable piece ends them, and its error replaces the result.
fn read_pieces<'e, T>(
    entry: Entry<'e>,
    read: impl FnOnce(&mut dyn Iterator<Item = Cow<'e, [u8]>>) -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    let mut failure = None;
    let result =
        read(&mut entry.pieces().map_while(|piece| piece.map_err(|cause| failure = Some(cause)).ok()));
    failure.map_or(result, |cause| Err(failed(cause)))
}

fn invalid(cause: String) -> StoreError {
    StoreError::Encoding(format!("a row in a checkpoint or backup is invalid: {cause}"))
}

/// Appends a row's bytes to a buffer.
///
/// # Errors
/// `Encoding`.
pub fn encode(row: &Row, out: Vec<u8>) -> Result<Vec<u8>, StoreError> {
    encoding::append(&RowImage::of(row), out)
}

/// Decodes a row from arbitrary bytes. Does not check that the value is a valid record.
///
/// # Errors
/// `Encoding`.
pub fn decode(bytes: &[u8]) -> Result<Row, StoreError> {
    encoding::decode(bytes).map(RowImage::into_row).map_err(invalid)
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
