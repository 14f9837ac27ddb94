//! Replication messages: batches of writes, and each node's progress.

use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::futures::Notified;

use crate::change::{Bytes, Change, PartFilter};
use crate::eventual_replica::EventualReplica;
use crate::hybrid_clock::HybridTimestamp;
use crate::key_timestamps::KeyTimestamps;
use crate::merging::Origin;
use crate::repair::{Digests, Page, PageRequest};
use crate::table::{LocalWrite, Locked, Table};

/// Maximum number of writes considered for one message.
const MAX_BATCH_WRITES: usize = 1 << 13;
/// The size in bytes at which a message accepts no more changes.
pub(crate) const MESSAGE_TARGET_BYTES: usize = if cfg!(test) { 100 } else { 1 << 20 };
/// Timestamps further ahead than this are rejected, because they would advance every node's clock.
const AHEAD_MAX: Duration = Duration::from_secs(60);

/// A message to another replica.
#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    News(Header),
    Digests,
    Page(PageRequest),
    /// A removed replica's current time, followed by its last writes.
    HandOver(HybridTimestamp),
    /// Asks whether the receiver has loaded the sender's rows.
    HasRows,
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
}

/// One of the changes that follow a header.
#[derive(Serialize, Deserialize)]
pub(crate) enum Item<'a> {
    Change(#[serde(borrow)] Change<'a>),
    /// The table was cleared.
    Cleared {
        table: u32,
        timestamp: HybridTimestamp,
    },
    SetChange(#[serde(borrow)] Change<'a>),
    /// A deletion of the key removed nothing on the sender.
    Invalidated {
        table: u32,
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
    },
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
}

/// The outcome of sending a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BatchOutcome {
    /// The peer applied the batch.
    Taken,
    /// The peer rejected the batch, because this node's clock is ahead by this many milliseconds.
    Ahead(u64),
    /// The reply was invalid.
    Unknown,
}

