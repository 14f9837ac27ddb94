//! Partitioned databases, used from every node while nodes join and fail.

use std::collections::BTreeSet;
use std::time::Duration;

use redis::{Connection, Value};

use crate::cluster::{Cluster, ask, refusal};
use crate::operator::get;
use crate::process::{binary, finished, wait_until};

const KEYS: usize = 600;

/// A client that has selected the partitioned database.
fn client(cluster: &Cluster, at: usize) -> Connection {
    let mut client = cluster.client(at);
    ask::<()>(&mut client, &["SELECT", "1"]).expect("it is there");
    client
}

/// How many partitions each node has.
fn loads(cluster: &Cluster, asked: usize) -> Vec<usize> {
    let body = get(cluster.node(asked), "/api/v1/placement");
    let placement: serde_json::Value = serde_json::from_str(&body).expect("it is JSON");
    let mut loads = vec![0; 5];
    for group in placement["groups"].as_array().expect("a list") {
        let partitions = group["tables"].as_array().expect("a list").iter();
        let partitions =
            partitions.filter(|table| table.as_str().is_some_and(|name| name.starts_with("db1:")));
        let partitions = partitions.count();
        for node in group["nodes"].as_array().expect("a list") {
            loads[node.as_str().expect("a name")[1..].parse::<usize>().expect("a number") - 1] += partitions;
        }
    }
    loads
}

