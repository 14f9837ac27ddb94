//! Changes of a database's layout, the jobs that run them, and the replacement of lost tables and partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

use redis::{Connection, FromRedisValue, Value};

use crate::cluster::{Cluster, ask, refusal};
use crate::operator::get;
use crate::partitioned_tables::loads;
use crate::partitions::ctl;
use crate::process::{binary, finished, wait_until};

const KEYS: usize = 1_000;

fn three_nodes(name: &str) -> Cluster {
    let mut cluster = Cluster::found(name, &[]);
    cluster.join();
    cluster.join();
    cluster
}

fn run<T: FromRedisValue>(client: &mut Connection, command: &str) -> T {
    let words: Vec<&str> = command.split(' ').collect();
    ask(client, &words).unwrap_or_else(|error| panic!("{command}: {error}"))
}

fn fill(client: &mut Connection, value: &str) {
    let mut pipeline = redis::pipe();
    for key in 0..KEYS {
        pipeline.set(key, value).ignore();
    }
    pipeline.query::<()>(client).expect("the keys are written");
}

/// Increments a counter until `end`, and checks that each increment is applied once.
fn count_until(client: &mut Connection, counter: &str, end: &AtomicBool) {
    for expected in 1..1_000_000 {
        let is_last = end.load(Ordering::SeqCst);
        assert_eq!(run::<u64>(client, &format!("INCR {counter}")), expected);
        if is_last {
            return;
        }
    }
    panic!("the layout did not change in time");
}

/// Writes a string with a TTL and a hash of 2 MiB each, which a migration copies in chunks. Returns a function that
/// checks them.
fn write_large_rows(client: &mut Connection) -> impl Fn(&mut Connection, &[&str]) + use<> {
    const EXPIRY_MS: u64 = 9_000_000_000_000;
    // Every 4 KiB differ, so that chunks in the wrong order are detected.
    let hash: BTreeMap<usize, String> =
        (0..512).map(|field| (field, format!("{field:04}").repeat(1_024))).collect();
    let string: String = hash.values().map(String::as_str).collect();
    run::<()>(client, &format!("SET large_string {string} PXAT {EXPIRY_MS}"));
    redis::cmd("HSET").arg("large_hash").arg(&hash).query::<()>(client).expect("the hash is written");
    move |client: &mut Connection, change: &[&str]| {
        // `assert_eq!` would print megabytes.
        assert!(run::<String>(client, "GET large_string") == string, "the string differs after {change:?}");
        assert_eq!(run::<u64>(client, "PEXPIRETIME large_string"), EXPIRY_MS, "{change:?}");
        let found: BTreeMap<usize, String> = run(client, "HGETALL large_hash");
        assert!(found == hash, "the hash differs after {change:?}");
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_database_changes_its_layout_without_a_failed_or_lost_write() {
    let cluster = three_nodes("database_layouts");
    let mut client = cluster.client(0);
    fill(&mut client, "v");
    for write in ["HSET h f v", "RPUSH l a b", "SADD s a", "ZADD z 1.5 a", "SET e v PXAT 9000000000000"] {
        run::<()>(&mut client, write);
    }
    let check_large_rows = write_large_rows(&mut client);
    let reads = ["HGETALL h", "LRANGE l 0 -1", "SMEMBERS s", "ZSCORE z a", "PEXPIRETIME e", "DBSIZE"];
    let expected: [Value; 6] = reads.map(|read| run(&mut client, read));
    run::<()>(&mut client, "T.PLACE db0 PARTITIONS 4 COPIES 2");
    let steps: [(&[&str], usize); 5] = [
        (&["T.PLACE", "db0", "PARTITIONS", "7", "COPIES", "2"], 14),
        (&["T.STORAGE", "db0", "ram"], 14),
        (&["T.PLACE", "db0", "PARTITIONS", "7", "COPIES", "3", "STORAGE", "disc"], 21),
        (&["T.PLACE", "db0", "COPIES", "2", "STORAGE", "ram"], 0),
        (&["T.PLACE", "db0", "PARTITIONS", "2", "COPIES", "1"], 2),
    ];
    for (step, (change, replicas)) in steps.into_iter().enumerate() {
        let end = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for at in 0..3 {
                let (mut client, end) = (cluster.client(at), &end);
                scope.spawn(move || count_until(&mut client, &format!("c{at}"), end));
            }
            let changed = ask::<()>(&mut cluster.client(step % 3), change);
            end.store(true, Ordering::SeqCst);
            changed.unwrap();
        });
        assert_eq!(run::<u8>(&mut client, "DEL c0 c1 c2"), 3);
        assert_eq!(reads.map(|read| run::<Value>(&mut client, read)), expected, "{change:?}");
        check_large_rows(&mut client, change);
        wait_until(|| loads(&cluster, 1, "db0").into_values().sum::<usize>() == replicas);
    }
}

