//! The reads of a closure on this node's replica, which are always consistent (opacity), by timestamp extension.
//!
//! Each attempt has a clock, initially from shortly before its start. A read that finds nothing newer is
//! valid at that clock and at every clock since. If a read finds a newer row, or an absent key where
//! something was removed later, the whole read set is revalidated. If it is unchanged, the attempt's clock
//! advances to the present; otherwise the attempt conflicts. A closure therefore never sees a partial commit,
//! even in an attempt that is later rejected.
//!
//! A row that a prepared transaction writes counts as changed. That is checked before the row is read. The rows
//! of a restored table can be older than the attempt's clock, so the schema epoch is checked next.

use std::ops::Bound;

use mnemon_store::{Kind, Row, Scan, Seen, Source, Store, StoreError};

use super::attempt::Attempt;
use super::replica_reads::{ReadSchema, ScanRange, ScanRead};
use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::view::{Span, View, Walk};
use crate::search::positioned;

/// Maximum number of rows that a transaction may read in scans. All are revalidated under locks at commit.
pub(crate) const SCANNED_MAX: usize = 250_000;
/// Maximum number of retries of one read on a table that changes faster than it can be read.
const MAX_READ_RETRIES: usize = 32;

/// An attempt and the store that it reads from.
pub(crate) struct AttemptView<'a> {
    pub(crate) attempt: &'a mut Attempt<'static>,
    pub(crate) store: &'a Store,
}

