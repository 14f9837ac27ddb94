//! Agreement on the last writes of a removed replica.
//!
//! Replicas learn of a removal at different times, and each accepts the removed replica's writes until then.
//! That moment is its *cut-off*. Every batch carries the sender's [`View`]. A replica that sees a peer's new
//! cut-off fetches that peer's rows, so all replicas end up with every write that any of them accepted.
//!
//! Invariant: a watermark advances only while all peers report the same set of replicas as this one. A
//! tombstone is therefore not purged while a removed replica's writes can still arrive or are still spreading.

use std::sync::{Arc, Weak};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{Peer, Peers, State};

/// The membership as one replica reports it to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct View {
    /// A digest of the replicas other than these two. A partition's replica does not know its own ID.
    others: u64,
    /// The number of cut-offs since the sender started.
    pub(super) cut_offs: u64,
}

/// Held while rows from a peer are merged. The peer's cut-off is delayed until it is dropped.
pub(crate) type MergePermit = Arc<()>;

/// This replica's side of the agreement.
#[derive(Default)]
pub(super) struct Membership {
    /// A digest of all peers.
    digest: u64,
    cut_offs: u64,
    /// The permits of removed peers.
    permits: Vec<Weak<()>>,
}

fn digest_of(number: u64) -> u64 {
    xxh3_64(&number.to_le_bytes())
}

impl State {
    /// Records a change of `peers`. `removed` are the replicas that are no longer among them.
    pub(super) fn update_membership<'p>(&mut self, removed: impl Iterator<Item = &'p Peer>) {
        let membership = &mut self.membership;
        membership.digest = self.peers.keys().fold(0, |digest, number| digest ^ digest_of(*number));
        membership.permits.retain(|permit| permit.strong_count() > 0);
        for peer in removed {
            membership.cut_offs += 1;
            membership.permits.push(Arc::downgrade(&peer.permit));
        }
    }

    fn is_merging_from_removed(&self) -> bool {
        self.membership.permits.iter().any(|permit| permit.strong_count() > 0)
    }

    /// The view to report to a peer, or `None` while a cut-off is pending.
    pub(super) fn view_for(&self, number: u64) -> Option<View> {
        let Membership { digest, cut_offs, .. } = self.membership;
        (!self.is_merging_from_removed()).then(|| View { others: digest ^ digest_of(number), cut_offs })
    }

    /// Whether this replica and all its peers accept writes from the same replicas.
    pub(super) fn is_membership_agreed(&self) -> bool {
        !self.is_membership_disputed() && self.peers.values().all(|peer| peer.view.is_some())
    }

    /// Whether a peer is known to accept writes from other replicas than this one does. An idle peer may not have
    /// reported its view.
    pub(super) fn is_membership_disputed(&self) -> bool {
        let disagrees = |(number, peer): (&u64, &Peer)| {
            peer.view.is_some_and(|view| view.others != self.membership.digest ^ digest_of(*number))
        };
        self.is_merging_from_removed() || self.peers.iter().any(disagrees)
    }
}

impl Peers {
    /// Permits merging rows from a replica, unless it was removed.
    pub(crate) fn permit_merge(&self, number: u64) -> Option<MergePermit> {
        let state = self.state.lock();
        match state.peers.get(&number) {
            Some(peer) => Some(peer.permit.clone()),
            None if state.removed.iter().any(|(removed, _)| *removed == number) => None,
            // A replica that has just been added.
            None => Some(MergePermit::default()),
        }
    }

    /// Records a peer's view, and schedules anti-entropy with the peer if it reports a new cut-off.
    pub(crate) fn record_view(&self, number: u64, view: Option<View>) {
        let mut state = self.state.lock();
        let Some(peer) = state.peers.get_mut(&number) else { return };
        if view.is_some_and(|view| view.cut_offs != peer.view.unwrap_or_default().cut_offs) {
            peer.schedule_repair();
        }
        peer.view = view;
    }
}
