//! A reader's place in a feed, as text that clients store.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use mnemon_store::history::Position;
use mnemon_store::{Stamp, encoding};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::xxh3_64;

use super::questions::encode;
use crate::error::TableError;

const SNAPSHOT: &str = "snapshot";
const NOW: &str = "now";

/// A place in a table's feed. It is opaque text, and stays valid across restarts, failovers and moves.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Cursor(String);

/// A decoded cursor. Clients store the encoding, so only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Place {
    Snapshot,
    Now,
    /// Within a snapshot.
    Rows(RowsPlace),
    /// Between two changes of an epoch.
    Changes(u64, Position),
}

/// A place among the rows as of a stamp.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RowsPlace {
    pub(super) epoch: u64,
    pub(super) stamp: Stamp,
    /// The number of partitions, or 0 before the first page.
    pub(super) partitions: usize,
    pub(super) partition: usize,
    /// The order of the partition's rows, and the last position in it.
    pub(super) after: Option<(u64, ByteBuf)>,
}

/// A mistyped or truncated cursor must not pass for another one.
fn checksum(bytes: &[u8]) -> [u8; 4] {
    (xxh3_64(bytes) as u32).to_le_bytes()
}

impl Cursor {
    /// Starts with the table's rows, and continues with the changes since.
    #[must_use]
    pub fn snapshot() -> Self {
        Self(SNAPSHOT.to_owned())
    }

    /// Starts with the changes after the first read.
    #[must_use]
    pub fn now() -> Self {
        Self(NOW.to_owned())
    }

    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn at(place: &Place) -> Result<Self, TableError> {
        let mut bytes = encode(place)?;
        bytes.extend(checksum(&bytes));
        Ok(Self(URL_SAFE_NO_PAD.encode(bytes)))
    }

    pub(super) fn place(&self) -> Option<Place> {
        if self.0.eq_ignore_ascii_case(SNAPSHOT) {
            return Some(Place::Snapshot);
        }
        if self.0.eq_ignore_ascii_case(NOW) {
            return Some(Place::Now);
        }
        let bytes = URL_SAFE_NO_PAD.decode(self.0.trim()).ok()?;
        let (place, sum) = bytes.split_last_chunk()?;
        encoding::decode(place).ok().filter(|_| *sum == checksum(place))
    }
}

impl From<String> for Cursor {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&str> for Cursor {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl std::fmt::Display for Cursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn a_changed_or_truncated_cursor_has_no_place() {
        let place = Place::Changes(7, Position::after(Stamp::end_of(1_800_000_000_000)));
        let text = Cursor::at(&place).unwrap().0;
        assert_eq!(Cursor::from(format!("{text}\r\n")).place(), Some(place));
        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            assert_eq!(Cursor(format!("{}{other}{}", &text[..at], &text[at + 1..])).place(), None);
            assert_eq!(Cursor::from(&text[..at]).place(), None);
        }
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Place>("history_cursor");
    }
}
