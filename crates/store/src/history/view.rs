//! Reads a history: forwards from a position, and backwards to the rows of an earlier stamp.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::{History, HistoryLimits, KeptChange, Position};
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::row::Row;
use crate::rows::{self, Rows, hashed_position};
use crate::scan::{Scan, Source};
use crate::stamp::Stamp;
use crate::store::Store;

/// The state of one replica's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryStatus {
    /// Changes whenever the stamps may no longer mean the same changes.
    pub epoch: u64,
    /// The history has every change above this stamp.
    pub start: Stamp,
    /// No change will be added at or below this stamp.
    pub closed: Stamp,
    /// No change so far has a higher stamp.
    pub newest: Stamp,
    /// No replica has closed a higher stamp at this log position.
    pub last: Stamp,
    /// The replica's limits.
    pub limits: HistoryLimits,
    /// The number of the table's setting from which the limits come.
    pub setting: u64,
    /// The memory of the changes.
    pub bytes: u64,
    /// Whether the limit on bytes, and not that on age, has set the start.
    pub is_full: bool,
}

/// A history as it was at one moment. It holds no lock.
pub struct HistoryView {
    history: History,
    /// Its state.
    pub status: HistoryStatus,
}

/// The size of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageLimits {
    /// The page ends with the commit that reaches this number of changes.
    pub wanted: usize,
    /// The page ends within a commit that exceeds this number.
    pub most: usize,
}

/// Some rows as of a stamp, in the order of a scan.
#[derive(Debug)]
pub struct RowsPage {
    /// The rows, including expired ones that were not deleted yet.
    pub rows: Vec<Row>,
    /// The scan position after which the next page starts, or `None` at the end.
    pub next: Option<Vec<u8>>,
    /// The history after the rows were read. They are valid only if it has the stamp.
    pub status: HistoryStatus,
}

impl HistoryView {
    /// All changes after a position, whether or not their stamps are closed.
    pub fn changes_after<'v>(&'v self, after: &Position) -> impl Iterator<Item = KeptChange<'v>> + use<'v> {
        self.history.changes.after(after)
    }

    /// The next closed changes, and the position after them unless there are no more.
    #[must_use]
    pub fn page(
        &self,
        after: &Position,
        limits: PageLimits,
        max_bytes: usize,
    ) -> (Vec<KeptChange<'_>>, Option<Position>) {
        let (mut page, mut bytes) = (Vec::<KeptChange<'_>>::new(), 0);
        for change in self.changes_after(after).take_while(|change| change.stamp() <= self.status.closed) {
            let is_full = page.len() >= limits.most || bytes >= max_bytes;
            match page.last().copied() {
                None if limits.most == 0 => return (page, Some(after.clone())),
                Some(last) if last.stamp() < change.stamp() && (is_full || page.len() >= limits.wanted) => {
                    return (page, Some(Position::after(last.stamp())));
                }
                Some(last) if is_full => {
                    return (
                        page,
                        Some(Position { stamp: last.stamp(), key: Some(last.key().to_vec().into()) }),
                    );
                }
                _ => {}
            }
            bytes += change.memory();
            page.push(change);
        }
        (page, None)
    }

    /// The changes of one key below a stamp, newest first. O(changes of the table).
    pub fn versions<'v>(&'v self, key: &'v [u8], before: Stamp) -> impl Iterator<Item = KeptChange<'v>> {
        self.history.changes.before(before).rev().filter(move |change| change.key() == key)
    }
}

impl TableReplica {
    /// The limits of the history, the number of their setting, and its memory.
    #[must_use]
    pub fn history_usage(&self) -> Option<(HistoryLimits, u64, u64)> {
        if !self.history.is_recording() && !self.history.is_receiving() {
            return None;
        }
        let history = self.history.history.lock();
        history
            .as_ref()
            .map(|history| (history.header.limits, history.header.setting, history.changes.bytes()))
    }

    /// Whether a migration is filling the replica with rows and history. It must then not delete rows on its own.
    #[must_use]
    pub fn is_receiving_history(&self) -> bool {
        self.history.is_receiving()
    }

    /// Identifies the order of a scan. A position is valid only on replicas with the same value.
    #[must_use]
    pub fn scan_order(&self) -> u64 {
        if self.scans_by_hash() { self.at(&[]).hash } else { 0 }
    }

