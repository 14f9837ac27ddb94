//! A *call* is work that reads before it writes, and that a Raft group's leader runs while it builds a log entry.
//!
//! The entry directly follows the state that its calls have read, so they need no read barrier and cannot conflict.
//! Requests and replies are opaque to the group.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::commit::Commit;
use crate::event::TableId;
use crate::freeing;
use crate::receipts::RequestId;
use crate::row::Row;

/// The reason why a call has had no effect. Logs store variants by position, so only append new ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Declined {
    /// The leader cannot run it, for example because it is slow or uses another table.
    Unfit,
    /// A transaction has locked one of its rows.
    Locked,
    /// Its writes or its reply do not fit in the entry.
    TooLarge,
    /// It did not reach the log of the leader to which it was sent.
    Lost,
}

/// The reply to a call.
pub type CallResult = Result<Vec<u8>, Declined>;

/// The effect of an unapplied entry on a row.
#[derive(Clone, Debug)]
pub enum Unapplied {
    /// A call has written or deleted the row.
    Row(Option<Row>),
    /// The result is not known until the entry is applied.
    Unknown,
}

/// The rows that a leader's unapplied entries write, each with the index of the last such entry.
#[derive(Clone, Debug, Default)]
pub struct UnappliedRows(BTreeMap<TableId, WritesByKey>);

type WritesByKey = HashMap<Box<[u8]>, (u64, Unapplied)>;

impl UnappliedRows {
    /// Records a write of the entry with this index.
    pub fn insert(&mut self, index: u64, table: TableId, key: &[u8], write: Unapplied) {
        let replaced = self.0.entry(table).or_default().insert(key.into(), (index, write));
        freeing::inline(|| drop(replaced));
    }

    /// Forgets the entries up to this index.
    pub fn remove_applied(&mut self, applied: u64) {
        let keep = |_: &TableId, rows: &mut WritesByKey| {
            rows.retain(|_, (index, _)| *index > applied);
            !rows.is_empty()
        };
        freeing::inline(|| self.0.retain(keep));
    }

    fn get(&self, table: TableId, key: &[u8]) -> Option<&Unapplied> {
        self.0.get(&table)?.get(key).map(|(_, write)| write)
    }

    /// The row at this time, if it replaces the stored one.
    #[must_use]
    pub fn row(&self, table: TableId, key: &[u8], time_ms: u64) -> Option<Option<Row>> {
        let Unapplied::Row(row) = self.get(table, key)? else { return None };
        Some(row.clone().and_then(|row| row.live_at(time_ms)))
    }

    /// Whether a call that uses the row must wait.
    #[must_use]
    pub fn is_unknown(&self, table: TableId, key: &[u8]) -> bool {
        matches!(self.get(table, key), Some(Unapplied::Unknown))
    }
}

/// The state of a leader after its whole log. It does not change while calls run.
pub trait Leader {
    /// The time of the entry, at which rows must be read and written.
    fn time_ms(&self) -> u64;

    /// The rows that differ from the stored ones. Returns `None` if the leader waits for each entry to be applied.
    fn unapplied(&self) -> Option<&Arc<UnappliedRows>>;

    /// Whether a table is in this group, and accepts writes.
    fn is_writable(&self, table: TableId) -> bool;

    /// Whether a transaction holds any lock on a row.
    fn is_locked(&self, table: TableId, key: &[u8]) -> bool;

    /// Whether the group would reject a commit with this request, because its sender has given up on it.
    fn is_withdrawn(&self, request: RequestId) -> bool;
}

/// The result of running calls in order, each on the writes of the earlier ones.
#[derive(Debug, Default)]
pub struct Ran {
    /// The writes and receipts of the calls that were not declined. It checks no rows.
    pub effects: Commit<'static>,
    /// The results of the first calls. Any further calls wait for the next entry.
    pub results: Vec<CallResult>,
    /// Whether the next call uses a row that is [unknown](Unapplied::Unknown).
    pub is_blocked: bool,
    /// The result of each operation in `effects`, if the leader has [unapplied rows](Leader::unapplied).
    pub rows: Vec<Unapplied>,
}
