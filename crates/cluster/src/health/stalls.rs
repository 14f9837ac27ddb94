//! Takes a node out of service when its disk stalls. Its links keep working, so it announces the stall itself.

use std::time::Duration;

use futures_util::future::join_all;
use mnemon_api::Alarm;
use mnemon_disc::{STALL_CHECK_INTERVAL, volume};
use mnemon_links::NodeId;
use tokio::time::Instant;

use super::Health;
use crate::network::node_state::Reason;
use crate::replicas::failover::hand_over;

const CHECK_EVERY: Duration = Duration::from_millis(500);

/// A node announces a stall well before it becomes unready, so that it knows by then whether the others have one too.
const ANNOUNCE_AFTER: Duration = Duration::from_millis(2_500);

/// The disk must work for this long before the stall is withdrawn, so that a slow disk does not alternate.
const WITHDRAW_AFTER: Duration = Duration::from_secs(6);

impl Health {
    /// Runs until the node stops.
    pub(crate) async fn watch_stalls(self) {
        tokio::join!(biased; self.announce_stalls(), self.fail_stalled_requests());
    }

    async fn fail_stalled_requests(&self) {
        loop {
            mnemon_platform::next_round(STALL_CHECK_INTERVAL).await;
            for copy in self.copies.all() {
                copy.member.check_stall(&self.controller.timing);
            }
        }
    }

    async fn announce_stalls(&self) {
        let mut stall = None;
        loop {
            mnemon_platform::next_round(CHECK_EVERY).await;
            if volume::current().stalled_for() >= ANNOUNCE_AFTER {
                if stall.replace((self.peers.states.hold(Reason::Stalled), Instant::now())).is_none() {
                    self.peers.announce_state().await;
                }
                let copies = self.copies.all();
                join_all(Vec::from_iter(copies.iter().map(hand_over))).await;
            }
            stall.take_if(|(_, seen_at)| seen_at.elapsed() >= WITHDRAW_AFTER);
        }
    }

    /// Why this node is not ready, if its disk has stalled and clients would fare better on the others.
    pub(super) fn own_stall(&self) -> Option<String> {
        volume::describe_stall().filter(|_| {
            let members = self.copies.members();
            let stalled = members.iter().filter(|member| self.peers.is_stalled(NodeId(member.node)));
            members.len() <= 1 || 2 * stalled.count() <= members.len()
        })
    }

    pub(super) fn stall_alarms(&self) -> Vec<Alarm> {
        let stalled =
            self.copies.members().into_iter().filter(|member| self.peers.is_stalled(NodeId(member.node)));
        let alarms = stalled.map(|member| Alarm {
            name: "disc_stalled".to_owned(),
            text: format!(
                "the disk of {} has stopped completing syncs, so its replicas on disk take no part in writes",
                member.name
            ),
            subject: member.name,
            cure: "Check that node's volume. Stop no other node until it has recovered or been replaced."
                .to_owned(),
            ..Alarm::default()
        });
        alarms.collect()
    }
}
