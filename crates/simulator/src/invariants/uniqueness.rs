//! No two rows have the same value in a unique index, even in different partitions.

use serde_json::Value;

use super::Invariant;
use crate::tables::Table;

/// Checks the records that one read of the index has found for one value.
pub(crate) fn check(table: &Table, holders: &[Value]) {
    if let [first, second, ..] = holders {
        Invariant::Uniqueness.violated(Some(table), format!("{first} and {second} have the same ticket"));
    }
}
