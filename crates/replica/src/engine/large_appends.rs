//! Keeps a leader from repeating a large append that is still in transit.
//!
//! While the Raft library probes a follower, it repeats its append after every heartbeat response. Heartbeats
//! overtake appends, so the copies would fill a slow link. A repeated append is therefore sent without its
//! entries. It travels behind the original, so a response to either shows that the original has arrived or
//! is lost.

use std::collections::BTreeMap;

use raft::eraftpb::{Message, MessageType};

use crate::log_position::LogPosition;
use crate::members::MemberId;

/// Appends with less entry data than this are repeated in full.
const LARGE_APPEND_BYTES: usize = 4 << 10;

/// For each follower, the term and preceding log index of the last large append, until it is answered.
#[derive(Default)]
pub(super) struct LargeAppends(BTreeMap<MemberId, LogPosition>);

impl LargeAppends {
    /// Removes the entries from an outgoing message that repeats an unanswered large append.
    pub(super) fn strip_repeated(&mut self, message: &mut Message) {
        let position = LogPosition { term: message.term, index: message.index };
        if message.get_msg_type() == MessageType::MsgAppend
            && message.entries.iter().map(|entry| entry.data.len()).sum::<usize>() >= LARGE_APPEND_BYTES
            && self.0.insert(MemberId(message.to), position) == Some(position)
        {
            message.entries.clear();
        }
    }

    /// Allows an append to be sent in full again if the incoming message answers it.
    pub(super) fn record_response(&mut self, message: &Message) {
        if message.get_msg_type() == MessageType::MsgAppendResponse
            && let Some(&LogPosition { index, .. }) = self.0.get(&MemberId(message.from))
            && (message.index == index || (message.index > index && !message.reject))
        {
            self.0.remove(&MemberId(message.from));
        }
    }
}
