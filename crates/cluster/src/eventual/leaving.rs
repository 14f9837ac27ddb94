//! Eventual tables of a node that leaves the cluster.
//!
//! The node asks for its removal only while its writes are paused and the remaining nodes have confirmed them. If the leave fails, writes
//! resume. A removal that was requested may still be committed later; the node then hands over the writes that it has accepted since.
//! A marker on disk records the request, so that this also holds after a restart.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_eventual::{BatchOutcome, EventualReplica, HandOver, WritePause};
use mnemon_links::NodeId;
use mnemon_replica::{Member, MemberId};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::hand_over::send_all;
use super::{CONFIRM_TIMEOUT, EventualReplicas, PAUSE};
use crate::network::peers::Peers;
use crate::network::wire::{Reply, Request, decode, encode};
use crate::replicas::groups::GroupController;
use crate::replicas::replica_files::create_marker;

/// How long a node may take to report whether it has this node's rows.
const REPORT_WITHIN: Duration = Duration::from_secs(1);
/// How long a removed node tries to hand over its writes.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(30);

/// Why a node cannot ask for its removal yet.
pub(crate) enum NotReady {
    /// These nodes are still loading this node's rows.
    Loading(Vec<String>),
    /// This node has replicas of eventual partitions.
    Partitions(usize),
    /// These nodes have not confirmed this node's writes.
    Unconfirmed(Vec<String>),
    /// The request cannot be recorded on disk, for this reason.
    Unrecorded(String),
}

/// Proof that the remaining nodes have all writes of this node. Writes resume when it is dropped.
pub(crate) struct HandedOver {
    replica: Arc<EventualReplica>,
    _pause: WritePause,
}

impl HandedOver {
    /// Stops writes permanently. Call this once the node has been removed.
    pub(crate) fn finish(self) {
        self.replica.stop_writes();
    }
}

impl EventualReplicas {
    /// Whether writes are paused, and would be handed over if this node were removed later.
    pub(crate) fn may_request_removal(&self) -> bool {
        !self.everywhere.takes_writes() && self.has_requested_removal.load(Ordering::SeqCst)
    }
}

fn names(members: Vec<Member>) -> Vec<String> {
    let mut names: Vec<String> = members.into_iter().map(|member| member.name).collect();
    names.sort_unstable();
    names
}

impl GroupController {
    /// Pauses writes to eventual tables, and waits until the remaining nodes have them.
    pub(crate) async fn hand_over_eventual(
        &self,
        replicas: &EventualReplicas,
    ) -> Result<HandedOver, NotReady> {
        let replica = replicas.everywhere.clone();
        // Loading can take long, so writes continue until it is done.
        let loading = self.members_missing_rows(replicas).await;
        if !loading.is_empty() {
            sleep(PAUSE).await;
            return Err(NotReady::Loading(names(loading)));
        }
        let pause = replica.pause_writes();
        // A replica that is registered after this check sees the pause, and does not serve.
        let partitions = replicas.partitions.lock().len();
        if partitions > 0 {
            return Err(NotReady::Partitions(partitions));
        }
        let until = Instant::now() + CONFIRM_TIMEOUT;
        loop {
            let mut missing = self.members_missing_writes(replicas);
            if missing.is_empty() {
                missing = self.members_missing_rows(replicas).await;
            }
            if missing.is_empty() {
                // Without eventual tables, a failed disk must not keep the node from leaving.
                if let Err(cause) = create_marker(self.copies.leave_marker()).await
                    && replica.is_used()
                {
                    return Err(NotReady::Unrecorded(cause));
                }
                replicas.has_requested_removal.store(true, Ordering::SeqCst);
                return Ok(HandedOver { replica, _pause: pause });
            }
            if Instant::now() >= until {
                return Err(NotReady::Unconfirmed(names(missing)));
            }
            sleep(PAUSE / 20).await;
        }
    }

    /// The other members that have eventual tables: those that can confirm writes now, and the rest.
    pub(super) fn available_and_absent(&self, replicas: &EventualReplicas) -> (Vec<Member>, Vec<Member>) {
        let mut others = self.copies.members();
        others.retain(|member| member.number != MemberId(replicas.member) && replicas.everywhere.is_used());
        others.into_iter().partition(|member| self.can_confirm(NodeId(member.node)))
    }

    /// The members that must still confirm this node's writes. An unavailable member is required only if all
    /// available members are leaving too. Otherwise it later gets the rows from one of them.
    fn members_missing_writes(&self, replicas: &EventualReplicas) -> Vec<Member> {
        let (mut needed, absent) = self.available_and_absent(replicas);
        let do_all_leave = needed.iter().all(|member| self.is_leaving(NodeId(member.node)));
        let lagging = replicas.everywhere.lagging();
        needed.retain(|member| lagging.contains(&member.number.0));
        if do_all_leave {
            needed.extend(absent);
        }
        needed
    }

    /// The available members that do not report that they have loaded this node's rows.
    pub(super) async fn members_missing_rows(&self, replicas: &EventualReplicas) -> Vec<Member> {
        let ask = |member: Member| {
            let links = self.peers.links().clone();
            let request = encode(&Request::Eventual(HandOver::has_rows_request()));
            async move {
                let reply = links.call(NodeId(member.node), request, REPORT_WITHIN).await;
                match reply.ok().as_deref().and_then(decode) {
                    Some(Reply::Ran(answer)) if HandOver::has_rows(&answer) => None,
                    _ => Some(member),
                }
            }
        };
        let asking: JoinSet<_> = self.available_and_absent(replicas).0.into_iter().map(ask).collect();
        asking.join_all().await.into_iter().flatten().collect()
    }
}

/// Sends this node's unconfirmed writes to the remaining `members`, if it had requested its removal. Called
/// when the node detects that it was removed. At least one member must accept the writes; the others fetch
/// them from that member.
pub(crate) async fn hand_over_after_removal(peers: &Peers, replicas: &EventualReplicas, members: &[Member]) {
    let replica = &replicas.everywhere;
    replica.stop_writes();
    if !replica.is_used() || !replicas.has_requested_removal.load(Ordering::SeqCst) {
        return;
    }
    // Some members may have left in the meantime, so skip only the writes that every member has confirmed.
    let writes = replica.retire(&[]);
    let until = Instant::now() + HAND_OVER_WITHIN;
    while Instant::now() < until {
        let mut is_accepted = false;
        for member in members.iter().filter(|member| member.number != MemberId(replicas.member)) {
            // Connect by address, because the members have closed their links to this node.
            let ask = |message| async move {
                let request = encode(&Request::Eventual(message));
                let asked = peers.links().call_address(&member.address, request, CONFIRM_TIMEOUT).await;
                match decode(&asked.ok()?.1) {
                    Some(Reply::Ran(answer)) => Some(answer),
                    _ => None,
                }
            };
            is_accepted |= send_all(replica, writes.clone(), ask).await == BatchOutcome::Taken;
        }
        if is_accepted {
            return;
        }
        sleep(PAUSE).await;
    }
    tracing::warn!("no node has accepted this node's last writes to eventual tables; they may be lost");
}