#[test]
fn a_scan_returns_every_key_although_the_database_is_repartitioned() {
    let cluster = three_nodes("scan_across_layouts");
    let mut client = cluster.client(0);
    fill(&mut client, "v");
    for layout in ["PARTITIONS 5 COPIES 1", "PARTITIONS 3 COPIES 1", "PARTITIONS 3 COPIES 2", "COPIES all"] {
        let (mut cursor, mut seen, mut is_changed) = (0, BTreeSet::new(), false);
        loop {
            let keys: Vec<usize>;
            (cursor, keys) = run::<(u64, _)>(&mut client, &format!("SCAN {cursor} COUNT 50"));
            seen.extend(keys);
            if cursor == 0 {
                break;
            }
            if seen.len() > KEYS / 2 && !std::mem::replace(&mut is_changed, true) {
                run::<()>(&mut client, &format!("T.PLACE db0 {layout}"));
            }
        }
        assert_eq!((seen.len(), is_changed), (KEYS, true), "{layout}");
    }
}

#[test]
fn a_job_is_listed_and_cancelled_on_another_node() {
    let mut cluster = three_nodes("cancelled_job");
    run::<()>(&mut cluster.client(0), "T.PLACE db0 PARTITIONS 3 COPIES 1 STORAGE disc");
    fill(&mut cluster.client(0), "v");
    // The job cannot finish while the only replica of a partition is down.
    cluster.kill(2);
    let (mut first, mut second) = (cluster.client(0), cluster.client(1));
    let placing = std::thread::spawn(move || {
        refusal(&mut first, &["T.PLACE", "db0", "PARTITIONS", "2", "COPIES", "2"])
    });
    wait_until(|| {
        let changes: Vec<BTreeMap<String, Option<String>>> = run(&mut second, "T.CHANGES");
        changes.iter().any(|change| change["job"].is_some() && change["table"].as_deref() == Some("db0"))
    });
    let follow = ["ctl", "changes", "--follow", "-o", "json", "--connect", &cluster.node(1).http()];
    let mut following = binary().args(follow).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    following.stderr.as_mut().unwrap().read_exact(&mut [0]).expect("it reports the job");
    assert_eq!(run::<u8>(&mut second, "T.CANCEL db0"), 1);
    let followed = following.wait_with_output().unwrap();
    let failed: serde_json::Value = serde_json::from_slice(&followed.stdout).unwrap();
    assert!(!followed.status.success() && failed[0]["table"] == "db0", "{failed}");
    assert!(ctl(&cluster, 1, &["changes", "--failed"]).contains("db0"));
    let reply = placing.join().unwrap();
    assert!(reply.contains("CANCELLED"), "{reply}");
    cluster.restart(2);
    wait_until(|| ask::<usize>(&mut second, &["DBSIZE"]).is_ok_and(|keys| keys == KEYS));
    fill(&mut second, "w");
    wait_until(|| loads(&cluster, 1, "db0").into_values().sum::<usize>() == 3);
}

/// The tables and partitions whose only replica is on `node`.
fn only_on(cluster: &Cluster, node: &str) -> Vec<String> {
    let placement: serde_json::Value =
        serde_json::from_str(&get(cluster.node(0), "/api/v1/placement")).expect("valid JSON");
    let groups = placement["groups"].as_array().expect("a list of groups");
    let found = groups.iter().filter(|group| group["nodes"] == serde_json::json!([node]));
    let tables = found.flat_map(|group| group["tables"].as_array().expect("a list of tables"));
    tables.map(|name| name.as_str().expect("a name").to_owned()).collect()
}

