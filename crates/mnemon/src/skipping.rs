//! Decodes the results of searches. A record that cannot be decoded fails the search, unless the handle skips such records.

use mnemon_table::{Object, TableError as Error};
use serde::de::DeserializeOwned;

use crate::search::Search;
use crate::{Table, Transaction};

/// Returns `None` for a skipped record, which is logged and counted.
#[inline]
pub(crate) fn decode<T: DeserializeOwned>(table: &Table<T>, object: &Object) -> Result<Option<T>, Error> {
    match table.decode(object) {
        Err(error) if table.skips_unreadable => {
            table.untyped().warn_unreadable(&error);
            Ok(None)
        }
        decoded => decoded.map(Some),
    }
}

/// Runs a search in a transaction, or else on a snapshot. `keep` makes the result for each record.
pub(crate) async fn search<T: DeserializeOwned, R>(
    table: &Table<T>,
    mut search: Search<'_>,
    within: Option<&Transaction>,
    keep: impl Fn(&Object, T) -> R,
) -> Result<Vec<R>, Error> {
    let wanted = search.limit();
    loop {
        let found = search.run(table.untyped(), within).await?;
        match fill(table, &found, (wanted, search.limit()), &keep)? {
            Some(results) => return Ok(results),
            None => search = search.with_limit(Some(2 * found.len())),
        }
    }
}

/// Like [`search`], without a snapshot.
pub(crate) fn dirty_search<T: DeserializeOwned>(
    table: &Table<T>,
    mut search: Search<'_>,
) -> Result<Vec<T>, Error> {
    let wanted = search.limit();
    loop {
        let found = search.run_dirty(table.untyped())?;
        match fill(table, &found, (wanted, search.limit()), |_, value| value)? {
            Some(results) => return Ok(results),
            None => search = search.with_limit(Some(2 * found.len())),
        }
    }
}

/// Decodes up to `wanted` of the records that a search with `limit` has found. Returns `None` if skipping leaves too few.
/// The caller then repeats the search with a higher limit, so that the result is still that of one instant.
fn fill<T: DeserializeOwned, R>(
    table: &Table<T>,
    found: &[Object],
    (wanted, limit): (Option<usize>, Option<usize>),
    keep: impl Fn(&Object, T) -> R,
) -> Result<Option<Vec<R>>, Error> {
    table.check_migrations()?;
    let (mut results, mut errors) = (Vec::with_capacity(found.len()), Vec::new());
    for object in found {
        if Some(results.len()) == wanted {
            break;
        }
        match table.decode(object) {
            Ok(value) => results.push(keep(object, value)),
            Err(error) if table.skips_unreadable => errors.push(error),
            Err(error) => return Err(error),
        }
    }
    if Some(results.len()) < wanted && Some(found.len()) >= limit {
        return Ok(None);
    }
    errors.iter().for_each(|error| table.untyped().warn_unreadable(error));
    Ok(Some(results))
}
