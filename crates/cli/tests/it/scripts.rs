//! Scripts that conflict with other clients.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::cluster::{Cluster, ask};
use crate::timed_client::TimedClient;

/// Reads a counter, runs for `ARGV[1]` milliseconds, and adds a million to it.
const SLOW_INCREMENT: &str =
    "local function now() local t = redis.call('TIME') return t[1] * 1000 + t[2] / 1000 end
    local count, start = redis.call('GET', KEYS[1]), now()
    while now() - start < tonumber(ARGV[1]) do end
    return redis.call('SET', KEYS[1], count + 1000000)";

/// Runs a request that adds a million to a counter while another client increments the counter continuously.
fn assert_commits_beside_a_writer(cluster: &Cluster, database: &str, request: &redis::Pipeline) {
    let mut client = TimedClient::connect(cluster.node(0).address()).expect("the node listens");
    let mut writer = cluster.client(0);
    ask::<()>(&mut client, &["SELECT", database]).expect("the database exists");
    ask::<()>(&mut writer, &["SELECT", database]).expect("the database exists");
    ask::<()>(&mut client, &["SET", "count", "0"]).expect("the counter is reset");
    let is_done = AtomicBool::new(false);
    let (reply, increments) = std::thread::scope(|scope| {
        let writing = scope.spawn(|| {
            let mut increments = 0;
            while !is_done.load(Ordering::SeqCst) {
                ask::<()>(&mut writer, &["INCR", "count"]).expect("the writer only waits");
                increments += 1;
            }
            increments
        });
        let reply = request.query::<()>(&mut client);
        is_done.store(true, Ordering::SeqCst);
        (reply, writing.join().expect("the writer does not fail"))
    });
    reply.expect("the script commits");
    let count: u64 = ask(&mut client, &["GET", "count"]).expect("the counter exists");
    assert_eq!(count, 1_000_000 + increments);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_slow_script_commits_beside_a_plain_writer_of_its_key() {
    let cluster = Cluster::found("slow_script", &[]);
    ask::<()>(&mut cluster.client(0), &["T.PLACE", "db1", "COPIES", "n1"]).unwrap();
    let script = |ms: u64| redis::pipe().cmd("EVAL").arg(SLOW_INCREMENT).arg(1).arg("count").arg(ms).clone();
    // The script runs longer than a plain write is willing to wait for a transaction.
    assert_commits_beside_a_writer(&cluster, "0", &script(1_200));
    assert_commits_beside_a_writer(&cluster, "0", script(300).atomic());
    assert_commits_beside_a_writer(&cluster, "1", &script(300));
}
