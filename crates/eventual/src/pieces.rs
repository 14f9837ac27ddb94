//! Carries long messages and replies in pieces, so that a large row does not hold up a link or exceed its limits.
//!
//! Invariant: a message or reply takes effect only once it is complete and matches its digest.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::eventual_replica::EventualReplica;
use crate::hand_over::HandOver;
use crate::messages::{Answer, Message, append};

/// A piece here is this many times as long as a piece of a row, so that an ordinary full batch fits in one.
const PIECE_FACTOR: usize = 4;
/// How long the bytes of a transfer are kept after its last request.
const IDLE_LIMIT_MS: u64 = 60_000;

/// The position of a piece, whose bytes follow it.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Piece {
    /// The digest of all pieces, which also identifies the transfer.
    digest: u64,
    offset: usize,
    is_last: bool,
}

impl Piece {
    /// Returns the piece of `whole` that starts at `offset`.
    fn of(whole: &[u8], digest: u64, offset: usize, piece_bytes: usize) -> Option<(Self, &[u8])> {
        let rest = whole.get(offset..)?;
        let is_last = rest.len() <= piece_bytes;
        Some((Self { digest, offset, is_last }, &rest[..rest.len().min(piece_bytes)]))
    }

    /// Appends the piece's bytes to the earlier ones. Returns `None` if they do not belong together.
    fn join(self, bytes: &[u8], whole: &mut Vec<u8>) -> Option<()> {
        (self.offset == whole.len()).then(|| whole.extend_from_slice(bytes))?;
        (!self.is_last || xxh3_64(whole) == self.digest).then_some(())
    }
}

struct Transfer {
    digest: u64,
    bytes: Vec<u8>,
    used_ms: u64,
}

/// The unfinished transfers, by peer. A peer has at most one batch and one repair request in flight.
#[derive(Default)]
pub(crate) struct Transfers {
    messages: Mutex<BTreeMap<u64, Transfer>>,
    replies: Mutex<BTreeMap<u64, Transfer>>,
}

impl Transfers {
    /// Frees the transfers that their peers have abandoned.
    pub(crate) fn remove_idle(&self, now_ms: u64) {
        for transfers in [&self.messages, &self.replies] {
            transfers.lock().retain(|_, transfer| now_ms.saturating_sub(transfer.used_ms) < IDLE_LIMIT_MS);
        }
    }
}

impl EventualReplica {
    /// Sends a message of any length and returns its reply. `ask` performs one request.
    pub async fn exchange<F: Future<Output = Option<Vec<u8>>>>(
        &self,
        message: Vec<u8>,
        ask: impl Fn(Vec<u8>) -> F,
    ) -> Option<Vec<u8>> {
        let mut reply = match self.piece_bytes_for(&message) {
            Some(piece_bytes) => send_pieces(&message, piece_bytes, &ask).await?,
            None => ask(message).await?,
        };
        let mut whole = Vec::new();
        while let Ok((Answer::Piece(piece), bytes)) = postcard::take_from_bytes(&reply) {
            piece.join(bytes, &mut whole)?;
            if piece.is_last {
                return Some(whole);
            }
            let next = Message::NextPiece { digest: piece.digest, offset: whole.len() };
            reply = ask(append(&next, Vec::new())).await?;
        }
        Some(reply)
    }

    /// The size of the pieces of a message or reply, or `None` if it is sent whole.
    fn piece_bytes_for(&self, whole: &[u8]) -> Option<usize> {
        Some(PIECE_FACTOR * self.store.limits().allowed_piece_bytes()?).filter(|bytes| whole.len() > *bytes)
    }

    /// Stores a piece of a peer's message, and handles the message after its last piece.
    pub(crate) fn receive_piece(
        &self,
        from: u64,
        piece: Piece,
        bytes: &[u8],
        is_hand_over: bool,
    ) -> Option<Vec<u8>> {
        let mut messages = self.transfers.messages.lock();
        let mut whole = match piece.offset {
            0 => Vec::new(),
            _ => {
                messages.get(&from).filter(|earlier| {
                    (earlier.digest, earlier.bytes.len()) == (piece.digest, piece.offset)
                })?;
                messages.remove(&from)?.bytes
            }
        };
        piece.join(bytes, &mut whole)?;
        if !piece.is_last {
            messages.insert(
                from,
                Transfer { digest: piece.digest, bytes: whole, used_ms: self.store.monotonic_ms() },
            );
            return Some(append(&Answer::PieceTaken, Vec::new()));
        }
        drop(messages);
        let is_nested = matches!(postcard::take_from_bytes(&whole), Ok((Message::Piece { .. }, _)));
        (!is_nested && HandOver::is_message(&whole) == is_hand_over).then(|| self.answer(from, &whole))
    }

    /// Returns a reply, or its first piece if it is long.
    pub(crate) fn start_reply(&self, to: u64, bytes: Vec<u8>) -> Option<Vec<u8>> {
        if self.piece_bytes_for(&bytes).is_none() {
            return Some(bytes);
        }
        let digest = xxh3_64(&bytes);
        self.transfers
            .replies
            .lock()
            .insert(to, Transfer { digest, bytes, used_ms: self.store.monotonic_ms() });
        self.piece_of_reply(to, digest, 0)
    }

    /// Returns a piece of the long reply to a peer, if that is still stored.
    pub(crate) fn piece_of_reply(&self, to: u64, digest: u64, offset: usize) -> Option<Vec<u8>> {
        let mut replies = self.transfers.replies.lock();
        let reply = replies.get_mut(&to).filter(|reply| reply.digest == digest)?;
        reply.used_ms = self.store.monotonic_ms();
        let (piece, bytes) = Piece::of(&reply.bytes, digest, offset, self.piece_bytes_for(&reply.bytes)?)?;
        let answer = [&append(&Answer::Piece(piece), Vec::new()), bytes].concat();
        if piece.is_last {
            replies.remove(&to);
        }
        Some(answer)
    }
}

/// Returns the reply to the last piece, or to the first one that the peer does not take.
async fn send_pieces<F: Future<Output = Option<Vec<u8>>>>(
    message: &[u8],
    piece_bytes: usize,
    ask: &impl Fn(Vec<u8>) -> F,
) -> Option<Vec<u8>> {
    let (digest, is_hand_over) = (xxh3_64(message), HandOver::is_message(message));
    let mut offset = 0;
    loop {
        let (piece, bytes) = Piece::of(message, digest, offset, piece_bytes)?;
        let reply =
            ask([&append(&Message::Piece { piece, is_hand_over }, Vec::new()), bytes].concat()).await?;
        if piece.is_last || !matches!(postcard::from_bytes(&reply), Ok(Answer::PieceTaken)) {
            return Some(reply);
        }
        offset += bytes.len();
    }
}
