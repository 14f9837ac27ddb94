//! Describes how a query would run.

use mnemon_store::Source;

use super::Query;
use super::plan::Route;
use crate::error::TableError;
use crate::router::remote::Read;
use crate::schema::Schema;
use crate::table_version::TableVersion;

/// How a query finds its records.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    fn sorted_route(&self, schema: &Schema) -> Option<Route> {
        let (source, spans) =
            self.planner(schema).sorted_route(&self.condition, self.sort()?, &self.route(schema))?;
        Some(Route::Spans(source, spans))
    }

    /// Whether the key or an index has the records in the query's sort order, so that a page reads only its own.
    #[doc(hidden)]
    #[must_use]
    pub fn is_presorted(&self, schema: &Schema) -> bool {
        self.bound_to(schema).is_ok_and(|bound| bound.sorted_route(schema).is_some())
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
        let access = match bound.sorted_route(&schema).unwrap_or_else(|| bound.route(&schema)) {
            Route::Keys(keys) if keys.is_empty() => Access::Nothing,
            Route::Keys(_) => Access::Keys,
            Route::Spans(Source::Rows, _) => Access::KeyRange,
            Route::Spans(Source::Index(chosen), _) => {
                let mut indexes = schema.index_ids().iter().zip(schema.index_specs());
                indexes
                    .find(|(id, _)| **id == chosen)
                    .map_or(Access::Scan, |(_, index)| Access::Index(index.name))
            }
            Route::Scan => Access::Scan,
        };
        let spread =
            self.partitions().filter(|of| self.partition_of_read(of, &Read::Select(query.clone())).is_err());
        Ok(Explanation { access, partitions: spread.map_or(1, |of| of.names().len()) })
    }
}
