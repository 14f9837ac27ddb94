//! The queue of local writes to replicate, and each peer's progress.
//!
//! A node sends its own writes to each peer in batches, each covering all writes in a timestamp range. A peer
//! that missed a batch detects the gap from the start of the next range and fetches what it lacks. Each node
//! thus knows up to which time it has every node's writes, and reports this watermark to its peers. All nodes
//! have everything older than the lowest watermark, so only tombstones below it may be purged.

mod absent;
mod cut_off;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::hybrid_clock::HybridTimestamp;
use crate::table::LocalWrite;
use cut_off::Membership;
pub(crate) use cut_off::{MergePermit, View};

/// Maximum number of writes queued for lagging peers. Beyond that, they catch up by anti-entropy.
const MAX_QUEUED_WRITES: usize = if cfg!(test) { 64 } else { 1 << 20 };
/// Maximum size of their keys and names. The latest write stays queued whatever its size.
const MAX_QUEUED_BYTES: usize = if cfg!(test) { 64 << 10 } else { 64 << 20 };
/// Number of writes retained after all peers have them, for peers that restart.
const MIN_RETAINED_WRITES: usize = if cfg!(test) { 8 } else { 1 << 8 };
/// Number of removed replicas whose progress is retained for their hand-over.
const REMOVED_KEPT: usize = 16;

/// The replication state of one peer.
#[derive(Debug, Default)]
struct Peer {
    name: String,
    /// The peer's start number, which changes when it restarts, or 0 before first contact.
    start: u64,
    /// The queue position of the first write not yet sent to the peer.
    next: u64,
    /// The peer has been sent all local writes up to this time.
    sent_until: HybridTimestamp,
    /// The peer has confirmed all local writes up to this time.
    confirmed: HybridTimestamp,
    /// This node has all of the peer's writes up to this time.
    heard: HybridTimestamp,
    /// A range of the peer's writes that was received after a gap.
    ahead: Option<(HybridTimestamp, HybridTimestamp)>,
    /// The peer's watermark: it has every node's writes up to this time.
    knows: HybridTimestamp,
    /// Whether some of the peer's writes are missing here.
    has_gap: bool,
    /// How many times anti-entropy with the peer has been scheduled, because the peer may have other nodes'
    /// writes that are missing here.
    repairs_scheduled: u64,
    /// How many of the scheduled repairs have been completed.
    cleared: u64,
    /// Whether the peer extended the TTL of a row that has already expired here.
    has_extended_ttl: bool,
    /// Whether the last repair rejected the peer's rows, because its clock is too far ahead.
    is_ahead: bool,
    /// Whether the peer has tombstones and is waiting for the other nodes' watermarks.
    waits: bool,
    /// Whether the peer replied to the last message.
    answers: bool,
    sent: Option<Sent>,
    /// The start number and send time of the latest message received from the peer.
    last_message: (u64, HybridTimestamp),
    /// The view in the peer's latest batch.
    view: Option<View>,
    /// How many of this node's cut-offs the peer has received.
    cut_offs_delivered: u64,
    permit: MergePermit,
}

/// A batch in flight.
#[derive(Clone, Copy, Debug)]
struct Sent {
    next: u64,
    until: HybridTimestamp,
    view: Option<View>,
}

/// A batch of writes for one peer.
pub(crate) struct WriteBatch {
    /// The queue position of the first write.
    first: u64,
    pub(crate) news: Vec<LocalWrite>,
    pub(crate) from: HybridTimestamp,
    /// The end of the covered range, if the whole batch is sent.
    until: HybridTimestamp,
    /// Whether the batch reaches the end of the queue.
    is_all: bool,
    /// The peer may not know that this node has started, or of its latest cut-off.
    pub(crate) is_announcement: bool,
    pub(crate) view: Option<View>,
    /// The peer has not confirmed everything sent to it, because it had to close a gap first.
    pub(crate) is_unconfirmed: bool,
}

impl Peer {
    fn schedule_repair(&mut self) {
        self.repairs_scheduled += 1;
    }

    /// Whether the peer may have rows that are missing here.
    fn is_incomplete(&self) -> bool {
        self.has_gap || self.has_extended_ttl || self.repairs_scheduled > self.cleared
    }

