//! Counts the serial round trips between nodes, and the syncs, that requests need on a healthy cluster.
//!
//! Every message takes the same time, and nothing else takes any, so a request's duration gives its round trips.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_http::api::ClusterTable;
use mnemon_resp::protocol::Reply;
use mnemon_table::Transaction;
use mnemon_term::Term;
use tokio::time::sleep;

use super::steps::{OBSERVER, retry, until_redundant};
use crate::client::{Client, embedded, http, text};
use crate::cluster::Cluster;
use crate::timeline;

const HEALTHY: &str = "the cluster is healthy";
/// The node without a replica of `db1`.
const REMOTE: usize = 2;
/// How long a two-phase commit continues after its reply.
const SETTLING: Duration = Duration::from_millis(100);
/// How long the leaders need to reach their preferred nodes.
pub(super) const BALANCING: Duration = Duration::from_secs(30);

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    for command in [
        "T.PLACE db1 COPIES n1,n2 STORAGE ram",
        "T.PLACE db2 PARTITIONS 2 COPIES 3 STORAGE ram",
        "T.PLACE db3 PARTITIONS 6 COPIES 2 STORAGE ram",
        "T.PLACE db4 COPIES n1,n2,n3 STORAGE disc",
        "T.CREATE together ATTRS id,n:int PARTITIONS 2 COPIES 3 STORAGE ram",
        "T.CREATE apart ATTRS id,n:int PARTITIONS 6 COPIES 2 STORAGE ram",
    ] {
        retry(cluster, command).await;
    }
    until_redundant(cluster).await;
    sleep(BALANCING).await;
    check_commands(cluster).await;
    check_calls(cluster).await;
    check_transfers(cluster).await;
    check_syncs(cluster).await;
    check_contention(cluster).await;
}

async fn round_trips(cluster: &Cluster, work: impl Future<Output = ()>) -> u64 {
    let (settings, began_ms) = (cluster.scenario.settings, timeline::now().ms);
    work.await;
    // A message is handled in the tick after its arrival.
    (timeline::now().ms - began_ms) / (2 * (settings.max_latency_ms + settings.tick_ms))
}

/// The round trips of `work` once it has opened its tables and woken their groups.
async fn warm_round_trips(cluster: &Cluster, mut work: impl AsyncFnMut()) -> u64 {
    work().await;
    sleep(SETTLING).await;
    round_trips(cluster, work()).await
}

/// The node that leads the first partition of a table.
pub(super) async fn leader_of(cluster: &Cluster, table: &str) -> usize {
    let path = format!("/api/v1/cluster/tables/{table}");
    let ClusterTable { placement, .. } = http::get(cluster, OBSERVER, &path).await.expect(HEALTHY);
    let leader = placement[0].leader.as_deref();
    (0..cluster.nodes.len()).find(|node| leader == Some(&crate::machine::name(*node))).expect(HEALTHY)
}

async fn check_commands(cluster: &Rc<Cluster>) {
    let each = |command: &str| Vec::from_iter((0..16).map(|key| command.replace('#', &key.to_string())));
    let all = |command: &str, arguments: &str| vec![format!("{command} {}", each(arguments).join(" "))];
    let leader = leader_of(cluster, "db2").await;
    for (what, node, database, commands, expected) in [
        ("16 SETs on their leader", leader, "2", each("SET k# v"), 1),
        // These are transactions, like `MSET` and `MGET`.
        ("16 SETs in three groups", OBSERVER, "3", each("SET k# v"), 6),
        ("16 GETs in three groups", OBSERVER, "3", each("GET k#"), 2),
        ("16 SETs without a replica", REMOTE, "1", each("SET k# v"), 2),
        ("16 GETs without a replica", REMOTE, "1", each("GET k#"), 1),
        ("MGET in one group", leader, "2", all("MGET", "k#"), 0),
        ("MGET in three groups", OBSERVER, "3", all("MGET", "k#"), 2),
        ("MSET in one group", leader, "2", all("MSET", "k# v"), 1),
        // One to locate the partitions, two to prepare, and three to decide and resolve.
        ("MSET in three groups", OBSERVER, "3", all("MSET", "k# v"), 6),
    ] {
        let mut client = Client::new(cluster, node, Some(database));
        let pipeline = async || {
            client.pipeline(&commands).await.into_iter().for_each(|reply| drop(reply.expect(HEALTHY)))
        };
        assert_eq!(warm_round_trips(cluster, pipeline).await, expected, "{what}");
    }
}

