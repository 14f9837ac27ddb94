//! Delays the restart of a pod while another member is down.
//!
//! With `podManagementPolicy: Parallel`, a rollout waits only for the pods that it has already replaced. A node keeps
//! running and voting until its `preStop` hook returns.

use std::time::Duration;

use mnemon_http::api::{ClusterReport, Nodes, Status};

use super::stateful_set::StatefulSet;
use crate::error::CliError;
use crate::operator::Target;
use crate::output::note;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The wait ends after this many consecutive errors, so that a broken pod can be deleted.
const ERRORS_MAX: u32 = 10;

/// Waits until all other members are ready.
pub(super) fn wait_for_members(target: &Target) {
    let (mut reported, mut errors) = (Vec::new(), 0);
    while errors < ERRORS_MAX {
        match awaited_members(target) {
            Ok(awaited) if awaited.is_empty() => return,
            Ok(awaited) => {
                if awaited != reported {
                    note(&format!("waiting until these nodes are ready: {}", awaited.join(", ")));
                }
                (reported, errors) = (awaited, 0);
            }
            Err(_) => errors += 1,
        }
        std::thread::park_timeout(POLL_INTERVAL);
    }
}

/// The members that are not ready. Empty if this pod will not restart, or is not ready itself: two such pods could
/// wait for each other.
fn awaited_members(target: &Target) -> Result<Vec<String>, CliError> {
    let Status { name, ready, .. } = target.read("/api/v1/status")?;
    if !ready || !StatefulSet::fetch_for_pod(&name)?.restarts(&name) {
        return Ok(Vec::new());
    }
    let (Nodes { nodes, .. }, ClusterReport { nodes: reports }) =
        (target.read("/api/v1/nodes")?, target.read("/api/v1/cluster")?);
    let is_ready =
        |name: &String| reports.iter().any(|report| report.name == *name && report.failures.is_empty());
    Ok(nodes.into_iter().map(|node| node.name).filter(|name| !is_ready(name)).collect())
}
