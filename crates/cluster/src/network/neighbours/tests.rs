//! Measures the idle traffic of clusters of different sizes, over real local links.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_links::{BoxFuture, Handler, Links, LinksConfig, NodeId, Peer};
use mnemon_replica::{Links as _, Member, MemberId};
use mnemon_store::GroupId;
use tokio::time::{Instant, interval};

use super::neighbours;
use crate::network::group_links::GroupLinks;
use crate::network::peers::Peers;
use crate::network::sightings::GOSSIP_MESSAGE;

/// Timeout, on a busy machine, for all nodes to connect or learn each other's state.
const PATIENCE: Duration = Duration::from_secs(120);
const MEASURED: Duration = Duration::from_secs(4);

/// Receives gossip messages.
struct GossipHandler(Weak<Peers>);

impl Handler for GossipHandler {
    fn receive(&self, from: &Peer, mut message: Vec<u8>) {
        if let Some(peers) = self.0.upgrade()
            && message.pop() == Some(GOSSIP_MESSAGE)
        {
            peers.receive_gossip(from.node, &message);
        }
    }

    fn answer(&self, _: Peer, _: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
        Box::pin(std::future::ready(Vec::new()))
    }

    fn lost(&self, _: NodeId) {}
}

struct TestCluster(Vec<Arc<Peers>>);

impl TestCluster {
    async fn start(count: u128) -> Self {
        mnemon_testkit::raise_file_limit();
        let (mut all, mut members) = (Vec::new(), Vec::new());
        for node in 1..=count {
            let (listen, name) = (([127, 0, 0, 1], 0).into(), format!("n{node}"));
            let config = LinksConfig { listen, node: NodeId(node), name: name.clone(), secret: None };
            let links = Links::bind(config).await.unwrap();
            let address = links.local_addr().to_string();
            members.push(Member { number: MemberId(node as u64), node, name, address });
            let peers = Arc::new(Peers::new(links, NodeId(node), None));
            peers.links().serve(Arc::new(GossipHandler(Arc::downgrade(&peers))));
            all.push(peers);
        }
        for peers in &all {
            // Otherwise each node would start by connecting to all others.
            peers.links().keep(Some(BTreeSet::new()));
            GroupLinks::new(peers, GroupId::MAIN).members_changed(&members);
        }
        Self(all)
    }

    /// Runs every node's reachability check until the condition holds.
    async fn until(&self, what: &str, is_so: impl Fn(&Peers) -> bool) {
        let (until, mut next) = (Instant::now() + PATIENCE, interval(Duration::from_millis(200)));
        loop {
            self.0.iter().for_each(|peers| peers.check_reachability(peers.partners(&[])));
            if self.0.iter().all(|peers| is_so(peers)) {
                return;
            }
            assert!(Instant::now() < until, "{what}: not in {PATIENCE:?}");
            next.tick().await;
        }
    }

    fn frames(&self) -> u64 {
        self.0.iter().map(|peers| peers.links().writes()).sum()
    }

    /// Like `traffic`, but measures again while the result reaches `limit`. On a busy machine, nodes miss
    /// heartbeats and report that to each other, so they are not idle.
    async fn idle_traffic(&self, limit: f64) -> f64 {
        let until = Instant::now() + PATIENCE;
        loop {
            let traffic = self.traffic().await;
            if traffic < limit || Instant::now() >= until {
                return traffic;
            }
        }
    }

    /// Frames sent per node and second.
    async fn traffic(&self) -> f64 {
        let (began, before) = (Instant::now(), self.frames());
        self.until("time passes", |_| began.elapsed() >= MEASURED).await;
        (self.frames() - before) as f64 / began.elapsed().as_secs_f64() / self.0.len() as f64
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_traffic_is_constant_and_all_nodes_detect_a_stopped_node() {
    let mut limit = f64::INFINITY;
    for count in mnemon_testkit::scaled(vec![10, 30], vec![10, 30, 100]) {
        let mut crowd = TestCluster::start(count).await;
        crowd.until("all have their neighbours", |peers| peers.links().connected().len() == 6).await;
        let traffic = crowd.idle_traffic(limit).await;
        println!("each of {count} nodes sends {traffic:.1} frames per second");
        assert!(traffic < limit, "the limit is {limit:.1}");
        limit = if limit.is_finite() { limit } else { 1.3 * traffic };
        let last = crowd.0.pop().unwrap();
        last.links().shutdown().await;
        crowd.until("all know who is gone", |peers| peers.absent().len() == 1).await;
        assert!(crowd.0.iter().all(|peers| !peers.can_reach(last.own())));
        for peers in crowd.0 {
            peers.links().shutdown().await;
        }
    }
}

#[test]
fn every_node_has_six_mutual_neighbours_and_reaches_all_in_few_hops() {
    for (count, steps) in [(10, 2), (30, 4), (100, 8), (300, 10), (1_000, 15)] {
        let nodes = || (0..count).map(|number| NodeId(number * 7_919 % 1_000_003));
        let all: Vec<(NodeId, BTreeSet<NodeId>)> =
            nodes().map(|node| (node, neighbours(node, nodes()))).collect();
        let of = |node: &NodeId| &all.iter().find(|(known, _)| known == node).unwrap().1;
        for (node, near) in &all {
            assert_eq!(near.len(), 6, "{count} nodes");
            assert!(near.iter().all(|other| of(other).contains(node)));
        }
        let mut reached = BTreeSet::from([NodeId(0)]);
        for _ in 0..steps {
            reached.extend(reached.clone().iter().flat_map(of));
        }
        assert_eq!(reached.len(), all.len(), "{count} nodes");
    }
}
