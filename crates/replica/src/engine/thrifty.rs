//! Thrifty replication for RAM groups: the leader sends an entry immediately to only enough followers for a
//! quorum.
//!
//! The other followers receive two milliseconds of entries at a time, which costs them and the leader one
//! wake-up instead of dozens. The most advanced followers are served immediately, so a stalled one is
//! replaced as soon as another has caught up.
//!
//! A frame that is sent immediately first flushes the delayed frames of its follower. Frames to one follower
//! therefore stay in order, except that urgent frames may overtake the others.

use raft::eraftpb::{Message, MessageType};

use super::Engine;
use super::announcing::LINGER_MS;
use crate::members::MemberId;

/// Maximum size of a frame that may be delayed. Larger frames do not benefit from batching.
const MAX_DELAYED_FRAME_BYTES: usize = 16 << 10;

/// Frames that are held back for batching, because their recipients are not needed for a quorum.
#[derive(Default)]
pub(super) struct Delayed {
    /// Each frame with its recipient.
    frames: Vec<(MemberId, Vec<u8>)>,
    due_ms: Option<u64>,
}

impl Engine {
    /// Sends a message's frame immediately or adds it to the delayed batch.
    pub(super) fn send_or_delay(&mut self, message: &Message, frame: Vec<u8>) {
        let may_wait = self.journal.is_in_ram()
            && message.get_msg_type() == MessageType::MsgAppend
            && frame.len() <= MAX_DELAYED_FRAME_BYTES
            // Do not delay a frame while a follower's callers may be waiting for its commit index.
            && self.member.committed() > self.announcement.awaited
            && self.member.is_spare(MemberId(message.to));
        if may_wait {
            self.delayed.frames.push((MemberId(message.to), frame));
            self.delayed.due_ms = self.delayed.due_ms.or_else(|| Some(self.now_ms() + LINGER_MS));
            return;
        }
        for (to, earlier) in self.delayed.frames.extract_if(.., |(to, _)| *to == MemberId(message.to)) {
            self.context.links.send(to, earlier);
        }
        if self.is_urgent(message) {
            self.context.links.send_urgent(MemberId(message.to), frame);
        } else {
            self.context.links.send(MemberId(message.to), frame);
        }
    }

    /// Whether a message may overtake log entries. A heartbeat may, because its commit index is capped at
    /// what the follower has acknowledged.
    fn is_urgent(&self, message: &Message) -> bool {
        match message.get_msg_type() {
            MessageType::MsgAppend | MessageType::MsgAppendResponse => false,
            // The reply also commits its index on the follower, but only if the entry has arrived.
            MessageType::MsgReadIndexResp => {
                message.index <= self.member.min_match_index(|member| member == MemberId(message.to))
            }
            _ => true,
        }
    }

    /// Sends the frames that have waited long enough.
    pub(super) fn send_delayed(&mut self) {
        if self.delayed.due_ms.is_some_and(|due_ms| self.now_ms() >= due_ms) {
            self.delayed.due_ms = None;
            self.delayed.frames.drain(..).for_each(|(to, frame)| self.context.links.send(to, frame));
        }
    }

    /// The time at which the next delayed frame or commit announcement is due.
    pub(super) fn next_send_ms(&self) -> Option<u64> {
        self.delayed
            .due_ms
            .into_iter()
            .chain(self.announcement.due_ms)
            .min()
            .filter(|_| self.installing.is_none())
    }
}