pub(crate) fn append(value: &impl Serialize, to: Vec<u8>) -> Vec<u8> {
    // Encoding numbers and bytes into memory cannot fail.
    postcard::to_extend(value, to).unwrap_or_default()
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
        let _collecting = self.collecting.lock();
        let now_ms = if self.awaits_time.load(Ordering::SeqCst) { 0 } else { self.store.now_ms() };
        // Any write with an earlier timestamp has finished or still holds its shard lock.
        let limit = self.clock.limit(now_ms);
        let mut news = Vec::new();
        self.tables.load().values().for_each(|table| table.take_pending_writes(&mut news));
        self.peers.add(news, limit);
        limit
    }

    /// The next message for a peer, if any. A message without writes is sent only on first contact, or if
    /// `is_due` and a node is waiting for progress. One message may be in flight at a time; complete it with
    /// [`EventualReplica::process_reply`] or [`EventualReplica::mark_unanswered`].
    pub fn next_message_for(&self, peer: u64, is_due: bool) -> Option<Vec<u8>> {
        self.collect();
        let stretch = self.peers.stretch(peer, MAX_BATCH_WRITES)?;
        let waits = self.waits();
        let is_awaited = is_due && (waits || stretch.is_unconfirmed || self.peers.any_awaits_watermarks());
        if stretch.news.is_empty() && !stretch.is_first && !is_awaited {
            return None;
        }
        let (mut items, mut count) = (Vec::new(), 0);
        for news in &stretch.news {
            if items.len() >= MESSAGE_TARGET_BYTES {
                break;
            }
            items = self.append_write(news, items);
            count += 1;
        }
        let (from, until) = (stretch.from, self.peers.sending(peer, count, &stretch));
        let now = self.clock.limit(self.store.now_ms());
        let start = self.peers.start;
        let (_, heard) = self.peers.received_from(peer);
        let header = Header { start, now, from, until, knows: self.peers.knows(), heard, waits };
        let mut message = append(&Message::News(header), Vec::new());
        message.append(&mut items);
        Some(message)
    }

    /// Whether this replica has tombstones that are waiting to be purged.
    pub(crate) fn waits(&self) -> bool {
        self.tables.load().values().any(|table| table.has_gone())
    }

    /// Appends the parts of a write that are still current. Later writes have their own queue entries.
    fn append_write(&self, news: &LocalWrite, to: Vec<u8>) -> Vec<u8> {
        let Some(table) = self.table_numbered(news.table) else { return to };
        let Some(key) = &news.key else {
            return append(&Item::Cleared { table: news.table, timestamp: news.timestamp }, to);
        };
        if news.is_invalidation {
            return append(&Item::Invalidated { table: news.table, key: Bytes::Borrowed(&key[..]) }, to);
        }
        self.append_key(&table, key, PartFilter::At(news.timestamp, news.names.as_deref()), to)
    }

    /// Appends the selected parts of a key.
    pub(crate) fn append_key(
        &self,
        table: &Table,
        key: &[u8],
        filter: PartFilter<'_>,
        to: Vec<u8>,
    ) -> Vec<u8> {
        let mut shard = table.lock(table.shard_of(key));
        let locked = Locked::new(table, key, &mut shard);
        let Some(parts) = locked.known().map(KeyTimestamps::parts) else { return to };
        let row = locked.row();
        let change = Change::of(table.number(), key, &parts, row.as_ref(), filter);
        if !change.has_selected_parts(filter) {
            return to;
        }
        append(&if change.is_set { Item::SetChange(change) } else { Item::Change(change) }, to)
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

    /// Handles a message from another node and returns the reply.
    #[must_use]
    pub fn answer(&self, from: u64, message: &[u8]) -> Vec<u8> {
        let answer = match postcard::take_from_bytes(message) {
            Ok((Message::News(header), items)) => self.receive_batch(from, &header, items),
            Ok((Message::Digests, _)) => Answer::Digests(self.digests()),
            Ok((Message::Page(asked), _)) => Answer::Page(self.page(&asked)),
            Ok((Message::HandOver(now), items)) => self.apply_hand_over(from, now, items),
            Ok((Message::HasRows, _)) => Answer::HasRows(!self.incomplete().contains(&from)),
            Err(_) => Answer::Unknown,
        };
        append(&answer, Vec::new())
    }

    /// By how many milliseconds a clock is ahead of this node's, if that is too much.
    pub(crate) fn ahead_by(&self, now: HybridTimestamp) -> Option<u64> {
        // Also compare with the hybrid clock, which stays ahead on all nodes if the cluster time is set back.
        let by_ms = now.time_ms().saturating_sub(self.store.now_ms().max(self.clock.latest_ms()));
        (u128::from(by_ms) > AHEAD_MAX.as_millis()).then_some(by_ms)
    }

    fn receive_batch(&self, from: u64, header: &Header, items: &[u8]) -> Answer {
        if let Some(by_ms) = self.ahead_by(header.now) {
            return Answer::Ahead { by_ms };
        }
        let (name, heard) = self.peers.received_from(from);
        if self.peers.is_stale_message(from, header.start, header.now) {
            // Ignore a stale message. It may contain rows that were deleted since, and whose tombstones are
            // purged.
            return Answer::Heard { start: self.peers.start, heard, waits: self.waits() };
        }
        self.clock.see(header.now);
        self.peers.meet(from, header.start);
        if !self.merge_items(items, Some(Origin { name: &name, heard, delivered: header.heard })) {
            self.peers.record_extended_ttl(from);
        }
        let heard = self.peers.receive_batch(from, (header.from, header.until), header.knows, header.waits);
        Answer::Heard { start: self.peers.start, heard, waits: self.waits() }
    }

    /// Merges encoded changes. Returns `false` if some could not be applied completely.
    pub(crate) fn merge_items(&self, mut items: &[u8], from: Option<Origin<'_>>) -> bool {
        let mut is_complete = true;
        while !items.is_empty() {
            let Ok((item, rest)) = postcard::take_from_bytes(items) else { return false };
            items = rest;
            let is_set = matches!(item, Item::SetChange(_));
            match item {
                Item::Change(change) | Item::SetChange(change) => {
                    let change = Change { is_set, ..change };
                    // A table that does not exist here yet gets its rows by anti-entropy once it is created.
                    let table = self.table_numbered(change.table);
                    is_complete &= table.is_some_and(|table| self.merge(&table, &change, from));
                }
                Item::Cleared { table, timestamp } => {
                    if let Some(table) = self.table_numbered(table) {
                        self.merge_clearing(&table, timestamp);
                    }
                }
                Item::Invalidated { table, key } => {
                    if let Some(table) = self.table_numbered(table) {
                        table.copy.end_lease(&key);
                    }
                }
            }
        }
        is_complete
    }

    /// Purges the tombstones that all nodes have seen. Call it about once per second.
    pub fn forget(&self) {
        // While no peer is reachable, only this call collects the local writes.
        let limit = self.collect();
        let global_watermark = if self.peers.are_any() { self.peers.global_watermark() } else { limit };
        for table in self.tables.load().values().filter(|table| table.has_gone()) {
            table.purge_tombstones(global_watermark);
        }
    }

    pub(crate) fn message_for_digests() -> Vec<u8> {
        append(&Message::Digests, Vec::new())
    }

    pub(crate) fn message_for_page(asked: PageRequest) -> Vec<u8> {
        append(&Message::Page(asked), Vec::new())
    }
}
