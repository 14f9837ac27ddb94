//! What was written here and not yet told to all other nodes, and how much each has heard.
//!
//! A node tells each other one its own writes, in stretches: "these are all between two moments". Who has missed a stretch notices that by
//! the first moment, and asks for what it lacks. So each knows up to when it has all writes of every node, and they tell each other. What is
//! older than the least of these moments is known to all: only then may a node forget what it has deleted.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::hybrid_clock::HybridTimestamp;
use crate::table::LocalWrite;

/// News that are kept for nodes that have not heard them; beyond, those get the rows that differ.
const NEWS_MAX: usize = if cfg!(test) { 64 } else { 1 << 20 };
/// News that are kept although all have heard them, for nodes that start again.
const NEWS_KEPT: usize = if cfg!(test) { 8 } else { 1 << 8 };
/// Removed copies of which it is remembered how much they have to hand over.
const REMOVED_KEPT: usize = 16;

/// Another node.
#[derive(Debug, Default)]
struct Peer {
    name: String,
    /// Which of its starts this is; 0: nothing was heard of it.
    start: u64,
    /// The number of the first news that it has not been told.
    next: u64,
    /// It has all writes of this node up to then.
    told: HybridTimestamp,
    /// The same by its own word.
    confirmed: HybridTimestamp,
    /// This node has all of its writes up to then.
    heard: HybridTimestamp,
    /// Behind a gap, this node has all of its writes between these two moments.
    ahead: Option<(HybridTimestamp, HybridTimestamp)>,
    /// It has all writes of all nodes up to then.
    knows: HybridTimestamp,
    /// Something of its writes is missing here.
    has_gap: bool,
    /// How often there was reason to think that it has what others have written and this node has not heard, and how many of these times
    /// have been looked into.
    suspicions: u64,
    cleared: u64,
    /// It has told of a row that lives longer than this node knew, and has ended here.
    has_survivor: bool,
    /// It has something to forget, and waits to hear how much the others know.
    waits: bool,
    /// Whether it has answered last time.
    answers: bool,
    sent: Option<Sent>,
    /// In which start and when it sent the latest message that has arrived.
    last_message: (u64, HybridTimestamp),
}

/// A stretch that is on its way.
#[derive(Clone, Copy, Debug)]
struct Sent {
    next: u64,
    until: HybridTimestamp,
}

/// News for one node.
pub(crate) struct Stretch {
    /// The number of the first.
    first: u64,
    pub(crate) news: Vec<LocalWrite>,
    pub(crate) from: HybridTimestamp,
    /// Up to when they are all, if none is left out.
    until: HybridTimestamp,
    /// Whether no more are there.
    is_all: bool,
    /// Nothing was heard of the node: it may not know that this one has started.
    pub(crate) is_first: bool,
    /// The node has not confirmed all that it was sent: it had to close a gap first.
    pub(crate) is_unconfirmed: bool,
}

impl Peer {
    fn suspect(&mut self) {
        self.suspicions += 1;
    }

    /// Whether it has all news before this number, and no gap before them.
    fn has_news(&self, end: u64) -> bool {
        self.next >= end && self.confirmed >= self.told
    }

    /// Something of what it has is missing here, or may be.
    fn is_incomplete(&self) -> bool {
        self.has_gap || self.has_survivor || self.suspicions > self.cleared
    }

    /// All its writes between two moments are here. `false`: something before them is missing.
    fn hear(&mut self, (from, until): (HybridTimestamp, HybridTimestamp)) -> bool {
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
    /// The number of the first of them.
    first: u64,
    /// All writes up to here are in the list, or were.
    limit: HybridTimestamp,
    /// The limit when news were last given up.
    lost: HybridTimestamp,
    /// Up to when all writes of all nodes are here.
    known: HybridTimestamp,
    peers: BTreeMap<u64, Peer>,
    /// The last ones that were removed, and up to when their writes were here by then.
    removed: VecDeque<(u64, HybridTimestamp)>,
}

/// The other nodes.
pub(crate) struct Peers {
    /// Of this node.
    pub(crate) start: u64,
    state: Mutex<State>,
    /// Counts answers.
    answers: watch::Sender<u64>,
}

impl State {
    fn end(&self) -> u64 {
        self.first + self.news.len() as u64
    }

