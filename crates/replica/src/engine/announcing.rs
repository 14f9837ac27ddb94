//! Decides when the leader sends its commit index to the followers.
//!
//! The next entry carries the commit index without an extra message. If only the leader's own callers were
//! waiting, the leader therefore briefly waits for another proposal, which halves the message count for
//! sequential commits. Reads are not delayed, because a ReadIndex reply also carries the commit index.

use mnemon_store::Store;
use raft::eraftpb::{Entry, EntryType};

use crate::member::Member;

/// How long the leader waits for another entry before it sends the commit index in a separate message.
pub(super) const LINGER_MS: u64 = 2;

#[derive(Default)]
pub(super) struct Announcement {
    /// The index of the last entry whose commit must be announced immediately: a caller on another member
    /// waits for it, or it changes more than rows.
    pub(super) awaited: u64,
    /// When to send the commit index, or `None` if the followers are up to date.
    pub(super) due_ms: Option<u64>,
}

impl Announcement {
    /// Schedules the announcement of newly committed entries.
    pub(super) fn plan(&mut self, committed: &[Entry], member: &Member, store: &Store) {
        if committed.is_empty() || !member.is_leader() {
            return;
        }
        let is_own = |entry: &Entry| {
            entry.index > self.awaited
                && entry.get_entry_type() == EntryType::EntryNormal
                && !entry.data.is_empty()
        };
        let due_ms = if committed.iter().all(is_own) { store.monotonic_ms() + LINGER_MS } else { 0 };
        self.due_ms = Some(self.due_ms.map_or(due_ms, |known| known.min(due_ms)));
    }

    /// Sends the commit index if due. `has_more` means that another entry is sent now or soon and carries the
    /// index.
    pub(super) fn send_if_due(&mut self, has_more: bool, member: &mut Member, store: &Store) {
        let Some(due_ms) = self.due_ms else { return };
        if has_more {
            self.due_ms = None;
        } else if store.monotonic_ms() >= due_ms {
            self.due_ms = None;
            member.announce_committed();
        }
    }
}
