//! Describes how a query would run.

use std::fmt;

use mnemon_store::Source;

use super::plan::{Planner, Route};
use super::{Query, SortedRoute};
use crate::error::TableError;
use crate::router::remote::Read;
use crate::schema::Schema;
use crate::table_version::TableVersion;

/// How a query finds its records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// It looks up its keys.
    Keys,
    /// It reads ranges of the keys of an `ordered_set`.
    KeyRange,
    /// It reads ranges of the named index.
    Index(String),
    /// It reads every record.
    Scan,
    /// It reads nothing, because no record can match.
    Nothing,
    /// It combines the records of several accesses, one for each condition of an `or`.
    Union(Vec<Self>),
    /// It reads only the number of rows, unless some can expire.
    Count,
}

impl Access {
    fn of(route: &Route, schema: &Schema) -> Self {
        match route {
            Route::Keys(keys) if keys.is_empty() => Self::Nothing,
            Route::Keys(_) => Self::Keys,
            Route::Spans(source, _) => Self::through(source, schema),
            Route::Scan => Self::Scan,
        }
    }

    fn through(source: &Source, schema: &Schema) -> Self {
        let Source::Index(chosen) = source else { return Self::KeyRange };
        let mut indexes = schema.index_ids().iter().zip(schema.index_specs());
        indexes.find(|(id, _)| *id == chosen).map_or(Self::Scan, |(_, index)| Self::Index(index.name))
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keys => f.write_str("key lookup"),
            Self::KeyRange => f.write_str("key range"),
            Self::Index(name) => write!(f, "index {name}"),
            Self::Scan => f.write_str("full scan"),
            Self::Nothing => f.write_str("nothing to read"),
            Self::Union(parts) => {
                f.write_str(&Vec::from_iter(parts.iter().map(Self::to_string)).join(" or "))
            }
            Self::Count => f.write_str("row count"),
        }
    }
}

/// The plan of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The access path in each partition.
    pub access: Access,
    /// The number of partitions that may contain matching records.
    pub partitions: usize,
}

impl Query {
    /// The spans that have the query's records in its order, and are as narrow as `route`.
    pub(crate) fn sorted_route(&self, planner: &Planner<'_>, route: &Route) -> Option<SortedRoute> {
        let sorted = planner.sorted_route(&self.condition, self.sort()?, route)?;
        (sorted.is_exact || self.limit.is_some()).then_some(sorted)
    }

    /// Whether the key or an index has the records in the order of the first sort key, so that a limit may end the read.
    pub(crate) fn can_stop_early(&self, schema: &Schema) -> bool {
        let (planner, route) = (self.planner(schema), self.route(schema));
        !matches!(route, Route::Keys(_))
            && [route, Route::Scan].iter().any(|route| self.sorted_route(&planner, route).is_some())
    }

    /// Whether the key or an index has the records in the query's sort order, so that a page reads only its own.
    #[doc(hidden)]
    #[must_use]
    pub fn is_presorted(&self, schema: &Schema) -> bool {
        self.bound_to(schema).is_ok_and(|bound| {
            bound
                .sorted_route(&bound.planner(schema), &bound.route(schema))
                .is_some_and(|sorted| sorted.is_exact)
        })
    }
}

impl TableVersion {
    /// Plans a query from the schema, so it needs no replica.
    ///
    /// # Errors
    /// If the query names an attribute that the table no longer has.
    pub fn explain_query(&self, query: &Query) -> Result<Explanation, TableError> {
        let schema = self.schema();
        let bound = query.adapted_to(&schema)?;
        let (planner, route) = (bound.planner(&schema), bound.route(&schema));
        let access = if let Some(branches) = planner.branches(&bound.condition, &route) {
            Access::Union(branches.iter().map(|branch| Access::of(branch, &schema)).collect())
        } else if let Some(sorted) = bound.sorted_route(&planner, &route) {
            Access::through(&sorted.source, &schema)
        } else {
            Access::of(&route, &schema)
        };
        let spread =
            self.partitions().filter(|of| self.partition_of_read(of, &Read::Select(query.clone())).is_err());
        Ok(Explanation { access, partitions: spread.map_or(1, |of| of.names().len()) })
    }
}
