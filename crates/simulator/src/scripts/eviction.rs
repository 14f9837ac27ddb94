//! A full cache on each kind of placement, while a node fails.
//!
//! `db0` has keys without a TTL and sessions, and `db1` is the cache. Only pages of the cache may be evicted.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use mnemon_resp::protocol::Reply;
use mnemon_testkit::Random;
use tokio::time::sleep;

use super::steps::{OBSERVER, retry, until_all_ready, within};
use crate::client::{Client, text};
use crate::cluster::Cluster;
use crate::faults::Fault;
use crate::timeline::note;

const LIMIT: u64 = 200_000;
const PERSISTENT_KEYS: usize = 40;
const SESSIONS: usize = 10;
/// The keys that a client deletes during a fault.
const DELETED_KEYS: usize = 10;
const VALUE_BYTES: usize = 1_000;
const PAGES_PER_TURN: usize = 8;
const TURN: Duration = Duration::from_millis(100);
/// Long enough for an eventual cache to drop tombstones.
const FAULT_TIME: Duration = Duration::from_secs(12);

/// The placement of the cache for each seed in turn.
const PLACEMENTS: [&str; 4] = [
    "CONSISTENCY eventual",
    "PARTITIONS 8 COPIES 2 STORAGE ram",
    "COPIES all STORAGE disc",
    "PARTITIONS 8 COPIES 2 CONSISTENCY eventual",
];

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}")).collect()
}

struct Load {
    cluster: Rc<Cluster>,
    policy: &'static str,
    pages: Cell<usize>,
}

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let (seed, placement) =
        (cluster.scenario.seed, PLACEMENTS[cluster.scenario.seed as usize % PLACEMENTS.len()]);
    let mut random = Random::from_state(seed);
    let load = Load {
        cluster: cluster.clone(),
        policy: random.pick(&["volatile-lru", "volatile-ttl"]),
        pages: Cell::new(0),
    };
    let fault = random
        .pick(&[Fault::Cut, Fault::Pause, Fault::Kill, Fault::OneWayCut { is_inbound: true }].each_ref());
    note("run", format_args!("{placement}, {}, {fault:?}", load.policy));
    retry(cluster, "T.PLACE db0 COPIES all STORAGE disc").await;
    retry(cluster, &format!("T.PLACE db1 {placement}")).await;
    load.set_limits().await;
    load.write("0", &names("persistent", PERSISTENT_KEYS), "").await;
    load.write("0", &names("session", SESSIONS), " EX 7200").await;
    load.run_for(Duration::from_secs(3)).await;

    let (failing, deleted) = ([1 + random.index(2)], names("deleted", DELETED_KEYS));
    load.write("1", &deleted, " EX 7200").await;
    sleep(TURN).await;
    let during = async {
        // Strong partitions first have to fail over.
        sleep(FAULT_TIME / 4).await;
        let mut client = Client::new(cluster, OBSERVER, Some("1"));
        for key in &deleted {
            while client.call(&format!("DEL {key}")).await.is_err() {}
        }
        load.run_for(FAULT_TIME * 2 / 3).await;
        load.check_memory(OBSERVER).await;
    };
    tokio::join!(fault.inject(cluster, &failing, FAULT_TIME), during);
    until_all_ready(cluster).await;
    load.set_limits().await;
    within(60, cluster, "the convergence of the cache", async || load.common_keys().await.is_some()).await;

    let cached = load.common_keys().await.expect("nothing is written");
    assert!(cached.len() > 20 && !deleted.iter().any(|key| cached.contains(key)), "{cached:?}");
    let kept = retry(cluster, "DBSIZE").await;
    assert_eq!(kept, format!("{:?}", Reply::Int((PERSISTENT_KEYS + SESSIONS) as i64)));
    for node in cluster.members() {
        load.check_memory(node).await;
    }
}

impl Load {
    async fn set_limits(&self) {
        for node in self.cluster.members() {
            let command = format!("CONFIG SET maxmemory {LIMIT} maxmemory-policy {}", self.policy);
            Client::new(&self.cluster, node, None).call(&command).await.expect("all nodes are ready");
        }
    }

    async fn write(&self, database: &str, keys: &[String], options: &str) {
        let mut client = Client::new(&self.cluster, OBSERVER, Some(database));
        let set = |key| format!("SET {key} {}{options}", "v".repeat(VALUE_BYTES));
        for result in client.pipeline(&Vec::from_iter(keys.iter().map(set))).await {
            assert!(!result.is_err_and(|failure| failure.code == "OOM"), "a write is refused");
        }
    }

    /// Writes new pages, and reads the sessions.
    async fn run_for(&self, time: Duration) {
        let mut sessions = Client::new(&self.cluster, OBSERVER, Some("0"));
        for _ in 0..time.as_millis() / TURN.as_millis() {
            let prefix = format!("page{}:", self.pages.replace(self.pages.get() + 1));
            drop(sessions.call(&format!("MGET {}", names("session", SESSIONS).join(" "))).await);
            self.write("1", &names(&prefix, PAGES_PER_TURN), " EX 3600").await;
            sleep(TURN).await;
        }
    }

    async fn check_memory(&self, node: usize) {
        sleep(3 * TURN).await;
        let info = Client::new(&self.cluster, node, None).call("INFO memory").await.expect("the node runs");
        let used = text(&info)
            .and_then(|info| info.lines().find_map(|line| line.strip_prefix("used_memory:")?.parse().ok()));
        assert!(used.is_some_and(|used: u64| used <= LIMIT), "{used:?} bytes on node {node}");
    }

    /// The keys of the cache, if all nodes have the same.
    async fn common_keys(&self) -> Option<BTreeSet<String>> {
        sleep(5 * TURN).await;
        let mut seen = BTreeSet::new();
        for node in self.cluster.members() {
            let Ok(Reply::Array(keys)) = Client::new(&self.cluster, node, Some("1")).call("KEYS *").await
            else {
                return None;
            };
            seen.insert(BTreeSet::from_iter(keys.iter().filter_map(text)));
        }
        seen.pop_first().filter(|_| seen.is_empty())
    }
}
