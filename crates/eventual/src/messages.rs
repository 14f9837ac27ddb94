//! Replication messages: batches of writes, and each node's progress.

use std::mem::take;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::futures::Notified;

use crate::eventual_replica::EventualReplica;
use crate::hybrid_clock::HybridTimestamp;
use crate::merging::{Merged, Origin};
use crate::mode::{MAX_INLINE_BYTES, Mode, WouldBlock};
use crate::peers::{MergePermit, View};
use crate::pieces::Piece;
use crate::repair::{Digests, Page, PageRequest};

/// Maximum number of writes considered for one message.
const MAX_BATCH_WRITES: usize = 1 << 13;
/// The size in bytes at which a message accepts no more changes.
pub(crate) const MESSAGE_TARGET_BYTES: usize = if cfg!(test) { 100 } else { 1 << 20 };
/// Timestamps further ahead than this are rejected, because they would advance every node's clock.
const AHEAD_MAX: Duration = Duration::from_secs(60);
/// Upper bound on the size of an encoded [`Header`].
const MAX_HEADER_BYTES: usize = 96;

/// Finishes handling a message and returns the reply. Call it on a blocking thread, with the replica that
/// returned it.
pub type DeferredAnswer = Box<dyn FnOnce(&EventualReplica) -> Vec<u8> + Send>;

/// A message to another replica.
#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    News(Header),
    Digests,
    Page(PageRequest),
    /// The time at which a removed replica retired, followed by its last writes.
    HandOver(HybridTimestamp),
    /// Asks whether the receiver has loaded the sender's rows.
    HasRows,
    /// A piece of a long message, from level 19.
    Piece {
        piece: Piece,
        is_hand_over: bool,
    },
    /// Asks for the next piece of a long reply.
    NextPiece {
        digest: u64,
        offset: usize,
    },
}

/// The header of a batch of writes.
#[derive(Serialize, Deserialize)]
pub(crate) struct Header {
    /// The sender's start number, which changes when it restarts.
    start: u64,
    /// The sender's time.
    now: HybridTimestamp,
    /// The batch contains all of the sender's writes between `from` and `until`.
    from: HybridTimestamp,
    until: HybridTimestamp,
    /// The sender has every node's writes up to this time.
    knows: HybridTimestamp,
    /// The sender has the receiver's writes up to this time.
    heard: HybridTimestamp,
    waits: bool,
    view: Option<View>,
}

/// A received batch whose header has been accepted.
struct IncomingBatch {
    from: u64,
    header: Header,
    /// The sender's name.
    name: String,
    /// The time up to which the sender's writes had been received before this batch.
    heard: HybridTimestamp,
    _permit: MergePermit,
}

impl IncomingBatch {
    fn origin(&self) -> Origin<'_> {
        Origin { name: &self.name, heard: self.heard, delivered: self.header.heard }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The reply to a batch of writes.
    Heard {
        /// The receiver's start number, which changes when it restarts.
        start: u64,
        /// The receiver has the sender's writes up to this time.
        heard: HybridTimestamp,
        /// Whether the receiver is waiting for the other nodes' progress, so that it can purge tombstones.
        waits: bool,
    },
    /// The sender's clock is ahead by `by_ms` milliseconds.
    Ahead {
        by_ms: u64,
    },
    Digests(Digests),
    Page(Page),
    /// This version cannot decode or accept the message.
    Unknown,
    /// The hand-over was applied. The receiver already had all of the sender's writes up to this time.
    Taken(HybridTimestamp),
    HasRows(bool),
    /// A piece of a long reply, from level 19.
    Piece(Piece),
    /// A piece of a message was stored, and the next one may follow.
    PieceTaken,
}

/// The outcome of sending a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BatchOutcome {
    /// The peer applied the batch.
    Taken,
    /// The peer rejected the batch, because this node's clock is ahead by this many milliseconds.
    Ahead(u64),
    /// The reply was missing or invalid.
    Unknown,
}

pub(crate) fn append(value: &impl Serialize, to: Vec<u8>) -> Vec<u8> {
    // Encoding numbers and bytes into memory cannot fail.
    postcard::serialize_with_flavor(value, to).unwrap_or_default()
}

/// The header of a batch that is small enough to merge inline, and the offset of its items.
fn small_batch(message: &[u8]) -> Option<(Header, usize)> {
    if message.len() > MAX_INLINE_BYTES {
        return None;
    }
    let Ok((Message::News(header), items)) = postcard::take_from_bytes(message) else { return None };
    Some((header, message.len() - items.len()))
}

impl EventualReplica {
    /// Sets the peers, by ID and name.
    pub fn set_peers(&self, nodes: Vec<(u64, String)>) {
        if self.peers.set(nodes) {
            self.news.notify_waiters();
        }
    }