    /// Gives up what all have heard, or what is too much.
    fn trim(&mut self) {
        let needed = self.peers.values().map(|peer| self.end().saturating_sub(peer.next)).max();
        let kept = needed
            .map_or(0, |needed| usize::try_from(needed).unwrap_or(usize::MAX).clamp(NEWS_KEPT, NEWS_MAX));
        if let Some(surplus) = self.news.len().checked_sub(kept).filter(|surplus| *surplus > 0) {
            self.news.drain(..surplus);
            self.first += surplus as u64;
            self.lost = self.limit;
            if self.news.capacity() > 4 * (self.news.len() + NEWS_KEPT) {
                self.news.shrink_to_fit();
            }
        }
    }
}

impl Peers {
    pub(crate) fn new(start: u64) -> Self {
        Self { start: start.max(1), state: Mutex::default(), answers: watch::channel(0).0 }
    }

    /// Says who the other nodes are now, by number and name. Whether that is news.
    pub(crate) fn set(&self, nodes: Vec<(u64, String)>) -> bool {
        let mut state = self.state.lock();
        let mut old = std::mem::take(&mut state.peers);
        let mut has_changed = false;
        for (number, name) in nodes {
            let peer = old.remove(&number);
            has_changed |= peer.is_none();
            let (next, told) = (state.first, state.lost);
            let peer = peer.unwrap_or_else(|| Peer { next, told, suspicions: 1, ..Peer::default() });
            state.peers.insert(number, Peer { name, ..peer });
        }
        old.iter().for_each(|(number, peer)| state.removed.push_front((*number, peer.heard)));
        state.removed.truncate(REMOVED_KEPT);
        if !old.is_empty() {
            // One that has gone may have told some nodes what others have not heard.
            state.peers.values_mut().for_each(Peer::suspect);
        }
        has_changed || !old.is_empty()
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.state.lock().peers.values().map(|peer| peer.name.clone()).collect()
    }

    pub(crate) fn are_any(&self) -> bool {
        !self.state.lock().peers.is_empty()
    }

    /// Adds what was written here: all up to that moment.
    pub(crate) fn add(&self, news: Vec<LocalWrite>, limit: HybridTimestamp) {
        let mut state = self.state.lock();
        state.news.extend(news);
        state.limit = limit;
        state.trim();
    }

    /// The next news for a node, `most` at most; `None` while some are on their way.
    pub(crate) fn stretch(&self, number: u64, most: usize) -> Option<Stretch> {
        let state = self.state.lock();
        let peer = state.peers.get(&number).filter(|peer| peer.sent.is_none())?;
        let first = peer.next.max(state.first);
        // It has not been told all that was given up, and must notice.
        let from = if peer.next < state.first { state.lost } else { peer.told };
        let skipped = usize::try_from(first - state.first).ok()?;
        let news: Vec<LocalWrite> = state.news.iter().skip(skipped).take(most).cloned().collect();
        let is_all = skipped + news.len() >= state.news.len();
        let (is_first, is_unconfirmed) = (peer.start == 0, peer.confirmed < peer.told);
        Some(Stretch { first, news, from, until: state.limit, is_all, is_first, is_unconfirmed })
    }

    /// Whether any node waits to hear how much the others know: then each has to tell each.
    pub(crate) fn does_any_wait(&self) -> bool {
        self.state.lock().peers.values().any(|peer| peer.waits)
    }

    /// The first `count` of a stretch are on their way to a node. Gives up to when they are all.
    pub(crate) fn sending(&self, number: u64, count: usize, stretch: &Stretch) -> HybridTimestamp {
        let mut state = self.state.lock();
        let Some(peer) = state.peers.get_mut(&number) else { return stretch.from };
        let is_all = stretch.is_all && count == stretch.news.len();
        let until = if is_all { stretch.until } else { stretch.from };
        peer.sent = Some(Sent { next: stretch.first + count as u64, until });
        until
    }