/// Commands that read before they write cost as much as plain writes, however many clients use their keys.
async fn check_calls(cluster: &Rc<Cluster>) {
    const CLIENTS: usize = 12;
    const ROUNDS: usize = 10;
    const SCRIPT: &str =
        "EVAL return(redis.call('SET',KEYS[1],(redis.call('GET',KEYS[1])or(0))+1,'GET')) 1 n";
    let leader = leader_of(cluster, "db4").await;
    let follower = (leader + 1) % cluster.nodes.len();
    let sketches = Vec::from_iter((0..16).map(|key| format!("PFADD sketch{key} element")));
    for (what, node, commands, expected) in [
        ("a script on its leader", leader, vec![SCRIPT.to_owned()], 1),
        ("a script on a follower", follower, vec![SCRIPT.to_owned()], 2),
        ("16 scripts on a follower", follower, vec![SCRIPT.to_owned(); 16], 2),
        ("16 PFADDs on a follower", follower, sketches, 2),
    ] {
        let mut client = Client::new(cluster, node, Some("4"));
        let pipeline = async || {
            client.pipeline(&commands).await.into_iter().for_each(|reply| drop(reply.expect(HEALTHY)))
        };
        assert_eq!(warm_round_trips(cluster, pipeline).await, expected, "{what}");
    }
    let count = async || text(&Client::new(cluster, leader, Some("4")).call("GET n").await.expect(HEALTHY));
    let before: usize = count().await.and_then(|count| count.parse().ok()).expect(HEALTHY);
    let increment = async |number: usize| {
        let mut client = Client::new(cluster, number % cluster.nodes.len(), Some("4"));
        for _ in 0..ROUNDS {
            client.call(SCRIPT).await.expect(HEALTHY);
        }
    };
    let counted = round_trips(cluster, async { drop(join_all((0..CLIENTS).map(increment)).await) }).await;
    assert!(counted <= 2 * ROUNDS as u64 + 2, "{ROUNDS} contended scripts took {counted} round trips");
    assert_eq!(count().await, Some((before + CLIENTS * ROUNDS).to_string()));
}

async fn transfer(cluster: &Cluster, node: usize, table: &str, from: i64) {
    let running = embedded::call(&cluster.nodes[node].machine, table, move |catalog, table| async move {
        let table = &table;
        let body = move |transaction: Transaction| async move {
            transaction.update_counter(table, &Term::Int(from), 1, -1).await?;
            transaction.update_counter(table, &Term::Int(from + 100), 1, 1).await.map(drop)
        };
        catalog.transaction(body).await
    });
    running.await.expect(HEALTHY);
}

async fn check_transfers(cluster: &Cluster) {
    const PAIRS: u8 = 18;
    let leader = leader_of(cluster, "together").await;
    let counted = warm_round_trips(cluster, async || transfer(cluster, leader, "together", 0).await).await;
    assert_eq!(counted, 1, "a transfer in one group");
    let mut total = 0;
    for from in 0..PAIRS {
        let work = async || transfer(cluster, OBSERVER, "apart", from.into()).await;
        total += warm_round_trips(cluster, work).await;
    }
    assert_eq!(total / u64::from(PAIRS), 5, "the mean of transfers in three groups");
}

async fn check_syncs(cluster: &Rc<Cluster>) {
    let follower = (leader_of(cluster, "db4").await + 1) % cluster.nodes.len();
    let syncs = || cluster.nodes.iter().map(|node| node.machine.disk.state.syncs.load(Relaxed)).sum::<u64>();
    let mut client = Client::new(cluster, follower, Some("4"));
    let mut syncs_of = async |command| {
        let before = syncs();
        client.call(command).await.expect(HEALTHY);
        // The last replica syncs after the reply, and heartbeats continue.
        sleep(Duration::from_secs(1)).await;
        syncs() - before
    };
    syncs_of("SET k v").await;
    let counted = [syncs_of("GET k").await, syncs_of("SET k w").await, syncs_of("GET k").await];
    assert_eq!(counted, [0, 3, 0], "reads and heartbeats need no sync, and a write needs one per replica");
}

/// Clients on all nodes increment the same keys of three groups. They must share commits, and not take turns.
async fn check_contention(cluster: &Rc<Cluster>) {
    const CLIENTS: usize = 24;
    const ROUNDS: u64 = 20;
    let keys = Vec::from_iter((0..16).map(|key| format!("c{key}")));
    let script = "local n for _, key in ipairs(KEYS) do n = redis.call('INCR', key) end return n";
    let words = Vec::from_iter(["EVAL", script, "16"].into_iter().chain(keys.iter().map(String::as_str)));
    let increment = async |number: usize| {
        let mut client = Client::new(cluster, number % cluster.nodes.len(), Some("3"));
        client.call("READONLY").await.expect(HEALTHY);
        for (_, key) in (0..ROUNDS).zip(keys.iter().cycle()) {
            let Reply::Int(count) = client.call_words(&words).await.expect(HEALTHY) else {
                panic!("not a count")
            };
            let read = client.call(&format!("GET {key}")).await.expect(HEALTHY);
            assert!(
                text(&read).and_then(|read| read.parse().ok()) >= Some(count),
                "a dirty read misses a write"
            );
        }
    };
    let counted = round_trips(cluster, async { drop(join_all((0..CLIENTS).map(increment)).await) }).await;
    assert!(counted < 20 * ROUNDS, "{ROUNDS} contended scripts took {counted} round trips");
    let total = Client::new(cluster, OBSERVER, Some("3")).call("GET c0").await.expect(HEALTHY);
    assert_eq!(text(&total), Some((CLIENTS as u64 * ROUNDS).to_string()));
}