    /// Completes when there are new local writes. Create the future before calling
    /// [`EventualReplica::next_message_for`], and await it afterwards.
    pub fn writes_notified(&self) -> Notified<'_> {
        self.news.notified()
    }

    /// Moves all local writes so far into the send queue.
    pub(crate) fn collect(&self) -> HybridTimestamp {
        let mut news = self.collecting.lock();
        let limit = self.collection_limit();
        self.tables.load().values().for_each(|table| table.take_pending_writes(&mut news));
        self.peers.add(take(&mut *news), limit);
        limit
    }

    /// Like [`collect`](Self::collect), but queues nothing if that would take long.
    fn try_collect(&self) -> Result<(), WouldBlock> {
        let mut news = self.collecting.try_lock().ok_or(WouldBlock)?;
        let limit = self.collection_limit();
        self.tables.load().values().try_for_each(|table| table.try_take_pending_writes(&mut news))?;
        self.peers.add(take(&mut *news), limit);
        Ok(())
    }

    /// Any write with a timestamp before the returned one has finished or still holds its shard lock.
    fn collection_limit(&self) -> HybridTimestamp {
        let now_ms = if self.awaits_time.load(Ordering::SeqCst) { 0 } else { self.store.now_ms() };
        self.clock.limit(now_ms)
    }

    /// The next message for a peer, if any. A message without writes is sent only on first contact, after
    /// a removal, or if `is_due` and a node is waiting for progress. One message may be in flight at a time;
    /// complete it with [`EventualReplica::process_reply`] or [`EventualReplica::mark_unanswered`].
    pub fn next_message_for(&self, peer: u64, is_due: bool) -> Option<Vec<u8>> {
        self.collect();
        // Only `Mode::Inline` can fail.
        self.build_batch(peer, is_due, Mode::Blocking).ok().flatten()
    }

    /// Like [`EventualReplica::next_message_for`], but short enough to call from an async task.
    ///
    /// # Errors
    /// [`WouldBlock`] unless the batch is small and consists of whole values. Call `next_message_for` then.
    pub fn try_next_message_for(&self, peer: u64, is_due: bool) -> Result<Option<Vec<u8>>, WouldBlock> {
        self.try_collect()?;
        self.build_batch(peer, is_due, Mode::Inline)
    }

    fn build_batch(&self, peer: u64, is_due: bool, mode: Mode) -> Result<Option<Vec<u8>>, WouldBlock> {
        let Some(stretch) = self.peers.stretch(peer, MAX_BATCH_WRITES) else { return Ok(None) };
        let waits = self.waits();
        let is_awaited = is_due && (waits || stretch.is_unconfirmed || self.peers.any_awaits_watermarks());
        if stretch.news.is_empty() && !stretch.is_announcement && !is_awaited {
            return Ok(None);
        }
        let (mut items, count) = self.encode_writes(&stretch.news, mode)?;
        let (from, until) = (stretch.from, self.peers.sending(peer, count, &stretch));
        let now = self.clock.limit(self.store.now_ms());
        let start = self.peers.start;
        let (_, heard) = self.peers.received_from(peer);
        let header =
            Header { start, now, from, until, knows: self.peers.knows(), heard, waits, view: stretch.view };
        let mut message = append(&Message::News(header), Vec::with_capacity(MAX_HEADER_BYTES + items.len()));
        message.append(&mut items);
        Ok(Some(message))
    }

    /// Whether this replica has tombstones that are waiting to be purged.
    pub(crate) fn waits(&self) -> bool {
        self.tables.load().values().any(|table| table.has_gone())
    }

    /// Processes a peer's reply to a batch.
    pub fn process_reply(&self, peer: u64, answer: &[u8]) -> BatchOutcome {
        match postcard::from_bytes(answer) {
            Ok(Answer::Heard { start, heard, waits }) => {
                self.peers.meet(peer, start);
                self.peers.answered(peer, heard, waits);
                BatchOutcome::Taken
            }
            Ok(Answer::Ahead { by_ms }) => {
                self.peers.failed(peer);
                BatchOutcome::Ahead(by_ms)
            }
            _ => {
                self.peers.failed(peer);
                BatchOutcome::Unknown
            }
        }
    }

    /// Records that a peer did not reply to a batch and may not have received it.
    pub fn mark_unanswered(&self, peer: u64) {
        self.peers.failed(peer);
    }

    /// Discards the batch in flight to a peer, if any, so that its writes are sent again. Unlike
    /// [`EventualReplica::mark_unanswered`], this does not count the peer as unresponsive.
    pub fn abandon_batch(&self, peer: u64) {
        self.peers.abandon_batch(peer);
    }

    /// Handles a message from another node and returns the reply.
    #[must_use]
    pub fn answer(&self, from: u64, message: &[u8]) -> Vec<u8> {
        let or_unknown =
            |answer: Option<Vec<u8>>| answer.unwrap_or_else(|| append(&Answer::Unknown, Vec::new()));
        let answer = match postcard::take_from_bytes(message) {
            Ok((Message::News(header), items)) => match self.accept_batch(from, header) {
                Ok(batch) => self.finish_batch(&batch, items),
                Err(answer) => return answer,
            },
            Ok((Message::Digests, _)) => {
                // The horizons follow the answer, where older versions ignore them. They must not be newer than it.
                let horizons = self.horizons();
                return horizons.append_to(append(&Answer::Digests(self.digests()), Vec::new()));
            }
            Ok((Message::Page(asked), _)) => {
                return or_unknown(
                    self.start_reply(from, append(&Answer::Page(self.page(&asked)), Vec::new())),
                );
            }
            Ok((Message::NextPiece { digest, offset }, _)) => {
                return or_unknown(self.piece_of_reply(from, digest, offset));
            }
            Ok((Message::Piece { piece, is_hand_over }, bytes)) => {
                return or_unknown(self.receive_piece(from, piece, bytes, is_hand_over));
            }
            Ok((Message::HandOver(now), items)) => self.apply_hand_over(from, now, items),
            Ok((Message::HasRows, _)) => Answer::HasRows(!self.incomplete().contains(&from)),
            Err(_) => Answer::Unknown,
        };
        append(&answer, Vec::new())
    }

    /// Like [`EventualReplica::answer`], but short enough to call from an async task.
    ///
    /// # Errors
    /// The remaining work, unless the message is a small batch of strings or records without conflicts.
    pub fn try_answer(&self, from: u64, message: Vec<u8>) -> Result<Vec<u8>, DeferredAnswer> {
        let Some((header, start)) = small_batch(&message) else {
            return Err(Box::new(move |replica: &Self| replica.answer(from, &message)));
        };
        let batch = match self.accept_batch(from, header) {
            Ok(batch) => batch,
            Err(answer) => return Ok(answer),
        };
        let merged = start + self.merge_items_inline(&message[start..], batch.origin());
        let is_finished = merged == message.len();
        let finish =
            move |replica: &Self| append(&replica.finish_batch(&batch, &message[merged..]), Vec::new());
        if is_finished {
            return Ok(finish(self));
        }
        Err(Box::new(finish))
    }

    /// By how many milliseconds a clock is ahead of this node's, if that is too much.
    pub(crate) fn ahead_by(&self, now: HybridTimestamp) -> Option<u64> {
        let reference_ms = self.clock.reference_ms(self.store.now_ms(), self.store.monotonic_ms());
        let by_ms = now.time_ms().saturating_sub(reference_ms);
        (u128::from(by_ms) > AHEAD_MAX.as_millis()).then_some(by_ms)
    }

    /// Processes a batch's header. Fails with the encoded reply if the batch must not be merged.
    fn accept_batch(&self, from: u64, header: Header) -> Result<IncomingBatch, Vec<u8>> {
        if let Some(by_ms) = self.ahead_by(header.now) {
            return Err(append(&Answer::Ahead { by_ms }, Vec::new()));
        }
        let permit = self.peers.permit_merge(from).ok_or_else(|| append(&Answer::Unknown, Vec::new()))?;
        let (name, heard) = self.peers.received_from(from);
        if self.peers.is_stale_message(from, header.start, header.now) {
            // Ignore a stale message. It may contain rows that were deleted since, and whose tombstones are
            // purged.
            let answer = Answer::Heard { start: self.peers.start, heard, waits: self.waits() };
            return Err(append(&answer, Vec::new()));
        }
        self.clock.see(header.now);
        self.peers.meet(from, header.start);
        self.peers.record_view(from, header.view);
        Ok(IncomingBatch { from, header, name, heard, _permit: permit })
    }

    /// Merges a batch's remaining items, and records the batch as received.
    fn finish_batch(&self, batch: &IncomingBatch, items: &[u8]) -> Answer {
        let (from, header) = (batch.from, &batch.header);
        if !items.is_empty() {
            match self.merge_items(items, Some(batch.origin())) {
                Merged::Completely => {}
                Merged::Partly => self.peers.record_extended_ttl(from),
                Merged::Refused => return Answer::Unknown,
            }
        }
        let heard = self.peers.receive_batch(from, (header.from, header.until), header.knows, header.waits);
        Answer::Heard { start: self.peers.start, heard, waits: self.waits() }
    }

    /// Purges the tombstones that all nodes have seen, and those beyond a cache's limit. Call it about once per second.
    pub fn forget(&self) {
        // While no peer is reachable, only this call collects the local writes.
        let limit = self.collect();
        let global_watermark = if self.peers.are_any() { self.peers.global_watermark() } else { limit };
        self.record_received();
        self.transfers.remove_idle(self.store.monotonic_ms());
        for table in self.tables.load_full().values() {
            if table.has_gone() {
                table.purge_tombstones(global_watermark, |_| true);
                self.bound_tombstones(table, limit);
            } else {
                table.horizon.counted_bytes.store(0, Ordering::Relaxed);
            }
        }
    }

    pub(crate) fn message_for_digests() -> Vec<u8> {
        append(&Message::Digests, Vec::new())
    }

    pub(crate) fn message_for_page(asked: PageRequest) -> Vec<u8> {
        append(&Message::Page(asked), Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Message>("message");
        pin_postcard::<Answer>("answer");
        pin_postcard::<Vec<(u32, crate::horizon::Dropped)>>("horizons");
        pin_postcard::<Vec<(u32, crate::received::Scattered)>>("scattered_writes");
        pin_postcard::<crate::items::Item<'_>>("item");
    }
}
