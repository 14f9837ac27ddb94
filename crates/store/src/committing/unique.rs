//! Enforces unique indexes.
//!
//! Invariant: a commit that would leave two live rows with the same values is refused before it is logged. Only
//! its final state counts, so one commit can exchange the values of two rows.

use std::collections::HashSet;
use std::ops::Bound;

use mnemon_term::{Collation, RecordRef, key};

use super::scanned::walk;
use super::{LockSet, RowLocation};
use crate::commit::{Check, Commit};
use crate::copy::{TableReplica, borrowed};
use crate::error::StoreError;
use crate::index_id::IndexId;
use crate::op::Op;
use crate::overlay::Overlay;
use crate::row::Row;
use crate::row_guard::LockedIndex;
use crate::rows::Span;

#[inline]
pub(super) fn has_unique(indexes: &[LockedIndex<'_>]) -> bool {
    indexes.iter().any(|(index, _)| index.id.is_unique())
}

impl IndexId {
    /// The encoded values that a row occupies in a unique index. As in SQL, a row with a `nil` among them occupies none.
    #[must_use]
    pub fn occupied_values(&self, row: &Row) -> Option<Vec<u8>> {
        let (record, mut values) = (RecordRef::trusted(row.as_bytes()?), Vec::new());
        let is_nil = |(position, collation): (u16, &Collation)| {
            record.get(position.into()).is_some_and(|value| collation.resolve(value).is_nil())
        };
        if self.attributes().any(is_nil) {
            return None;
        }
        self.encode_values(record, &mut values).map(|()| values)
    }
}

/// Checks a commit's operations on one table. Each comes with the live row that its key had before the commit.
pub(super) fn check_writes<'w>(
    copy: &TableReplica,
    indexes: &[LockedIndex<'_>],
    writes: impl Iterator<Item = (&'w Op<'w>, Option<&'w Row>)>,
    checks: &[Check<'_>],
    now_ms: u64,
) -> Result<(), StoreError> {
    let (table, mut after) = (copy.id(), Overlay::default());
    for (op, stored) in writes {
        if let Some(key) = op.key() {
            if after.row(table, key).is_none() {
                after.load(table, key, stored.cloned());
            }
            // The commit reports an operation's own error.
            drop(after.apply(table, copy.spec().kind, op, now_ms));
        } else if matches!(op, Op::Clear) {
            after.clear(table);
        }
    }
    for (index, entries) in indexes.iter().filter(|(index, _)| index.id.is_unique()) {
        let mut written = HashSet::new();
        if !after
            .written_rows(table)
            .filter_map(|row| index.id.occupied_values(row))
            .all(|values| written.insert(values))
        {
            return Err(StoreError::Duplicate { table, index: index.id.clone() });
        }
        let claimed = checks.iter().flat_map(|check| match check {
            Check::Unused { table: of, index: id, values } if (*of, id) == (table, &index.id) => {
                values.as_slice()
            }
            _ => &[],
        });
        for values in written.iter().chain(claimed) {
            let to =
                key::successor_of_prefix(values).map_or(Bound::Unbounded, |to| Bound::Excluded(to.into()));
            let mut is_free = true;
            walk(entries, &Bound::Included(values.as_slice().into()), &to, |other| {
                is_free = other.is_expired(now_ms) || after.row(table, other.key()).is_some();
                is_free
            })
            .map_err(|cause| copy.read_failed(&cause))?;
            if !is_free {
                return Err(StoreError::Duplicate { table, index: index.id.clone() });
            }
        }
    }
    Ok(())
}

impl LockSet<'_, '_> {
    pub(super) fn check_unique(
        &self,
        commit: &Commit<'_>,
        locations: &[RowLocation],
    ) -> Result<(), StoreError> {
        for (place, indexes) in self.indexes.iter().enumerate().filter(|(_, indexes)| has_unique(indexes)) {
            let ops = commit.ops.iter().map(|op| &op.op).zip(locations);
            let writes = ops.filter(|(op, location)| location.copy == place && !op.is_read());
            let writes =
                writes.map(|(op, at)| (op, op.key().and_then(|key| self.live(*at, key, commit.time_ms))));
            check_writes(self.copies[place], indexes, writes, &commit.checks, commit.time_ms)?;
        }
        Ok(())
    }
}

impl TableReplica {
    /// Whether any complete index is unique.
    #[must_use]
    pub fn has_unique_index(&self) -> bool {
        self.has_indexes() && self.indexed().iter().any(|index| index.is_unique())
    }

    /// Checks the rows that existed before a unique index was built. Takes one lock per page.
    pub(crate) fn check_existing_rows(&self, id: &IndexId, now_ms: u64) -> Result<(), StoreError> {
        let Some(index) = self.index(id).filter(|_| id.is_unique()) else { return Ok(()) };
        let (mut from, mut last) = (Bound::Unbounded, None::<(Vec<u8>, Row)>);
        loop {
            let span = Span { from: borrowed(&from), to: Bound::Unbounded, reverse: false };
            let page = index.entries.read().page(span, usize::MAX, None);
            let page = page.map_err(|cause| self.read_failed(&cause))?;
            for row in page.rows.into_iter().filter(|row| !row.is_expired(now_ms)) {
                let Some(values) = id.occupied_values(&row) else { continue };
                // The previous row may have given up its values between two pages.
                if let Some((_, previous)) = last.filter(|(last, _)| *last == values)
                    && self.get(previous.key())?.0.is_some_and(|now| now.version() == previous.version())
                {
                    return Err(StoreError::Duplicate { table: self.id(), index: id.clone() });
                }
                last = Some((values, row));
            }
            let Some(position) = page.stopped_at else { return Ok(()) };
            from = Bound::Excluded(position);
        }
    }
}