    /// Notes which of its starts a node is in. After another one it has lost what only some may have heard of it, so all may lack something.
    pub(crate) fn meet(&self, number: u64, start: u64) {
        let mut state = self.state.lock();
        if let Some(peer) = state.peers.get_mut(&number).filter(|peer| peer.start != start) {
            (peer.start, peer.confirmed) = (start, HybridTimestamp::ZERO);
            state.peers.values_mut().for_each(Peer::suspect);
        }
    }

    /// A node has answered what was sent: it has all writes of this one up to `heard`.
    pub(crate) fn answered(&self, number: u64, heard: HybridTimestamp, waits: bool) {
        let mut state = self.state.lock();
        let (first, lost) = (state.first, state.lost);
        let Some(peer) = state.peers.get_mut(&number) else { return };
        (peer.waits, peer.answers, peer.confirmed) = (waits, true, heard);
        if let Some(sent) = peer.sent.take() {
            if heard >= sent.until || heard < lost {
                // What it lacks and is not kept here it has to ask for.
                (peer.next, peer.told) = (sent.next, sent.until);
            } else {
                (peer.next, peer.told) = (first, heard);
            }
        }
        state.trim();
        drop(state);
        self.answers.send_modify(|answers| *answers += 1);
    }

    pub(crate) fn failed(&self, number: u64) {
        if let Some(peer) = self.state.lock().peers.get_mut(&number) {
            (peer.sent, peer.answers) = (None, false);
        }
        self.answers.send_modify(|answers| *answers += 1);
    }

    /// Whether a later message of a node has arrived than the one that it sent at this time.
    pub(crate) fn is_overtaken(&self, number: u64, start: u64, sent_at: HybridTimestamp) -> bool {
        let mut state = self.state.lock();
        let Some(peer) = state.peers.get_mut(&number) else { return false };
        let is_overtaken = peer.last_message.0 == start && sent_at <= peer.last_message.1;
        if !is_overtaken {
            peer.last_message = (start, sent_at);
        }
        is_overtaken
    }

    /// Up to when this node's writes have arrived at another one, or are on their way.
    pub(crate) fn sent_to(&self, number: u64) -> HybridTimestamp {
        let state = self.state.lock();
        state.peers.get(&number).map_or(state.limit, |peer| peer.sent.map_or(peer.told, |sent| sent.until))
    }

    /// Up to when the writes of a copy are here that was removed, or is about to be.
    pub(crate) fn heard_of_removed(&self, number: u64) -> HybridTimestamp {
        let state = self.state.lock();
        let removed = || state.removed.iter().find(|(known, _)| *known == number).map(|(_, heard)| *heard);
        state.peers.get(&number).map(|peer| peer.heard).or_else(removed).unwrap_or_default()
    }

    /// Whether this copy has got the rows of no other yet.
    pub(crate) fn is_new(&self) -> bool {
        self.state.lock().peers.values().all(|peer| peer.cleared == 0)
    }

    /// The name of a node, and up to when its writes are here.
    pub(crate) fn heard_of(&self, number: u64) -> (String, HybridTimestamp) {
        let state = self.state.lock();
        state.peers.get(&number).map(|peer| (peer.name.clone(), peer.heard)).unwrap_or_default()
    }

    /// A node has told all its writes between two moments. Gives up to when all of them are here.
    pub(crate) fn hear(
        &self,
        number: u64,
        stretch: (HybridTimestamp, HybridTimestamp),
        knows: HybridTimestamp,
        waits: bool,
    ) -> HybridTimestamp {
        let mut state = self.state.lock();
        let Some(peer) = state.peers.get_mut(&number) else { return HybridTimestamp::ZERO };
        (peer.knows, peer.waits) = (knows, waits);
        peer.has_gap = !peer.hear(stretch);
        peer.heard
    }

    /// A node has told of a row that lives longer than this one knew, and has ended here. That may come about all the time, and must not keep
    /// a comparison from ever being the last.
    pub(crate) fn lack_survivor(&self, number: u64) {
        if let Some(peer) = self.state.lock().peers.get_mut(&number) {
            peer.has_survivor = true;
        }
    }

    /// Something that others know may be missing here.
    pub(crate) fn suspect_all(&self) {
        self.state.lock().peers.values_mut().for_each(Peer::suspect);
    }

