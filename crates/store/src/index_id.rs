//! The identity of an index within its table.

use std::fmt;

use mnemon_term::RecordRef;
use mnemon_term::key::{self, Keying};
use serde::{Deserialize, Serialize};

const UNIQUE: u64 = 1 << (8 * IndexId::MAX_ATTRIBUTES);

/// The attributes of an index, and whether it is unique.
///
/// It is stored as an integer with one attribute position per byte, starting with the lowest. The ID of a plain
/// index on one attribute therefore equals the position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IndexId(u64);

impl IndexId {
    /// The maximum number of attributes in one index.
    pub const MAX_ATTRIBUTES: usize = 6;

    /// A plain index on one attribute.
    #[must_use]
    pub fn on(position: u16) -> Self {
        Self(position.into())
    }

    /// Returns `None` unless there are 1 to `MAX_ATTRIBUTES` positions, each between 1 and 255.
    #[must_use]
    pub fn new(positions: &[u16], is_unique: bool) -> Option<Self> {
        let is_valid = (1..=Self::MAX_ATTRIBUTES).contains(&positions.len())
            && positions.iter().all(|position| (1..=255).contains(position));
        let bytes = positions.iter().rev().fold(0, |bytes, position| bytes << 8 | u64::from(*position));
        is_valid.then_some(Self(if is_unique { bytes | UNIQUE } else { bytes }))
    }

    /// The position of the first attribute.
    #[must_use]
    pub fn first(self) -> u16 {
        self.0.to_le_bytes()[0].into()
    }

    /// The positions of the attributes, in the order by which entries are sorted.
    pub fn positions(self) -> impl Iterator<Item = u16> {
        let rest = self.0.to_le_bytes().into_iter().take(Self::MAX_ATTRIBUTES).skip(1);
        std::iter::once(self.first()).chain(rest.take_while(|position| *position > 0).map(u16::from))
    }

    /// Whether no two live rows may have the same values, unless one of the values is `nil`.
    #[must_use]
    pub fn is_unique(self) -> bool {
        self.0 & UNIQUE != 0
    }

    /// Whether the index has several attributes.
    #[must_use]
    pub fn is_composite(self) -> bool {
        self.positions().count() > 1
    }

    /// Appends the key encoding of a record's indexed values. Returns `None` if the record lacks an attribute.
    pub fn encode_values(self, record: RecordRef<'_>, out: &mut Vec<u8>) -> Option<()> {
        for position in self.positions() {
            key::encode(record.get(position.into())?, Keying::Numeric, out);
        }
        Some(())
    }
}

impl fmt::Display for IndexId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.first())?;
        self.positions().skip(1).try_for_each(|position| write!(f, "+{position}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_index_is_stored_as_its_position() {
        assert_eq!(postcard::to_stdvec(&IndexId::on(200)), postcard::to_stdvec(&200_u16));
    }

    #[test]
    fn an_id_keeps_the_order_of_its_attributes() {
        let id = IndexId::new(&[3, 254, 1, 9, 8, 7], true).unwrap();
        assert_eq!((id.to_string().as_str(), id.is_unique()), ("3+254+1+9+8+7", true));
        for refused in [&[][..], &[1, 0], &[256], &[1; 7]] {
            assert_eq!(IndexId::new(refused, false), None);
        }
    }
}
