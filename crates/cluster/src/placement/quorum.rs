//! Confirms that a quorum of a group's assigned nodes has its writes.
//!
//! An acknowledgement does not prove this. A group forms without the nodes that are down, and one of two copies
//! continues alone, so the only voter may have acknowledged the write.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use mnemon_links::NodeId;
use mnemon_replica::{LogPosition, VOTERS_MAX};
use mnemon_store::{GroupId, StoreError};
use tokio::time::{sleep, timeout};

use crate::replicas::groups::GroupController;

/// How long reachable nodes may take to become voters and catch up.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until a quorum of `nodes` votes, and has every entry that was committed before the call.
pub(super) async fn await_writes(
    controller: &GroupController,
    group: GroupId,
    nodes: &[u128],
) -> Result<(), StoreError> {
    if nodes.len() < 2 {
        return Ok(());
    }
    // Groups of three or four nodes have three voters.
    let quorum = if nodes.len() < VOTERS_MAX { 2 } else { VOTERS_MAX / 2 + 1 };
    let newest_of_quorum = |oldest: LogPosition| {
        let voters = nodes.iter().map(|node| await_voter(controller, group, NodeId(*node), oldest));
        FuturesUnordered::from_iter(voters)
            .take(quorum)
            .fold(oldest, |newest, entry| std::future::ready(newest.max(entry)))
    };
    // At least one voter in any quorum has all committed entries.
    let caught_up = async { newest_of_quorum(newest_of_quorum(LogPosition::default()).await).await };
    let reachable = nodes.iter().filter(|node| controller.peers.can_reach(NodeId(**node))).count();
    if reachable >= quorum && timeout(CATCH_UP_WITHIN, caught_up).await.is_ok() {
        return Ok(());
    }
    let names = controller.copies.names_of(nodes).join(", ");
    Err(StoreError::NoQuorum(format!(
        "the new rows would have fewer than {quorum} copies, because too few of their nodes respond: {names}; start \
         them, or choose other nodes"
    )))
}

/// Waits until a node votes and its log has reached `oldest`. Returns its last entry.
async fn await_voter(
    controller: &GroupController,
    group: GroupId,
    node: NodeId,
    oldest: LogPosition,
) -> LogPosition {
    loop {
        match controller.replica_state(node, group).await {
            Some(state) if state.voters.contains(&state.member) && state.last_entry >= oldest => {
                return state.last_entry;
            }
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}
