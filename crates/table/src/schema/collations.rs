//! The collations of a schema's attributes, by which its key and its indexes are sorted.
//!
//! Invariant: the collation of the key determines the bytes under which rows are stored, and their partitions. It changes
//! only when the rows are copied with a [`Rekeying`](crate::Rekeying).

use mnemon_store::IndexId;
use mnemon_term::Collation;

use super::Schema;
use super::definition::Definition;

impl Schema {
    /// The collation of the attribute at this position.
    #[doc(hidden)]
    #[inline]
    pub fn collation(&self, place: u16) -> &Collation {
        self.0.collations.get(usize::from(place)).unwrap_or(&Collation::Plain)
    }

    /// Whether any attribute has a collation.
    #[doc(hidden)]
    pub fn is_collated(&self) -> bool {
        !self.0.collations.is_empty()
    }

    /// Whether the attribute at this position is the key or part of an index.
    #[doc(hidden)]
    pub fn is_sorted_by(&self, place: u16) -> bool {
        place == 0 || self.index_ids().iter().any(|index| index.positions().any(|of| of == place))
    }

    /// Returns this schema with the collation that `of` gives for each position. The version stays the same.
    #[doc(hidden)]
    #[must_use]
    pub fn with_collations(&self, of: impl FnMut(u16) -> Collation) -> Self {
        let collations = (0..=u16::MAX).take(self.arity()).map(of).collect();
        let mut definition = Definition { collations, ..self.0.clone() };
        normalise(&mut definition);
        Self(definition)
    }

    /// Returns this schema with the key collation of `source`, whose rows it is going to describe.
    pub(crate) fn with_keys_of(&self, source: &Self) -> Self {
        self.with_collations(|place| if place == 0 { source } else { self }.collation(place).clone())
    }
}

/// Removes trailing plain collations, and gives each index those of its attributes.
pub(super) fn normalise(Definition { attributes, collations, indexes, .. }: &mut Definition) {
    collations.truncate(attributes.len());
    while collations.pop_if(|last| last.is_plain()).is_some() {}
    indexes.retain(|index| index.first() != 0 || !index.is_collated());
    for index in indexes {
        *index = index.collated(|place| collations.get(usize::from(place)).cloned().unwrap_or_default());
    }
}

impl From<Schema> for Definition {
    /// The stored form. It lists a collated key among the indexes, so that a version without collations refuses the
    /// table. That version would otherwise miss its rows, and write them a second time.
    fn from(schema: Schema) -> Self {
        let key = IndexId::on(0).collated(|place| schema.collation(place).clone());
        let mut definition = schema.0;
        definition.indexes.extend(Some(key).filter(IndexId::is_collated));
        definition
    }
}
