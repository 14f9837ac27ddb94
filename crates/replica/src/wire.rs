//! The wire and log encoding of Raft messages and entries. It is Mnemon's own format: no bytes from a link or
//! from disk are parsed as the `raft` library's protobuf.
//!
//! Invariant: only the message types that members send to each other are accepted, because the library panics
//! on some others.

use std::borrow::Cow;

use mnemon_store::StoreError;
use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Message, MessageType, Snapshot};
use serde::{Deserialize, Serialize};

use crate::entry::{Proposal, Proposer, decode, encode};
use crate::members::MemberId;

/// An entry of the log.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LogEntry<'a> {
    index: u64,
    term: u64,
    /// Whether this is a membership change. If so, `data` is an encoded `MemberChange`.
    is_change: bool,
    #[serde(borrow, with = "serde_bytes")]
    data: Cow<'a, [u8]>,
}

impl<'a> LogEntry<'a> {
    pub(crate) fn of(entry: &'a Entry) -> Self {
        let is_change = entry.get_entry_type() != EntryType::EntryNormal;
        // For a membership change, store the entry's `context`, which holds the change in Mnemon's encoding.
        // The entry's `data` holds it in the library's encoding.
        let data: &[u8] = if is_change { &entry.context } else { &entry.data };
        Self { index: entry.index, term: entry.term, is_change, data: Cow::Borrowed(data) }
    }

    pub(crate) fn into_entry(self) -> Entry {
        let mut entry = Entry { index: self.index, term: self.term, ..Entry::default() };
        if self.is_change {
            entry.set_entry_type(EntryType::EntryConfChangeV2);
            entry.context = self.data.into_owned().into();
        } else {
            entry.data = self.data.into_owned().into();
        }
        entry
    }
}

/// Term, vote and commit index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HardStateRecord {
    pub(crate) term: u64,
    pub(crate) vote: u64,
    pub(crate) commit: u64,
}

impl From<&HardState> for HardStateRecord {
    fn from(hard: &HardState) -> Self {
        Self { term: hard.term, vote: hard.vote, commit: hard.commit }
    }
}

impl From<HardStateRecord> for HardState {
    fn from(hard: HardStateRecord) -> Self {
        Self { term: hard.term, vote: hard.vote, commit: hard.commit, ..Self::default() }
    }
}

/// The Raft configuration: voters and learners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Voters {
    pub(crate) voters: Vec<MemberId>,
    pub(crate) learners: Vec<MemberId>,
    /// The voters of the old configuration, during a joint configuration.
    outgoing: Vec<MemberId>,
    learners_next: Vec<MemberId>,
    auto_leave: bool,
}

impl Voters {
    /// The first members of a group.
    pub(crate) fn first(members: &[MemberId]) -> Self {
        Self { voters: members.to_vec(), ..Self::default() }
    }

    pub(crate) fn contains(&self, member: MemberId) -> bool {
        [&self.voters, &self.learners, &self.outgoing, &self.learners_next]
            .iter()
            .any(|list| list.contains(&member))
    }

    /// Whether this is a joint configuration.
    pub(crate) fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }
}

impl From<&ConfState> for Voters {
    fn from(state: &ConfState) -> Self {
        // The library's lists are unordered. Sort them, so that equal configurations compare equal.
        let sorted = |list: &[u64]| {
            let mut list = Vec::from_iter(list.iter().copied().map(MemberId));
            list.sort_unstable();
            list
        };
        Self {
            voters: sorted(&state.voters),
            learners: sorted(&state.learners),
            outgoing: sorted(&state.voters_outgoing),
            learners_next: sorted(&state.learners_next),
            auto_leave: state.auto_leave,
        }
    }
}

impl From<&Voters> for ConfState {
    fn from(voters: &Voters) -> Self {
        let numbers = |list: &[MemberId]| list.iter().map(|member| member.0).collect();
        Self {
            voters: numbers(&voters.voters),
            learners: numbers(&voters.learners),
            voters_outgoing: numbers(&voters.outgoing),
            learners_next: numbers(&voters.learners_next),
            auto_leave: voters.auto_leave,
            ..Self::default()
        }
    }
}

/// The Raft message types that members send to each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    Append,
    AppendResponse,
    Vote,
    VoteResponse,
    PreVote,
    PreVoteResponse,
    Heartbeat,
    HeartbeatResponse,
    Image,
    TransferLeader,
    TimeoutNow,
    ReadIndex,
    ReadIndexResponse,
}

