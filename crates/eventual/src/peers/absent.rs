//! Peer bookkeeping for tombstones that are dropped before every peer has received them.

use super::{Peer, Peers};
use crate::hybrid_clock::HybridTimestamp;
use crate::received::{Prefix, RunProgress};

impl Peers {
    /// Drops the queued writes up to a time. Schedules anti-entropy with the peers that lack them, because those may
    /// have rows that were deleted.
    pub(crate) fn abandon_writes_until(&self, until: HybridTimestamp) {
        let mut state = self.state.lock();
        // The queue is only roughly in the order of its timestamps.
        let count = state.news.iter().take_while(|write| write.timestamp <= until).count();
        state.drop_oldest(count);
        state.peers.values_mut().filter(|peer| peer.confirmed < until).for_each(Peer::schedule_repair);
    }

    /// The writes that this node has, unless earlier ones may be missing.
    pub(crate) fn received_if_complete(&self, own: u64) -> Option<Prefix> {
        let state = self.state.lock();
        let others = state.peers.iter().map(|(number, peer)| (*number, peer.heard));
        // A replica that does not know all its peers yet may lack even its own writes from before a restart.
        let knows_peers = !state.peers.is_empty() && !state.is_membership_disputed();
        let is_complete = knows_peers && !state.peers.values().any(Peer::is_incomplete);
        is_complete
            .then(|| Prefix { of_all: state.known, by_node: others.chain([(own, state.limit)]).collect() })
    }

    /// The progress with each peer that has sent a batch. `now` is the time of this node's clock.
    pub(crate) fn run_progress(&self, now: HybridTimestamp) -> Vec<RunProgress> {
        let progress = |(node, peer): (&u64, &Peer)| {
            let (start, sent_at) = peer.last_message;
            // Anti-entropy with a third node may have advanced `heard` into a later run.
            let until = peer.heard.min(sent_at);
            (start != 0).then_some(RunProgress { node: *node, start, now: now.max(sent_at), until })
        };
        self.state.lock().peers.iter().filter_map(progress).collect()
    }

    /// Whether this replica has yet to load its first rows from a peer that replies.
    pub(crate) fn is_loading(&self) -> bool {
        self.is_new() && self.state.lock().peers.values().any(|peer| peer.answers)
    }
}
