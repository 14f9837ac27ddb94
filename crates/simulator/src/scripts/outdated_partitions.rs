//! A node that starts without a leader creates replicas of eventual partitions that have since moved away. These must
//! not keep the partitions from returning to it, even if its clock is ahead.

use std::rc::Rc;
use std::time::Duration;

use mnemon_http::api::Replica;
use tokio::time::sleep;

use super::steps::{OBSERVER, retry};
use crate::client::{Client, http};
use crate::cluster::{Cluster, POLL};
use crate::invariants::{availability, termination};
use crate::{machine, timeline};

const RETURNING: usize = 2;
const CLOCK_AHEAD_MS: i64 = 3_600_000;
/// Makes peers reject a hand-over for longer than one attempt to move a partition takes.
const SLIGHTLY_AHEAD_MS: i64 = 170_000;
/// Longer than a starting node waits for a leader before it uses its local state.
const ISOLATION: Duration = Duration::from_secs(20);

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    retry(cluster, "T.CREATE t PARTITIONS 3 COPIES 2 CONSISTENCY eventual").await;
    await_replicas(cluster, 2).await;
    let down = cluster.hold(RETURNING);
    cluster.terminate(RETURNING).await;
    await_replicas(cluster, 0).await;

    let directions = || (0..RETURNING).flat_map(|other| [(other, RETURNING), (RETURNING, other)]);
    directions().for_each(|(from, to)| cluster.network.cut(from, to));
    cluster.nodes[RETURNING].machine.clocks.jump(CLOCK_AHEAD_MS);
    drop(down);
    sleep(ISOLATION).await;
    directions().for_each(|(from, to)| cluster.network.heal(from, to));
    await_replicas(cluster, 2).await;
    availability::check_ready(cluster, timeline::now().ms + availability::WITHIN_MS).await;
}

/// Two such nodes accept writes, and regain the partition before they have handed these over.
pub(crate) async fn check_mutual_hand_over(cluster: &Rc<Cluster>) {
    retry(cluster, "T.CREATE t PARTITIONS 1 COPIES 3 CONSISTENCY eventual").await;
    let is_on =
        |replicas: &[Replica], node| replicas.iter().any(|replica| replica.node == machine::name(node));
    let all_have = |replicas: &[Replica], rows| replicas.iter().all(|replica| replica.rows == Some(rows));
    let initial = await_placement(cluster, "the first replicas", |replicas| all_have(replicas, 0)).await;
    let mut others = [1, 2, 3, 4];
    others.sort_by_key(|node| !is_on(&initial, *node));
    let [first, second, substitutes @ ..] = others;
    let returning = [first, second];

    let down = returning.map(|node| cluster.hold(node));
    for node in returning {
        cluster.terminate(node).await;
    }
    let are_replaced = |replicas: &[Replica]| {
        replicas.len() == 3 && all_have(replicas, 0) && !is_on(replicas, first) && !is_on(replicas, second)
    };
    await_placement(cluster, "the substitutes", are_replaced).await;

    let majority = || substitutes.into_iter().chain([OBSERVER]);
    let directions =
        || majority().flat_map(|other| [(other, first), (first, other), (other, second), (second, other)]);
    directions().for_each(|(from, to)| cluster.network.cut(from, to));
    for node in returning {
        cluster.nodes[node].machine.clocks.jump(SLIGHTLY_AHEAD_MS);
    }
    drop(down);
    sleep(ISOLATION).await;
    for node in returning {
        let write = format!("T.WRITE t [{node},0]");
        Client::new(cluster, node, None).call(&write).await.expect("the outdated replica accepts writes");
    }
    directions().for_each(|(from, to)| cluster.network.heal(from, to));
    availability::check_ready(cluster, timeline::now().ms + availability::WITHIN_MS).await;

    let _down = substitutes.map(|node| cluster.hold(node));
    for node in substitutes {
        cluster.kill(node);
    }
    await_placement(cluster, "the return", |replicas| is_on(replicas, first) && is_on(replicas, second))
        .await;
    await_placement(cluster, "both writes", |replicas| all_have(replicas, 2)).await;
}

/// Waits until the returning node has this many replicas, and all of them serve.
async fn await_replicas(cluster: &Cluster, count: usize) {
    let are_served = |replicas: &[Replica]| {
        let mut own = replicas.iter().filter(|replica| replica.node == machine::name(RETURNING));
        own.clone().count() == count && own.all(|replica| replica.rows.is_some())
    };
    await_placement(cluster, &format!("{count} replicas"), are_served).await;
}

/// Waits until the table's replicas meet a condition, and returns them.
async fn await_placement(cluster: &Cluster, what: &str, is_met: impl Fn(&[Replica]) -> bool) -> Vec<Replica> {
    let met = async {
        loop {
            let replicas = http::replicas(cluster, OBSERVER, "t").await.expect("the table exists");
            if is_met(&replicas) {
                return replicas;
            }
            sleep(10 * POLL).await;
        }
    };
    termination::check(cluster, &format!("the wait for {what}"), || false, met).await
}
