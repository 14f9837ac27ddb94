//! Reads the rows that follow a key, in an order that is the same on every replica.

use std::collections::BTreeMap;
use std::ops::Bound;

use mnemon_store::{Kind, Row};
use mnemon_term::Term;

use crate::boxed::Boxed;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::view::{CurrentView, Span, View, Walk};
use crate::object::{Object, objects};
use crate::operations::unless_moved;
use crate::router::remote::Request;
use crate::table::Table;
use crate::table_version::TableVersion;

/// Up to `count` rows after `key`, or from the start of the table.
pub(crate) fn rows_after(
    view: &mut impl View,
    table: &LocalTable,
    key: Option<&Term>,
    reverse: bool,
    count: usize,
) -> Result<Vec<Row>, TableError> {
    let key = key.map(|key| table.key_bytes(key));
    if table.store().is_disc_only()
        && table.kind() != Kind::OrderedSet
        && !table.schema().placement().storages().is_empty()
    {
        return in_hash_order(view, table, key.as_deref(), count);
    }
    let start = key.map_or(Bound::Unbounded, |key| Bound::Excluded(table.copy().position(&key)));
    let span = if reverse {
        Span { reverse, to: start, ..Span::all() }
    } else {
        Span { from: start, ..Span::all() }
    };
    let mut found = Vec::new();
    view.walk(table, &span, &mut |row| {
        found.push(row.clone());
        if found.len() < count { Walk::On } else { Walk::Stop }
    })?;
    Ok(found)
}

/// The rows that follow `key` on an in-memory replica, where the traversal may continue. O(rows), because a disk-only
/// replica stores its rows in key order.
fn in_hash_order(
    view: &mut impl View,
    table: &LocalTable,
    key: Option<&[u8]>,
    count: usize,
) -> Result<Vec<Row>, TableError> {
    let (after, mut found) = (key.map(|key| table.copy().order_in_memory(key)), BTreeMap::new());
    view.walk(table, &Span::all(), &mut |row| {
        let (hash, key) = table.copy().order_in_memory(row.key());
        if Some((hash, key)) > after {
            found.insert((hash, key.to_vec()), row.clone());
            if found.len() > count {
                found.pop_last();
            }
        }
        Walk::On
    })?;
    Ok(found.into_values().collect())
}

impl LocalTable {
    pub(crate) fn records_after_here(
        &self,
        key: Option<&Term>,
        count: usize,
    ) -> Result<Vec<Object>, TableError> {
        let rows = rows_after(&mut CurrentView(self.store()), self, key, false, count)?;
        Ok(rows.iter().flat_map(objects).collect())
    }
}

impl Table {
    /// The records of up to `count` keys that follow `key` in a `set` or `bag`, in the order of `first` and `next`.
    /// The result is empty only at the end of the table.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`.
    pub fn records_after<'f>(&'f self, key: Option<&'f Term>, count: usize) -> Boxed<'f, Vec<Object>> {
        Box::pin(self.with_current_schema(move || async move {
            let (table, mut key): (&TableVersion, _) = (self, key);
            if let Some(rows) = table.settled_rows(None).await?
                && let Some(found) = unless_moved(
                    table,
                    rows.check_exists().and_then(|()| rows.records_after_here(key, count)),
                )
            {
                return found;
            }
            let first = table.partitions().zip(key).map_or(0, |(of, key)| of.of_key_bytes(&table.key(key)));
            for to in table.destinations().into_iter().skip(first) {
                let request = Request::RecordsAfter(key.take().cloned().into_iter().collect(), count);
                let records = table.ask_at(to, request).await?.objects()?;
                if !records.is_empty() {
                    return Ok(records);
                }
            }
            Ok(Vec::new())
        }))
    }
}
