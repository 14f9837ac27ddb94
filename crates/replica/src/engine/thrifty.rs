//! Thrifty replication: the leader sends an entry, and its commit index, immediately only where they are needed.
//!
//! An entry goes to the followers whose callers wait for it, and to as many more as a quorum needs. The others receive
//! two milliseconds of entries at a time, which saves their wake-ups and syncs. The most advanced followers are
//! preferred, so a stalled one is replaced as soon as another has caught up.
//!
//! The next entry carries the commit index. Without one, a waiting follower receives a *notice*, which it does not
//! acknowledge, and the others receive theirs with the delayed entries. The next heartbeat makes up for a lost notice.
//!
//! A frame that is sent immediately first flushes the delayed frames of its follower. Frames to one follower
//! therefore stay in order, except that urgent frames may overtake the others.

use std::collections::BTreeMap;

use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::Engine;
use crate::entry::Proposal;
use crate::members::{Member, MemberId};
use crate::wire::encode_message;

/// How long entries and commit indexes are held back.
pub(super) const LINGER_MS: u64 = 2;
/// Maximum size of a frame that may be delayed. Larger frames do not benefit from batching.
const MAX_DELAYED_FRAME_BYTES: usize = 16 << 10;

/// The frames and commit indexes that the leader has held back.
#[derive(Default)]
pub(super) struct Delayed {
    /// Each frame with its recipient.
    frames: Vec<(MemberId, Vec<u8>)>,
    followers: BTreeMap<MemberId, CommitIndexes>,
    due_ms: Option<u64>,
}

#[derive(Clone, Copy, Default)]
struct CommitIndexes {
    /// The last entry for which a caller on the follower waits, or that changes more than rows.
    awaited: u64,
    /// The highest commit index in the frames for the follower.
    sent: u64,
}

impl Delayed {
    /// Forgets the members that have been removed.
    pub(super) fn retain(&mut self, members: &BTreeMap<MemberId, Member>) {
        self.followers.retain(|number, _| members.contains_key(number));
    }

    fn is_waiting(&self, follower: MemberId) -> bool {
        self.followers.get(&follower).is_some_and(|of| of.awaited > of.sent)
    }
}

impl Engine {
    /// Records which followers wait for the entry that was just appended.
    pub(super) fn record_waiting(&mut self, proposals: &[Proposal]) {
        let (index, concerns_all) = (self.member.last_index(), !proposals.iter().all(Proposal::is_commit));
        for follower in self.machine.members.keys().filter(|number| **number != self.base.own) {
            if concerns_all || proposals.iter().any(|proposal| proposal.proposer.member == *follower) {
                self.delayed.followers.entry(*follower).or_default().awaited = index;
            }
        }
    }

    /// Schedules the notices for newly committed entries. A new leader or membership is announced at once.
    pub(super) fn announce(&mut self, committed: &[Entry]) {
        let has_proposals =
            |entry: &Entry| entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty();
        if !committed.iter().all(has_proposals) {
            self.member.announce_committed();
        } else if !committed.is_empty() && self.member.is_leader() && self.machine.members.len() > 1 {
            self.start_linger();
        }
    }

    fn start_linger(&mut self) {
        self.delayed.due_ms = self.delayed.due_ms.or_else(|| Some(self.now_ms() + LINGER_MS));
    }

    /// Sends a message's frame immediately or adds it to the delayed batch.
    pub(super) fn send_or_delay(&mut self, message: &Message, frame: Vec<u8>) {
        let to = MemberId(message.to);
        if message.get_msg_type() == MessageType::MsgAppend {
            let may_wait = frame.len() <= MAX_DELAYED_FRAME_BYTES
                && !self.delayed.is_waiting(to)
                && self.member.is_spare(to, |follower| self.delayed.is_waiting(follower));
            let sent = &mut self.delayed.followers.entry(to).or_default().sent;
            *sent = message.commit.max(*sent);
            if may_wait {
                self.delayed.frames.push((to, frame));
                return self.start_linger();
            }
        }
        self.flush(to);
        let links = &self.context.links;
        match message.get_msg_type() {
            MessageType::MsgAppend | MessageType::MsgAppendResponse => links.send(to, frame),
            // The reply also commits its index on the follower, but only if the entry has arrived.
            MessageType::MsgReadIndexResp
                if message.index > self.member.min_match_index(|member| member == to) =>
            {
                links.send(to, frame);
            }
            MessageType::MsgReadIndex | MessageType::MsgReadIndexResp => links.send_for_reader(to, frame),
            // A heartbeat may overtake entries, because its commit index is capped at what the follower has acknowledged.
            _ => links.send_urgent(to, frame),
        }
    }

    fn flush(&mut self, follower: MemberId) {
        for (to, earlier) in self.delayed.frames.extract_if(.., |(to, _)| *to == follower) {
            self.context.links.send(to, earlier);
        }
    }

    /// Sends the frames and notices that have waited long enough.
    pub(super) fn send_delayed(&mut self) {
        if self.delayed.due_ms.is_some_and(|due_ms| self.now_ms() >= due_ms) {
            self.delayed.due_ms = None;
            self.delayed.frames.drain(..).for_each(|(to, frame)| self.context.links.send(to, frame));
            self.send_notices(|_| true);
        }
    }

    /// Sends the commit index to the followers that wait for it. Call this once no further entry is proposed.
    pub(super) fn notify_waiting(&mut self) {
        self.send_notices(|of| of.awaited > of.sent);
    }

    fn send_notices(&mut self, is_due: impl Fn(&CommitIndexes) -> bool) {
        if !self.member.is_leader() {
            return;
        }
        let committed = self.member.committed();
        let due = self.delayed.followers.iter().filter(|(_, of)| of.sent < committed && is_due(of));
        for follower in Vec::from_iter(due.map(|(follower, _)| *follower)) {
            let Some(notice) = self.member.commit_notice(follower) else { return };
            let Some(frame) = encode_message(self.group_time_ms(), &notice) else { return };
            self.delayed.followers.entry(follower).or_default().sent = committed;
            self.flush(follower);
            self.context.links.send(follower, frame);
        }
    }

    /// The time at which the next delayed frame or notice is due.
    pub(super) fn next_send_ms(&self) -> Option<u64> {
        self.delayed.due_ms.filter(|_| self.installing.is_none())
    }
}
