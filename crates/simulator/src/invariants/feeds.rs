//! A feed has each change once and in order, whichever replica serves it and whenever it is read.

use std::collections::{BTreeMap, VecDeque};

use mnemon_table::history::{Batch, Change, Cursor, Period, Row, Stamp};

use super::Checked;

/// How many batches and closed stamps a reader remembers.
const REMEMBERED: usize = 200;

/// The rows and batches that a reader has received since its snapshot began.
pub(crate) struct Replica {
    pub(crate) cursor: Cursor,
    pub(crate) is_in_snapshot: bool,
    rows: BTreeMap<Vec<u8>, Row>,
    /// The latest batches after the snapshot.
    batches: VecDeque<Batch>,
    /// States of the history that were reported while the feed's cursor was valid.
    periods: VecDeque<Period>,
    last: Option<(Stamp, Vec<u8>)>,
}

impl Default for Replica {
    fn default() -> Self {
        let (rows, batches, periods, last) = Default::default();
        Self { cursor: Cursor::snapshot(), is_in_snapshot: true, rows, batches, periods, last }
    }
}

/// Compares rows without their versions, which a move changes.
pub(super) fn is_same(one: Option<&Row>, other: Option<&Row>) -> bool {
    let contents = |row: &Row| {
        (row.key().to_vec(), row.expires_at(), row.as_bytes().map(<[u8]>::to_vec), row.to_collection())
    };
    one.map(contents) == other.map(contents)
}

fn describe(change: &Change) -> String {
    format!("{} at {:?} ({:?})", change.key().escape_ascii(), change.stamp, change.cause)
}

fn remember<T>(list: &mut VecDeque<T>, entry: T) {
    list.push_back(entry);
    list.drain(..list.len().saturating_sub(REMEMBERED));
}

impl Replica {
    /// Checks that the changes are ordered, that each continues its key's chain, and that none was closed before it existed.
    pub(crate) fn apply(&mut self, batch: Batch) -> Checked {
        if batch.is_reset {
            *self = Self::default();
        }
        for change in &batch.changes {
            let key = change.key().to_vec();
            if !is_same(self.rows.get(&key), change.old.as_ref()) {
                let known = self.rows.get(&key);
                return Err(format!(
                    "{} has the old row {:?}, but follows {known:?}",
                    describe(change),
                    change.old
                ));
            }
            if !self.is_in_snapshot
                && self.last.replace((change.stamp, key.clone())) >= Some((change.stamp, key.clone()))
            {
                return Err(format!("{} is out of order", describe(change)));
            }
            if let Some(period) =
                self.periods.iter().find(|of| of.newest < change.stamp && change.stamp <= of.closed)
            {
                return Err(format!("{} has appeared after {period:?}", describe(change)));
            }
            drop(match &change.new {
                Some(row) => self.rows.insert(key, row.clone()),
                None => self.rows.remove(&key),
            });
        }
        let was_in_snapshot = self.is_in_snapshot;
        (self.cursor, self.is_in_snapshot) = (batch.cursor.clone(), was_in_snapshot && !batch.ends_snapshot);
        if !was_in_snapshot && !batch.is_empty() {
            remember(&mut self.batches, batch);
        }
        Ok(())
    }

    /// Notes a state that was read between two successful reads of the feed.
    pub(crate) fn note(&mut self, period: Period) {
        remember(&mut self.periods, period);
    }

    /// The cursor before one of the remembered batches.
    pub(crate) fn earlier_cursor(&self, number: usize) -> Option<Cursor> {
        Some(self.batches.get(number.checked_rem(self.batches.len())?)?.from.clone())
    }

    /// Checks that a batch from an earlier cursor has the same changes as the first time.
    pub(crate) fn compare(&self, again: &Batch) -> Checked {
        let first =
            self.batches.iter().skip_while(|batch| batch.from != again.from).flat_map(|batch| &batch.changes);
        let differs = |(one, other): &(&Change, &Change)| {
            (one.stamp, one.cause) != (other.stamp, other.cause)
                || !is_same(one.old.as_ref(), other.old.as_ref())
                || !is_same(one.new.as_ref(), other.new.as_ref())
        };
        first.zip(&again.changes).find(differs).map_or(Ok(()), |(first, second)| {
            Err(format!("a second read has {} in place of {}", describe(second), describe(first)))
        })
    }

    /// Checks that the changes have led to the rows of a new snapshot. Rows with a TTL may expire in between.
    pub(crate) fn compare_rows(&self, fresh: &Self) -> Checked {
        let all = self.rows.iter().chain(&fresh.rows).filter(|(_, row)| row.expires_at().is_none());
        let mut keys = all.map(|(key, _)| key);
        keys.find(|key| !is_same(self.rows.get(*key), fresh.rows.get(*key))).map_or(Ok(()), |key| {
            Err(format!(
                "the feed ends with {:?}, but the table has {:?}",
                self.rows.get(key),
                fresh.rows.get(key)
            ))
        })
    }
}