    /// Records that all of the peer's writes in a time range were received. Returns `false` if there is a gap
    /// before the range.
    fn receive_batch(&mut self, (from, until): (HybridTimestamp, HybridTimestamp)) -> bool {
        if self.heard < from {
            self.ahead = match self.ahead {
                Some((first, last)) if first <= from && from <= last => Some((first, last.max(until))),
                _ => Some((from, until)),
            };
            return false;
        }
        self.heard = self.heard.max(until);
        if let Some((_, last)) = self.ahead.filter(|(first, _)| *first <= self.heard) {
            (self.heard, self.ahead) = (self.heard.max(last), None);
        }
        true
    }
}

#[derive(Default)]
struct State {
    news: VecDeque<LocalWrite>,
    /// The sum of [`LocalWrite::bytes`] over `news`.
    bytes: usize,
    /// The position of the first write in `news`.
    first: u64,
    /// All local writes up to this time have been queued.
    limit: HybridTimestamp,
    /// The value of `limit` when writes were last dropped from the queue, or bypassed it.
    lost: HybridTimestamp,
    /// The value of `limit` when writes last bypassed the queue. No batch covers an earlier time.
    gap: HybridTimestamp,
    /// This node has every node's writes up to this time.
    known: HybridTimestamp,
    peers: BTreeMap<u64, Peer>,
    /// Recently removed peers, each with the time up to which its writes had been received.
    removed: VecDeque<(u64, HybridTimestamp)>,
    membership: Membership,
}

/// The other nodes.
pub(crate) struct Peers {
    /// This node's start number, which identifies its current run.
    pub(crate) start: u64,
    state: Mutex<State>,
    /// Counts replies, to wake waiters.
    answers: watch::Sender<u64>,
}

impl State {
    fn end(&self) -> u64 {
        self.first + self.news.len() as u64
    }

    /// Whether a peer has confirmed everything sent to it, and has fetched the writes that bypassed the queue.
    fn has_confirmed(&self, peer: &Peer) -> bool {
        peer.confirmed >= peer.sent_until.max(self.gap)
    }

    /// Whether a peer has confirmed all writes before queue position `end`, without gaps.
    fn has_confirmed_until(&self, peer: &Peer, end: u64) -> bool {
        peer.next >= end && self.has_confirmed(peer)
    }

    /// Drops the writes that all peers have, and any beyond the queue's limits.
    fn trim(&mut self) {
        let needed = self.peers.values().map(|peer| self.end().saturating_sub(peer.next)).max();
        let kept = needed.map_or(0, |needed| {
            usize::try_from(needed).unwrap_or(usize::MAX).clamp(MIN_RETAINED_WRITES, MAX_QUEUED_WRITES)
        });
        self.drop_oldest(self.news.len().saturating_sub(kept));
        while self.bytes > MAX_QUEUED_BYTES && self.news.len() > 1 {
            self.drop_oldest(1);
        }
    }

    fn drop_oldest(&mut self, count: usize) {
        if count > 0 {
            self.bytes -= self.news.drain(..count).map(|write| write.bytes()).sum::<usize>();
            self.first += count as u64;
            self.lost = self.limit;
            if self.news.capacity() > 4 * (self.news.len() + MIN_RETAINED_WRITES) {
                self.news.shrink_to_fit();
            }
        }
    }
}

impl Peers {
    pub(crate) fn new(start: u64) -> Self {
        Self { start: start.max(1), state: Mutex::default(), answers: watch::channel(0).0 }
    }

    /// Sets the peers, by ID and name. Returns whether the set changed.
    pub(crate) fn set(&self, nodes: Vec<(u64, String)>) -> bool {
        let mut state = self.state.lock();
        let mut old = std::mem::take(&mut state.peers);
        let mut has_changed = false;
        for (number, name) in nodes {
            let peer = old.remove(&number);
            has_changed |= peer.is_none();
            let (next, sent_until) = (state.first, state.lost);
            let peer =
                peer.unwrap_or_else(|| Peer { next, sent_until, repairs_scheduled: 1, ..Peer::default() });
            state.peers.insert(number, Peer { name, ..peer });
        }
        old.iter().for_each(|(number, peer)| state.removed.push_front((*number, peer.heard)));
        state.removed.truncate(REMOVED_KEPT);
        state.update_membership(old.values());
        if !old.is_empty() {
            // A removed peer may have sent some writes to only some of the nodes.
            state.peers.values_mut().for_each(Peer::schedule_repair);
        }
        has_changed || !old.is_empty()
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.state.lock().peers.values().map(|peer| peer.name.clone()).collect()
    }

