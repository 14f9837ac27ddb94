//! Lets an operator continue the data groups that have no quorum without their damaged replicas.
//!
//! The damaged replicas then count as absent, so the most advanced intact one starts a new generation (`lost_quorum.rs`).
//! They keep their files until the group has a leader, and are then replaced as usual (`refetching.rs`).

use std::collections::BTreeSet;
use std::time::Duration;

use mnemon_api::Failure;
use mnemon_control::FormatLevel;
use mnemon_replica::RaftReplica;
use mnemon_store::GroupId;
use tokio::time::{sleep, timeout};

use crate::membership::format_level;
use crate::membership::leaving::refused;
use crate::membership::standing::REPLY_WITHIN;
use crate::network::wire::Request;
use crate::replicas::groups::{CHECK_INTERVAL, GroupController};

const RECOVERY_WITHIN: Duration = Duration::from_secs(12);

/// Gives up the damaged replicas of every blocked group that has an intact one. Returns whether there was such a group.
pub(super) async fn recover_damaged_groups(
    controller: &GroupController,
    main: &RaftReplica,
) -> Result<bool, Failure> {
    let reports = controller.peers.damage.all().into_iter().map(|(_, report)| report);
    let blocked = reports.filter(|of| of.group != GroupId::MAIN && of.is_blocked && !of.intact.is_empty());
    let groups = BTreeSet::from_iter(blocked.map(|report| report.group));
    if groups.is_empty() {
        return Ok(false);
    }
    let level = format_level::require(&controller.peers, main, FormatLevel::SAFE_DEFAULTS).await;
    level.map_err(|cause| refused("NOQUORUM", format!("cannot give up the damaged replicas: {cause}")))?;
    for &group in &groups {
        controller.copies.failed.give_up(group);
        controller.peers.broadcast(&Request::GiveUpDamaged { group }, REPLY_WITHIN).await;
    }
    let recovered = async {
        for &group in &groups {
            let placed = main.groups().borrow().get(&group).cloned().unwrap_or_default();
            while !placed.nodes.is_empty() && !controller.has_leader(group, &placed).await {
                sleep(CHECK_INTERVAL).await;
            }
        }
    };
    timeout(RECOVERY_WITHIN, recovered).await.map(|()| true).map_err(|_| {
        let message = "recovery has not finished, because it needs a reply from every member; start the nodes that are \
             down, or remove them with `mnemon ctl forget`, and retry";
        refused("NOQUORUM", message)
    })
}
