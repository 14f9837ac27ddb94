//! Limits the bytes of entries that a leader has sent to a follower and that are not acknowledged yet.
//!
//! The Raft library counts only messages, and it sends all that it may whenever a follower responds. The limit on
//! its count is therefore 0 while a window is full, and while it handles the response of a follower that lags.

use std::collections::{BTreeMap, VecDeque};

use raft::eraftpb::{Message, MessageType};
use raft::{ProgressState, Raft};

use crate::log::MemoryLog;

/// The most unacknowledged appends to one follower.
pub(super) const APPENDS_MAX: usize = 256;

/// The unacknowledged appends to one follower.
#[derive(Default)]
struct Window {
    /// The last index and the size of each.
    appends: VecDeque<(u64, u64)>,
    bytes: u64,
}

/// The windows of all followers. A window can exceed the limit by one append.
pub(super) struct Windows {
    pub(super) limit_bytes: u64,
    windows: BTreeMap<u64, Window>,
    /// How many of the library's outgoing messages have been counted.
    counted: usize,
}

fn set_open(raft: &mut Raft<MemoryLog>, follower: u64, is_open: bool) {
    raft.adjust_max_inflight_msgs(follower, if is_open { APPENDS_MAX } else { 0 });
}

fn is_replicating(raft: &Raft<MemoryLog>, follower: u64) -> bool {
    raft.prs().get(follower).is_some_and(|progress| progress.state == ProgressState::Replicate)
}

fn has_unsent_entries(raft: &Raft<MemoryLog>, follower: u64) -> bool {
    raft.prs().get(follower).is_some_and(|progress| progress.next_idx <= raft.raft_log.last_index())
}

impl Windows {
    pub(super) fn new() -> Self {
        Self { limit_bytes: u64::MAX, windows: BTreeMap::new(), counted: 0 }
    }

    fn is_full(&self, follower: u64) -> bool {
        self.windows.get(&follower).is_some_and(|window| window.bytes >= self.limit_bytes.max(1))
    }

    /// Counts the appends that the library has queued since the last call.
    pub(super) fn count(&mut self, raft: &mut Raft<MemoryLog>) {
        for place in std::mem::replace(&mut self.counted, raft.msgs.len())..raft.msgs.len() {
            let message = &raft.msgs[place];
            let (to, is_append) = (message.to, message.get_msg_type() == MessageType::MsgAppend);
            let Some(last) = message.entries.last().filter(|_| is_append && is_replicating(raft, to)) else {
                continue;
            };
            let bytes = message.entries.iter().map(|entry| entry.data.len() as u64).sum();
            let window = self.windows.entry(to).or_default();
            window.appends.push_back((last.index, bytes));
            window.bytes += bytes;
            if self.is_full(to) {
                set_open(raft, to, false);
            }
        }
    }

    /// Call this before the library's outgoing messages are taken.
    pub(super) fn finish(&mut self, raft: &mut Raft<MemoryLog>) {
        self.count(raft);
        self.counted = 0;
    }

    pub(super) fn forget_removed(&mut self, raft: &Raft<MemoryLog>) {
        self.windows.retain(|follower, _| raft.prs().get(*follower).is_some());
    }

    /// Call this before the library handles a response. Returns whether [`Self::refill`] must follow.
    pub(super) fn hold(&mut self, raft: &mut Raft<MemoryLog>, follower: u64) -> bool {
        self.count(raft);
        let is_probing = !is_replicating(raft, follower);
        if is_probing {
            // The library sends the earlier appends again.
            self.windows.remove(&follower);
        }
        let is_held = is_probing || self.is_full(follower) || has_unsent_entries(raft, follower);
        if is_held {
            set_open(raft, follower, false);
        }
        is_held
    }

    /// Removes the appends that a follower has acknowledged.
    pub(super) fn release(&mut self, raft: &Raft<MemoryLog>, follower: u64) {
        let (Some(window), Some(progress)) = (self.windows.get_mut(&follower), raft.prs().get(follower))
        else {
            return;
        };
        while let Some(&(_, bytes)) = window.appends.front().filter(|(last, _)| *last <= progress.matched) {
            window.bytes -= bytes;
            window.appends.pop_front();
        }
    }

    /// Sends as many entries as fit into a follower's window.
    pub(super) fn refill(&mut self, raft: &mut Raft<MemoryLog>, follower: u64, is_heartbeat: bool) {
        if is_replicating(raft, follower) && self.is_full(follower) {
            if is_heartbeat {
                check_arrival(raft, follower);
            }
            return;
        }
        set_open(raft, follower, true);
        while is_replicating(raft, follower) {
            let queued = raft.msgs.len();
            raft.send_append(follower);
            self.count(raft);
            if raft.msgs.len() == queued || !has_unsent_entries(raft, follower) {
                return;
            }
        }
    }
}

/// Sends an empty append behind the others. The follower rejects it if one of them was lost.
fn check_arrival(raft: &mut Raft<MemoryLog>, follower: u64) {
    let first = raft.raft_log.first_index();
    let Some(progress) = raft.mut_prs().get_mut(follower) else { return };
    if progress.next_idx < first {
        // The follower needs a snapshot in any case.
        return progress.become_probe();
    }
    let mut message = Message { index: progress.next_idx - 1, ..Message::default() };
    message.set_msg_type(MessageType::MsgAppend);
    (message.from, message.to, message.term) = (raft.id, follower, raft.term);
    (message.log_term, message.commit) =
        (raft.raft_log.term(message.index).unwrap_or(0), raft.raft_log.committed);
    raft.msgs.push(message);
}
