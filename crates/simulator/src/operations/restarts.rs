//! Planned restarts.

use std::rc::Rc;

use mnemon_control::FormatLevel;
use tokio::time::sleep;

use super::membership::until_ready;
use super::{Done, skipped};
use crate::cluster::{Cluster, POLL};
use crate::invariants::quorum_check;
use crate::machine;
use crate::timeline::note;

/// How many times the operator runs `mnemon check quorum` before giving up.
const CHECKS: usize = 100;

pub(super) async fn roll(cluster: &Cluster) -> Done {
    cluster.installed_level.set(FormatLevel::NEWEST);
    cluster.has_new_program.set(true);
    for node in cluster.members() {
        while !cluster.are_all_ready() {
            sleep(POLL).await;
        }
        note("operator", format_args!("restarting {}", machine::name(node)));
        cluster.coordinator.set(node);
        cluster.terminate(node).await;
        until_ready(cluster, node).await;
    }
    Ok(())
}

pub(super) async fn stop_if_allowed(cluster: &Rc<Cluster>, position: usize, via: usize) -> Done {
    for _ in 0..CHECKS {
        // The check cannot know about a fault that began a moment ago.
        let (was_quiet, faults) = (!cluster.calm.is_fault_active(), cluster.calm.faults());
        let is_allowed = was_quiet && quorum_check::allows_a_failure(cluster, via).await;
        let are_all_running = cluster.members().into_iter().all(|node| cluster.is_running(node));
        if is_allowed && are_all_running && cluster.calm.faults() == faults {
            let node = cluster.member(position);
            note(
                "operator",
                format_args!("`check quorum` allows a failure; killing {}", machine::name(node)),
            );
            let hold = cluster.hold(node);
            cluster.kill(node);
            quorum_check::check_service_continues(cluster, node).await;
            drop(hold);
            until_ready(cluster, node).await;
            return Ok(());
        }
        sleep(POLL).await;
    }
    skipped("`check quorum` does not allow a failure")
}
