//! `mnemon bench` against a running node.

use crate::process::{Running, binary, finished, wait_until};

/// The server's reply, as the shell prints it.
fn said(address: &str, command: &str) -> String {
    let output = finished(binary().args(["shell", "--connect", address, "-c", command]));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
fn bench_runs_the_requested_tests() {
    let node = Running::start(binary().args(["--resp", "127.0.0.1:0"]));
    let address = node.address().to_string();
    let output = finished(binary().args([
        "bench",
        "--connect",
        &address,
        "-c",
        "4",
        "-n",
        "1003",
        "-P",
        "10",
        "-d",
        "16",
        "-r",
        "50",
        "-t",
        "set,get,incr,hset,mget,ping",
        "--threads",
        "2",
        "--keep",
        "-o",
        "json",
    ]));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let outcomes: Vec<serde_json::Value> = serde_json::from_slice(&output.stdout).expect("JSON");
    let names: Vec<&str> = outcomes.iter().filter_map(|outcome| outcome["test"].as_str()).collect();
    assert_eq!(names, ["set", "get", "incr", "hset", "mget", "ping"]);
    for outcome in &outcomes {
        let number = |name: &str| outcome[name].as_f64().unwrap_or(f64::NAN);
        assert_eq!(number("requests"), 1003.0);
        assert!(number("requests_per_second") > 0.0 && number("seconds") > 0.0, "{outcome}");
        let latencies = ["p50_us", "p95_us", "p99_us", "p999_us", "max_us"].map(number);
        assert!(latencies[0] > 0.0 && latencies.is_sorted(), "{outcome}");
    }
    // Every request arrived: 1003 increments over 50 counters, and no key is outside the keyspace.
    let sum =
        finished(binary().args(["shell", "--connect", &address, "-o", "json", "-c", "KEYS bench:counter:*"]));
    let keys: Vec<String> = serde_json::from_slice(&sum.stdout).expect("JSON");
    assert!((1..=50).contains(&keys.len()));
    let mget = format!("MGET {}", keys.join(" "));
    let values = finished(binary().args(["shell", "--connect", &address, "-o", "json", "-c", &mget]));
    let values: Vec<String> = serde_json::from_slice(&values.stdout).expect("JSON");
    assert_eq!(values.iter().map(|value| value.parse::<u64>().unwrap()).sum::<u64>(), 1003);
}

#[test]
fn results_are_a_table_and_errors_are_one_line() {
    let node = Running::start(binary().args(["--resp", "127.0.0.1:0"]));
    let address = node.address().to_string();
    let output =
        finished(binary().args(["bench", "--connect", &address, "-c", "2", "-n", "100", "-t", "ping"]));
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.contains("REQUESTS/S") && text.lines().any(|line| line.starts_with("ping ")), "{text}");
    node.connect().ask("SET bench:hash:000000000000 x", "+OK\r\n");
    let refused =
        finished(binary().args(["bench", "--connect", &address, "-n", "10", "-r", "1", "-t", "hset"]));
    let log = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert_eq!((refused.status.code(), log.lines().count()), (Some(1), 1), "{log}");
    assert!(log.contains("WRONGTYPE"), "{log}");
    drop(node);
    let gone = finished(binary().args(["bench", "--connect", &address, "-t", "ping"]));
    assert_eq!(gone.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&gone.stderr).contains(&address));
}

#[test]
fn it_removes_the_keys_that_it_wrote_and_no_others() {
    let node = Running::start(binary().args(["--resp", "127.0.0.1:0"]));
    let address = node.address().to_string();
    node.connect().ask("SET mine 1", "+OK\r\n");
    let run = |tests: &str| {
        let load =
            ["-n", "3000", "-c", "7", "-P", "3", "-r", "200", "-d", "9", "--threads", "2", "-t", tests];
        finished(binary().args(["bench", "--connect", &address]).args(load))
    };
    let output = run("set,get,incr,hset");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(said(&address, "KEYS *"), "mine");
    // A failed run leaves no keys either. This one fails because a counter is not a number.
    node.connect().ask("SET bench:counter:000000000001 x", "+OK\r\n");
    let refused = run("set,incr");
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert_eq!(said(&address, "KEYS bench:key:*"), said(&address, "KEYS nosuch"));
}

#[test]
fn bench_removes_its_keys_after_ctrl_c() {
    let node = Running::start(binary().args(["--resp", "127.0.0.1:0"]));
    let address = node.address().to_string();
    let endless = ["-n", "10000000000", "-c", "3", "-r", "500", "-t", "set,get"];
    let load = Running::spawn(binary().args(["bench", "--connect", &address]).args(endless));
    wait_until(|| said(&address, "DBSIZE") == "500");
    load.signal("INT");
    let (status, log) = load.end();
    assert_eq!((status.code(), log.lines().count()), (Some(130), 1), "{log}");
    assert_eq!(said(&address, "DBSIZE"), "0");
}
