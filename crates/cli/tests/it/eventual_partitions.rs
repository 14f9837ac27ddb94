//! Eventual partitions, whose replicas always accept writes, during network splits, joins, kills, restarts
//! and leaves.

use std::collections::{BTreeSet, HashMap};

use redis::{Connection, Value};

use crate::cluster::{Cluster, ask, refusal};
use crate::eventual::wait_for;
use crate::partitioned_tables::{ids, loads, size};
use crate::partitions::ctl;
use crate::process::{binary, finished, wait_until};

const ROWS: usize = 120;

pub(crate) fn three(name: &str, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::found(name, flags);
    cluster.flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
    cluster.join();
    cluster.join();
    cluster
}

/// Creates and fills the table `pages`, with 12 partitions.
fn create(cluster: &Cluster, copies: &str) {
    let create = ["T.CREATE", "pages", "ATTRS", "id:int,site,hits:int", "INDEX", "site", "PARTITIONS", "12"];
    let create = [&create[..], &["COPIES", copies, "CONSISTENCY", "eventual"]].concat();
    ask::<()>(&mut cluster.client(0), &create).expect("there are enough nodes");
    let mut clients: Vec<Connection> = (0..3).map(|at| cluster.client(at)).collect();
    for id in 0..ROWS {
        let record = format!(r#"[{id},"s{}",0]"#, id % 10);
        ask::<()>(&mut clients[id % 3], &["T.WRITE", "pages", &record]).expect("it is written");
    }
    for client in &mut clients {
        wait_until(|| size(client, "pages") == Some(ROWS));
    }
}

/// Increments every page's hit counter through this node.
fn hit_all(cluster: &Cluster, at: usize) -> u64 {
    let mut client = cluster.client(at);
    for id in 0..ROWS {
        ask::<u64>(&mut client, &["T.COUNTER", "pages", &id.to_string(), "hits", "1"])
            .expect("it is counted");
    }
    1
}

fn wait_for_hits(cluster: &Cluster, at: usize, hits: u64) {
    let (mut client, all) = (cluster.client(at), format!(r#"{{"hits":{hits}}}"#));
    wait_until(|| ids(&mut client, &["T.MATCH", "pages", &all]).len() == ROWS);
}

fn shares(cluster: &Cluster) -> Vec<usize> {
    loads(cluster, 0, "pages").into_values().collect()
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn no_count_is_lost_or_doubled_while_single_copies_move_with_a_join_and_a_leave() {
    let mut cluster = three("eventual-moves", &[]);
    create(&cluster, "1");
    assert_eq!(shares(&cluster), [4, 4, 4]);
    cluster.join();
    let mut hits = 0;
    wait_until(|| {
        hits += hit_all(&cluster, hits as usize % 4);
        shares(&cluster) == [3, 3, 3, 3]
    });
    let target = cluster.node(1).http();
    let leave = move || finished(binary().args(["ctl", "leave", "--connect", &target]));
    let leaving = std::thread::spawn(leave);
    while !leaving.is_finished() {
        hits += hit_all(&cluster, [0, 2, 3][hits as usize % 3]);
    }
    assert!(leaving.join().unwrap().status.success());
    assert_eq!(shares(&cluster), [4, 4, 4]);
    wait_for_hits(&cluster, 3, hits);
    assert_eq!(ids(&mut cluster.client(2), &["T.INDEXREAD", "pages", "site", "s3"]).len(), ROWS / 10);

    ctl(&cluster, 0, &["backup", "create", "all"]);
    ask::<()>(&mut cluster.client(2), &["T.DROP", "pages"]).unwrap();
    assert!(shares(&cluster).is_empty());
    ctl(&cluster, 0, &["restore", "all"]);
    wait_for_hits(&cluster, 2, hits);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn two_copies_outlive_a_restart_of_one_node_after_another() {
    let mut cluster = three("eventual-restarts", &[]);
    create(&cluster, "2");
    let mut hits = 0;
    for at in 0..3 {
        hits += hit_all(&cluster, at);
        cluster.stop(at);
        hits += hit_all(&cluster, (at + 1) % 3);
        cluster.restart(at);
    }
    (0..3).for_each(|at| wait_for_hits(&cluster, at, hits));
}

#[test]
fn check_quorum_fails_until_a_restarted_replica_has_the_rows() {
    let mut cluster = three("eventual-quorum", &["--lab"]);
    create(&cluster, "2");
    let target = cluster.node(0).http();
    let check = || finished(binary().args(["check", "quorum", "--connect", &target]));
    wait_until(|| check().status.success());
    cluster.stop(2);
    cluster.cut(1, &[2], false);
    // The partitions that the node shares with the second node stay empty.
    cluster.restart_without_waiting(2);
    wait_until(|| {
        let output = check();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(!output.status.success(), "{text}");
        text.contains("on n3 are not current")
    });
    cluster.cut(1, &[], false);
    wait_until(|| check().status.success());
    cluster.kill(1);
    wait_until(|| size(&mut cluster.client(0), "pages") == Some(ROWS));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_node_that_is_replaced_during_a_split_brings_its_writes_back_and_no_deleted_key() {
    let cluster = three("eventual-split", &["--lab", "--replace-after", "2"]);
    let place = ["T.PLACE", "db1", "PARTITIONS", "2", "COPIES", "2", "CONSISTENCY", "eventual"];
    ask::<()>(&mut cluster.client(0), &place).unwrap();
    let mut clients: Vec<Connection> = (0..3).map(|at| cluster.client(at)).collect();
    clients.iter_mut().for_each(|client| ask::<()>(client, &["SELECT", "1"]).unwrap());
    let facts: HashMap<String, Value> = ask(&mut clients[2], &["T.INFO", "db1"]).unwrap();
    assert_eq!(facts["consistency"], Value::BulkString(b"eventual".to_vec()));
    assert!(refusal(&mut clients[2], &["SET", "lock", "me", "NX"]).contains("each node writes it"));
    ask::<Value>(&mut clients[2], &["T.CONFLICTS", "db1"]).unwrap();

    // The second node stores both partitions. The first node stores only the partition that holds these keys.
    ask::<()>(&mut clients[0], &["SADD", "{b}tags", "a", "b"]).unwrap();
    ask::<()>(&mut clients[0], &["SET", "{b}old", "1"]).unwrap();
    // A node forwards until its own replica has loaded. Only then can it report that replica's conflicts.
    for client in &mut clients[..2] {
        wait_until(|| ask::<Value>(client, &["T.CONFLICTS", "db1:16"]).is_ok());
        wait_until(|| ask::<usize>(client, &["SCARD", "{b}tags"]).unwrap() == 2);
        wait_for(client, &["GET", "{b}old"], "1");
    }
    // A node is not replaced while it may have the only rows of the other partition.
    let target = cluster.node(0).http();
    wait_until(|| finished(binary().args(["check", "quorum", "--connect", &target])).status.success());
    cluster.cut(1, &[0, 2], false);
    ask::<()>(&mut clients[1], &["SADD", "{b}tags", "alone"]).unwrap();
    ask::<()>(&mut clients[1], &["INCRBY", "{b}count", "2"]).unwrap();
    ask::<()>(&mut clients[0], &["SREM", "{b}tags", "a"]).unwrap();
    ask::<()>(&mut clients[0], &["INCRBY", "{b}count", "3"]).unwrap();
    ask::<()>(&mut clients[0], &["DEL", "{b}old"]).unwrap();
    wait_until(|| !ctl(&cluster, 0, &["placement"]).contains("n2"));
    cluster.cut(1, &[], false);
    let tags = BTreeSet::from(["alone".to_owned(), "b".to_owned()]);
    for client in &mut clients {
        wait_for(client, &["GET", "{b}count"], "5");
        wait_until(|| ask::<BTreeSet<String>>(client, &["SMEMBERS", "{b}tags"]).unwrap() == tags);
        assert_eq!(ask::<usize>(client, &["EXISTS", "{b}old"]).unwrap(), 0);
    }
}