impl AttemptView<'_> {
    /// Adds a table's schema to the read set. Call this before using its rows.
    #[inline]
    pub(crate) fn enter(&mut self, table: &LocalTable) -> Result<(), TableError> {
        if self.attempt.replica.add_table(table) {
            Ok(())
        } else {
            Err(self.attempt.mark_conflict(table.id(), None))
        }
    }

    /// Checks that the read set has not changed since the attempt's clock, which stays the same.
    pub(super) fn validate(&mut self) -> Result<(), TableError> {
        self.validate_tables()?;
        let (store, clock) = (self.store, self.attempt.replica.clock);
        // Another group may already accept writes to a fenced table.
        let is_locked = |noted: &ReadSchema| store.copy(noted.table).is_ok_and(|copy| copy.is_write_locked());
        let is_valid =
            !self.attempt.replica.schemas.iter().any(is_locked) && self.is_read_set_valid_at(clock)?;
        if is_valid { Ok(()) } else { Err(TableError::Conflict) }
    }

    fn validate_tables(&mut self) -> Result<(), TableError> {
        for place in 0..self.attempt.replica.schemas.len() {
            let ReadSchema { table, version, .. } = self.attempt.replica.schemas[place];
            // A table whose rows have moved is no longer in the store.
            if !self.store.copy(table).is_ok_and(|copy| copy.schema_version() == version) {
                return Err(self.attempt.mark_conflict(table, None));
            }
        }
        for place in 0..self.attempt.replica.swapped.len() {
            let (table, noted) = self.attempt.replica.swapped[place];
            if self.store.copy(table)?.swapped() != noted {
                return Err(self.attempt.mark_conflict(table, None));
            }
        }
        Ok(())
    }

    /// Fails the attempt if one of its tables has been replaced. It could otherwise see an old and a restored table.
    #[inline]
    fn check_not_replaced(&mut self) -> Result<(), TableError> {
        let epoch = self.store.schema_epoch();
        if std::mem::replace(&mut self.attempt.replica.schema_epoch, epoch) == epoch {
            return Ok(());
        }
        self.validate_tables().inspect_err(|_| self.attempt.replica.schema_epoch = u64::MAX)
    }

    /// Advances the attempt's clock to the present if its read set is unchanged.
    fn revalidate(&mut self) -> Result<(), TableError> {
        self.validate_tables()?;
        for _ in 0..MAX_READ_RETRIES {
            // Read the clock first, so that any later change is newer and is detected when it is read.
            let clock = self.store.clock();
            if self.is_read_set_valid_at(clock)? {
                self.attempt.replica.clock = clock;
                return Ok(());
            }
        }
        let table = self.attempt.overlay.entries().first().map(|entry| entry.table);
        let table = table.or_else(|| self.attempt.replica.scans.first().map(|scan| scan.table));
        Err(table.map_or(TableError::Conflict, |table| self.attempt.mark_conflict(table, None)))
    }

    /// Checks that the whole read set was valid at `clock`. Returns an error if something in it has changed.
    /// Returns `false` if the check is inconclusive: a row was removed after `clock`, so a key that is absent
    /// now may have existed then.
    fn is_read_set_valid_at(&mut self, clock: u64) -> Result<bool, TableError> {
        let mut held = true;
        for entry in self.attempt.overlay.entries() {
            let Some(seen) = entry.seen else { continue };
            let Ok(copy) = self.store.copy(entry.table) else {
                let table = entry.table;
                return Err(self.attempt.mark_conflict(table, None));
            };
            let is_locked = self.store.pending.covers(entry.table, Some(entry.key()));
            let (row, last_removal) = self.store.get_versioned(&copy, entry.key())?;
            if is_locked || row.as_ref().map_or(0, Row::read_version) != seen {
                let (table, key) = (entry.table, entry.key().to_vec());
                return Err(self.attempt.mark_conflict(table, Some(&key)));
            }
            held &= row.is_some()
                || last_removal <= clock
                || !self.store.may_have_been(&copy, entry.key(), clock);
        }
        for place in 0..self.attempt.replica.scans.len() {
            let scan = &self.attempt.replica.scans[place];
            match self.latest_removal_in_scan(scan)? {
                Some(removal) => held &= removal <= clock,
                None => {
                    let table = scan.table;
                    return Err(self.attempt.mark_conflict(table, None));
                }
            }
        }
        Ok(held)
    }

    /// Repeats a scan. Returns the clock of the last removal in its range, or `None` if the results differ.
    fn latest_removal_in_scan(&self, read: &ScanRead) -> Result<Option<u64>, TableError> {
        let Ok(copy) = self.store.copy(read.table) else { return Ok(None) };
        if self.store.pending.covers(read.table, None) {
            return Ok(None);
        }
        let mut now: Vec<Seen> = Vec::with_capacity(read.seen.len());
        let mut removal = 0;
        let mut scan = read.range.scan();
        while let Some(page) = scan.next_page(self.store, &copy, None)? {
            removal = removal.max(page.last_removal);
            now.extend(page.rows.iter().map(|row| (row.key().into(), row.version())));
            if now.len() > read.seen.len() {
                return Ok(None);
            }
        }
        now.sort_unstable();
        let mut seen: Vec<&Seen> = read.seen.iter().collect();
        seen.sort_unstable();
        Ok(now.iter().eq(seen).then_some(removal))
    }

    /// Fails the attempt if a row that it read has since expired. Otherwise the attempt could see that row
    /// but miss other rows that expired at the same moment.
    fn check_no_read_expired(&mut self, table: &LocalTable) -> Result<(), TableError> {
        let expired = self.attempt.replica.first_expiry.is_some_and(|at_ms| at_ms <= self.store.now_ms());
        if expired { Err(self.attempt.mark_conflict(table.id(), None)) } else { Ok(()) }
    }

    /// Converts a store error. If the table's rows moved during the attempt, the result is a conflict.
    fn refused(&mut self, table: &LocalTable, cause: StoreError) -> TableError {
        match cause {
            StoreError::NoTable(_) => self.attempt.mark_conflict(table.id(), None),
            other => TableError::reading(table.name(), other),
        }
    }

    /// The rows that this attempt has written inside a span, in the span's order.
    fn own(&self, table: &LocalTable, span: &Span) -> Vec<(Vec<u8>, Row)> {
        positioned(table, span, self.attempt.overlay.written_rows(table.id()))
    }

    /// Walks the stored rows of a span page by page, adding them to the read set, until `visit` stops. Every
    /// page is consistent with the attempt's clock.
    fn walk_stored(
        &mut self,
        table: &LocalTable,
        span: &Span,
        visit: &mut dyn FnMut(&Self, &Row) -> Walk,
    ) -> Result<(), TableError> {
        let index = match &span.source {
            Source::Rows => None,
            Source::Index(index) => Some(index.clone()),
        };
        let own = |bound: &Bound<Vec<u8>>| bound.as_ref().map(|bytes| Box::from(&**bytes));
        let (from, to) = (own(&span.from), own(&span.to));
        let place = self.attempt.replica.scans.len();
        self.attempt.replica.scans.push(ScanRead {
            table: table.id(),
            range: ScanRange { index, from, to },
            seen: Vec::new(),
        });
        let mut scan = span.scan();
        let mut chases = 0;
        let mut pages = 0;
        loop {
            if self.store.pending.covers(table.id(), None) {
                return Err(self.attempt.mark_conflict(table.id(), None));
            }
            self.check_not_replaced()?;
            let mut ahead: Scan = scan.clone();
            let page = match ahead.next_page(self.store, table.copy(), None) {
                Ok(Some(page)) => page,
                Ok(None) => break,
                Err(error) => {
                    // The scan failed, so remove it from the read set.
                    self.attempt.replica.scans.remove(place);
                    return Err(self.refused(table, error));
                }
            };
            let newest = page.rows.iter().map(Row::version).max().unwrap_or(0).max(page.last_removal);
            if newest > self.attempt.replica.clock {
                chases += 1;
                if chases > MAX_READ_RETRIES {
                    return Err(self.attempt.mark_conflict(table.id(), None));
                }
                self.revalidate_with_open_scan(place, (pages > 0).then_some(&scan), span)?;
                continue;
            }
            scan = ahead;
            pages += 1;
            self.attempt.replica.scanned +=
                if self.attempt.replica.is_unlimited { 0 } else { page.rows.len() };
            if self.attempt.replica.scanned > SCANNED_MAX {
                return Err(TableError::TooLarge(SCANNED_MAX));
            }
            let seen = page.rows.iter().map(|row| (row.key().into(), row.version()));
            self.attempt.replica.scans[place].seen.extend(seen);
            page.rows.iter().for_each(|row| self.attempt.replica.record_expiry(row));
            if page.rows.iter().any(|row| visit(self, row) == Walk::Stop) && self.may_stop(table, span) {
                self.narrow_scan_range(place, &scan, span);
                break;
            }
        }
        Ok(())
    }

    /// Whether a scan may stop early. A scan in hash order may not, because the commit cannot validate a
    /// partial one.
    fn may_stop(&self, table: &LocalTable, span: &Span) -> bool {
        span.source != Source::Rows || table.kind() == Kind::OrderedSet
    }

    /// Narrows a scan's range in the read set to the part that has been read.
    fn narrow_scan_range(&mut self, place: usize, scan: &Scan, span: &Span) {
        let Some(rest) = scan.rest() else { return };
        let read = &mut self.attempt.replica.scans[place].range;
        let walked = match rest {
            Bound::Excluded(stop) => Bound::Included(Box::from(stop)),
            Bound::Included(_) | Bound::Unbounded => return,
        };
        if span.reverse {
            read.from = walked;
        } else {
            read.to = walked;
        }
    }

    /// Revalidates during a scan, counting only the part walked so far. `scan` is `None` before the first
    /// page.
    fn revalidate_with_open_scan(
        &mut self,
        place: usize,
        scan: Option<&Scan>,
        span: &Span,
    ) -> Result<(), TableError> {
        let Some(scan) = scan else {
            let open = self.attempt.replica.scans.remove(place);
            let answer = self.revalidate();
            self.attempt.replica.scans.insert(place, open);
            return answer;
        };
        let whole = self.attempt.replica.scans[place].range.clone();
        self.narrow_scan_range(place, scan, span);
        self.revalidate()?;
        self.attempt.replica.scans[place].range = whole;
        Ok(())
    }

    /// Returns the row's next position in the span after `last`, or `None` if there is none. A bag's row can
    /// have several positions in an index.
    fn place_of(&self, table: &LocalTable, span: &Span, row: &Row, last: Option<&[u8]>) -> Option<Vec<u8>> {
        let places = positioned(table, span, std::iter::once(row)).into_iter().map(|(at, _)| at);
        let mut ahead = places.filter(|at| last.is_none_or(|last| is_before(last, at, span.reverse)));
        ahead.next()
    }
}

