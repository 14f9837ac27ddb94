//! The measurements with which an operator finds out why a cluster is slow.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use redis::Connection;
use serde_json::{Value, json};

use crate::cluster::{Cluster, ask};
use crate::console::{api, is_audited, list};
use crate::data::place;
use crate::http::request;
use crate::partitions::ctl;
use crate::process::{Running, binary, binary_on, run_with_stdin, wait_until};

const LOG_ALL: [&str; 2] = ["--slowlog-slower-than", "0"];

fn run(client: &mut Connection, line: &str) -> redis::Value {
    ask(client, &line.split(' ').collect::<Vec<_>>()).unwrap_or_else(|cause| panic!("{line}: {cause}"))
}

fn start(name: &str, flags: &[&str]) -> Running {
    Running::start(binary_on(&place(name)).args(["--http", "127.0.0.1:0", "--name", "n1"]).args(flags))
}

fn three_nodes(name: &str, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::found(name, flags);
    cluster.join();
    cluster.join();
    wait_until(|| metric(cluster.node(0), "mnemon_cluster_tolerates_failure") > 0.0);
    cluster
}

fn metric(node: &Running, name: &str) -> f64 {
    let text = request(node, "GET /metrics", &[], "");
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()).unwrap_or(f64::NAN)
}

/// The newest slow operation with this name, and its time for `cause` as a share of its duration.
fn slow(node: &Running, command: &str, cause: &str) -> (Value, f64) {
    let mut found = None;
    // The report omits the nodes that do not answer in time.
    wait_until(|| {
        found = list(node, "performance", "slow").into_iter().find(|slow| slow["command"] == command);
        found.is_some()
    });
    let found = found.expect("it was found");
    let us = |name: &str| found[name].as_f64().expect("it is a number");
    (found.clone(), us(cause) / us("took_us"))
}