const KINDS: [(Kind, MessageType); 13] = [
    (Kind::Append, MessageType::MsgAppend),
    (Kind::AppendResponse, MessageType::MsgAppendResponse),
    (Kind::Vote, MessageType::MsgRequestVote),
    (Kind::VoteResponse, MessageType::MsgRequestVoteResponse),
    (Kind::PreVote, MessageType::MsgRequestPreVote),
    (Kind::PreVoteResponse, MessageType::MsgRequestPreVoteResponse),
    (Kind::Heartbeat, MessageType::MsgHeartbeat),
    (Kind::HeartbeatResponse, MessageType::MsgHeartbeatResponse),
    (Kind::Image, MessageType::MsgSnapshot),
    (Kind::TransferLeader, MessageType::MsgTransferLeader),
    (Kind::TimeoutNow, MessageType::MsgTimeoutNow),
    (Kind::ReadIndex, MessageType::MsgReadIndex),
    (Kind::ReadIndexResponse, MessageType::MsgReadIndexResp),
];

/// The wire form of a `raft` library message.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RaftMessage<'a> {
    kind: Kind,
    from: u64,
    to: u64,
    term: u64,
    log_term: u64,
    index: u64,
    commit: u64,
    commit_term: u64,
    request_snapshot: u64,
    is_rejected: bool,
    reject_hint: u64,
    priority: i64,
    #[serde(borrow, with = "serde_bytes")]
    context: Cow<'a, [u8]>,
    #[serde(borrow)]
    entries: Vec<LogEntry<'a>>,
    /// Index, term and members of a snapshot.
    snapshot: Option<(u64, u64, Voters)>,
}

impl<'a> RaftMessage<'a> {
    /// Returns `None` for message types that members do not send.
    fn of(message: &'a Message) -> Option<Self> {
        let (kind, _) = KINDS.iter().find(|(_, kind)| *kind == message.get_msg_type())?;
        let snapshot = message.get_snapshot().get_metadata();
        Some(Self {
            kind: *kind,
            from: message.from,
            to: message.to,
            term: message.term,
            log_term: message.log_term,
            index: message.index,
            commit: message.commit,
            commit_term: message.commit_term,
            request_snapshot: message.request_snapshot,
            is_rejected: message.reject,
            reject_hint: message.reject_hint,
            priority: message.priority,
            context: Cow::Borrowed(&message.context),
            entries: message.entries.iter().map(LogEntry::of).collect(),
            snapshot: (*kind == Kind::Image)
                .then(|| (snapshot.index, snapshot.term, Voters::from(snapshot.get_conf_state()))),
        })
    }

    /// `None` for a message that no member sends.
    fn into_message(self) -> Option<Message> {
        let (kind, message_type) = KINDS.iter().find(|(kind, _)| *kind == self.kind)?;
        let asks_to_read = matches!(kind, Kind::ReadIndex | Kind::ReadIndexResponse);
        if self.from == 0
            || asks_to_read && self.entries.len() != 1
            || (*kind == Kind::Image) != self.snapshot.is_some()
        {
            return None;
        }
        let mut message = Message {
            from: self.from,
            to: self.to,
            term: self.term,
            log_term: self.log_term,
            index: self.index,
            commit: self.commit,
            commit_term: self.commit_term,
            request_snapshot: self.request_snapshot,
            reject: self.is_rejected,
            reject_hint: self.reject_hint,
            priority: self.priority,
            context: self.context.into_owned().into(),
            ..Message::default()
        };
        message.set_msg_type(*message_type);
        message.set_entries(self.entries.into_iter().map(LogEntry::into_entry).collect::<Vec<_>>().into());
        if let Some((index, term, voters)) = self.snapshot {
            message.set_snapshot(raft_snapshot(index, term, &voters));
        }
        Some(message)
    }
}

/// Builds the snapshot metadata for the library. The tables are sent separately.
pub(crate) fn raft_snapshot(index: u64, term: u64, voters: &Voters) -> Snapshot {
    let mut snapshot = Snapshot::default();
    let metadata = snapshot.mut_metadata();
    metadata.index = index;
    metadata.term = term;
    metadata.set_conf_state(voters.into());
    snapshot
}

/// The wire form of a frame.
#[derive(Debug, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "it lives for as long as it is encoded or decoded")]
enum Sent<'a> {
    /// The sender's time in milliseconds since the epoch, and a Raft message.
    Raft(u64, #[serde(borrow)] RaftMessage<'a>),
    /// Proposals for the leader. Other members drop them.
    Proposals(Cow<'a, [Proposal]>),
    /// The recipient, the sender's term, and a quiescence message.
    Quiesce(MemberId, u64, Quiesce),
    Inquiry(Inquiry),
    /// The leader lacks a proposal. The number is the inquiry's round.
    Resend(u64),
    /// The sender has no disk space for its log.
    DiscFull,
}

/// Asks the leader whether it has all of a proposer's proposals up to `number`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Inquiry {
    pub(crate) proposer: Proposer,
    pub(crate) number: u64,
    pub(crate) round: u64,
}

/// Quiescence messages. The number identifies the offer's round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Quiesce {
    /// The idle leader asks whether this member is idle too.
    Offer(u64),
    Agree(u64),
    /// All members have agreed, so the recipient may sleep.
    Sleep(u64),
    Wake,
}