    fn scans_by_hash(&self) -> bool {
        matches!(self.shards[0].read().rows.rows, Rows::Hashed(_))
    }

    /// Completes once the history has a change above this stamp, or has ended or started again.
    pub async fn await_change(&self, after: Stamp) {
        let epoch = || self.history.history.lock().as_ref().map(|history| history.header.epoch);
        let known = epoch();
        loop {
            let changed = self.history.changed.notified();
            let is_idle = |history: &History| history.header.newest <= after;
            if epoch() != known || !self.history.history.lock().as_ref().is_some_and(is_idle) {
                return;
            }
            changed.await;
        }
    }
}

impl Store {
    /// The history of a replica, or `None` if it records none. The closed changes of a local disk table are final only
    /// once the log is synced.
    ///
    /// # Errors
    /// `Loading`, `Damaged`, `NoTable`.
    pub fn history(&self, copy: &TableReplica) -> Result<Option<HistoryView>, StoreError> {
        // Whatever happens after this is read has a higher stamp, or is prepared already.
        let last = self.last_stamp.get();
        let is_fenced = copy.is_write_locked();
        let floor = self.pending.read().floor(copy.id());
        let history = copy.history.history.lock();
        copy.check_open()?;
        let Some(history) = history.clone().filter(|history| !history.header.is_receiving) else {
            return Ok(None);
        };
        let header = history.header;
        let closed = match (copy.id().is_shared(), is_fenced) {
            (false, _) => header.newest,
            // The table may continue in another group, which knows nothing of this one's later stamps.
            (true, true) => last.min(header.newest),
            (true, false) => last,
        };
        let status = HistoryStatus {
            epoch: header.epoch,
            start: header.start,
            closed: floor.map_or(closed, |floor| closed.min(floor)),
            newest: header.newest,
            last: last.max(header.newest),
            limits: header.limits,
            setting: header.setting,
            bytes: history.changes.bytes(),
            is_full: history.is_full,
        };
        Ok(Some(HistoryView { history, status }))
    }

    /// The next rows that a table had at a closed stamp. O(`most` + changes since).
    ///
    /// # Errors
    /// Same as [`Scan::next_page`].
    pub fn rows_as_of(
        &self,
        copy: &TableReplica,
        (stamp, after): (Stamp, Option<&[u8]>),
        most: usize,
    ) -> Result<Option<RowsPage>, StoreError> {
        let is_hashed = copy.scans_by_hash();
        let position =
            |key: &[u8]| if is_hashed { hashed_position(copy.at(key).hash, key) } else { key.into() };
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut scan = Scan::new(Source::Rows, from, Bound::Unbounded, false).with_expired().at_most(most);
        let (mut found, max_bytes) =
            (BTreeMap::<rows::Position, Option<Row>>::new(), self.limits().piece_bytes());
        let mut bytes = 0;
        while found.len() < most
            && bytes < max_bytes
            && let Some(page) = scan.next_page(self, copy, None)?
        {
            bytes += page.rows.iter().map(Row::memory).sum::<usize>();
            found.extend(page.rows.into_iter().map(|row| (position(row.key()), Some(row))));
        }
        let mut next = match scan.rest() {
            Some(Bound::Excluded(end) | Bound::Included(end)) => Some(end.to_vec()),
            _ => None,
        };
        // A row's change is recorded before its lock is released, so this history has all that the scan has seen.
        let Some(view) = self.history(copy)? else { return Ok(None) };
        for change in view.history.changes.after(&Position::after(stamp)).rev() {
            let at = position(change.key());
            if after.is_none_or(|after| *after < *at) && next.as_ref().is_none_or(|end| *at <= **end) {
                found.insert(at, change.to_change().old);
            }
        }
        let (mut rows, mut bytes) = (Vec::<Row>::new(), 0);
        for row in found.into_values().flatten() {
            if let Some(last) = rows.last().filter(|_| rows.len() >= most || bytes >= max_bytes) {
                next = Some(position(last.key()).to_vec());
                break;
            }
            bytes += row.memory();
            rows.push(row);
        }
        Ok(Some(RowsPage { rows, next, status: view.status }))
    }
}
