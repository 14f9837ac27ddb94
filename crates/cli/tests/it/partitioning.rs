//! Partitioning tables that already have records, while clients of all nodes use them.

use std::sync::atomic::{AtomicBool, Ordering};

use mnemon_testkit::scaled;
use redis::Connection;

use crate::cluster::{Cluster, ask, refusal};
use crate::partitioned_tables::{ids, loads, size};
use crate::process::wait_until;

const ROWS: usize = 2_000;
/// The maximum number of writes of a client while it waits for the table.
const MAX_WRITES: usize = 20_000;

fn record(id: usize) -> String {
    format!(r#"{{"id":{id},"user":"u{}","seen":0}}"#, id % 10)
}

/// Creates a table with records.
fn table(cluster: &Cluster, name: &str, options: &[&str]) {
    let mut client = cluster.client(0);
    let create = ["T.CREATE", name, "ATTRS", "id:int,user:string,seen:int", "INDEX", "user"];
    ask::<()>(&mut client, &[&create[..], options].concat()).expect("the node answers");
    for batch in (0..ROWS).collect::<Vec<_>>().chunks(500) {
        let mut pipeline = redis::pipe();
        for id in batch {
            pipeline.cmd("T.WRITE").arg(name).arg(record(*id)).ignore();
        }
        pipeline.query::<()>(&mut client).expect("the node answers");
    }
}

/// Writes, reads and deletes records that only this client uses, and checks that no operation fails. Returns
/// the number of remaining records.
fn use_table(client: &mut Connection, name: &str, first: usize, end: &AtomicBool) -> usize {
    let (mut left, mut more) = (0, 30);
    for id in first..first + MAX_WRITES {
        if end.load(Ordering::SeqCst) {
            more -= 1;
        }
        if more == 0 {
            return left;
        }
        ask::<()>(client, &["T.WRITE", name, &record(id)]).expect("the node answers");
        let found: Vec<String> = ask(client, &["T.READ", name, &id.to_string()]).expect("the node answers");
        assert_eq!(found, [record(id)]);
        left += 1;
        if id % 3 == 0 {
            assert_eq!(
                ask::<usize>(client, &["T.DELETE", name, &id.to_string()]).expect("the node answers"),
                1
            );
            assert!(
                ask::<Vec<String>>(client, &["T.READ", name, &id.to_string()])
                    .expect("the node answers")
                    .is_empty()
            );
            left -= 1;
        }
        // Pipelined writes.
        let mut pipeline = redis::pipe();
        for _ in 0..3 {
            pipeline.cmd("T.COUNTER").arg(name).arg(id % 1_000).arg("seen").arg(0).ignore();
        }
        pipeline.query::<()>(client).expect("the node answers");
    }
    panic!("the table was not partitioned in time");
}

#[test]
#[ignore = "overlaps with the simulator: `just all` runs it"]
fn a_table_with_records_is_partitioned_while_clients_of_all_nodes_use_it() {
    let mut cluster = Cluster::found("partitioned_by_clients", &[]);
    cluster.join();
    cluster.join();
    let placements = [("all", &["COPIES", "all"][..]), ("two", &["COPIES", "2"]), ("own", &[])];
    for (name, options) in placements.into_iter().skip(scaled(1, 0)) {
        table(&cluster, name, options);
        let (end, users) = (AtomicBool::new(false), if name == "own" { 1 } else { 3 });
        let left: usize = std::thread::scope(|scope| {
            let client = |at: usize| {
                let (mut client, end) = (cluster.client(at), &end);
                scope.spawn(move || use_table(&mut client, name, 100_000 * (at + 1), end))
            };
            let clients: Vec<_> = (0..users).map(client).collect();
            let place = ["T.PLACE", name, "PARTITIONS", "6", "COPIES", "2"];
            let placed = ask::<()>(&mut cluster.client(0), &place);
            end.store(true, Ordering::SeqCst);
            placed.unwrap();
            clients.into_iter().map(|client| client.join().unwrap()).sum()
        });
        for at in 0..3 {
            let mut client = cluster.client(at);
            assert_eq!(size(&mut client, name), Some(ROWS + left), "{name}");
            assert_eq!(ids(&mut client, &["T.READ", name, "7", "1999"]), [7, 1_999]);
        }
        assert_eq!(loads(&cluster, 1, name).into_values().sum::<usize>(), 12);
    }
    // All records survive a restart.
    let before = size(&mut cluster.client(0), "own");
    (0..3).for_each(|at| cluster.kill(at));
    cluster.restart_all(&[0, 1, 2]);
    let mut client = cluster.client(0);
    wait_until(|| size(&mut client, "own") == before);
}

/// Kills the third node while it creates the partitions of a table.
fn kill_while_partitioning(cluster: &mut Cluster, name: &str) {
    std::thread::scope(|scope| {
        let mut client = cluster.client(2);
        scope.spawn(move || {
            // The command fails when its node is killed.
            drop(ask::<()>(&mut client, &["T.PLACE", name, "PARTITIONS", "64", "COPIES", "1"]));
        });
        wait_until(|| loads(cluster, 0, name).len() >= 2);
        cluster.node(2).signal("KILL");
    });
    cluster.kill(2);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn another_node_finishes_partitioning_when_its_node_is_killed() {
    let mut cluster = Cluster::found("partitioning_killed", &[]);
    cluster.join();
    cluster.join();
    table(&cluster, "carts", &["COPIES", "all"]);
    kill_while_partitioning(&mut cluster, "carts");
    let mut client = cluster.client(0);
    wait_until(|| ask::<Vec<redis::Value>>(&mut client, &["T.CHANGES"]).unwrap().is_empty());
    // The partitions of the first attempt, some of which were on the killed node, are dropped.
    wait_until(|| loads(&cluster, 1, "carts").into_values().collect::<Vec<_>>() == [32, 32]);
    ask::<()>(&mut client, &["T.WRITE", "carts", &record(ROWS)]).unwrap();
    assert_eq!(size(&mut client, "carts"), Some(ROWS + 1));

    ask::<()>(&mut client, &["T.DROP", "carts"]).unwrap();
    wait_until(|| loads(&cluster, 1, "carts").is_empty());
    cluster.restart(2);
    assert!(refusal(&mut cluster.client(2), &["T.READ", "carts", "7"]).contains("NOTABLE"));
}
