//! Thrifty replication for groups in RAM: a leader sends an entry at once only to as many followers as make a majority.
//!
//! The others get the entries of two milliseconds together, which costs them and the leader one wake-up instead of dozens. The followers
//! that are furthest ahead are served at once, so one that stalls is replaced as soon as another has got its entries.
//!
//! What must stay true: the frames to one follower keep their order.

use raft::eraftpb::{Message, MessageType};

use super::Engine;
use super::announcing::LINGER_MS;

/// Longer frames gain nothing by waiting.
const SHORT_FRAME: usize = 16 << 10;

/// Frames that no commit waits for.
#[derive(Default)]
pub(super) struct Delayed {
    /// Each with its follower.
    frames: Vec<(u64, Vec<u8>)>,
    due_ms: Option<u64>,
}

impl Engine {
    /// Sends the frame of a message, now or with the next ones.
    pub(super) fn send_or_delay(&mut self, message: &Message, frame: Vec<u8>) {
        let may_wait = self.journal.is_in_ram()
            && message.get_msg_type() == MessageType::MsgAppend
            && frame.len() <= SHORT_FRAME
            // Callers on followers have been told of their commits.
            && self.member.committed() > self.announcement.awaited
            && self.member.is_spare(message.to);
        if may_wait {
            self.delayed.frames.push((message.to, frame));
            self.delayed.due_ms = self.delayed.due_ms.or_else(|| Some(self.now_ms() + LINGER_MS));
            return;
        }
        for (to, earlier) in self.delayed.frames.extract_if(.., |(to, _)| *to == message.to) {
            self.around.links.send(to, earlier);
        }
        self.around.links.send(message.to, frame);
    }

    /// Sends the frames that have waited long enough.
    pub(super) fn send_delayed(&mut self) {
        if self.delayed.due_ms.is_some_and(|due_ms| self.now_ms() >= due_ms) {
            self.delayed.due_ms = None;
            self.delayed.frames.drain(..).for_each(|(to, frame)| self.around.links.send(to, frame));
        }
    }

    /// When something is to be sent, if nothing else happens before.
    pub(super) fn next_send_ms(&self) -> Option<u64> {
        self.delayed.due_ms.into_iter().chain(self.announcement.due_ms).min()
    }
}