impl View for AttemptView<'_> {
    fn set_unlimited(&mut self, is_unlimited: bool) {
        self.attempt.replica.is_unlimited = is_unlimited;
    }

    fn row(&mut self, table: &LocalTable, key: &[u8]) -> Result<Option<Row>, TableError> {
        if let Some(snapshot) = &self.attempt.replica.snapshot {
            let row = self.store.get_at(table.copy(), key, snapshot);
            return row.map_err(|cause| self.refused(table, cause));
        }
        let touched = self.attempt.overlay.get(table.id(), key);
        if let Some(row) = touched.and_then(|entry| self.attempt.overlay.written(entry)) {
            return Ok(row.cloned());
        }
        let seen = touched.and_then(|entry| entry.seen);
        for _ in 0..MAX_READ_RETRIES {
            if self.store.pending.covers(table.id(), Some(key)) {
                break;
            }
            self.check_not_replaced()?;
            let found = self.store.get_versioned(table.copy(), key);
            let (row, last_removal) = found.map_err(|cause| self.refused(table, cause))?;
            let version = row.as_ref().map_or(0, Row::read_version);
            if seen.is_some_and(|seen| seen != version) {
                return Err(self.attempt.mark_conflict(table.id(), Some(key)));
            }
            // Rows keep their versions when tables are swapped, so include the clock of the swap.
            let changed_at = row.as_ref().map_or(last_removal, Row::version).max(table.copy().swapped());
            if changed_at <= self.attempt.replica.clock {
                if seen.is_none() {
                    self.attempt.overlay.note_read(table.id(), key, version);
                }
                row.iter().for_each(|row| self.attempt.replica.record_expiry(row));
                self.check_no_read_expired(table)?;
                return Ok(row);
            }
            self.revalidate()?;
        }
        Err(self.attempt.mark_conflict(table.id(), Some(key)))
    }

    fn walk(
        &mut self,
        table: &LocalTable,
        span: &Span,
        visit: &mut dyn FnMut(&Row) -> Walk,
    ) -> Result<(), TableError> {
        if let Some(snapshot) = &self.attempt.replica.snapshot {
            let mut scan = span.scan();
            loop {
                match scan.next_page(self.store, table.copy(), Some(snapshot)) {
                    Ok(Some(page)) if page.rows.iter().all(|row| visit(row) == Walk::On) => {}
                    Ok(_) => return Ok(()),
                    Err(cause) => return Err(self.refused(table, cause)),
                }
            }
        }
        let mut own = self.own(table, span).into_iter().peekable();
        // Hash order differs between replicas, so a commit can only validate a scan of all rows.
        let hashed = span.source == Source::Rows && table.kind() != Kind::OrderedSet;
        let stored = if hashed { Span::all() } else { span.clone() };
        let is_part = hashed && (span.from != Bound::Unbounded || span.to != Bound::Unbounded);
        let places_matter = is_part || own.peek().is_some();
        let mut last: Option<Vec<u8>> = None;
        let mut enough = Walk::On;
        self.walk_stored(table, &stored, &mut |view, row| {
            if enough == Walk::Stop {
                return enough;
            }
            if places_matter {
                let Some(at) = view.place_of(table, span, row, last.as_deref()) else { return Walk::On };
                while enough == Walk::On
                    && own.peek().is_some_and(|(own, _)| is_before(own, &at, span.reverse))
                {
                    enough = own.next().map_or(Walk::On, |(_, row)| visit(&row));
                }
                last = Some(at);
            }
            if enough == Walk::On && !view.attempt.overlay.hides(table.id(), row.key()) {
                enough = visit(row);
            }
            enough
        })?;
        for (_, row) in own {
            if enough == Walk::Stop {
                break;
            }
            enough = visit(&row);
        }
        self.check_no_read_expired(table)
    }
}

fn is_before(one: &[u8], other: &[u8], reverse: bool) -> bool {
    if reverse { one > other } else { one < other }
}