#[test]
fn syncs_lag_elections_and_the_wait_for_a_leader_are_measured() {
    let cluster = three_nodes("diagnostics-replicas", &["--default-copies", "all"]);
    let leader = cluster.leader(0);
    let (follower, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let (mut client, of_leader) = (cluster.client(follower), |name: &str| metric(cluster.node(leader), name));
    let before = of_leader("mnemon_disc_sync_duration_seconds_count");
    cluster.node(third).signal("STOP");
    (0..30).for_each(|_| drop(run(&mut client, "SET k v")));
    assert!(of_leader("mnemon_disc_sync_duration_seconds_count") >= before + 30.0);
    let lag = format!("mnemon_replication_lag_entries{{peer=\"n{}\"}}", third + 1);
    wait_until(|| of_leader(&lag) >= 30.0);
    cluster.node(third).signal("CONT");
    wait_until(|| of_leader(&lag) < 1.0);
    let writes = r#"mnemon_table_command_duration_seconds_count{table="db0",kind="write"}"#;
    assert!((20.0..=40.0).contains(&metric(cluster.node(follower), writes)));
    let info: String = ask(&mut client, &["INFO", "replication"]).unwrap();
    assert!(
        info.contains(&format!("replication_db0:role=voter,durability=commit,leader=n{}", leader + 1)),
        "{info}"
    );

    cluster.node(leader).signal("STOP");
    run(&mut client, "GET k");
    cluster.node(leader).signal("CONT");
    let (read, share) = slow(cluster.node(third), "GET", "leader_us");
    assert!(read["took_us"].as_u64() > Some(300_000) && share > 0.5 && read["key"] == "k", "{read}");
    wait_until(|| {
        [follower, third].iter().any(|at| metric(cluster.node(*at), "mnemon_elections_won_total") > 0.0)
    });
}

#[test]
fn keys_plans_and_traces_are_reported_from_any_node() {
    let cluster = three_nodes("diagnostics-keys", &LOG_ALL);
    let (mut client, mut other, asked) = (cluster.client(0), cluster.client(1), cluster.node(2));
    run(&mut client, "T.CREATE far COPIES n2");
    run(&mut client, "T.PLACE db0 PARTITIONS 4 COPIES 2");
    for _ in 0..50 {
        run(&mut client, r#"T.WRITE far {"key":"ada","val":1}"#);
        run(&mut other, "T.READ far ada");
    }
    let hot = &list(asked, "performance", "hot_keys")[0];
    assert_eq!(json!([hot["table"], hot["key"], hot["nodes"]]), json!(["far", "ada", ["n1", "n2"]]));
    assert!(slow(asked, "T.WRITE", "network_us").1 > 0.0);
    assert!(metric(cluster.node(0), "mnemon_forwarded_requests_total") >= 50.0);

    run(&mut client, "SETRANGE video 100000 x");
    let big = &list(asked, "big-keys", "keys")[0];
    assert_eq!(json!([big["table"], big["key"]]), json!(["db0", "video"]));

    run(&mut client, "WATCH stock");
    run(&mut other, "SET stock 1");
    assert_eq!(["MULTI", "SET stock 2", "EXEC"].map(|line| run(&mut client, line))[2], redis::Value::Nil);
    let contended = &list(asked, "performance", "conflicts")[0];
    assert_eq!(json!([contended["table"], contended["key"]]), json!(["db0", "stock"]));

    let words = ["ctl", "trace", "--table", "far", "--limit", "1", "--connect", &asked.http()];
    let mut trace = binary().args(words).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    wait_until(|| {
        run(&mut client, "GET stock");
        run(&mut client, "T.READ far ada");
        trace.try_wait().unwrap().is_some()
    });
    let printed = String::from_utf8(trace.wait_with_output().unwrap().stdout).unwrap();
    assert!(printed.contains(" n1 ") && printed.ends_with("ok [far] T.READ far ada\n"), "{printed}");
    assert!(is_audited(asked, "start a trace", "ok"));
    assert_eq!(ctl(&cluster, 2, &["log-level", "warn"]), "the log level of n1, n2, n3 is now warn\n");
}

#[test]
fn a_user_sees_neither_passwords_nor_other_tables() {
    let users = ["--password", "s3cret", "--user", "ann:pw:rw:db1", "--role", "ann=admin"];
    let node =
        start("diagnostics-rights", &[&users[..], &LOG_ALL, &["--default-durability", "commit"]].concat());
    let [default, ann] = ["Bearer s3cret", "Basic YW5uOnB3"].map(|user| [format!("authorization: {user}")]);
    let trace = |user: &[String]| request(&node, "POST /api/v1/trace", user, "{}");
    drop((trace(&default), trace(&ann)));
    let mut client = node.connect();
    for line in ["AUTH s3cret", "SET salary 1", "SELECT 1", "SET cart 1", "AUTH ann pw"] {
        client.ask(line, "+OK\r\n");
    }
    client.ask("MONITOR", "-NOPERM this user has no permissions to run the 'monitor' command\r\n");
    let all = trace(&default);
    assert!(
        all.contains("AUTH (redacted)") && all.contains("SET salary 1") && !all.contains("s3cret"),
        "{all}"
    );
    let get = |path: &str| request(&node, &format!("GET /api/v1/{path}"), &ann, "");
    for own in [trace(&ann), get("performance"), get("big-keys")] {
        assert!(own.contains("cart") && !own.contains("salary"), "{own}");
    }
}

#[test]
fn monitor_streams_commands_in_both_protocols_until_a_reset() {
    let node = start("diagnostics-monitor", &[]);
    for hello in ["PING", "HELLO 3"] {
        let mut monitor = TcpStream::connect(node.address()).unwrap();
        let mut lines = BufReader::new(monitor.try_clone().unwrap()).lines().map(Result::unwrap);
        write!(monitor, "{hello}\r\nMONITOR\r\n").unwrap();
        lines.find(|line| line == "+OK").unwrap();
        node.connect().ask(r#"SET k "it's\r\n\xff""#, "+OK\r\n");
        let line = lines.next().unwrap();
        assert!(line.starts_with('+') && line.contains(" [0 127.0.0.1:"), "{line}");
        assert!(line.ends_with(r#"] "SET" "k" "it's\r\n\xff""#), "{line}");
        write!(monitor, "RESET\r\n").unwrap();
        assert_eq!(lines.next().unwrap(), "+RESET");
        node.connect().ask("SET k 1", "+OK\r\n");
        write!(monitor, "PING\r\n").unwrap();
        assert_eq!(lines.next().unwrap(), "+PONG");
    }
}

#[test]
fn the_wait_for_a_local_sync_is_part_of_a_write() {
    let node = start("diagnostics-sync", &[&LOG_ALL[..], &["--default-durability", "commit"]].concat());
    let mut client = node.connect();
    // A sync may end before the connection begins to wait for it.
    wait_until(|| {
        client.ask("SET k 1", "+OK\r\n");
        slow(&node, "SET", "disk_us").1 > 0.1
    });
}

#[test]
fn records_are_sorted_and_paged() {
    let node = start("diagnostics-records", &[]);
    node.connect().ask("T.CREATE t ATTRS id:int,n:int", "+OK\r\n");
    let record = |id: i64| json!({ "id": id, "n": id % 100 }).to_string();
    api(&node, "POST", "tables/t/import", &(0..3_000).map(record).collect::<Vec<_>>().join("\n"));
    let page = |query: &str| api(&node, "GET", &format!("tables/t/records?{query}"), "");
    assert_eq!(
        page("sort=n&descending&offset=29&limit=2"),
        json!({ "records": ([99, 2_998].map(record)), "has_more": true })
    );
    assert_eq!(page("condition=%7B%22id%22:7%7D"), json!({ "records": [record(7)], "has_more": false }));
    let unnumbered = r#"{"id":-1,"n":null}"#;
    node.connect().ask(&format!("T.WRITE t '{unnumbered}'"), "+OK\r\n");
    assert_eq!(page("sort=n&limit=1"), json!({ "records": [unnumbered], "has_more": true }));
    for wrong in ["sort=age", "offset=10000", "limit=-1", "condition=%7B", "order=n"] {
        assert!(page(wrong)["error"].is_string(), "{wrong}");
    }
}

#[test]
fn the_log_level_changes_at_run_time() {
    let node = start("diagnostics-level", &["--log", "error"]);
    let logs_a_backup = || {
        let job = api(&node, "POST", "backups", "{}");
        wait_until(|| api(&node, "GET", &format!("jobs/{}?wait", job["id"]), "")["state"] != "running");
        !list(&node, "logs?text=backup", "lines").is_empty()
    };
    let refused = api(&node, "POST", "log-level", r#"{"level":"loud"}"#);
    assert!(refused["message"].as_str().unwrap().contains("'loud' is not a log level") && !logs_a_backup());
    api(&node, "POST", "log-level", r#"{"level":"info"}"#);
    assert!(logs_a_backup());
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn an_alarm_takes_a_backup_and_moves_leaders_and_partitions_away() {
    let rules = "max_memory=backup,max_memory=hand-over,max_memory=rebalance";
    let flags = ["--max-memory", "100mb", "--alarm", "max_memory=1:off", "--on-alarm", rules];
    let cluster = three_nodes("diagnostics-actions", &flags);
    let mut client = cluster.client(0);
    for number in 1..=3 {
        ctl(&cluster, 0, &["backup", "create", &format!("on-alarm-100000000000{number}")]);
    }
    for line in ["T.CREATE t PARTITIONS 3 COPIES 2", r#"T.WRITE t {"key":1,"val":2}"#, "SETRANGE k 2000000 x"]
    {
        run(&mut client, line);
    }
    for action in ["backup", "hand-over", "rebalance"] {
        let what = format!("{action} because of max_memory");
        wait_until(|| list(cluster.node(1), "audit", "entries").iter().any(|entry| entry["what"] == what));
    }
    wait_until(|| cluster.leader(1) != 0);
    let is_elsewhere =
        |table: &Value| table["name"] == "t" && table["nodes"] == json!(["n2", "n3"]) && table["rows"] == 1;
    wait_until(|| list(cluster.node(1), "cluster/tables", "tables").iter().any(is_elsewhere));
    let backups = list(cluster.node(0), "backups", "backups");
    assert!(
        backups.len() == 3 && backups.iter().all(|of| of["name"] != "on-alarm-1000000000001"),
        "{backups:?}"
    );
}

#[test]
fn the_openapi_document_passes_a_validator() {
    let Some(packages) = std::env::var_os("MNEMON_PYTHON_PACKAGES") else {
        return println!("skipped: MNEMON_PYTHON_PACKAGES is not set");
    };
    let mut validator = Command::new("python3");
    validator.env("PYTHONPATH", packages).args(["-m", "openapi_spec_validator", "-"]);
    let document = api(&start("diagnostics-openapi", &[]), "GET", "openapi.json", "");
    let checked = run_with_stdin(validator, &document.to_string());
    assert!(checked.status.success(), "{checked:?}");
}
