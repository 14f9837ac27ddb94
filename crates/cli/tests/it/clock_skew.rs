//! Replicated tables use the cluster's time, also through a node whose own clock is wrong.

use redis::Connection;

use crate::cluster::{Cluster, ask};
use crate::data::place;
use crate::eventual::{time_us, wait_for};
use crate::nemesis::faults::{self, Machine};

/// Two nodes and a client of each. The clock of the second, which is not the leader, is ahead by `seconds`.
fn cluster_with_skew(name: &str, seconds: i64) -> (Cluster, [Connection; 2]) {
    let place = place(name);
    std::fs::create_dir_all(&place).expect("the directory is writable");
    faults::build(&place);
    let machines = ["n1", "n2"].map(|name| Machine::new(&place.join(name)));
    machines[1].set_clock_ahead(seconds);
    let mut cluster = Cluster::found_in(place, &[], faults::environment);
    cluster.join();
    let mut clients = [0, 1].map(|at| cluster.client(at));
    let [right_us, skewed_us] = clients.each_mut().map(time_us);
    assert!(right_us.abs_diff(skewed_us) > 3_000_000_000);
    (cluster, clients)
}

/// Like `cluster_with_skew`, with the second node an hour ahead and an eventual `db0`.
fn eventual_database(name: &str) -> (Cluster, [Connection; 2]) {
    let (cluster, mut clients) = cluster_with_skew(name, 3_600);
    ask::<()>(&mut clients[0], &["T.PLACE", "db0", "CONSISTENCY", "eventual"]).expect("db0 is placed");
    (cluster, clients)
}

#[test]
fn a_write_to_an_eventual_table_is_timestamped_with_cluster_time() {
    let (_cluster, [mut right, mut ahead]) = eventual_database("skew-write");
    ask::<()>(&mut ahead, &["SET", "k", "first", "EX", "600"]).unwrap();
    wait_for(&mut right, &["GET", "k"], "first");
    assert!((500..=601).contains(&ask::<u64>(&mut right, &["TTL", "k"]).unwrap()));
    ask::<()>(&mut right, &["SET", "k", "second", "EX", "600"]).unwrap();
    wait_for(&mut ahead, &["GET", "k"], "second");
}

#[test]
fn exec_on_an_eventual_table_uses_cluster_time() {
    let (_cluster, [mut right, mut ahead]) = eventual_database("skew-exec");
    ask::<()>(&mut ahead, &["SET", "count", "5", "EX", "600"]).unwrap();
    let exec = redis::pipe().atomic().incr("count", 1).set("k", "v").ignore().query(&mut ahead);
    assert_eq!(exec.ok(), Some((6,)), "the key has not expired");
    wait_for(&mut right, &["GET", "k"], "v");
}

#[test]
fn the_ttl_of_a_record_starts_at_the_time_of_its_table() {
    let (_cluster, [mut right, mut behind]) = cluster_with_skew("skew-ttl", -3_600);
    ask::<()>(&mut right, &["T.CREATE", "sessions", "ATTRS", "id,user", "COPIES", "all"]).unwrap();
    let write = ["T.WRITE", "sessions", r#"{"id":1,"user":"ada"}"#, "TTL", "600000"];
    ask::<()>(&mut behind, &write).unwrap();
    assert_eq!(ask::<Vec<String>>(&mut right, &["T.READ", "sessions", "1"]).unwrap().len(), 1);
}

#[test]
fn a_script_uses_the_time_of_the_database_that_it_selects() {
    let (_cluster, [mut right, mut ahead]) = cluster_with_skew("skew-script", 3_600);
    ask::<()>(&mut right, &["T.PLACE", "db3", "COPIES", "all"]).unwrap();
    ask::<()>(&mut right, &["SELECT", "3"]).unwrap();
    ask::<()>(&mut right, &["SET", "count", "5", "EX", "600"]).unwrap();
    ask::<()>(&mut ahead, &["SELECT", "3"]).unwrap();
    wait_for(&mut ahead, &["GET", "count"], "5");
    ask::<()>(&mut ahead, &["SELECT", "0"]).unwrap();
    let script = "redis.call('SELECT', 3) return redis.call('INCR', 'count')";
    assert_eq!(ask::<u64>(&mut ahead, &["EVAL", script, "0"]).unwrap(), 6, "the key has not expired");
}