    pub(crate) fn are_any(&self) -> bool {
        !self.state.lock().peers.is_empty()
    }

    /// Queues local writes, which must be complete up to `limit`.
    pub(crate) fn add(&self, news: Vec<LocalWrite>, limit: HybridTimestamp) {
        let bytes: usize = news.iter().map(LocalWrite::bytes).sum();
        let mut state = self.state.lock();
        state.bytes += bytes;
        state.news.extend(news);
        state.limit = limit;
        state.trim();
    }

    /// Makes all peers detect a gap in this node's writes up to `State::limit`, so that they fetch the rows
    /// that were never queued.
    pub(crate) fn announce_gap(&self) {
        let mut state = self.state.lock();
        (state.gap, state.lost) = (state.limit, state.limit);
    }

    /// The next batch of at most `most` writes for a peer, or `None` while one is in flight.
    pub(crate) fn stretch(&self, number: u64, most: usize) -> Option<WriteBatch> {
        let state = self.state.lock();
        let peer = state.peers.get(&number).filter(|peer| peer.sent.is_none())?;
        let first = peer.next.max(state.first);
        // If writes were dropped before they were sent, start the range after them so that the peer detects
        // the gap.
        let from = if peer.next < state.first { state.lost } else { peer.sent_until.max(state.gap) };
        let skipped = usize::try_from(first - state.first).ok()?;
        let news: Vec<LocalWrite> = state.news.iter().skip(skipped).take(most).cloned().collect();
        let is_all = skipped + news.len() >= state.news.len();
        let (view, is_unconfirmed) = (state.view_for(number), !state.has_confirmed(peer));
        let is_announcement =
            peer.start == 0 || view.is_some_and(|view| view.cut_offs > peer.cut_offs_delivered);
        Some(WriteBatch {
            first,
            news,
            from,
            until: state.limit,
            is_all,
            is_announcement,
            view,
            is_unconfirmed,
        })
    }

    /// Whether any peer is waiting for watermarks. If so, every node must send its own to every other.
    pub(crate) fn any_awaits_watermarks(&self) -> bool {
        self.state.lock().peers.values().any(|peer| peer.waits)
    }

    /// Marks the first `count` writes of a batch as in flight. Returns the end of the range that they cover.
    pub(crate) fn sending(&self, number: u64, count: usize, stretch: &WriteBatch) -> HybridTimestamp {
        let mut state = self.state.lock();
        let Some(peer) = state.peers.get_mut(&number) else { return stretch.from };
        let is_all = stretch.is_all && count == stretch.news.len();
        let until = if is_all { stretch.until } else { stretch.from };
        peer.sent = Some(Sent { next: stretch.first + count as u64, until, view: stretch.view });
        until
    }

    /// Records a peer's start number. Before restarting, it may have sent writes to only some nodes, so a new
    /// start schedules anti-entropy with all peers.
    pub(crate) fn meet(&self, number: u64, start: u64) {
        let mut state = self.state.lock();
        if let Some(peer) = state.peers.get_mut(&number).filter(|peer| peer.start != start) {
            (peer.start, peer.confirmed, peer.view) = (start, HybridTimestamp::ZERO, None);
            state.peers.values_mut().for_each(Peer::schedule_repair);
        }
    }

    /// Records a peer's reply: it has all local writes up to `heard`.
    pub(crate) fn answered(&self, number: u64, heard: HybridTimestamp, waits: bool) {
        let mut state = self.state.lock();
        let (first, lost) = (state.first, state.lost);
        let Some(peer) = state.peers.get_mut(&number) else { return };
        (peer.waits, peer.answers, peer.confirmed) = (waits, true, heard);
        if let Some(sent) = peer.sent.take() {
            peer.cut_offs_delivered = sent.view.map_or(peer.cut_offs_delivered, |view| view.cut_offs);
            if heard >= sent.until || heard < lost {
                // The peer is up to date, or must use anti-entropy for writes that are no longer queued here.
                (peer.next, peer.sent_until) = (sent.next, sent.until);
            } else {
                (peer.next, peer.sent_until) = (first, heard);
            }
        }
        state.trim();
        drop(state);
        self.answers.send_modify(|answers| *answers += 1);
    }

