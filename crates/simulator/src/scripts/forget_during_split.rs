//! A node is removed while it is still writing to an eventual database. Only one node, which has not learned of
//! the removal, receives the writes. They must reach all remaining nodes, and a deleted key must stay deleted.

use std::rc::Rc;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use crate::client::{Client, http, text};
use crate::cluster::{Cluster, POLL};
use crate::invariants::availability::WITHIN_MS;
use crate::invariants::{Invariant, termination};
use crate::machine;
use crate::timeline::{self, note};

const DATABASE: Option<&str> = Some("3");
/// Long enough for replicas to finish their repairs and exchange their watermarks.
const SETTLE: Duration = Duration::from_secs(4);

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    run(cluster, 0, None, "T.PLACE db3 CONSISTENCY eventual").await;
    run(cluster, 0, DATABASE, "MSET k old gone 1").await;
    expect(cluster, &cluster.members(), [Some("old"), Some("1")]).await;
    sleep(SETTLE).await;

    let leader = cluster.leader.get();
    let followers: Vec<usize> = cluster.members().into_iter().filter(|node| *node != leader).collect();
    let [first, second, late, removed] = followers[..] else { panic!("the script needs five nodes") };
    note("run", format_args!("{} reaches only {}", machine::name(removed), machine::name(late)));
    for (one, other) in [(late, leader), (removed, leader), (removed, first), (removed, second)] {
        cluster.network.cut(one, other);
        cluster.network.cut(other, one);
    }
    let forget = async {
        let path = format!("/api/v1/nodes/{}/forget", machine::name(removed));
        while http::post(cluster, leader, &path, &json!({})).await.is_err() {
            sleep(10 * POLL).await;
        }
    };
    termination::check(cluster, "forget", || false, forget).await;
    sleep(SETTLE).await;
    run(cluster, removed, DATABASE, "SET k new").await;
    run(cluster, removed, DATABASE, "DEL gone").await;
    expect(cluster, &[late], [Some("new"), None]).await;

    cluster.destroy(removed);
    cluster.network.heal(late, leader);
    cluster.network.heal(leader, late);
    // Check again after the tombstone has been purged.
    for _ in 0..2 {
        expect(cluster, &cluster.members(), [Some("new"), None]).await;
        sleep(SETTLE).await;
    }
}

async fn run(cluster: &Rc<Cluster>, node: usize, database: Option<&str>, command: &str) {
    let mut client = Client::new(cluster, node, database);
    if let Err(cause) = client.call(command).await {
        Invariant::Availability.violated(None, format!("{}> {command}: {cause}", machine::name(node)));
    }
}

/// Waits until the keys `k` and `gone` have these values on each of the nodes.
async fn expect(cluster: &Rc<Cluster>, nodes: &[usize], values: [Option<&str>; 2]) {
    let until_ms = timeline::now().ms + WITHIN_MS;
    for &node in nodes {
        let mut client = Client::new(cluster, node, DATABASE);
        for (command, expected) in ["GET k", "GET gone"].into_iter().zip(values) {
            loop {
                let found = client.call(command).await.map(|reply| text(&reply));
                if found.as_ref().is_ok_and(|found| found.as_deref() == expected) {
                    break;
                }
                if timeline::now().ms > until_ms {
                    let message = format!("{}> {command}: {found:?}, not {expected:?}", machine::name(node));
                    Invariant::Convergence.violated(None, message);
                }
                sleep(POLL).await;
            }
        }
    }
}
