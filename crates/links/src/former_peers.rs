//! Detects a node that has lost its data directory while its cluster still dials it.
//!
//! A dialler that finds another node ID at a member's address completes the handshake anyway, and states the name
//! of the member that it expected. If that is the acceptor's name, the dialler is a *former peer* of the acceptor.
//! Such a connection carries no messages.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::hello::Sought;
use crate::identity::NodeId;
use crate::link::MAX_REFUSED_DELAY;
use crate::links::Links;
use crate::local::HANDSHAKE_WITHIN;

/// How long a former peer is reported after its last attempt to connect.
const REPORT_FOR: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// An authenticated member of another cluster, which expects a member with this node's name at this node's
/// address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerPeer {
    /// Its cluster.
    pub cluster: u128,
    /// Its name.
    pub name: String,
    /// The address at which it listens.
    pub address: String,
}

#[derive(Default)]
pub(crate) struct FormerPeers {
    /// The name and address of each member of this node's cluster.
    members: Mutex<BTreeMap<NodeId, (String, String)>>,
    /// The former peers, each with the time of its last attempt.
    seen: Mutex<BTreeMap<NodeId, (FormerPeer, Instant)>>,
    /// The number of inbound handshakes in progress.
    pub(crate) handshakes: AtomicUsize,
}

impl FormerPeers {
    /// What node `own` sends to a node that it finds in place of member `expected`.
    pub(crate) fn sought(&self, own: NodeId, expected: NodeId) -> Option<Sought> {
        let members = self.members.lock();
        let ((name, _), (_, address)) = members.get(&expected).zip(members.get(&own))?;
        Some(Sought { name: name.clone(), dialler_address: address.clone() })
    }

    pub(crate) fn record(&self, node: NodeId, peer: FormerPeer) {
        let mut seen = self.seen.lock();
        seen.retain(|_, (_, at)| at.elapsed() < REPORT_FOR);
        seen.insert(node, (peer, Instant::now()));
    }
}

impl Links {
    /// Sets the ID, name and address of all members, including this node. A node that is found in place of a
    /// member receives that member's name and this node's address.
    pub fn set_members(&self, members: impl IntoIterator<Item = (NodeId, String, String)>) {
        let members = members.into_iter().map(|(node, name, address)| (node, (name, address))).collect();
        *self.0.local.former_peers.members.lock() = members;
    }

    /// Returns the former peers that have dialled this node in the last ten seconds. There are none if the system
    /// chose the port, because no cluster can have recorded it for this node.
    #[must_use]
    pub fn former_peers(&self) -> Vec<FormerPeer> {
        let local = &self.0.local;
        let cluster = local.shared_state.cluster();
        let seen = local.former_peers.seen.lock();
        let recent = seen.values().filter(|(_, at)| self.0.has_fixed_port && at.elapsed() < REPORT_FOR);
        recent.map(|(peer, _)| peer.clone()).filter(|peer| Some(NodeId(peer.cluster)) != cluster).collect()
    }

    /// Like [`Links::former_peers`], but first waits until nodes that were refused at this address have dialled
    /// again. That takes 300 ms, plus the rest of any handshake that has begun. Call it after [`Links::serve`].
    pub async fn wait_for_former_peers(&self) -> Vec<FormerPeer> {
        if self.0.has_fixed_port {
            sleep(2 * MAX_REFUSED_DELAY).await;
            let (handshakes, began) = (&self.0.local.former_peers.handshakes, Instant::now());
            while handshakes.load(Relaxed) > 0
                && began.elapsed() < HANDSHAKE_WITHIN
                && self.former_peers().is_empty()
            {
                sleep(POLL_INTERVAL).await;
            }
        }
        self.former_peers()
    }
}
