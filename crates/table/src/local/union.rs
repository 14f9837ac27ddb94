//! Answers an `or` over several indexed attributes, by listing the keys that its branches find.

use mnemon_store::{Row, StoreError};

use super::LocalTable;
use super::reading::spans_in;
use super::view::{View, Walk};
use crate::error::TableError;
use crate::query::Route;

/// With more keys, the table is scanned instead, which needs no list.
const KEYS_MAX: usize = 1 << 17;

/// Returns the keys of the wanted rows in some routes. It may stop once `enough` of them are in one route.
pub(crate) fn resolve(
    view: &mut impl View,
    table: &LocalTable,
    branches: &[Route],
    enough: usize,
    is_wanted: impl Fn(&Row) -> bool,
) -> Result<Route, TableError> {
    let mut keys = Vec::new();
    for branch in branches {
        let spans = match branch {
            Route::Spans(source, spans) => spans_in(source, spans.clone(), false),
            Route::Keys(listed) => {
                keys.extend_from_slice(listed);
                continue;
            }
            Route::Scan => return Ok(Route::Scan),
        };
        let end = keys.len().saturating_add(enough).min(KEYS_MAX);
        for span in &spans {
            if keys.len() >= end {
                break;
            }
            let walked = view.walk(table, span, &mut |row| {
                keys.extend(is_wanted(row).then(|| row.key().to_vec()));
                if keys.len() < end { Walk::On } else { Walk::Stop }
            });
            // The index was dropped or is newer than the snapshot.
            if matches!(walked, Err(TableError::Store(StoreError::NoIndex { .. }))) {
                return Ok(Route::Scan);
            }
            walked?;
        }
        if keys.len() >= KEYS_MAX {
            return Ok(Route::Scan);
        }
    }
    keys.sort_unstable();
    keys.dedup();
    Ok(Route::Keys(keys))
}
