//! The indexes of a schema: their names and their validation.
//!
//! An index is named by its attributes, joined with `+`. Attribute names cannot contain that character.

use mnemon_store::{IndexId, Kind};

use super::definition::{Definition, bad};
use super::{Attribute, Consistency, Schema};
use crate::TableError;
use crate::directory::table_of_partition;

const SEPARATOR: &str = "+";

/// An index, as a [`Schema`] lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IndexSpec {
    /// The attributes, joined with `+`.
    pub name: String,
    /// Whether the index refuses two records with the same values.
    pub is_unique: bool,
}

impl IndexSpec {
    /// Describes the index on an attribute, or on several that are joined with `+`.
    pub fn new(name: impl Into<String>, is_unique: bool) -> Self {
        Self { name: name.into(), is_unique }
    }

    /// The names of the attributes, in the order by which the index is sorted.
    pub fn attributes(&self) -> impl Iterator<Item = &str> {
        self.name.split(SEPARATOR)
    }

    pub(super) fn of(definition: &Definition, id: &IndexId) -> Self {
        let name = |position| definition.attributes.get(usize::from(position)).map_or("?", Attribute::name);
        Self::new(Vec::from_iter(id.positions().map(name)).join(SEPARATOR), id.is_unique())
    }

    pub(super) fn resolve(&self, definition: &Definition) -> Result<IndexId, TableError> {
        let known = Vec::from_iter(definition.attributes.iter().map(Attribute::name));
        let mut positions = Vec::new();
        for name in self.attributes() {
            let cause = match (0..=u16::MAX).zip(&known).find(|(_, known)| **known == name) {
                None => {
                    let known = known.join(", ");
                    format!("cannot index {name:?}, which is not an attribute; the attributes are {known}")
                }
                Some((0, _)) => format!("{name:?} is the key and needs no index; remove it from the indexes"),
                Some((position, _)) if positions.contains(&position) => {
                    format!("the index {:?} has {name:?} twice; give it once", self.name)
                }
                Some((position, _)) => {
                    positions.push(position);
                    continue;
                }
            };
            return Err(bad(definition, cause));
        }
        IndexId::new(&positions, self.is_unique).ok_or_else(|| {
            bad(definition, format!("an index can have at most {} attributes", IndexId::MAX_ATTRIBUTES))
        })
    }
}

/// Validates and sorts the indexes.
pub(super) fn normalise(definition: &mut Definition) -> Result<(), TableError> {
    definition.indexes.sort_unstable();
    let specs = Vec::from_iter(definition.indexes.iter().map(|id| IndexSpec::of(definition, id)));
    for (at, spec) in specs.iter().enumerate() {
        spec.resolve(definition)?;
        if specs[..at].iter().any(|earlier| earlier.name == spec.name) {
            return Err(bad(definition, format!("two indexes are defined on {:?}; remove one", spec.name)));
        }
        if let Some(cause) = obstacle_to_uniqueness(definition).filter(|_| spec.is_unique) {
            return Err(bad(definition, format!("the index on {:?} cannot be unique: {cause}", spec.name)));
        }
    }
    let single = definition.indexes.iter().filter(|id| !id.is_composite());
    definition.indexed_positions = single.map(|id| id.first()).collect();
    definition.indexed_positions.sort_unstable();
    Ok(())
}

fn obstacle_to_uniqueness(definition: &Definition) -> Option<&'static str> {
    if definition.consistency == Consistency::Eventual {
        Some("each replica of an eventual table accepts writes on its own; use consistency strong")
    } else {
        (definition.kind == Kind::Bag)
            .then_some("a bag has several records per key; use a set or an ordered_set")
    }
}

impl Schema {
    /// The positions of the attributes that have an index of their own: sorted, distinct and never 0.
    pub fn indexes(&self) -> &[u16] {
        &self.0.indexed_positions
    }

    /// All indexes, including composite ones. Allocates.
    pub fn index_specs(&self) -> Vec<IndexSpec> {
        self.0.indexes.iter().map(|id| IndexSpec::of(&self.0, id)).collect()
    }

    /// Whether the table has this index, or a unique one on the same attributes.
    pub fn has_index(&self, spec: &IndexSpec) -> bool {
        self.index_named(&spec.name).is_some_and(|id| id.is_unique() || !spec.is_unique)
    }

    /// The store's IDs of all indexes, sorted.
    pub(crate) fn index_ids(&self) -> &[IndexId] {
        &self.0.indexes
    }

    #[doc(hidden)]
    pub fn unique_indexes(&self) -> impl Iterator<Item = &IndexId> {
        self.0.indexes.iter().filter(|index| index.is_unique())
    }

    pub(crate) fn has_unique_index(&self) -> bool {
        self.unique_indexes().next().is_some()
    }

    pub(crate) fn index_named(&self, name: &str) -> Option<&IndexId> {
        let positions = || name.split(SEPARATOR).map(|attribute| self.place_of(attribute));
        self.0.indexes.iter().find(|id| id.positions().map(Some).eq(positions()))
    }

    /// Whether an index of the store would enforce a constraint that this schema lacks. A crash while adding or
    /// dropping an index of a local table can leave one.
    pub(crate) fn is_stray_constraint(&self, id: &IndexId) -> bool {
        id.is_unique() && !self.0.indexes.contains(id)
    }

    #[doc(hidden)]
    #[must_use]
    pub fn duplicate_error(&self, id: &IndexId) -> TableError {
        let table = table_of_partition(self.name()).unwrap_or(self.name()).to_owned();
        TableError::Duplicate { table, index: IndexSpec::of(&self.0, id).name }
    }
}
