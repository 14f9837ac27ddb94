//! Operations on nodes. Each first adds or removes the fourth node if it needs to.
//!
//! Stopping a node is a fault in itself, so it waits until no other fault is active. The rest of an operation,
//! such as catching up or moving replicas, overlaps the faults that follow.

use mnemon_http::api;
use serde_json::json;

use crate::nemesis::nodes::{FOURTH, Nodes, name};
use crate::nemesis::requests::Failure;

fn has_fourth(nodes: &Nodes<'_>) -> bool {
    nodes.running().contains(&FOURTH)
}

pub(super) fn join(nodes: &Nodes<'_>) {
    if has_fourth(nodes) {
        leave(nodes);
    }
    start_fourth(nodes);
}

/// Starts the fourth node with an empty directory, and waits until it is ready.
fn start_fourth(nodes: &Nodes<'_>) {
    let data = nodes.data(FOURTH);
    if data.exists() {
        std::fs::remove_dir_all(data).expect("the tests' directory can be written");
    }
    nodes.schedule.log("  n4 starts");
    nodes.start(FOURTH);
    nodes.wait_until_ready(FOURTH);
}

pub(super) fn leave(nodes: &Nodes<'_>) {
    if !has_fourth(nodes) {
        start_fourth(nodes);
    }
    nodes.schedule.log("  n4 leaves");
    let is_confirmed = nodes.schedule.retry("make n4 leave", || {
        // The removal can be committed after the request has failed.
        if nodes.has_exited(FOURTH) {
            return Ok(false);
        }
        nodes.endpoint(FOURTH)?.post("leave", &json!({ "accept_data_loss": true })).map(|_| true)
    });
    let status = nodes.wait_for_exit(FOURTH);
    assert!(!is_confirmed || status.is_none_or(|status| status.success()), "n4 left with {status:?}");
    wait_until_fourth_is_removed(nodes, 0, false);
}

/// Kills the fourth node permanently, and removes it from the cluster.
pub(super) fn forget(nodes: &Nodes<'_>, via: usize) {
    kill_fourth(nodes);
    wait_until_fourth_is_removed(nodes, via, true);
}

/// Kills the fourth node, and starts a new one under its name.
pub(super) fn replace(nodes: &Nodes<'_>) {
    kill_fourth(nodes);
    start_fourth(nodes);
}

fn kill_fourth(nodes: &Nodes<'_>) {
    if !has_fourth(nodes) {
        start_fourth(nodes);
    }
    let _no_faults = nodes.exclude_faults();
    nodes.schedule.log("  n4 is lost");
    nodes.kill(FOURTH);
}

fn wait_until_fourth_is_removed(nodes: &Nodes<'_>, via: usize, should_forget: bool) {
    nodes.retry_anywhere("remove n4", via, |endpoint| {
        if endpoint.get::<api::Nodes>("nodes")?.nodes.iter().all(|node| node.name != name(FOURTH)) {
            // A starting node lists no members yet.
            return endpoint.check_ready();
        }
        if should_forget {
            return endpoint.post("nodes/n4/forget", &json!({})).map(drop);
        }
        Err(Failure::unknown("n4 has exited, but is still a member"))
    });
}

/// Restarts one node at a time, each when `mnemon check quorum` allows it.
pub(super) fn restart_all(nodes: &Nodes<'_>) {
    for node in nodes.running() {
        let no_faults = nodes.exclude_faults();
        nodes.restart(node);
        drop(no_faults);
        nodes.wait_until_ready(node);
    }
}
