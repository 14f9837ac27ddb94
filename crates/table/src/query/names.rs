//! The attribute names of a query, which keep it valid when a transformation moves its attributes.

use std::collections::BTreeMap;

use mnemon_term::Term;
use serde::{Deserialize, Serialize};

use super::{Condition, Test};
use crate::error::TableError;
use crate::schema::Schema;

/// A reserved attribute position, used to embed an attribute's name in a condition. No record has an
/// attribute at this position, so a negated test of it is always true and does not affect the result.
const LABEL: u16 = u16::MAX;

/// The attribute name for each position that a condition tests. A position without a name is never remapped.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Names(Vec<(u16, String)>);

impl Condition {
    /// A test that carries its attribute's name to [`Query::new`](super::Query::new).
    ///
    /// `Condition` is a public, exhaustive enum and cannot gain a variant. The name therefore travels in a
    /// second condition that is always true.
    #[doc(hidden)]
    #[must_use]
    pub fn named(place: u16, test: Test, name: &str) -> Self {
        let label = Self::Not(Box::new(Self::On(LABEL, Test::Eq(Term::from(name)))));
        Self::And(vec![Self::On(place, test), label])
    }

    /// The position and name of a condition from [`named`](Self::named).
    fn label(&self) -> Option<(u16, &str)> {
        let Self::And(parts) = self else { return None };
        let [Self::On(place, _), Self::Not(label)] = parts.as_slice() else { return None };
        let Self::On(LABEL, Test::Eq(name)) = &**label else { return None };
        Some((*place, name.as_str()?))
    }

    /// Visits the condition and its parts, outermost first. Uses no recursion, because the depth may not have
    /// been checked yet.
    pub(super) fn visit(&mut self, mut visit: impl FnMut(&mut Self)) {
        let mut pending = vec![self];
        while let Some(condition) = pending.pop() {
            visit(condition);
            match condition {
                Self::On(..) => {}
                Self::And(parts) | Self::Or(parts) => pending.extend(parts),
                Self::Not(part) => pending.push(part),
            }
        }
    }
}

impl Names {
    /// The names that `schema` gives to the positions of a condition.
    pub(super) fn from_schema(condition: &mut Condition, schema: &Schema) -> Self {
        let mut names = BTreeMap::new();
        condition.visit(|part| {
            if let Condition::On(place, _) = part
                && let Some(attribute) = schema.attributes().get(usize::from(*place))
            {
                names.entry(*place).or_insert_with(|| attribute.name().to_owned());
            }
        });
        Self(names.into_iter().collect())
    }

    /// Removes the names that [`Condition::named`] has put into a condition.
    ///
    /// # Errors
    /// `BadQuery` if one position has two names.
    pub(super) fn take_from(condition: &mut Condition) -> Result<Self, TableError> {
        let mut names = Vec::new();
        condition.visit(|part| {
            let Some((place, name)) = part.label() else { return };
            names.push((place, name.to_owned()));
            if let Condition::And(parts) = part {
                *part = parts.swap_remove(0);
            }
        });
        names.sort_unstable();
        names.dedup();
        match names.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            Some([(_, one), (_, other)]) => Err(TableError::BadQuery(format!(
                "the conditions on {one:?} and {other:?} were built for different schemas; build both from the same table"
            ))),
            _ => Ok(Self(names)),
        }
    }

    /// Adds the name that `schema` gives to a position.
    pub(super) fn add(&mut self, place: u16, schema: &Schema) {
        if self.0.iter().all(|(known, _)| *known != place) {
            self.0
                .extend(schema.attributes().get(usize::from(place)).map(|of| (place, of.name().to_owned())));
        }
    }

    /// Whether `schema` has every name at the same position.
    pub(super) fn fit(&self, schema: &Schema) -> bool {
        let attributes = schema.attributes();
        self.0
            .iter()
            .all(|(place, name)| attributes.get(usize::from(*place)).is_some_and(|at| at.name() == name))
    }

    /// Moves the names to their positions in `schema`. Returns a function that moves any position.
    ///
    /// # Errors
    /// `BadQuery` if the schema lacks one of the names.
    pub(super) fn rebind(&mut self, schema: &Schema) -> Result<impl Fn(&mut u16) + use<>, TableError> {
        let mut moved = BTreeMap::new();
        for (place, name) in &mut self.0 {
            let new = schema.place_of(name).ok_or_else(|| {
                let (table, known) = (schema.name(), schema.attribute_names().join(", "));
                TableError::BadQuery(format!(
                    "unknown attribute {name:?} of table {table:?}; the attributes are {known}"
                ))
            })?;
            moved.insert(std::mem::replace(place, new), new);
        }
        Ok(move |place: &mut u16| *place = moved.get(place).copied().unwrap_or(*place))
    }
}
