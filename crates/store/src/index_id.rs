//! The identity of an index within its table.

use std::fmt;
use std::sync::Arc;

use mnemon_term::{Collation, RecordRef};
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const UNIQUE: u64 = 1 << (8 * IndexId::MAX_ATTRIBUTES);
/// Set in a stored ID that is followed by collations.
const COLLATED: u64 = UNIQUE << 1;

/// The attributes of an index, their collations, and whether it is unique.
///
/// It is stored as an integer with one attribute position per byte, starting with the lowest. The ID of a plain
/// index on one attribute therefore equals the position. An ID with collations is a pair of that integer and their list.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct IndexId {
    bits: u64,
    /// One for each attribute, unless all are plain.
    collations: Option<Arc<Vec<Collation>>>,
}

impl IndexId {
    /// The maximum number of attributes in one index.
    pub const MAX_ATTRIBUTES: usize = 6;

    /// A plain index on one attribute.
    #[must_use]
    pub fn on(position: u16) -> Self {
        Self { bits: position.into(), collations: None }
    }

    /// Returns `None` unless there are 1 to `MAX_ATTRIBUTES` positions, each between 1 and 255.
    #[must_use]
    pub fn new(positions: &[u16], is_unique: bool) -> Option<Self> {
        let is_valid = (1..=Self::MAX_ATTRIBUTES).contains(&positions.len())
            && positions.iter().all(|position| (1..=255).contains(position));
        let bytes = positions.iter().rev().fold(0, |bytes, position| bytes << 8 | u64::from(*position));
        is_valid.then_some(Self { bits: if is_unique { bytes | UNIQUE } else { bytes }, collations: None })
    }

    /// Returns this index with the collation that `of` gives for the position of each attribute.
    #[must_use]
    pub fn collated(&self, of: impl Fn(u16) -> Collation) -> Self {
        let collations = Vec::from_iter(self.positions().map(of));
        let is_plain = collations.iter().all(Collation::is_plain);
        Self { bits: self.bits, collations: (!is_plain).then(|| Arc::new(collations)) }
    }

    /// Whether any attribute has a collation.
    #[must_use]
    pub fn is_collated(&self) -> bool {
        self.collations.is_some()
    }

    /// The position and the collation of each attribute.
    pub fn attributes(&self) -> impl Iterator<Item = (u16, &Collation)> {
        let collation = |at: usize| self.collations.as_ref().and_then(|all| all.get(at));
        self.positions()
            .enumerate()
            .map(move |(at, position)| (position, collation(at).unwrap_or(&Collation::Plain)))
    }

    /// The position of the first attribute.
    #[must_use]
    pub fn first(&self) -> u16 {
        self.bits.to_le_bytes()[0].into()
    }

    /// The positions of the attributes, in the order by which entries are sorted.
    pub fn positions(&self) -> impl Iterator<Item = u16> + use<> {
        let rest = self.bits.to_le_bytes().into_iter().take(Self::MAX_ATTRIBUTES).skip(1);
        std::iter::once(self.first()).chain(rest.take_while(|position| *position > 0).map(u16::from))
    }

    /// Whether no two live rows may have the same values, unless one of the values is `nil`.
    #[must_use]
    pub fn is_unique(&self) -> bool {
        self.bits & UNIQUE != 0
    }

    /// Whether the index has several attributes.
    #[must_use]
    pub fn is_composite(&self) -> bool {
        self.positions().count() > 1
    }

    /// Appends the sort bytes of a record's indexed values. Returns `None` if the record lacks an attribute.
    pub fn encode_values(&self, record: RecordRef<'_>, out: &mut Vec<u8>) -> Option<()> {
        for (position, collation) in self.attributes() {
            collation.encode(record.get(position.into())?, out);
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

impl Serialize for IndexId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.collations.as_deref() {
            None => self.bits.serialize(serializer),
            Some(collations) => (self.bits | COLLATED, collations).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for IndexId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(IdVisitor)
        } else {
            // Postcard does not delimit a pair, so its second element can be left out.
            deserializer.deserialize_tuple_struct("IndexId", 2, IdVisitor)
        }
    }
}

struct IdVisitor;

impl<'de> Visitor<'de> for IdVisitor {
    type Value = IndexId;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an index ID")
    }

    fn visit_u64<E: Error>(self, bits: u64) -> Result<IndexId, E> {
        Ok(IndexId { bits, collations: None })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut pair: A) -> Result<IndexId, A::Error> {
        let bits: u64 = pair.next_element()?.ok_or_else(|| Error::invalid_length(0, &self))?;
        if bits & COLLATED == 0 {
            return self.visit_u64(bits);
        }
        let collations = pair.next_element()?.ok_or_else(|| Error::invalid_length(1, &self))?;
        Ok(IndexId { bits: bits & !COLLATED, collations: Some(Arc::new(collations)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_index_is_stored_as_its_position() {
        assert_eq!(postcard::to_vec(&IndexId::on(200)), postcard::to_vec(&200_u16));
    }

    #[test]
    fn collations_are_stored_after_the_positions() {
        let ids = [IndexId::on(1).collated(|_| Collation::Decimal), IndexId::on(2)];
        let bytes = postcard::to_vec(&ids).unwrap();
        assert_eq!(bytes, [0x81, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01, 1, 4, 2]);
        assert_eq!(postcard::from_bytes(&bytes), Ok(ids));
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