fn forget_third_node(cluster: &Cluster) {
    let forget = ["ctl", "forget", "n3", "--connect", &cluster.node(0).http()];
    wait_until(|| finished(binary().args(forget)).status.success());
    wait_until(|| only_on(cluster, "n3").is_empty());
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn lost_tables_and_databases_are_restored_with_their_latest_schema() {
    let mut cluster = three_nodes("lost_tables");
    let mut client = cluster.client(0);
    for command in ["T.PLACE db0 COPIES all", "T.PLACE db0 COPIES n3", "SET k v"] {
        run::<()>(&mut client, command);
    }
    let tables = ["clear", "keep", "recreate"];
    for table in tables {
        run::<()>(&mut client, &format!("T.CREATE {table} ATTRS id:int COPIES n3"));
        run::<()>(&mut client, &format!("T.TRANSFORM {table} ATTRS id:int,name INDEX name"));
        run::<()>(&mut client, &format!(r#"T.WRITE {table} {{"id":1,"name":"ann"}}"#));
    }
    ctl(&cluster, 0, &["backup", "create", "nightly", "--cluster"]);
    cluster.kill(2);
    forget_third_node(&cluster);
    assert!(ctl(&cluster, 0, &["tables"]).contains("lost: "));

    ctl(&cluster, 0, &["restore", "nightly", "--tables", "keep", "--mode", "keep"]);
    ctl(&cluster, 0, &["restore", "nightly", "--tables", "recreate", "--mode", "recreate"]);
    ctl(&cluster, 0, &["restore", "nightly", "--tables", "clear,db0", "--yes", "--no-backup"]);
    let mut other = cluster.client(1);
    assert_eq!(run::<String>(&mut other, "GET k"), "v");
    for table in tables {
        let found: Vec<String> = run(&mut other, &format!("T.INDEXREAD {table} name ann"));
        assert_eq!(found, [r#"{"id":1,"name":"ann"}"#], "{table}");
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn lost_partitions_are_restored_or_reset_and_the_others_keep_their_keys() {
    let mut cluster = three_nodes("lost_partitions");
    let mut client = cluster.client(0);
    run::<()>(&mut client, "T.PLACE db0 PARTITIONS 6 COPIES 1 STORAGE disc");
    fill(&mut client, "old");
    ctl(&cluster, 0, &["backup", "create", "nightly"]);
    fill(&mut client, "new");
    let [restored, reset]: [String; 2] = only_on(&cluster, "n3").try_into().unwrap();
    assert!(refusal(&mut client, &["T.DROP", &reset]).contains("partition"));
    run::<()>(&mut client, "T.PLACE db1 COPIES all");
    run::<()>(&mut client, "T.PLACE db1 COPIES n3");
    cluster.kill(2);
    assert!(ctl(&cluster, 0, &["forget", "n3", "--dry-run"]).contains(&reset));
    forget_third_node(&cluster);

    ctl(&cluster, 0, &["restore", "nightly", "--tables", &restored, "--yes", "--no-backup"]);
    run::<()>(&mut client, &format!("T.DROP {reset}"));
    let mut other = cluster.client(1);
    let values: Vec<Option<String>> = (0..KEYS).map(|key| run(&mut other, &format!("GET {key}"))).collect();
    for (value, partitions) in [(Some("new"), 4), (Some("old"), 1), (None, 1)] {
        let found = values.iter().filter(|found| found.as_deref() == value).count();
        assert!(found.abs_diff(KEYS * partitions / 6) < KEYS / 15, "{found} keys are {value:?}");
    }
    // An unpartitioned database is usable again, too.
    for command in ["T.DROP db1", "SELECT 1", "SET k v"] {
        run::<()>(&mut client, command);
    }
    run::<()>(&mut other, "SELECT 1");
    assert_eq!(run::<String>(&mut other, "GET k"), "v");
}
