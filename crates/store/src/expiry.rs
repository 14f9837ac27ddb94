//! Rows with a time to live or expiring fields, ordered by their earliest time. There is one queue per shard.

mod sorted_pages;

use std::cmp::Ordering;
use std::ops::Bound;

use mnemon_disc::DiscError;

use crate::disc_only::DiscOnlyRows;
use crate::retired_rows::Drain;
use crate::row::Row;
use crate::rows::Span;
use sorted_pages::SortedPages;

pub(crate) struct Due {
    at_ms: u64,
    row: Row,
}

impl Ord for Due {
    fn cmp(&self, other: &Self) -> Ordering {
        self.at_ms.cmp(&other.at_ms).then_with(|| self.row.key().cmp(other.row.key()))
    }
}
impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}
impl Eq for Due {}

/// Totals over the rows that have a time to live of their own. A queued row is shared, so its size cannot change.
#[derive(Default)]
pub(crate) struct WithTtl {
    rows: usize,
    bytes: usize,
}

/// The rows of a shard that will expire.
pub(crate) enum ExpiryQueue {
    Here(SortedPages<Due>, WithTtl),
    /// For a disk-only table: the expiry time and key of each row.
    DiscOnly(Box<DiscOnlyRows>),
}

impl Default for ExpiryQueue {
    fn default() -> Self {
        Self::Here(SortedPages::default(), WithTtl::default())
    }
}

impl ExpiryQueue {
    /// Returns `None` for a disk-only queue.
    pub(crate) fn into_drain(self) -> Option<Drain> {
        let Self::Here(queue, _) = self else { return None };
        Some(Box::new(queue.into_elements().map(|due| due.row.memory())))
    }

    pub(crate) fn add(&mut self, row: &Row) {
        let Some(at_ms) = row.due_ms() else { return };
        match self {
            Self::Here(queue, with_ttl) => {
                if queue.insert(Due { at_ms, row: row.clone() }) && row.expires_at().is_some() {
                    with_ttl.rows += 1;
                    with_ttl.bytes += row.memory();
                }
            }
            Self::DiscOnly(queue) => drop(queue.insert(&disc_only_key(at_ms, row.key()), row.clone())),
        }
    }

    pub(crate) fn remove(&mut self, row: &Row) {
        let Some(at_ms) = row.due_ms() else { return };
        match self {
            Self::Here(queue, with_ttl) => {
                let removed = queue.take(&Due { at_ms, row: row.clone() });
                if let Some(due) = removed.filter(|due| due.row.expires_at().is_some()) {
                    with_ttl.rows -= 1;
                    with_ttl.bytes -= due.row.memory();
                }
            }
            Self::DiscOnly(queue) => {
                let key = disc_only_key(at_ms, row.key());
                queue.hold(&key, row);
                queue.remove(&key);
            }
        }
    }

    /// Returns expired rows, earliest first. Empty for a disk-only table; see [`ExpiryQueue::due_keys`].
    pub(crate) fn due(&self, now_ms: u64, limit: usize) -> Vec<Row> {
        match self {
            Self::Here(queue, _) => {
                let due = queue.iter().take_while(|due| due.at_ms <= now_ms).take(limit);
                due.map(|due| due.row.clone()).collect()
            }
            Self::DiscOnly(_) => Vec::new(),
        }
    }

    /// The rows in the order in which they expire. Empty for a disk-only table.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &Row> {
        let queue = if let Self::Here(queue, _) = self { Some(queue) } else { None };
        queue.into_iter().flat_map(SortedPages::iter).map(|due| &due.row)
    }

    /// Returns the keys of expired disk-only rows, earliest first.
    ///
    /// # Errors
    /// Errors from the disk.
    pub(crate) fn due_keys(&self, now_ms: u64, limit: usize) -> Result<Vec<Box<[u8]>>, DiscError> {
        let Self::DiscOnly(queue) = self else { return Ok(Vec::new()) };
        if queue.len() == 0 {
            return Ok(Vec::new());
        }
        let behind = disc_only_key(now_ms.saturating_add(1), &[]);
        let span = Span { from: Bound::Unbounded, to: Bound::Excluded(&behind), reverse: false };
        let keys = queue.first_keys(span, limit)?;
        Ok(keys.iter().filter_map(|key| key.get(size_of::<u64>()..).map(Box::from)).collect())
    }

    /// Returns the earliest expiry time. For a disk-only table the time is unknown, so this returns 0 if any
    /// row has one.
    pub(crate) fn next_due_ms(&self) -> Option<u64> {
        match self {
            Self::Here(queue, _) => queue.iter().next().map(|due| due.at_ms),
            Self::DiscOnly(queue) => (queue.len() > 0).then_some(0),
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Here(queue, _) => queue.len(),
            Self::DiscOnly(queue) => queue.len(),
        }
    }

    /// The number of rows with a time to live. For a disk-only table, it includes hashes with expiring fields.
    pub(crate) fn with_ttl(&self) -> usize {
        if let Self::Here(_, with_ttl) = self { with_ttl.rows } else { self.len() }
    }

    /// The bytes of the rows with a time to live, or 0 for a disk-only table.
    pub(crate) fn bytes_with_ttl(&self) -> usize {
        if let Self::Here(_, with_ttl) = self { with_ttl.bytes } else { 0 }
    }

    /// Empties the queue and returns its contents, for the caller to free after releasing its lock.
    pub(crate) fn take(&mut self) -> Self {
        let empty = match self {
            Self::Here(..) => Self::default(),
            Self::DiscOnly(queue) => Self::DiscOnly(Box::new(queue.emptied())),
        };
        std::mem::replace(self, empty)
    }
}

fn disc_only_key(at_ms: u64, key: &[u8]) -> Vec<u8> {
    [&at_ms.to_be_bytes()[..], key].concat()
}