/// A decoded frame from another member.
pub(crate) enum Frame {
    Raft { time_ms: u64, message: Box<Message> },
    Proposals(Vec<Proposal>),
    Quiesce { from: MemberId, to: MemberId, term: u64, word: Quiesce },
    Inquiry(Inquiry),
    Resend(u64),
    DiscFull(MemberId),
}

/// Encodes a message. Returns `None` for message types that members do not send.
pub(crate) fn encode_message(time_ms: u64, message: &Message) -> Option<Vec<u8>> {
    encode(&Sent::Raft(time_ms, RaftMessage::of(message)?)).ok()
}

pub(crate) fn encode_proposals(proposals: &[Proposal]) -> Result<Vec<u8>, StoreError> {
    encode(&Sent::Proposals(Cow::Borrowed(proposals)))
}

pub(crate) fn encode_quiesce(to: MemberId, term: u64, word: Quiesce) -> Result<Vec<u8>, StoreError> {
    encode(&Sent::Quiesce(to, term, word))
}

pub(crate) fn encode_inquiry(inquiry: Inquiry) -> Result<Vec<u8>, StoreError> {
    encode(&Sent::Inquiry(inquiry))
}

pub(crate) fn encode_resend(round: u64) -> Result<Vec<u8>, StoreError> {
    encode(&Sent::Resend(round))
}

pub(crate) fn encode_disc_full() -> Result<Vec<u8>, StoreError> {
    encode(&Sent::DiscFull)
}

/// Decodes a frame from member `from`.
///
/// # Errors
/// `Encoding` if the frame is invalid.
pub(crate) fn decode_frame(from: MemberId, bytes: &[u8]) -> Result<Frame, StoreError> {
    match decode(bytes)? {
        Sent::Proposals(proposals) => Ok(Frame::Proposals(proposals.into_owned())),
        Sent::Quiesce(to, term, word) => Ok(Frame::Quiesce { from, to, term, word }),
        Sent::Inquiry(inquiry) => Ok(Frame::Inquiry(inquiry)),
        Sent::DiscFull => Ok(Frame::DiscFull(from)),
        Sent::Resend(round) => Ok(Frame::Resend(round)),
        Sent::Raft(time_ms, message) => {
            let message = message.into_message().filter(|message| message.from == from.0);
            let message = message.ok_or_else(|| StoreError::Encoding("invalid Raft message".to_owned()))?;
            Ok(Frame::Raft { time_ms, message: Box::new(message) })
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    fn entry(index: u64, kind: EntryType) -> Entry {
        let mut entry = Entry { index, term: 3, ..Entry::default() };
        entry.set_entry_type(kind);
        if kind == EntryType::EntryNormal {
            entry.data = b"data"[..].into();
        } else {
            entry.context = b"our words"[..].into();
        }
        entry
    }

    #[test]
    fn every_message_type_round_trips() {
        for (kind, message_type) in KINDS {
            let mut message = Message { from: 2, to: 1, term: 9, index: 4, ..Message::default() };
            message.set_msg_type(message_type);
            if kind == Kind::Image {
                message.set_snapshot(raft_snapshot(7, 3, &Voters::first(&[MemberId(1), MemberId(2)])));
            } else {
                message.set_entries(vec![entry(5, EntryType::EntryNormal)].into());
            }
            let bytes = encode_message(12, &message).unwrap();
            let Ok(Frame::Raft { time_ms, message: again }) = decode_frame(MemberId(2), &bytes) else {
                panic!("{kind:?}")
            };
            assert_eq!((time_ms, &*again), (12, &message), "{kind:?}");
            assert!(decode_frame(MemberId(3), &bytes).is_err(), "a member speaks for itself");
        }
    }

    #[test]
    fn membership_changes_are_not_sent_as_protobuf() {
        let mut sent = entry(6, EntryType::EntryConfChangeV2);
        sent.data = b"protobuf"[..].into();
        let mut message = Message { from: 2, to: 1, ..Message::default() };
        message.set_msg_type(MessageType::MsgAppend);
        message.set_entries(vec![sent].into());
        let bytes = encode_message(0, &message).unwrap();
        let Ok(Frame::Raft { message: again, .. }) = decode_frame(MemberId(2), &bytes) else {
            panic!("a message")
        };
        assert_eq!(
            (&again.entries[0].data[..], &again.entries[0].context[..]),
            (&b""[..], &b"our words"[..])
        );
    }

    #[test]
    fn unexpected_message_types_are_rejected() {
        let mut message = Message { from: 2, to: 1, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        assert!(encode_message(0, &message).is_none());
        // The library panics on a ReadIndex request without a context.
        message.set_msg_type(MessageType::MsgReadIndex);
        let bytes = encode_message(0, &message).unwrap();
        assert!(decode_frame(MemberId(2), &bytes).is_err());
        assert!(decode_frame(MemberId(2), b"").is_err() && decode_frame(MemberId(2), &[0xff; 40]).is_err());
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Sent<'_>>("frame");
    }
}
