//! The options with which a front end keeps the result of a query small.

use std::sync::Arc;

use mnemon_store::Kind;
use mnemon_term::RecordRef;

use super::Query;
use crate::schema::Schema;

/// A test that only this node can evaluate.
#[derive(Clone)]
pub(super) struct Refinement(Arc<dyn Fn(RecordRef<'_>) -> bool + Send + Sync>);

impl Refinement {
    pub(super) fn accepts(&self, record: RecordRef<'_>) -> bool {
        (self.0)(record)
    }
}

impl PartialEq for Refinement {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl std::fmt::Debug for Refinement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Refinement").finish_non_exhaustive()
    }
}

// A query is immutable, so a panic in its test cannot leave it in a broken state.
impl std::panic::UnwindSafe for Refinement {}
impl std::panic::RefUnwindSafe for Refinement {}

impl Query {
    /// Adds a test that records must pass. Other nodes send all records that satisfy the condition, without a limit.
    #[doc(hidden)]
    #[must_use]
    pub fn refined_by(self, accepts: impl Fn(RecordRef<'_>) -> bool + Send + Sync + 'static) -> Self {
        Self { refinement: Some(Refinement(Arc::new(accepts))), ..self }
    }

    /// Allows `nil` in place of all attributes except the key and those at these positions.
    #[doc(hidden)]
    #[must_use]
    pub fn needing(self, places: Option<Vec<u16>>) -> Self {
        Self { needed: places, ..self }
    }

    /// Ends the result of a sorted query with the record at which it reaches this many bytes.
    #[doc(hidden)]
    #[must_use]
    pub fn in_pages_of(self, bytes: usize) -> Self {
        Self { page_bytes: Some(bytes), ..self }
    }

    pub(crate) fn page_bytes(&self) -> usize {
        self.page_bytes.unwrap_or(usize::MAX)
    }

    /// The attributes that are needed neither by the caller nor to test and merge the records again.
    pub(crate) fn unused(&self, schema: &Schema) -> Vec<u16> {
        let Some(needed) = &self.needed else { return Vec::new() };
        // A sort tells the records of a key apart by all their attributes.
        if schema.kind() == Kind::Bag && self.sort.is_some() {
            return Vec::new();
        }
        let is_sorted = |place| self.sort.iter().flat_map(|sort| &sort.keys).any(|key| key.place == place);
        let is_used = |place| {
            needed.contains(&place)
                || self.condition.tests(place)
                || schema.is_sorted_by(place)
                || is_sorted(place)
        };
        (0..=u16::MAX).take(schema.arity()).skip(1).filter(|place| !is_used(*place)).collect()
    }
}
