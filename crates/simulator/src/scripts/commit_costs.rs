//! Counts what a stream of commits and reads costs on a healthy cluster.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::costs::metric;
use super::round_trips::{BALANCING, leader_of};
use super::steps::{retry, until_redundant};
use crate::client::{Client, text};
use crate::cluster::Cluster;
use crate::timeline;

const HEALTHY: &str = "the cluster is healthy";
const SCRIPT: &str = "EVAL return(redis.call('SET',KEYS[1],(redis.call('GET',KEYS[1])or(0))+1,'GET')) 1 n";
/// The databases in RAM and on disk.
const DATABASES: [&str; 2] = ["1", "2"];
const NODES: usize = 3;
/// Enough for periodic work to disappear in the rounding of a mean.
const REQUESTS: u64 = 100;

async fn place(cluster: &Rc<Cluster>) {
    retry(cluster, "T.PLACE db1 COPIES all STORAGE ram").await;
    retry(cluster, "T.PLACE db2 COPIES all STORAGE disc").await;
    until_redundant(cluster).await;
}

/// The totals of all nodes, or their means per request.
#[derive(Debug, PartialEq, Eq)]
struct Counts {
    script_runs: u64,
    /// Between each node and one chosen node, since the last count.
    messages: [u64; NODES],
    writes: [u64; NODES],
    syncs: [u64; NODES],
}

impl Counts {
    async fn read(cluster: &Cluster, hub: usize) -> Self {
        let runs = join_all((0..NODES).map(|node| metric(cluster, node, "mnemon_script_runs_total"))).await;
        let disk = |node: usize| &cluster.nodes[node].machine.disk.state;
        // The other connections carry only heartbeats.
        let busy =
            |node| cluster.network.take_segments(hub, node).into_iter().filter(|count| *count > REQUESTS / 2);
        Self {
            script_runs: runs.into_iter().sum(),
            messages: std::array::from_fn(|node| busy(node).sum()),
            writes: std::array::from_fn(|node| disk(node).log_writes.load(Relaxed)),
            syncs: std::array::from_fn(|node| disk(node).syncs.load(Relaxed)),
        }
    }

    /// Repeats a command, and returns the mean counts.
    async fn of(cluster: &Cluster, hub: usize, client: &mut Client, command: &str) -> Self {
        let mut repeat = async || {
            for _ in 0..REQUESTS {
                client.call(command).await.expect(HEALTHY);
            }
        };
        repeat().await;
        let before = Self::read(cluster, hub).await;
        repeat().await;
        let after = Self::read(cluster, hub).await;
        let mean = |before: u64, after: u64| (after - before + REQUESTS / 2) / REQUESTS;
        let means = |before: [u64; NODES], after: [u64; NODES]| {
            std::array::from_fn(|node| mean(before[node], after[node]))
        };
        Self {
            script_runs: mean(before.script_runs, after.script_runs),
            messages: means([0; NODES], after.messages),
            writes: means(before.writes, after.writes),
            syncs: means(before.syncs, after.syncs),
        }
    }
}

pub(crate) async fn check_one_client(cluster: &Rc<Cluster>) {
    place(cluster).await;
    for (database, per_replica) in DATABASES.into_iter().zip([0, 1]) {
        let leader = leader_of(cluster, &format!("db{database}")).await;
        for (node, messages) in [(leader, 2), ((leader + 1) % NODES, 4), ((leader + 2) % NODES, 4)] {
            for (command, script_runs) in [("SET k v", 0), (SCRIPT, 1)] {
                let mut client = Client::new(cluster, node, Some(database));
                let counts = Counts::of(cluster, leader, &mut client, command).await;
                let what =
                    format!("{command} on db{database} through node {node}, led by {leader}: {counts:?}");
                assert_eq!(counts.script_runs, script_runs, "{what}");
                // The other follower receives a batch every 2 ms, which here is at least one per request.
                let is_eager =
                    |follower: &usize| *follower != leader && (node == leader || *follower == node);
                let eager = (0..NODES)
                    .filter(is_eager)
                    .min_by_key(|follower| counts.messages[*follower])
                    .expect(HEALTHY);
                assert_eq!(counts.messages[eager], messages, "{what}");
                for counts in [counts.writes, counts.syncs] {
                    assert_eq!([counts[leader], counts[eager]], [per_replica; 2], "{what}");
                    assert!(counts.iter().all(|count| *count <= per_replica), "{what}");
                }
            }
        }
    }
    check_reads_across_groups(cluster).await;
}

/// Each node leads one of three groups, follows another, and has no replica of the third.
async fn check_reads_across_groups(cluster: &Rc<Cluster>) {
    retry(cluster, "T.PLACE db3 PARTITIONS 6 COPIES 2 STORAGE ram").await;
    until_redundant(cluster).await;
    sleep(BALANCING).await;
    let keys = Vec::from_iter((0..50).map(|key| format!("k{key}")));
    let mut client = Client::new(cluster, 0, Some("3"));
    client.call(&format!("MSET {} v", keys[..25].join(" v "))).await.expect(HEALTHY);
    let counts = Counts::of(cluster, 0, &mut client, &format!("MGET {}", keys.join(" "))).await;
    assert_eq!(counts.messages.iter().sum::<u64>(), 4, "MGET in three groups: {counts:?}");
}

/// Four clients on the leader need one round trip per request, and eight on the followers need two.
pub(crate) async fn check_entries_in_flight(cluster: &Rc<Cluster>) {
    const CLIENTS: usize = 12;
    const ROUND_TRIPS: u64 = 30;
    place(cluster).await;
    let settings = cluster.scenario.settings;
    // A message is handled in the tick after its arrival, and so is a client's request.
    let round_trip_ms = 2 * settings.max_latency_ms + 3 * settings.tick_ms;
    for database in DATABASES {
        let total = Cell::new(0_u64);
        // The last of these mixes calls with plain writes to other keys.
        for commands in [["INCR n"; 2], [SCRIPT; 2], [SCRIPT, "SET k v"]] {
            // The first half lets the leader find out that the network is slow.
            let from_ms = timeline::now().ms + ROUND_TRIPS * round_trip_ms;
            let (until_ms, counted) = (from_ms + ROUND_TRIPS * round_trip_ms, Cell::new(0));
            let repeat = async |number: usize| {
                let (mut client, command) =
                    (Client::new(cluster, number % NODES, Some(database)), commands[number % 2]);
                // Clients that start together would share their entries anyway.
                sleep(std::time::Duration::from_millis(number as u64 * round_trip_ms / 7)).await;
                while timeline::now().ms < until_ms {
                    client.call(command).await.expect(HEALTHY);
                    total.update(|total| total + u64::from(command.ends_with(" n")));
                    counted
                        .update(|count| count + u64::from((from_ms..until_ms).contains(&timeline::now().ms)));
                }
            };
            join_all((0..CLIENTS).map(repeat)).await;
            let what =
                format!("{commands:?} on db{database}: {} in {ROUND_TRIPS} round trips", counted.get());
            assert!(counted.get() >= 7 * ROUND_TRIPS, "{what}");
        }
        let count = Client::new(cluster, 0, Some(database)).call("GET n").await.expect(HEALTHY);
        assert_eq!(text(&count), Some(total.get().to_string()));
    }
}
