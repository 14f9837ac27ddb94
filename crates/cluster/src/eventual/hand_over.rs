//! Sends the last writes of a removed replica to the remaining replicas.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use mnemon_eventual::{BatchOutcome, EventualReplica, HandOver};
use mnemon_platform::spawn_blocking;
use mnemon_store::GroupId;
use tokio::time::{Instant, sleep};

use super::PAUSE;
use super::replication::{Remote, Route};
use crate::network::wire::{PartitionRequest, Reply};
use crate::replicas::groups::GroupController;

/// How long a removed replica waits for unreachable replicas. After that, they receive its writes through
/// anti-entropy with another replica.
const REACH_ALL_WITHIN: Duration = Duration::from_secs(10);

impl GroupController {
    /// Sends a removed replica's last writes to all reachable remaining replicas. Waits for at least one.
    pub(super) async fn hand_writes_over(
        &self,
        route: &Route,
        group: GroupId,
        id: u64,
        replica: &Arc<EventualReplica>,
    ) {
        let remaining: Vec<u64> = self.own_and_others(group).1.iter().map(|other| other.id).collect();
        let (writes, mut done) = (replica.retire(&remaining), BTreeSet::new());
        // A starting node may create a replica for an outdated placement. If its clock is ahead, peers would reject
        // even an empty hand-over, which would delay the successor.
        let retired = replica.clone();
        if matches!(spawn_blocking(move || retired.has_writes_to_hand_over()).await, Ok(false)) {
            return;
        }
        let began = Instant::now();
        loop {
            for other in self.own_and_others(group).1.iter().filter(|other| self.peers.can_reach(other.node))
            {
                if done.contains(&other.id) {
                    continue;
                }
                match send_all(replica, writes.clone(), |message| route.ask(other, message)).await {
                    BatchOutcome::Taken => _ = done.insert(other.id),
                    BatchOutcome::Ahead(by_ms) => route.record_ahead(by_ms),
                    _ => {}
                }
            }
            // The partition may have moved again in the meantime.
            let (successor, others) = self.own_and_others(group);
            let (have, lack): (Vec<Remote>, Vec<Remote>) =
                others.into_iter().partition(|other| done.contains(&other.id));
            let are_away = lack.iter().all(|other| !self.peers.can_reach(other.node));
            if lack.is_empty() || !have.is_empty() && are_away && began.elapsed() >= REACH_ALL_WITHIN {
                let Some(to) = successor.filter(|to| *to != id) else { return };
                // The successor fetches the writes from the others, if there are any. Sending them a second time
                // could resurrect a key that was deleted in between.
                let writes = if have.is_empty() { writes.clone() } else { writes.without_rows() };
                let ask =
                    |message| self.ask_locally(PartitionRequest::Message { group, from: id, to, message });
                match send_all(replica, writes, ask).await {
                    BatchOutcome::Taken => return,
                    BatchOutcome::Ahead(by_ms) => route.record_ahead(by_ms),
                    _ => {}
                }
            }
            sleep(PAUSE).await;
        }
    }

    async fn ask_locally(&self, request: PartitionRequest) -> Option<Vec<u8>> {
        match request.answer(self.eventual.get()).await {
            Reply::Ran(answer) => Some(answer),
            _ => None,
        }
    }
}

/// Sends a hand-over, and returns `Taken` if the peer accepted all of it. `ask` performs one request.
pub(super) async fn send_all<F: Future<Output = Option<Vec<u8>>>>(
    replica: &Arc<EventualReplica>,
    mut writes: HandOver,
    ask: impl Fn(Vec<u8>) -> F,
) -> BatchOutcome {
    loop {
        let own = replica.clone();
        let Ok((message, rest)) = spawn_blocking(move || (writes.next_message(&own), writes)).await else {
            return BatchOutcome::Unknown;
        };
        let Some(message) = message else { return BatchOutcome::Taken };
        writes = rest;
        let answer = replica.exchange(message, &ask).await;
        let outcome = answer.map_or(BatchOutcome::Unknown, |answer| writes.take_answer(&answer));
        if outcome != BatchOutcome::Taken {
            return outcome;
        }
    }
}
