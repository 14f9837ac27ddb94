//! Operations that add and remove nodes.

use std::rc::Rc;
use std::time::Duration;

use mnemon_http::api::{Alarm, Changes, Nodes, Severity};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Done, noted, skipped};
use crate::client::{Failure, http};
use crate::cluster::{Cluster, POLL};
use crate::invariants::alarms::has_alarm;
use crate::machine;
use crate::scenario::{Copies, Placement};
use crate::timeline;

/// How long the operator waits before repeating a command that has failed.
const RETRY_AFTER: Duration = Duration::from_secs(1);

async fn post(cluster: &Cluster, via: usize, path: &str, body: &Value) -> Done {
    noted(cluster, via, &format!("POST {path}"), http::post(cluster, via, path, body)).await.map(drop)
}

/// Waits until a node is ready, or is no longer a member.
pub(super) async fn until_ready(cluster: &Cluster, node: usize) {
    while cluster.is_member(node) && !cluster.is_ready(node) {
        sleep(POLL).await;
    }
}

pub(super) async fn join(cluster: &Cluster) -> Done {
    let Some(node) = cluster.spare() else { return skipped("there is no spare machine") };
    cluster.coordinator.set(node);
    cluster.join(node);
    until_ready(cluster, node).await;
    Ok(())
}

/// Records that a node may leave, unless it could be the last one.
fn expect_leave(cluster: &Cluster, node: usize) -> Done {
    if cluster.members().into_iter().all(|member| member == node || cluster.nodes[member].may_leave.get()) {
        return skipped("no other node is certain to stay");
    }
    cluster.nodes[node].may_leave.set(true);
    Ok(())
}

/// Fails if damage has cost a group its quorum. Its tables cannot move until an operator recovers it.
async fn check_no_repair_is_due(cluster: &Cluster) -> Done {
    let is_blocking = |alarm: &Alarm| alarm.name == "damaged_replica" && alarm.severity == Severity::Critical;
    if cluster.has_damaged_group.get() && has_alarm(cluster, is_blocking).await {
        return Err(Failure::new("DAMAGED", "a group awaits its recovery"));
    }
    Ok(())
}

pub(crate) async fn leave(cluster: &Cluster, node: usize) -> Done {
    expect_leave(cluster, node)?;
    loop {
        // A retry may reach a new node that has replaced the first.
        cluster.nodes[node].may_leave.set(true);
        cluster.nodes[node].leave_ended_ms.set(u64::MAX);
        let was_uncertain = cluster.nodes[node].may_be_removed.replace(true);
        let reply = post(cluster, node, "/api/v1/leave", &json!({ "accept_data_loss": true })).await;
        if reply.as_ref().is_err_and(|failure| !failure.is_unknown()) {
            cluster.nodes[node].may_be_removed.set(was_uncertain);
        }
        cluster.nodes[node].leave_ended_ms.set(timeline::now().ms);
        match reply {
            // The request times out or is refused while replicas are still being moved.
            Err(failure) if (failure.is_unknown() || failure.code == "MOVING") && cluster.is_member(node) => {
                check_no_repair_is_due(cluster).await?;
                sleep(RETRY_AFTER).await;
            }
            Err(failure) if cluster.is_member(node) => return Err(failure),
            _ => break,
        }
    }
    // A node that replaces this one during its shutdown was not asked to leave.
    while cluster.is_member(node) && cluster.nodes[node].may_leave.get() {
        sleep(POLL).await;
    }
    Ok(())
}

pub(super) async fn leave_detached(cluster: &Cluster, node: usize, cancel_after_ms: Option<u64>) -> Done {
    expect_leave(cluster, node)?;
    let (state, job) = (&cluster.nodes[node], format!("@{}", machine::name(node)));
    state.leave_ended_ms.set(u64::MAX);
    state.may_be_removed.set(true);
    let is_replaced = || !state.may_leave.get();
    let mut started = post(cluster, node, "/api/v1/start-leave", &json!({ "accept_data_loss": true })).await;
    while started.as_ref().is_err_and(Failure::is_unknown) {
        sleep(RETRY_AFTER).await;
        if is_replaced() || !cluster.is_member(node) {
            break;
        }
        started = post(cluster, node, "/api/v1/start-leave", &json!({ "accept_data_loss": true })).await;
    }
    if let Some(after_ms) = cancel_after_ms {
        sleep(Duration::from_millis(after_ms)).await;
        let path = format!("/api/v1/tables/{job}/cancel-change");
        drop(post(cluster, cluster.running_member(0), &path, &json!({})).await);
    }
    // A job that was started must remove the node, or be listed as failed or cancelled.
    let has_failed = |Changes { changes, failed }| {
        changes.iter().all(|change| change.table != job)
            && (started.is_err() || is_replaced() || failed.iter().any(|change| change.table == job))
    };
    while cluster.is_member(node) {
        sleep(RETRY_AFTER).await;
        check_no_repair_is_due(cluster).await?;
        if cluster.is_ready(node) && http::get(cluster, node, "/api/v1/changes").await.is_ok_and(has_failed) {
            break;
        }
    }
    state.leave_ended_ms.set(timeline::now().ms);
    if cluster.is_member(node) {
        started.and(Err(Failure::new("ERR", "the job has failed or was cancelled")))
    } else {
        Ok(())
    }
}

/// Whether the main group keeps its quorum without one of its nodes.
pub(crate) fn can_lose_a_node(cluster: &Cluster) -> bool {
    cluster.members().into_iter().filter(|node| !cluster.nodes[*node].may_leave.get()).count() >= 3
}

