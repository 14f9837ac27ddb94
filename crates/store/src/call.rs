//! A *call* is work that reads before it writes, and that a Raft group's leader runs while it builds a log entry.
//!
//! The entry directly follows the state that its calls have read, so they need no read barrier and cannot conflict.
//! Requests and replies are opaque to the group.

use serde::{Deserialize, Serialize};

use crate::commit::Commit;
use crate::event::TableId;
use crate::receipts::RequestId;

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

/// The state of a leader that has applied its whole log. It does not change while calls run.
pub trait Leader {
    /// The time of the entry, at which rows must be read and written.
    fn time_ms(&self) -> u64;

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
}
