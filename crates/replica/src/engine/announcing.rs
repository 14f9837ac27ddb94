//! When a leader tells its followers what was committed.
//!
//! The next entry tells it without a message of its own. So where only the leader's own callers waited, it gives them a moment to propose
//! one: that saves half of all messages when commits come one after another. Reads do not wait for it, as a read index tells the same.

use raft::eraftpb::{Entry, EntryType};

use super::Engine;

/// How long the next entry is waited for.
pub(super) const LINGER_MS: u64 = 2;

#[derive(Default)]
pub(super) struct Announcement {
    /// The last entry for which callers on other members wait, or that changes more than rows.
    pub(super) awaited: u64,
    /// When the followers are told; `None`: they know.
    pub(super) due_ms: Option<u64>,
}

impl Engine {
    /// These entries have just been committed.
    pub(super) fn plan_announcement(&mut self, committed: &[Entry]) {
        if committed.is_empty() || !self.member.is_leader() {
            return;
        }
        let is_own = |entry: &Entry| {
            entry.index > self.announcement.awaited
                && entry.get_entry_type() == EntryType::EntryNormal
                && !entry.data.is_empty()
        };
        let due_ms = if committed.iter().all(is_own) { self.now_ms() + LINGER_MS } else { 0 };
        self.announcement.due_ms = Some(self.announcement.due_ms.map_or(due_ms, |known| known.min(due_ms)));
    }

    /// Tells the followers if that is due. `has_more`: an entry does it, now or soon.
    pub(super) fn announce(&mut self, has_more: bool) {
        let Some(due_ms) = self.announcement.due_ms else { return };
        if has_more {
            self.announcement.due_ms = None;
        } else if self.now_ms() >= due_ms {
            self.announcement.due_ms = None;
            self.member.announce_committed();
        }
    }
}