    pub(crate) fn abandon_batch(&self, number: u64) {
        self.state.lock().peers.entry(number).and_modify(|peer| peer.sent = None);
    }

    pub(crate) fn failed(&self, number: u64) {
        if let Some(peer) = self.state.lock().peers.get_mut(&number) {
            (peer.sent, peer.answers) = (None, false);
        }
        self.answers.send_modify(|answers| *answers += 1);
    }

    /// Whether the message sent at `sent_at` is stale, because the same or a later message from the peer has
    /// already arrived.
    pub(crate) fn is_stale_message(&self, number: u64, start: u64, sent_at: HybridTimestamp) -> bool {
        let mut state = self.state.lock();
        let Some(peer) = state.peers.get_mut(&number) else { return false };
        let is_stale_message = peer.last_message.0 == start && sent_at <= peer.last_message.1;
        if !is_stale_message {
            peer.last_message = (start, sent_at);
        }
        is_stale_message
    }

    /// The time up to which the writes of a removed, or soon to be removed, replica have been received.
    pub(crate) fn received_from_removed(&self, number: u64) -> HybridTimestamp {
        let state = self.state.lock();
        let removed = || state.removed.iter().find(|(known, _)| *known == number).map(|(_, heard)| *heard);
        state.peers.get(&number).map(|peer| peer.heard).or_else(removed).unwrap_or_default()
    }

    /// Whether this replica has not yet loaded the rows of any peer.
    pub(crate) fn is_new(&self) -> bool {
        self.state.lock().peers.values().all(|peer| peer.cleared == 0)
    }

    /// A peer's name and the time up to which its writes have been received.
    pub(crate) fn received_from(&self, number: u64) -> (String, HybridTimestamp) {
        let state = self.state.lock();
        state.peers.get(&number).map(|peer| (peer.name.clone(), peer.heard)).unwrap_or_default()
    }

    /// Records a batch from a peer. Returns the time up to which all its writes have been received.
    pub(crate) fn receive_batch(
        &self,
        number: u64,
        stretch: (HybridTimestamp, HybridTimestamp),
        knows: HybridTimestamp,
        waits: bool,
    ) -> HybridTimestamp {
        let mut state = self.state.lock();
        let Some(peer) = state.peers.get_mut(&number) else { return HybridTimestamp::ZERO };
        (peer.knows, peer.waits) = (knows, waits);
        peer.has_gap = !peer.receive_batch(stretch);
        peer.heard
    }

    /// Records that a peer extended the TTL of a row that has expired here. This can happen continually, so
    /// it does not increment `repairs_scheduled`, which could keep anti-entropy from ever finishing.
    pub(crate) fn record_extended_ttl(&self, number: u64) {
        if let Some(peer) = self.state.lock().peers.get_mut(&number) {
            peer.has_extended_ttl = true;
        }
    }

    /// Records that a peer's rows were rejected for their future timestamps.
    pub(crate) fn reject(&self, number: u64) {
        if let Some(peer) = self.state.lock().peers.get_mut(&number) {
            peer.is_ahead = true;
        }
    }

    pub(crate) fn is_ahead(&self, number: u64) -> bool {
        self.state.lock().peers.get(&number).is_some_and(|peer| peer.is_ahead)
    }

    /// Schedules anti-entropy with all peers.
    pub(crate) fn schedule_repair_with_all(&self) {
        self.state.lock().peers.values_mut().for_each(Peer::schedule_repair);
    }

    /// The peers that may have rows missing here.
    pub(crate) fn with_gaps(&self) -> Vec<u64> {
        let state = self.state.lock();
        state.peers.iter().filter(|(_, peer)| peer.is_incomplete()).map(|(number, _)| *number).collect()
    }

    pub(crate) fn has_compared(&self, number: u64) -> bool {
        self.state.lock().peers.get(&number).is_some_and(|peer| peer.cleared > 0)
    }

