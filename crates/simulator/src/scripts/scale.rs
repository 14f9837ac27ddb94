//! A cluster grows to 100 nodes, survives leaves, kills and further joins, and keeps its rows. The idle traffic
//! per node must not grow with the cluster, except on the main group's leader, which contacts every node.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::faults::Fault;
use crate::invariants::{Invariant, availability, convergence, durability, termination};
use crate::operations::{NodeOperation, Operation};
use crate::timeline::note;

const NODES: usize = 100;
/// The number of times that one node leaves, two are killed and one joins.
const ROUNDS: usize = 3;
pub(crate) const MACHINES: usize = NODES + ROUNDS;

const DOWN_FOR: Duration = Duration::from_secs(5);
/// Long enough for groups to become quiescent and for unused connections to close.
const SETTLE: Duration = Duration::from_secs(30);
const MEASURE_FOR: Duration = Duration::from_secs(60);

/// The bytes per second that idle nodes send to other nodes.
#[derive(Clone, Copy, Debug)]
struct Traffic {
    median: u64,
    /// The highest rate apart from the busiest node's, which is the main group's leader.
    second_highest: u64,
}

/// Starts with a small cluster whose tables exist.
pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let small = measure(cluster).await;
    grow(cluster, 25).await;
    compare(small, measure(cluster).await);
    grow(cluster, NODES).await;
    for round in 0..ROUNDS {
        // The first members are the voters, and the last ones are learners.
        operate(cluster, NodeOperation::Leave, cluster.member(round * NODES / ROUNDS)).await;
        let killed = [cluster.leader.get(), cluster.member(NODES - 2 - round)];
        Fault::Kill.inject(cluster, &killed, DOWN_FOR).await;
        grow(cluster, NODES).await;
    }
    compare(small, measure(cluster).await);
    for (index, table) in cluster.tables.iter().enumerate() {
        if let Some(keys) = convergence::check(cluster, index).await {
            durability::check(cluster, table, &keys);
        }
    }
}

/// Adds nodes one at a time, and then writes and reads every table through every node.
async fn grow(cluster: &Rc<Cluster>, nodes: usize) {
    for _ in cluster.members().len()..nodes {
        operate(cluster, NodeOperation::Join, cluster.member(0)).await;
    }
    availability::check(cluster).await;
}

async fn operate(cluster: &Rc<Cluster>, operation: NodeOperation, via: usize) {
    let operation = Operation::Nodes(operation);
    let done = termination::check(cluster, operation.kind(), || false, operation.run(cluster, via)).await;
    if let Err(cause) = done {
        Invariant::Availability.violated(None, format!("{operation:?} has failed: {cause}"));
    }
}

async fn measure(cluster: &Cluster) -> Traffic {
    let members = cluster.members();
    note_traffic(cluster, "settling", SETTLE).await;
    let before: Vec<u64> = members.iter().map(|node| cluster.network.sent_bytes(*node)).collect();
    note_traffic(cluster, "measuring", MEASURE_FOR).await;
    let rate =
        |(node, before): (&usize, u64)| (cluster.network.sent_bytes(*node) - before) / MEASURE_FOR.as_secs();
    let mut rates: Vec<u64> = members.iter().zip(before).map(rate).collect();
    rates.sort_unstable();
    let nodes = rates.len();
    let (median, second_highest, highest) = (rates[nodes / 2], rates[nodes - 2], rates[nodes - 1]);
    note(
        "run",
        format_args!(
            "idle traffic of {nodes} nodes in bytes per second: median {median}, second highest {second_highest}, highest {highest}"
        ),
    );
    Traffic { median, second_highest }
}

/// Waits for `period`, and notes the traffic of each second, which distinguishes a burst from a steady rate.
async fn note_traffic(cluster: &Cluster, phase: &str, period: Duration) {
    let members = cluster.members();
    let totals = || members.iter().map(|node| cluster.network.sent_bytes(*node)).collect::<Vec<u64>>();
    let (mut medians, mut maxima) = (Vec::new(), Vec::new());
    for _ in 0..period.as_secs() {
        let before = totals();
        sleep(Duration::from_secs(1)).await;
        let mut sent: Vec<u64> = totals().into_iter().zip(before).map(|(now, before)| now - before).collect();
        sent.sort_unstable();
        medians.push(sent[sent.len() / 2]);
        maxima.push(sent[sent.len() - 1]);
    }
    note(
        "run",
        format_args!("idle traffic in each second of {phase}: median {medians:?}, highest {maxima:?}"),
    );
}

/// The margins allow for neighbours that are also voters or replicas, which is more common in a small cluster.
fn compare(small: Traffic, large: Traffic) {
    if 2 * large.median > 3 * small.median || large.second_highest > 2 * small.second_highest {
        Invariant::IdleTraffic.violated(None, format!("it has grown from {small:?} to {large:?}"));
    }
}
