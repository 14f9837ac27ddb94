//! Eventual tables, which every node writes locally, during network splits, kills and restarts.

use std::collections::HashMap;

use redis::{Connection, FromRedisValue, Value};

use crate::cluster::{Cluster, ask, refusal};
use crate::partitioned_tables::size;
use crate::partitions::ctl;
use crate::process::wait_until;

/// More keys than fit in one replication message.
const MANY: usize = 40_000;

/// A client that has selected the eventual database.
fn client(cluster: &Cluster, at: usize) -> Connection {
    let mut client = cluster.client(at);
    ask::<()>(&mut client, &["SELECT", "3"]).expect("it is there");
    client
}

fn conflicts(client: &mut Connection) -> HashMap<String, Value> {
    ask(client, &["T.CONFLICTS", "db3"]).expect("it is there")
}

pub(crate) fn time_us(client: &mut Connection) -> u64 {
    let (seconds, us): (u64, u64) = ask(client, &["TIME"]).expect("it tells the time");
    seconds * 1_000_000 + us
}

pub(crate) fn wait_for(client: &mut Connection, words: &[&str], expected: &str) {
    wait_until(|| ask::<Option<String>>(client, words).is_ok_and(|got| got.as_deref() == Some(expected)));
}

/// Writes one key on the last node and then on the first, during a split. The later write wins on every node.
fn write_on_both_sides_of_a_split(cluster: &Cluster, clients: &mut [Connection]) {
    cluster.cut(2, &[0, 1], false);
    ask::<()>(&mut clients[2], &["SET", "twice", "before"]).expect("the node is writable");
    // Wait 100 ms so that the next write is clearly later: each node's estimate of its clock offset from the
    // other nodes can be a few milliseconds off.
    let written = time_us(&mut clients[0]);
    wait_until(|| time_us(&mut clients[0]) > written + 100_000);
    ask::<()>(&mut clients[0], &["SET", "twice", "after"]).expect("the node is writable");
    cluster.cut(2, &[], false);
    for client in clients {
        wait_for(client, &["GET", "twice"], "after");
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn every_node_writes_a_database_through_splits_and_restarts() {
    let mut cluster = Cluster::found("eventual", &["--lab"]);
    cluster.flags = vec!["--lab".to_owned()];
    cluster.join();
    cluster.join();
    ask::<()>(&mut cluster.client(1), &["T.PLACE", "db3", "CONSISTENCY", "eventual"]).unwrap();
    let mut clients: Vec<Connection> = (0..3).map(|at| client(&cluster, at)).collect();
    for (at, client) in clients.iter_mut().enumerate() {
        ask::<()>(client, &["SET", &format!("of{at}"), "1"]).unwrap();
        ask::<()>(client, &["HSET", "all", &format!("f{at}"), "1"]).unwrap();
        ask::<usize>(client, &["INCRBY", "count", "10"]).unwrap();
    }
    for client in &mut clients {
        wait_for(client, &["GET", "count"], "30");
        wait_until(|| ask::<usize>(client, &["HLEN", "all"]).unwrap() == 3);
        wait_until(|| ask::<usize>(client, &["DBSIZE"]).unwrap() == 5);
    }

    // Both sides keep accepting writes, including the one without a quorum.
    cluster.cut(2, &[0, 1], false);
    ask::<()>(&mut clients[2], &["SET", "place", "alone"]).unwrap();
    ask::<usize>(&mut clients[2], &["INCR", "count"]).unwrap();
    ask::<usize>(&mut clients[2], &["DEL", "of0"]).unwrap();
    ask::<usize>(&mut clients[0], &["INCR", "count"]).unwrap();
    ask::<()>(&mut clients[1], &["HSET", "all", "f2", "2"]).unwrap();
    assert_eq!(ask::<String>(&mut clients[2], &["HGET", "all", "f2"]).unwrap(), "1");
    cluster.cut(2, &[], false);
    for client in &mut clients {
        wait_for(client, &["GET", "count"], "32");
        wait_for(client, &["HGET", "all", "f2"], "2");
        wait_for(client, &["GET", "place"], "alone");
        wait_until(|| ask::<usize>(client, &["EXISTS", "of0"]).unwrap() == 0);
    }

    // One of the two nodes reports the value that a later write overwrote.
    // The full comparison that follows the creation of the table does not list conflicts, so repeat until it has
    // ended.
    let mut lost = HashMap::new();
    wait_until(|| {
        write_on_both_sides_of_a_split(&cluster, &mut clients);
        [0, 2].into_iter().any(|at| {
            lost = conflicts(&mut clients[at]);
            lost["count"] != Value::Int(0)
        })
    });
    assert_eq!(lost["count"], Value::Int(1), "{lost:?}");
    let Value::Array(latest) = &lost["latest"] else { panic!("{lost:?}") };
    let fact = HashMap::<String, Value>::from_redis_value(latest[0].clone()).unwrap();
    let text = |text: &str| Value::BulkString(text.as_bytes().to_vec());
    assert_eq!((&fact["key"], &fact["value"]), (&text("twice"), &text("before")));

    // A restarted node is empty, and receives all rows in many messages before it serves.
    cluster.kill(0);
    let mut many = redis::pipe();
    for number in 0..MANY {
        many.set(format!("user:{number}"), "v".repeat(100)).ignore();
    }
    many.exec(&mut clients[1]).unwrap();
    ask::<()>(&mut clients[1], &["SET", "later", "1"]).unwrap();
    // Either node may supply the rows.
    wait_until(|| ask::<usize>(&mut clients[2], &["DBSIZE"]).unwrap() == 7 + MANY);
    cluster.restart(0);
    let mut back = client(&cluster, 0);
    assert_eq!(ask::<String>(&mut back, &["GET", "count"]).unwrap(), "32");
    assert_eq!(ask::<usize>(&mut back, &["DBSIZE"]).unwrap(), 7 + MANY);
    ask::<usize>(&mut back, &["INCR", "count"]).unwrap();
    wait_for(&mut clients[2], &["GET", "count"], "33");

    // Commands that need consensus are rejected with an explanation.
    let cause = refusal(&mut back, &["SET", "lock", "me", "NX"]);
    assert!(cause.contains("each node writes it"), "{cause}");
    assert!(refusal(&mut back, &["RPUSH", "list", "a"]).contains(r#""db3""#));
    let cause = refusal(&mut back, &["WATCH", "place"]);
    assert!(cause.contains("each node writes it"), "{cause}");
}

#[test]
fn an_eventual_table_is_created_dropped_and_restored_on_all_nodes() {
    let mut cluster = Cluster::found("eventual-table", &[]);
    cluster.join();
    let mut clients: Vec<Connection> = (0..2).map(|at| cluster.client(at)).collect();
    let create = ["T.CREATE", "seen", "ATTRS", "user:string,page:string,times:int", "INDEX", "page"];
    let create = [&create[..], &["CONSISTENCY", "eventual"]].concat();
    ask::<()>(&mut clients[0], &create).unwrap();
    assert!(refusal(&mut clients[1], &create).contains("exists"));
    for client in &mut clients {
        let info: HashMap<String, Value> = ask(client, &["T.INFO", "seen"]).unwrap();
        assert_eq!(info["consistency"], Value::BulkString(b"eventual".to_vec()));
        assert_eq!(info["storage"], Value::BulkString(b"ram".to_vec()));
    }
    ask::<()>(&mut clients[0], &["T.WRITE", "seen", r#"["ada","/",1]"#]).unwrap();
    ask::<()>(&mut clients[1], &["T.WRITE", "seen", r#"["bob","/",1]"#]).unwrap();
    for client in &mut clients {
        wait_until(|| {
            ask::<Vec<Value>>(client, &["T.MATCH", "seen", r#"{"page":"/"}"#])
                .is_ok_and(|rows| rows.len() == 2)
        });
    }
    ask::<()>(&mut clients[1], &["T.ADDINDEX", "seen", "times"]).unwrap();
    for client in &mut clients {
        wait_until(|| ask::<Vec<Value>>(client, &["T.INDEXREAD", "seen", "times", "1"]).is_ok());
    }
    ctl(&cluster, 0, &["backup", "create", "both"]);
    ask::<()>(&mut clients[0], &["T.DELETE", "seen", "ada"]).unwrap();
    ctl(&cluster, 0, &["restore", "both", "--yes"]);
    assert_eq!(size(&mut clients[0], "seen"), Some(2));
    ask::<()>(&mut clients[1], &["T.DROP", "seen"]).unwrap();
    for client in &mut clients {
        assert!(refusal(client, &["T.INFO", "seen"]).contains("no table"));
    }
    ctl(&cluster, 0, &["restore", "both", "--yes"]);
    wait_until(|| size(&mut clients[1], "seen") == Some(2));
    ask::<Value>(&mut clients[1], &["T.CONFLICTS", "seen"]).expect("it is eventual again");
}