    /// The latest time up to which any peer in `numbers` has confirmed all local writes. If none of those
    /// peers is known, returns the time up to which every known peer has confirmed them.
    pub(crate) fn confirmed_by_any(&self, numbers: &[u64]) -> HybridTimestamp {
        let peers = &self.state.lock().peers;
        let of_these = numbers.iter().filter_map(|number| Some(peers.get(number)?.confirmed)).max();
        of_these.or_else(|| peers.values().map(|peer| peer.confirmed).min()).unwrap_or_default()
    }

    /// How many times anti-entropy with a peer has been scheduled.
    pub(crate) fn repairs_scheduled(&self, number: u64) -> u64 {
        self.state.lock().peers.get(&number).map_or(0, |peer| peer.repairs_scheduled)
    }

    /// For each peer, the time up to which its writes have been received.
    pub(crate) fn heard(&self) -> Vec<(u64, HybridTimestamp)> {
        self.state.lock().peers.iter().map(|(number, peer)| (*number, peer.heard)).collect()
    }

    /// Records completed anti-entropy with a peer: this node now has the peer's writes up to `limit`, and
    /// other nodes' writes up to `heard`. `repairs_scheduled` is the peer's count of scheduled repairs when
    /// this one began.
    pub(crate) fn caught_up(
        &self,
        number: u64,
        limit: HybridTimestamp,
        heard: &[(u64, HybridTimestamp)],
        repairs_scheduled: u64,
    ) {
        let mut state = self.state.lock();
        for (other, heard) in heard.iter().copied().chain([(number, limit)]) {
            if let Some(peer) = state.peers.get_mut(&other) {
                peer.receive_batch((HybridTimestamp::ZERO, heard));
            }
        }
        if let Some(peer) = state.peers.get_mut(&number) {
            (peer.has_gap, peer.has_extended_ttl, peer.is_ahead) = (peer.ahead.is_some(), false, false);
            peer.cleared = peer.cleared.max(repairs_scheduled);
        }
    }

    /// This node's watermark: it has every node's writes up to this time. It does not advance while anything
    /// may be missing.
    pub(crate) fn knows(&self) -> HybridTimestamp {
        let mut state = self.state.lock();
        if !state.peers.values().any(Peer::is_incomplete) && state.is_membership_agreed() {
            state.known = state.peers.values().map(|peer| peer.heard).min().unwrap_or(state.limit);
        }
        state.known
    }

    /// The time up to which every node has every node's writes.
    pub(crate) fn global_watermark(&self) -> HybridTimestamp {
        let own = self.knows();
        let state = self.state.lock();
        state.peers.values().map(|peer| peer.knows).min().map_or(own, |others| others.min(own))
    }

    /// The peers that lack some local writes.
    pub(crate) fn lagging(&self) -> Vec<u64> {
        let state = self.state.lock();
        let lagging = state.peers.iter().filter(|(_, peer)| !state.has_confirmed_until(peer, state.end()));
        lagging.map(|(number, _)| *number).collect()
    }

    /// The queue position of the next write.
    pub(crate) fn end(&self) -> u64 {
        self.state.lock().end()
    }

    /// Waits until `wanted` peers (`None`: all responsive ones) have all writes before position `end`.
    /// Returns how many have.
    pub(crate) async fn wait_for_confirmations(
        self: Arc<Self>,
        end: u64,
        wanted: Option<usize>,
        within: Option<Duration>,
    ) -> usize {
        let mut answers = self.answers.subscribe();
        let count =
            |state: &State| state.peers.values().filter(|peer| state.has_confirmed_until(peer, end)).count();
        let is_confirmed = |_: &u64| {
            let state = self.state.lock();
            let confirmations = count(&state);
            wanted.unwrap_or_else(|| state.peers.values().filter(|peer| peer.answers).count())
                <= confirmations
        };
        let waited = answers.wait_for(is_confirmed);
        match within {
            // The returned count shows whether the wait timed out.
            Some(within) => drop(tokio::time::timeout(within, waited).await),
            None => drop(waited.await),
        }
        count(&self.state.lock())
    }
}

#[cfg(test)]
mod tests;
