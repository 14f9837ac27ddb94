//! Leaves the records that cannot be decoded out of a result, so that one of them does not hide the others.

use mnemon_table::{Object, TableError as Error};
use serde::de::DeserializeOwned;

use crate::Table;

/// Logs and counts the records that one read skips.
pub(crate) struct Skipping<'t, T> {
    table: &'t Table<T>,
    has_values: bool,
    first_error: Option<Error>,
}

impl<'t, T: DeserializeOwned> Skipping<'t, T> {
    pub(crate) fn new(table: &'t Table<T>) -> Self {
        Self { table, has_values: false, first_error: None }
    }

    #[inline]
    pub(crate) fn decode(&mut self, object: &Object) -> Option<T> {
        self.take(self.table.decode(object))
    }

    #[inline]
    fn take(&mut self, decoded: Result<T, Error>) -> Option<T> {
        self.has_values |= decoded.is_ok();
        let skip = |error| {
            self.table.untyped().warn_unreadable(&error);
            self.first_error.get_or_insert(error);
        };
        decoded.map_err(skip).ok()
    }

    /// Decodes up to `wanted` of the records that a search with `limit` has found. If skipping leaves too few, this raises
    /// the limit and returns `None`. The caller then repeats the search, so that the result is still that of one instant.
    pub(crate) fn fill<'o>(
        &mut self,
        found: &'o [Object],
        wanted: Option<usize>,
        limit: &mut Option<usize>,
    ) -> Option<Vec<(&'o Object, T)>> {
        let (mut values, mut errors) = (Vec::with_capacity(found.len()), Vec::new());
        for object in found {
            match self.table.decode(object) {
                _ if Some(values.len()) == wanted => break,
                Ok(value) => values.push((object, value)),
                Err(error) => errors.push(error),
            }
        }
        if Some(values.len()) < wanted && Some(found.len()) >= *limit {
            *limit = Some(2 * found.len());
            return None;
        }
        self.has_values |= !values.is_empty();
        errors.into_iter().for_each(|error| drop(self.take(Err(error))));
        Some(values)
    }

    /// # Errors
    /// The first record's error, if no record could be decoded.
    pub(crate) fn end(self) -> Result<(), Error> {
        self.first_error.filter(|_| !self.has_values).map_or(Ok(()), Err)?;
        self.table.check_migrations()
    }
}