pub(crate) async fn forget(cluster: &Cluster, position: usize, via: usize) -> Done {
    if !can_lose_a_node(cluster) {
        return skipped("the cluster is too small");
    }
    let lost = cluster.member(position);
    let name = machine::name(lost);
    cluster.destroy(lost);
    cluster.calm.outages.begin();
    loop {
        let via = if cluster.is_member(via) { via } else { cluster.member(via) };
        cluster.coordinator.set(via);
        let is_gone =
            |found: Nodes| !found.nodes.is_empty() && found.nodes.iter().all(|node| node.name != name);
        if post(cluster, via, &format!("/api/v1/nodes/{name}/forget"), &json!({})).await.is_ok()
            || http::get(cluster, via, "/api/v1/nodes").await.is_ok_and(is_gone)
        {
            cluster.calm.outages.end();
            return Ok(());
        }
        sleep(RETRY_AFTER).await;
    }
}

pub(crate) async fn replace(cluster: &Cluster, position: usize) -> Done {
    if !can_lose_a_node(cluster) {
        return skipped("the cluster is too small");
    }
    let node = cluster.member(position);
    cluster.coordinator.set(node);
    cluster.replace(node);
    until_ready(cluster, node).await;
    Ok(())
}

/// Whether a new node waits for the operator to give up its predecessor.
pub(super) async fn is_told_to_forget(cluster: &Cluster, node: usize) -> bool {
    let advice = format!("ctl forget {}", machine::name(node));
    http::readiness(cluster, node).await.is_ok_and(|(_, cause)| cause.contains(&advice))
}

/// Follows the advice of new nodes that wait for the operator to give up their predecessors.
pub(crate) async fn confirm_replacements(cluster: Rc<Cluster>) {
    for turn in 0..=usize::MAX {
        sleep(RETRY_AFTER).await;
        // Leave time for the failovers after which a node is admitted without help.
        let is_waiting = |node: &usize| {
            !cluster.nodes[*node].is_unmounted.get()
                && !cluster.is_ready(*node)
                && cluster.nodes[*node].started_ms.get() + 5_000 < timeline::now().ms
        };
        for node in cluster.members().into_iter().filter(is_waiting) {
            let name = machine::name(node);
            let confirm = async {
                // A request that a fault delays could reach the cluster after the new node has joined.
                if !is_told_to_forget(&cluster, node).await || cluster.calm.is_fault_active() {
                    return Ok(());
                }
                let via = cluster.running_member(turn);
                let forgotten =
                    post(&cluster, via, &format!("/api/v1/nodes/{name}/forget"), &json!({})).await;
                forgotten.inspect(|()| cluster.confirmed_ms.set(timeline::now().ms))
            };
            drop(tokio::time::timeout(RETRY_AFTER, confirm).await);
        }
    }
}

pub(super) async fn recover(cluster: &Cluster, via: usize) -> Done {
    let mut lost: Vec<usize> = cluster.members().into_iter().filter(|node| *node != via).collect();
    if lost.is_empty() || cluster.nodes[via].may_leave.get() {
        return skipped("the cluster is too small");
    }
    let mut survivors = vec![via];
    if lost.len() >= 4 {
        survivors.extend(lost.pop_if(|node| !cluster.nodes[*node].may_leave.get()));
    }
    expect_only(cluster, &survivors);
    // Recovery removes a survivor that a fault hides from it.
    let was_calm = cluster.calm.is_calm();
    let set_uncertain = |node: usize, is_uncertain| {
        cluster.nodes[node].may_leave.set(is_uncertain);
        cluster.nodes[node].may_be_removed.set(is_uncertain);
    };
    survivors[1..].iter().for_each(|node| set_uncertain(*node, true));
    cluster.calm.outages.begin();
    lost.iter().for_each(|node| cluster.destroy(*node));
    let faults = cluster.calm.faults();
    let keep = json!({"keep": machine::name(via)});
    // The survivors have a quorum if an earlier request has succeeded, or if they are most of the voters. New
    // nodes then replace any lost members by name.
    while post(cluster, via, "/api/v1/recover", &keep).await.is_err_and(|failure| failure.code != "HASQUORUM")
    {
        sleep(RETRY_AFTER).await;
    }
    if let [_, second] = survivors[..] {
        if was_calm && cluster.calm.faults() == faults {
            set_uncertain(second, false);
        } else {
            expect_only(cluster, &[via]);
            // The manual requires that removed nodes do not keep running.
            let found = http::get::<Nodes>(cluster, via, "/api/v1/nodes").await;
            if found.is_ok_and(|found| found.nodes.iter().all(|node| node.name != machine::name(second))) {
                cluster.destroy(second);
                lost.push(second);
            }
        }
    }
    cluster.calm.outages.end();
    for node in lost {
        cluster.join(node);
        until_ready(cluster, node).await;
    }
    Ok(())
}

/// Records that only these machines survive. Recovery runs on the first.
fn expect_only(cluster: &Cluster, survivors: &[usize]) {
    // A strong disk table stays usable if a survivor has a replica, but that replica may lag.
    let survives = |of: &Placement| {
        let has_survivor = match &of.copies {
            Copies::All => true,
            named => !of.is_eventual && named.named_voters().iter().any(|node| survivors.contains(node)),
        };
        has_survivor && of.storage.is_on_disc()
    };
    for table in &cluster.tables {
        if table.placements.borrow().iter().all(survives) && table.turn.try_lock().is_ok() {
            table.distrust(timeline::now());
        } else if table.home() != survivors.first().copied() {
            table.abandon(timeline::now());
        }
    }
}