fn scanned(client: &mut Connection) -> BTreeSet<String> {
    let (mut found, mut cursor) = (BTreeSet::new(), "0".to_owned());
    loop {
        let (next, keys): (String, Vec<String>) =
            ask(client, &["SCAN", &cursor, "COUNT", "20"]).expect("a page");
        found.extend(keys);
        if next == "0" {
            return found;
        }
        cursor = next;
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_partitioned_database_works_from_all_nodes_and_rebalances() {
    let mut cluster = Cluster::found("divided", &["--replace-after", "2"]);
    cluster.flags = vec!["--replace-after".to_owned(), "2".to_owned()];
    cluster.join();
    cluster.join();
    let place = ["T.PLACE", "db1", "PARTITIONS", "12", "COPIES", "2", "STORAGE", "ram"];
    ask::<()>(&mut cluster.client(0), &place).unwrap();
    ask::<()>(&mut cluster.client(1), &place).expect("repeating the command changes nothing");
    assert_eq!(loads(&cluster, 2), [8, 8, 8, 0, 0]);

    // Every node presents the same database.
    let mut clients: Vec<Connection> = (0..3).map(|at| client(&cluster, at)).collect();
    for key in 0..KEYS {
        ask::<()>(&mut clients[key % 3], &["SET", &format!("k{key}"), &key.to_string()]).unwrap();
    }
    for (at, client) in clients.iter_mut().enumerate() {
        assert_eq!(ask::<usize>(client, &["DBSIZE"]).unwrap(), KEYS);
        assert_eq!(ask::<usize>(client, &["GET", &format!("k{at}")]).unwrap(), at);
        let values: Vec<Option<usize>> = ask(client, &["MGET", "k9", "none", "k1", "k500", "k9"]).unwrap();
        assert_eq!(values, [Some(9), None, Some(1), Some(500), Some(9)]);
        assert_eq!(ask::<usize>(client, &["EXISTS", "k1", "none", "k2", "k1"]).unwrap(), 3);
        assert_eq!(scanned(client).len(), KEYS);
        assert_eq!(ask::<Vec<String>>(client, &["KEYS", "k1?"]).unwrap().len(), 10);
        assert!(ask::<String>(client, &["RANDOMKEY"]).unwrap().starts_with('k'));
        ask::<()>(client, &["HSET", "{u}h", "f", "1"]).unwrap();
        ask::<()>(client, &["MSET", "{u}a", "1", "{u}b", "2"]).unwrap();
        assert_eq!(ask::<usize>(client, &["INCR", "{u}a"]).unwrap(), 2);
        ask::<()>(client, &["MSET", "a", "1", "b", "2"]).unwrap();
        assert_eq!(ask::<usize>(client, &["DEL", "a", "b", "{u}a", "{u}b", "{u}h", "none"]).unwrap(), 5);
    }
    // Pipelined commands keep their order.
    let mut pipeline = redis::pipe();
    for number in 0..100 {
        pipeline.cmd("SET").arg("last").arg(number).ignore();
    }
    pipeline.cmd("GET").arg("last");
    assert_eq!(pipeline.query::<Vec<usize>>(&mut clients[0]).unwrap(), [99]);

    // A node that joins gets its share, while clients write.
    let fourth = cluster.join();
    let mut written = 0;
    wait_until(|| {
        for client in &mut clients {
            written += 1;
            ask::<()>(client, &["SET", "w", &written.to_string()]).unwrap();
            assert_eq!(ask::<usize>(client, &["GET", "w"]).unwrap(), written);
        }
        loads(&cluster, 0) == [6, 6, 6, 6, 0]
    });
    clients.push(client(&cluster, fourth));
    assert_eq!(ask::<usize>(&mut clients[3], &["DBSIZE"]).unwrap(), KEYS + 2);
    // A scan may miss keys of a partition that moves in the meantime.
    wait_until(|| scanned(&mut clients[3]).len() == KEYS + 2);

    // Killing a node loses no data, and its replicas are recreated on other nodes.
    cluster.kill(1);
    clients.remove(1);
    for client in &mut clients {
        wait_until(|| ask::<usize>(client, &["DBSIZE"]).is_ok_and(|keys| keys == KEYS + 2));
    }
    wait_until(|| loads(&cluster, 0) == [8, 0, 8, 8, 0]);
    for client in &mut clients {
        assert_eq!(ask::<usize>(client, &["DBSIZE"]).unwrap(), KEYS + 2);
    }
    ask::<()>(&mut clients[0], &["FLUSHALL"]).unwrap();
    // Every node reports an empty database, even one that has not yet seen a partition's latest move.
    for client in &mut clients {
        assert_eq!(ask::<usize>(client, &["DBSIZE"]).unwrap(), 0);
        assert_eq!(ask::<Value>(client, &["RANDOMKEY"]).unwrap(), Value::Nil);
    }
}

#[test]
fn transactions_and_watches_hold_within_a_partition_from_any_node() {
    let mut cluster = Cluster::found("divided_transactions", crate::cluster::LOCAL);
    cluster.join();
    ask::<()>(&mut cluster.client(0), &["T.PLACE", "db1", "PARTITIONS", "4", "COPIES", "1"]).unwrap();
    // One of the two nodes has the keys, and the other one forwards.
    for at in 0..2 {
        let (mut one, mut other) = (client(&cluster, at), client(&cluster, 1 - at));
        let script = format!("return redis.call('INCRBY', KEYS[1], 10) -- known to node {at}");
        let script: String = ask(&mut one, &["SCRIPT", "LOAD", &script]).unwrap();
        let mut all = redis::pipe();
        all.atomic().ping().set("{u}a", 1).ignore().cmd("EVALSHA").arg(&script).arg(1).arg("{u}a");
        let answers: (String, u64, Option<u64>) = all.get("{u}none").query(&mut one).unwrap();
        assert_eq!(answers, ("PONG".to_owned(), 11, None));

        let increment = |client: &mut Connection| -> Option<(u64,)> {
            redis::pipe().atomic().incr("{u}a", 1).query(client).unwrap()
        };
        ask::<()>(&mut one, &["WATCH", "{u}a", "{u}none"]).unwrap();
        assert_eq!(increment(&mut one), Some((12,)));
        ask::<()>(&mut one, &["WATCH", "{u}a"]).unwrap();
        assert_eq!(increment(&mut other), Some((13,)));
        ask::<()>(&mut one, &["WATCH", "{u}a"]).unwrap();
        assert_eq!(increment(&mut one), None, "the first WATCH counts");
        ask::<()>(&mut one, &["WATCH", "{u}none"]).unwrap();
        redis::pipe().set("{u}none", 1).del("{u}none").exec(&mut other).unwrap();
        assert_eq!(increment(&mut one), None, "the key was there in between");
        assert_eq!(increment(&mut one), Some((14,)), "EXEC ends the watches");

        // `db0` is local.
        for elsewhere in [&["COPY", "a", "b", "DB", "0"][..], &["MOVE", "a", "0"]] {
            ask::<()>(&mut one, &["MULTI"]).unwrap();
            ask::<()>(&mut one, &["SET", "a", "1"]).unwrap();
            assert!(refusal(&mut one, elsewhere).contains("local"), "{elsewhere:?}");
            assert!(refusal(&mut one, &["EXEC"]).contains("discarded"));
        }
        // `SELECT` is queued, but a key of the other database is outside the partition.
        for words in [&["MULTI"][..], &["SET", "a", "1"], &["SELECT", "0"]] {
            ask::<()>(&mut one, words).unwrap();
        }
        assert!(refusal(&mut one, &["SET", "a", "1"]).contains("local"));
        assert!(refusal(&mut one, &["EXEC"]).contains("discarded"));
        assert_eq!(ask::<usize>(&mut one, &["DBSIZE"]).unwrap(), 1);
    }
}

#[test]
#[ignore = "overlaps with the simulator: `just all` runs it"]
fn a_rolling_restart_under_load_empties_no_cache_with_one_copy() {
    let mut cluster = Cluster::found("divided_rolling", &[]);
    cluster.join();
    cluster.join();
    let place = ["T.PLACE", "db1", "PARTITIONS", "6", "COPIES", "1", "STORAGE", "ram"];
    ask::<()>(&mut cluster.client(0), &place).unwrap();
    let mut written = 0;
    for at in 0..3 {
        let mut writer = client(&cluster, (at + 1) % 3);
        std::thread::scope(|scope| {
            let restart = scope.spawn(|| {
                cluster.stop(at);
                cluster.restart(at);
            });
            while !restart.is_finished() {
                // A write with an unknown outcome is retried.
                written += usize::from(ask::<()>(&mut writer, &["SET", &written.to_string(), "v"]).is_ok());
            }
        });
    }
    let mut reader = client(&cluster, 0);
    ask::<()>(&mut reader, &["SET", &written.to_string(), "v"]).unwrap();
    assert!(written > 50, "{written}");
    assert_eq!(ask::<usize>(&mut reader, &["DBSIZE"]).unwrap(), written + 1);
}

#[test]
fn a_partitioned_database_is_followed_from_any_node() {
    let mut cluster = Cluster::found("divided_followed", &[]);
    cluster.join();
    ask::<()>(&mut cluster.client(0), &["T.PLACE", "db1", "PARTITIONS", "2", "COPIES", "1"]).unwrap();
    let mut follower = cluster.client(1);
    ask::<Value>(&mut follower, &["T.SUBSCRIBE", "db1"]).unwrap();
    for key in ["{a}one", "{b}other"] {
        ask::<()>(&mut client(&cluster, 0), &["SET", key, "v"]).unwrap();
        let event = format!("{:?}", follower.recv_response().unwrap());
        assert!(event.contains(key), "{event}");
    }
}

#[test]
fn a_node_makes_checkpoints_beside_a_partitioned_database() {
    let mut cluster = Cluster::found("divided_checkpoints", &[]);
    redis::pipe().set("before", 1).del("before").exec(&mut client(&cluster, 0)).unwrap();
    ask::<()>(&mut cluster.client(0), &["T.PLACE", "db1", "PARTITIONS", "2", "COPIES", "1"]).unwrap();
    ask::<()>(&mut client(&cluster, 0), &["SET", "after", "1"]).unwrap();
    ask::<()>(&mut cluster.client(0), &["SET", "own", "1"]).unwrap();
    let log = cluster.stop(0);
    assert!(log.contains("checkpoint made") && !log.contains("no checkpoint"), "{log}");
    cluster.restart(0);
    assert_eq!(ask::<Vec<String>>(&mut client(&cluster, 0), &["KEYS", "*"]).unwrap(), ["after"]);
    assert_eq!(ask::<Vec<String>>(&mut cluster.client(0), &["KEYS", "*"]).unwrap(), ["own"]);
}

#[test]
fn keyspace_events_continue_after_partitioning() {
    let cluster = Cluster::found("divided_events", &[]);
    let (mut writer, mut listener) = (client(&cluster, 0), cluster.client(0));
    ask::<()>(&mut writer, &["CONFIG", "SET", "notify-keyspace-events", "E$"]).unwrap();
    let mut channel = listener.as_pubsub();
    channel.subscribe("__keyevent@1__:set").unwrap();
    channel.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
    ask::<()>(&mut writer, &["T.PLACE", "db1", "PARTITIONS", "2", "COPIES", "1"]).unwrap();
    wait_until(|| {
        ask::<()>(&mut writer, &["SET", "k", "v"]).unwrap();
        channel.get_message().is_ok()
    });
}

#[test]
fn a_partitioned_database_cannot_be_dropped() {
    let mut cluster = Cluster::found("divided_dropped", &[]);
    cluster.join();
    ask::<()>(&mut cluster.client(0), &["T.PLACE", "db1", "PARTITIONS", "4", "COPIES", "1"]).unwrap();
    for at in 0..2 {
        let mut client = client(&cluster, at);
        ask::<()>(&mut client, &["SET", "k", "v"]).unwrap();
        let refused = refusal(&mut client, &["T.DROP", "db1"]);
        assert!(refused.contains("db15 is fixed"), "{refused}");
        assert_eq!(ask::<String>(&mut client, &["GET", "k"]).unwrap(), "v");
    }
}

/// Runs `mnemon ctl` against a node and returns its output.
pub(crate) fn ctl(cluster: &Cluster, at: usize, words: &[&str]) -> String {
    let target = cluster.node(at).http();
    let done = finished(binary().arg("ctl").args(words).args(["--connect", &target]));
    let (stdout, failed) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
    assert!(done.status.success(), "{words:?}: {stdout}{failed}");
    stdout.into_owned()
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn backups_and_exports_of_any_node_have_all_partitions() {
    let mut cluster = Cluster::found("divided_backup", &[]);
    cluster.join();
    ask::<()>(&mut cluster.client(0), &["T.PLACE", "db1", "PARTITIONS", "4", "COPIES", "1"]).unwrap();
    let create = ["T.CREATE", "carts", "ATTRS", "id:int,v", "PARTITIONS", "4", "COPIES", "1"];
    ask::<()>(&mut cluster.client(0), &create).unwrap();
    let mut keys = client(&cluster, 0);
    for id in 0..100 {
        ask::<()>(&mut keys, &["SET", &format!("k{id}"), "v"]).unwrap();
        ask::<()>(&mut keys, &["T.WRITE", "carts", &format!(r#"{{"id":{id},"v":"a"}}"#)]).unwrap();
    }
    ask::<()>(&mut keys, &["RPUSH", "list", "a", "b"]).unwrap();
    let size =
        |client: &mut Connection| ask::<Vec<String>>(client, &["T.MATCH", "carts", "{}"]).unwrap().len();
    for at in 0..2 {
        let name = format!("all{at}");
        ctl(&cluster, at, &["backup", "create", &name]);
        assert_eq!(ctl(&cluster, at, &["export", "carts", "-"]).lines().count(), 100);
        assert_eq!(ctl(&cluster, at, &["export", "db1", "-"]).lines().count(), 101);
        ask::<()>(&mut keys, &["FLUSHDB"]).unwrap();
        if at == 0 {
            ask::<()>(&mut keys, &["T.DROP", "carts"]).unwrap();
        } else {
            ask::<()>(&mut keys, &["T.WRITE", "carts", r#"{"id":1000,"v":"b"}"#]).unwrap();
        }
        let stdout = ctl(&cluster, at, &["restore", &name, "--yes"]);
        assert!(stdout.contains("carts") && stdout.contains("db1"), "{stdout}");
        assert_eq!((ask::<usize>(&mut keys, &["DBSIZE"]).unwrap(), size(&mut keys)), (101, 100));
        assert_eq!(ask::<Vec<String>>(&mut keys, &["LRANGE", "list", "0", "-1"]).unwrap(), ["a", "b"]);
    }
    // Import the export back into the partitions.
    let file = cluster.data(0).join("carts.jsonl");
    let file = file.to_str().expect("it is text");
    ctl(&cluster, 1, &["export", "carts", file]);
    ask::<()>(&mut keys, &["T.DELETE", "carts", "7"]).unwrap();
    let stdout = ctl(&cluster, 0, &["import", "carts", file]);
    assert!(stdout.contains("100 records read, 99 replaced"), "{stdout}");
    assert_eq!(size(&mut keys), 100);
}

#[test]
#[ignore = "overlaps with the simulator: `just all` runs it"]
fn partitions_on_disc_are_there_after_a_restart_of_all_nodes_and_leave_with_a_node() {
    let mut cluster = Cluster::found("divided_on_disc", &[]);
    cluster.join();
    cluster.join();
    let place = ["T.PLACE", "db1", "PARTITIONS", "6", "COPIES", "1"];
    ask::<()>(&mut cluster.client(2), &place).unwrap();
    let mut first = client(&cluster, 0);
    (0..KEYS).for_each(|key| ask::<()>(&mut first, &["SET", &format!("k{key}"), "v"]).unwrap());

    // Partitions with a single replica are unavailable while their node is down.
    cluster.kill(2);
    let cause = refusal(&mut first, &["DBSIZE"]);
    assert!(cause.contains("n3"), "{cause}");
    cluster.kill(1);
    cluster.kill(0);
    cluster.restart_all(&[0, 1, 2]);
    let mut first = client(&cluster, 0);
    assert_eq!(ask::<usize>(&mut first, &["DBSIZE"]).unwrap(), KEYS);

    let left = finished(binary().args(["ctl", "leave", "--connect", &cluster.node(1).http()]));
    assert!(left.status.success(), "{}", String::from_utf8_lossy(&left.stderr));
    assert_eq!(loads(&cluster, 0), [3, 0, 3, 0, 0]);
    assert_eq!(ask::<usize>(&mut first, &["DBSIZE"]).unwrap(), KEYS);
    let facts: std::collections::HashMap<String, String> = ask(&mut first, &["T.INFO", "db1"]).unwrap();
    assert_eq!((facts["partitions"].as_str(), facts["size"].as_str()), ("6", "600"));
    assert!(facts["risk"].starts_with("one copy"), "{facts:?}");
}

#[test]
fn concurrently_partitioned_databases_stay_separate() {
    let mut cluster = Cluster::found("divided_together", &[]);
    cluster.join();
    std::thread::scope(|scope| {
        let requests = [(0, "db1", "4"), (1, "db1", "6"), (1, "db2", "4")].map(|(at, database, count)| {
            let mut client = cluster.client(at);
            let place = ["T.PLACE", database, "PARTITIONS", count, "COPIES", "2", "STORAGE", "ram"];
            scope.spawn(move || ask::<()>(&mut client, &place))
        });
        // The two requests for db1 take effect one after the other.
        requests.into_iter().for_each(|request| request.join().unwrap().unwrap());
    });
    let mut client = cluster.client(0);
    assert!(
        refusal(&mut client, &["T.PLACE", "db3", "PARTITIONS", "1025", "COPIES", "1"]).contains("1 to 1024")
    );
    assert!(refusal(&mut client, &["T.PLACE", "db3", "PARTITIONS", "2", "COPIES", "0"]).contains("1 copy"));
    assert!(refusal(&mut client, &["T.CREATE", "db3", "PARTITIONS", "2", "COPIES", "1"]).contains("db3"));
    for database in ["1", "2"] {
        ask::<()>(&mut client, &["SELECT", database]).unwrap();
        (0..20).for_each(|key| ask::<()>(&mut client, &["SET", &format!("k{key}"), database]).unwrap());
    }
    for database in ["1", "2"] {
        ask::<()>(&mut client, &["SELECT", database]).unwrap();
        assert!(
            (0..20).all(|key| ask::<String>(&mut client, &["GET", &format!("k{key}")]).unwrap() == database)
        );
    }
    ask::<()>(&mut client, &["FLUSHDB"]).unwrap();
    ask::<()>(&mut client, &["SELECT", "1"]).unwrap();
    assert_eq!(ask::<usize>(&mut client, &["DBSIZE"]).unwrap(), 20);
}
