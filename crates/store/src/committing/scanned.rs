//! Repeats a commit's scans under its locks to validate them.

use std::ops::Bound;

use mnemon_disc::DiscError;

use super::LockSet;
use crate::commit::Seen;
use crate::copy::borrowed;
use crate::error::StoreError;
use crate::index_id::IndexId;
use crate::row::Row;
use crate::rows::{Position, Rows, Span};
use crate::versioned::Versioned;

impl LockSet<'_, '_> {
    pub(super) fn row_scan(
        &self,
        place: usize,
        from: &Bound<Box<[u8]>>,
        to: &Bound<Box<[u8]>>,
        now_ms: u64,
        expected: usize,
    ) -> Result<Vec<Seen>, StoreError> {
        let mut seen = Vec::with_capacity(expected);
        for shard in 0..self.copies[place].shard_count() {
            if let Some(shard) = self.shards.get(place, shard) {
                walk(&shard.rows, from, to, |row| {
                    if !row.is_expired(now_ms) {
                        seen.push((row.key().into(), row.version()));
                    }
                    seen.len() <= expected
                })
                .map_err(|cause| self.copies[place].read_failed(&cause))?;
            }
        }
        Ok(seen)
    }

    pub(super) fn index_scan(
        &self,
        place: usize,
        id: &IndexId,
        from: &Bound<Box<[u8]>>,
        to: &Bound<Box<[u8]>>,
        now_ms: u64,
    ) -> Result<Vec<Seen>, StoreError> {
        let table = self.copies[place].id();
        let (_, entries) = self
            .indexes
            .get(place)
            .and_then(|indexes| indexes.iter().find(|(index, _)| index.id == *id))
            .ok_or_else(|| StoreError::NoIndex { table, index: id.clone() })?;
        let mut seen = Vec::new();
        walk(entries, from, to, |row| {
            if !row.is_expired(now_ms) {
                seen.push((row.key().into(), row.version()));
            }
            true
        })
        .map_err(|cause| self.copies[place].read_failed(&cause))?;
        Ok(seen)
    }
}

/// Visits the current rows in a span until `visit` returns `false`.
pub(super) fn walk(
    rows: &Versioned,
    from: &Bound<Box<[u8]>>,
    to: &Bound<Box<[u8]>>,
    mut visit: impl FnMut(&Row) -> bool,
) -> Result<(), DiscError> {
    // The bounds are keys. A `set` is not ordered by key, so its scan check covers all rows.
    let hashed = match &rows.rows {
        Rows::Hashed(_) => true,
        Rows::DiscOnly(rows) => !rows.is_ordered,
        Rows::Ordered(_) | Rows::Index(_) => false,
    };
    let to = if hashed { Bound::Unbounded } else { borrowed(to) };
    let mut position: Option<Position> = None;
    loop {
        let from = match &position {
            Some(position) => Bound::Excluded(&**position),
            None if hashed => Bound::Unbounded,
            None => borrowed(from),
        };
        let page = rows.page(Span { from, to, reverse: false }, usize::MAX, None)?;
        if !page.rows.iter().all(&mut visit) {
            return Ok(());
        }
        match page.stopped_at {
            Some(stopped_at) => position = Some(stopped_at),
            None => return Ok(()),
        }
    }
}

/// Whether two scans returned the same keys and versions, in any order.
pub(super) fn same(mut now: Vec<Seen>, seen: &[Seen]) -> bool {
    if now.len() != seen.len() {
        return false;
    }
    let mut seen: Vec<&Seen> = seen.iter().collect();
    now.sort_unstable();
    seen.sort_unstable();
    now.iter().eq(seen)
}
