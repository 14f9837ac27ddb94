//! Rows with their before-images: point and page reads of the current state or of a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use mnemon_disc::DiscError;

use crate::disc_only::ReadAhead;
use crate::old_versions::OldVersions;
use crate::removals::Removals;
use crate::row::Row;
use crate::rows::{HashedKey, PAGE_ROWS, Position, Rows, Span};
use crate::snapshot::VersionRetention;

/// A row map whose earlier states remain readable to open snapshots.
pub(crate) struct Versioned {
    pub(crate) rows: Rows,
    pub(crate) old_versions: OldVersions,
    /// The clock of the last commit that deleted a row. A key that is absent now may have existed until then.
    pub(crate) last_removal: u64,
    /// The clock of the last commit that may have changed the set of keys, other than by deleting an expired row.
    pub(crate) last_key_change: u64,
    /// Recent deletions of hashed and disk-only rows.
    removals: Removals,
    /// In the index of a bag in memory, the rows to which the entries lead, by key.
    pub(crate) bags: Option<Box<Self>>,
}

/// One page of a scan, with its rows in scan order.
#[derive(Debug, Default)]
pub(crate) struct Page {
    pub(crate) rows: Vec<Row>,
    /// The last position that the page covers; `None` at the end of the span.
    pub(crate) stopped_at: Option<Position>,
    pub(crate) last_removal: u64,
}

impl Versioned {
    pub(crate) fn new(rows: Rows) -> Self {
        let (old_versions, removals) = Default::default();
        Self { rows, old_versions, last_removal: 0, last_key_change: 0, removals, bags: None }
    }

    pub(crate) fn bags_mut(&mut self) -> &mut Self {
        self.bags.get_or_insert_with(|| Box::new(Self::new(Rows::Ordered(BTreeSet::new()))))
    }

    /// Replaces the entries in a page of a bag's index with their rows as of `clock`.
    fn resolve(&self, mut page: Page, clock: u64) -> Result<Page, DiscError> {
        if let Some(bags) = &self.bags {
            let rows =
                page.rows.iter().map(|entry| bags.get_at(HashedKey { hash: 0, key: entry.key() }, clock));
            page.rows = rows.filter_map(Result::transpose).collect::<Result<_, _>>()?;
        }
        Ok(page)
    }

    /// Bytes of before-images, estimated.
    pub(crate) fn old_versions_bytes(&self) -> usize {
        self.old_versions.bytes() + self.bags.as_ref().map_or(0, |bags| bags.old_versions.bytes())
    }

    /// Inserts a row. The previous row is kept for open snapshots that may see it.
    pub(crate) fn insert(
        &mut self,
        at: HashedKey<'_>,
        row: Row,
        keeping: Option<VersionRetention>,
    ) -> Option<Row> {
        let old = self.rows.insert(at, row)?;
        self.keep_old_version(at, &old, keeping);
        Some(old)
    }

    /// Deletes a row, keeping it for open snapshots like `insert` does.
    pub(crate) fn remove(
        &mut self,
        at: HashedKey<'_>,
        keeping: Option<VersionRetention>,
        version: u64,
    ) -> Option<Row> {
        let old = self.rows.remove(at)?;
        self.last_removal = version;
        if matches!(self.rows, Rows::Hashed(_) | Rows::DiscOnly(_)) {
            self.removals.note(at.hash, version);
        }
        self.keep_old_version(at, &old, keeping);
        Some(old)
    }

    fn keep_old_version(&mut self, at: HashedKey<'_>, old: &Row, keeping: Option<VersionRetention>) {
        if let Some(keeping) = keeping
            && keeping.wants(old.version())
        {
            self.old_versions.keep(self.rows.position(at), old.clone(), keeping.until);
        }
    }

    /// Removes all rows in O(1). The caller frees them after releasing its lock.
    pub(crate) fn clear(
        &mut self,
        keeping: Option<VersionRetention>,
        version: u64,
        bytes: usize,
    ) -> Vec<Rows> {
        let mut cleared = self.bags.as_mut().map(|bags| bags.clear(keeping, version, 0)).unwrap_or_default();
        let empty = self.rows.emptied();
        let rows = std::mem::replace(&mut self.rows, empty);
        self.last_removal = version;
        self.last_key_change = version;
        self.removals.record_clear(version);
        match keeping {
            Some(keeping) => self.old_versions.keep_cleared(rows, keeping.until, bytes),
            None => cleared.push(rows),
        }
        cleared
    }