    /// The nodes from which something is missing here.
    pub(crate) fn with_gaps(&self) -> Vec<u64> {
        let state = self.state.lock();
        state.peers.iter().filter(|(_, peer)| peer.is_incomplete()).map(|(number, _)| *number).collect()
    }

    pub(crate) fn has_compared(&self, number: u64) -> bool {
        self.state.lock().peers.get(&number).is_some_and(|peer| peer.cleared > 0)
    }

    /// Up to when one of these nodes has all writes of this one. If none of them is known here, up to when all known ones have.
    pub(crate) fn confirmed_by_any(&self, numbers: &[u64]) -> HybridTimestamp {
        let peers = &self.state.lock().peers;
        let of_these = numbers.iter().filter_map(|number| Some(peers.get(number)?.confirmed)).max();
        of_these.or_else(|| peers.values().map(|peer| peer.confirmed).min()).unwrap_or_default()
    }

    /// How often there was reason to think that something is missing that a node has.
    pub(crate) fn suspicions(&self, number: u64) -> u64 {
        self.state.lock().peers.get(&number).map_or(0, |peer| peer.suspicions)
    }

    /// Up to when this node has the writes of each.
    pub(crate) fn heard(&self) -> Vec<(u64, HybridTimestamp)> {
        self.state.lock().peers.iter().map(|(number, peer)| (*number, peer.heard)).collect()
    }

    /// This node has got from another one what that had at a moment: its own writes up to `limit`, and those of others. `suspicions`: those
    /// there were before it asked.
    pub(crate) fn caught_up(
        &self,
        number: u64,
        limit: HybridTimestamp,
        heard: &[(u64, HybridTimestamp)],
        suspicions: u64,
    ) {
        let mut state = self.state.lock();
        for (other, heard) in heard.iter().copied().chain([(number, limit)]) {
            if let Some(peer) = state.peers.get_mut(&other) {
                peer.hear((HybridTimestamp::ZERO, heard));
            }
        }
        if let Some(peer) = state.peers.get_mut(&number) {
            (peer.has_gap, peer.has_survivor) = (peer.ahead.is_some(), false);
            peer.cleared = peer.cleared.max(suspicions);
        }
    }

    /// Up to when this node has the writes of all. It stands still while anything may be missing.
    pub(crate) fn knows(&self) -> HybridTimestamp {
        let mut state = self.state.lock();
        if !state.peers.values().any(Peer::is_incomplete) {
            state.known = state.peers.values().map(|peer| peer.heard).min().unwrap_or(state.limit);
        }
        state.known
    }

    /// Up to when all nodes have the writes of all.
    pub(crate) fn known_to_all(&self) -> HybridTimestamp {
        let own = self.knows();
        let state = self.state.lock();
        state.peers.values().map(|peer| peer.knows).min().map_or(own, |others| others.min(own))
    }

    /// The nodes that lack some of this one's writes.
    pub(crate) fn lagging(&self) -> Vec<u64> {
        let state = self.state.lock();
        let lagging = state.peers.iter().filter(|(_, peer)| !peer.has_news(state.end()));
        lagging.map(|(number, _)| *number).collect()
    }

    /// The number that the next news will have.
    pub(crate) fn end(&self) -> u64 {
        self.state.lock().end()
    }

    /// Waits until so many nodes have all news before this number; `None`: all that answer. Says how many have.
    pub(crate) async fn told(
        self: Arc<Self>,
        end: u64,
        wanted: Option<usize>,
        within: Option<Duration>,
    ) -> usize {
        let mut answers = self.answers.subscribe();
        let has = |peer: &&Peer| peer.has_news(end);
        let are_told = |_: &u64| {
            let state = self.state.lock();
            let told = state.peers.values().filter(has).count();
            wanted.unwrap_or_else(|| state.peers.values().filter(|peer| peer.answers).count()) <= told
        };
        let waited = answers.wait_for(are_told);
        match within {
            // Whether it was in time is told by the number.
            Some(within) => drop(tokio::time::timeout(within, waited).await),
            None => drop(waited.await),
        }
        self.state.lock().peers.values().filter(has).count()
    }
}

#[cfg(test)]
mod tests;