    /// Records that any row may have been deleted up to this clock.
    pub(crate) fn record_removals(&mut self, clock: u64) {
        self.last_removal = self.last_removal.max(clock);
        self.last_key_change = self.last_key_change.max(clock);
        self.removals.record_clear(clock);
    }

    /// Whether a commit after `clock` may have written or deleted the row. There are no false negatives.
    pub(crate) fn may_have_changed(&self, at: HashedKey<'_>, clock: u64) -> Result<bool, DiscError> {
        let removed = match self.rows {
            Rows::Hashed(_) | Rows::DiscOnly(_) => self.removals.any_since(at.hash, clock),
            Rows::Ordered(_) | Rows::Index(_) => self.last_removal > clock,
        };
        let is_newer = |row: &Row| row.version() > clock;
        Ok(removed
            || match &self.rows {
                Rows::DiscOnly(rows) => rows.find(at.key)?.as_ref().is_some_and(is_newer),
                rows => rows.get(at).is_some_and(is_newer),
            })
    }

    /// Whether the key has a live row now, or its row may have been deleted after `clock`.
    pub(crate) fn may_have_had_row(&self, at: HashedKey<'_>, clock: u64, now_ms: u64) -> bool {
        let is_there = self.rows.get(at).is_some_and(|row| !row.is_expired(now_ms));
        is_there || self.removals.any_since(at.hash, clock)
    }

    /// The row as it was at `clock`.
    pub(crate) fn get_at(&self, at: HashedKey<'_>, clock: u64) -> Result<Option<Row>, DiscError> {
        match self.rows.find(at)? {
            Some(row) if row.version() <= clock => Ok(Some(row)),
            _ if self.old_versions.is_empty() => Ok(None),
            _ => self.old_versions.at(&self.rows.position(at), clock),
        }
    }

    /// Returns the first page of current rows in the span. Rows in memory are limited to `most`.
    pub(crate) fn page(
        &self,
        span: Span<'_>,
        most: usize,
        ahead: Option<ReadAhead>,
    ) -> Result<Page, DiscError> {
        let (rows, stopped_at) = self.rows.first(span, most, ahead)?;
        self.resolve(Page { rows, stopped_at, last_removal: self.last_removal }, u64::MAX)
    }

    /// Returns the first page of `span` as it was at `clock`. It may have more than `most` rows.
    pub(crate) fn page_at(
        &self,
        span: Span<'_>,
        clock: u64,
        most: usize,
        ahead: Option<ReadAhead>,
    ) -> Result<Page, DiscError> {
        if self.old_versions.is_empty() {
            let (mut rows, stopped_at) = self.rows.first(span, most.min(PAGE_ROWS), ahead)?;
            rows.retain(|row| row.version() <= clock);
            return self.resolve(Page { rows, stopped_at, last_removal: self.last_removal }, clock);
        }
        let present = self.rows.walk(span, ahead)?;
        let mut walks = self.old_versions.walk(span)?;
        // Push the current rows last, so that they take precedence when they already existed at `clock`.
        walks.push(present);
        // End the page where the first incomplete source ends, so that no row is skipped.
        let stops = walks.iter().filter_map(|walk| walk.stopped_at.as_ref());
        let stopped_at = if span.reverse { stops.max() } else { stops.min() }.cloned();
        let covered = |position: &Position| match &stopped_at {
            None => true,
            Some(stop) if span.reverse => position >= stop,
            Some(stop) => position <= stop,
        };
        let present = walks.pop().map(|walk| walk.found).unwrap_or_default();
        let mut rows: BTreeMap<Position, Option<Row>> = BTreeMap::new();
        let old_versions = walks.into_iter().flat_map(|walk| walk.found).map(|(position, _)| position);
        rows.extend(old_versions.filter(covered).map(|position| (position, None)));
        for (position, row) in present.into_iter().filter(|(position, _)| covered(position)) {
            let is_old = row.version() <= clock;
            rows.insert(position, is_old.then_some(row));
        }
        for (position, row) in &mut rows {
            if row.is_none() {
                *row = self.old_versions.at(position, clock)?;
            }
        }
        let mut rows: Vec<Row> = rows.into_values().flatten().collect();
        if span.reverse {
            rows.reverse();
        }
        self.resolve(Page { rows, stopped_at, last_removal: self.last_removal }, clock)
    }
}
