//! Alarms as operators see them: in a lab's console, in the history, and as an exit status.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, ChildStdin, Stdio};

use serde_json::Value;

use crate::cluster::Cluster;
use crate::data::place;
use crate::http::request;
use crate::process::{DEADLINE, Running, binary, binary_on, finished, wait_until};

/// A lab, accessed through the same API as its console page.
pub(crate) struct Lab {
    child: Child,
    stdin: Option<ChildStdin>,
    address: String,
}

impl Lab {
    pub(crate) fn start() -> Self {
        let mut command = binary();
        command.args(["lab", "3", "--console"]).env_remove("DISPLAY").env_remove("WAYLAND_DISPLAY");
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
        let mut stdout_lines =
            BufReader::new(child.stdout.take().expect("piped")).lines().map_while(Result::ok);
        let address = stdout_lines
            .find_map(|line| Some(line.strip_prefix("console  http://")?.trim_end_matches('/').to_owned()));
        // Drain the lab's output, so that it does not block on a full pipe.
        std::thread::spawn(move || stdout_lines.for_each(drop));
        Self { stdin: child.stdin.take(), child, address: address.expect("it says where the console is") }
    }

    fn run(&mut self, line: &str) {
        let stdin = self.stdin.as_mut().expect("it is open");
        writeln!(stdin, "{line}").expect("it reads");
    }

    /// Sends a request. Returns whether it succeeded, and the response body.
    pub(crate) fn ask(&self, first: &str) -> (bool, Value) {
        let mut stream = TcpStream::connect(&self.address).expect("it listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("a deadline can be set");
        let (address, length) = (&self.address, if first.starts_with("POST") { 2 } else { 0 });
        let head = format!(
            "{first} HTTP/1.1\r\nhost: {address}\r\norigin: http://{address}\r\nx-mnemon-console: 1\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\r\n"
        );
        stream.write_all((head + &"{}"[..length]).as_bytes()).expect("it reads");
        let mut text = String::new();
        stream.read_to_string(&mut text).expect("it answers and hangs up");
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or_default();
        (head.starts_with("HTTP/1.1 200"), serde_json::from_str(body).unwrap_or_default())
    }

    /// The states of the nodes.
    fn states(&self) -> Vec<String> {
        let (_, lab) = self.ask("GET /api/v1/lab");
        let nodes = lab["nodes"].as_array().cloned().unwrap_or_default();
        nodes.iter().map(|node| node["state"].as_str().unwrap_or_default().to_owned()).collect()
    }

    fn alarm(&self, path: &str, list: &str, subject: &str) -> Option<Value> {
        let (_, found) = self.ask(&format!("GET /api/v1/{path}"));
        let mut all = found[list].as_array().cloned().unwrap_or_default().into_iter();
        all.find(|alarm| alarm["name"] == "node_down" && alarm["subject"] == subject)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        // The lab stops its nodes when its input ends.
        drop(self.stdin.take());
        drop(self.child.wait());
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn killing_a_lab_node_raises_an_alarm_that_stays_in_the_history() {
    let mut lab = Lab::start();
    assert_eq!(lab.states(), ["running"; 3]);
    // Kill the node that has served the page so far.
    assert!(lab.ask("POST /api/v1/lab/nodes/n1/kill").0);
    assert_eq!(lab.states(), ["killed", "running", "running"]);
    wait_until(|| lab.alarm("alarms", "alarms", "n1").is_some());
    let alarm = lab.alarm("alarms", "alarms", "n1").expect("it goes on");
    let text = |field: &str| alarm[field].as_str().unwrap_or_default().to_owned();
    assert!(text("text").contains("cannot tolerate another failure"), "{alarm}");
    assert!(text("command").contains("--name n1 --data"), "{alarm}");
    let entry = |lab: &Lab| lab.alarm("alarms/history", "entries", "n1");
    wait_until(|| entry(&lab).is_some());

    assert!(lab.ask("POST /api/v1/lab/nodes/n1/start").0);
    assert_eq!(lab.states(), ["running"; 3]);
    wait_until(|| entry(&lab).is_some_and(|entry| entry["cleared_ms"].is_number()));
    let before = entry(&lab).expect("it is kept");

    lab.run("stop 1 2 3");
    wait_until(|| lab.states() == ["stopped"; 3]);
    assert_eq!(lab.ask("GET /api/v1/status").1["error"], "NONODE");
    assert!(lab.ask("GET /").0 && lab.ask("GET /console/lab.js").0, "the page can be loaded to start them");
    lab.run("start n1 n2 n3");
    wait_until(|| lab.states() == ["running"; 3]);
    let after = entry(&lab).expect("it outlives the nodes");
    assert_eq!((&after["raised_ms"], &after["text"]), (&before["raised_ms"], &before["text"]));
}

#[test]
fn a_lab_that_is_terminated_ends_its_nodes() {
    let mut lab = Lab::start();
    let nodes = lab.ask("GET /api/v1/nodes").1["nodes"].as_array().cloned().expect("a list");
    let pid = lab.child.id().to_string();
    assert!(finished(std::process::Command::new("kill").arg(&pid)).status.success());
    assert_eq!(lab.child.wait().expect("it ends").code(), Some(143));
    for node in nodes {
        wait_until(|| TcpStream::connect(node["address"].as_str().expect("an address")).is_err());
    }
}

fn ctl(node: &Running, words: &[&str]) -> (Option<i32>, String) {
    let output = finished(binary().args(words).args(["--connect", &node.http()]));
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_alarms_of_a_node_are_read_while_it_is_down_and_after_all_have_been_restarted() {
    // The nodes that join get a threshold of one process, so they always raise `many_processes`.
    let mut cluster = Cluster::found("alarms-copied", &[]);
    cluster.flags = ["--alarm", "many_processes=1:off"].map(str::to_owned).to_vec();
    let other = cluster.join();
    let third = cluster.join();
    let raised = |cluster: &Cluster| {
        let (_, text) = ctl(cluster.node(0), &["ctl", "alarms", "--history"]);
        text.lines().any(|line| line.contains("many_processes") && line.contains("n2"))
    };
    wait_until(|| raised(&cluster));
    cluster.kill(other);
    assert!(raised(&cluster));
    for node in [0, third] {
        cluster.kill(node);
    }
    cluster.restart_all(&[0, third]);
    assert!(raised(&cluster));
}

#[test]
fn operators_acknowledge_and_clear_alarms_and_scripts_get_their_severity_as_a_status() {
    let data = place("alarms-status");
    let start = |limit: &str| {
        Running::start(binary_on(&data).args([
            "--http",
            "127.0.0.1:0",
            "--alarm",
            limit,
            "--alarm",
            "disc_full=off",
        ]))
    };
    let node = start("many_processes=1:2");
    wait_until(|| ctl(&node, &["ctl", "alarms", "--history"]).1.contains("many_processes"));
    let (status, text) = ctl(&node, &["check", "alarms"]);
    assert!(status == Some(2) && text.starts_with("CRITICAL: many_processes mnemon: "), "{text}");
    assert_eq!(ctl(&node, &["ctl", "alarm", "acknowledge", "nonsense"]).0, Some(1));
    ctl(&node, &["ctl", "alarm", "acknowledge", "many_processes", "--comment", "<b>mine</b>"]);
    assert!(ctl(&node, &["ctl", "alarms"]).1.contains("acknowledged by default. <b>mine</b>"));
    assert_eq!(ctl(&node, &["ctl", "alarm", "clear", "many_processes"]).0, Some(0));
    let (status, text) = ctl(&node, &["check", "alarms"]);
    assert!(!text.contains("many_processes"), "{status:?} {text}");
    let audit = request(&node, "GET /api/v1/audit", &[], "");
    assert!(
        audit.contains("acknowledge the alarm many_processes")
            && audit.contains("clear the alarm many_processes")
    );

    let node = {
        drop(node);
        start("many_processes=1:off")
    };
    wait_until(|| ctl(&node, &["check", "alarms"]).0 == Some(1));
    let http = node.http();
    drop(node);
    let unknown = finished(binary().args(["check", "alarms", "--connect", &http]));
    assert_eq!(unknown.status.code(), Some(3), "{unknown:?}");
}

#[test]
fn a_webhook_receives_raised_and_cleared_alarms() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}/hook", listener.local_addr().expect("an address"));
    listener.set_nonblocking(true).expect("it can be asked");
    let next_alarm = || {
        let mut accepted = None;
        wait_until(|| {
            accepted = listener.accept().ok();
            accepted.is_some()
        });
        let (mut stream, _) = accepted.expect("a request");
        stream.set_nonblocking(false).expect("it can wait");
        stream.set_read_timeout(Some(DEADLINE)).expect("a deadline can be set");
        let mut reader = BufReader::new(stream.try_clone().expect("a second handle"));
        let head: Vec<String> =
            reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let length =
            head.iter().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.expect("a length")];
        reader.read_exact(&mut body).expect("a body");
        stream
            .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
            .expect("it reads");
        serde_json::from_slice::<Value>(&body).expect("JSON")
    };
    let data = place("alarms-webhook");
    let flags = ["--alarm", "many_processes=1:off", "--alarm", "disc_full=off", "--alarm", "memory=off"];
    let mut command = binary_on(&data);
    let node = Running::start(command.args(["--http", "127.0.0.1:0", "--alarm-webhook", &url]).args(flags));
    let next = || {
        std::iter::repeat_with(next_alarm).find(|alarm| alarm["name"] == "many_processes").expect("it comes")
    };
    assert_eq!(next()["cleared_ms"], Value::Null);
    ctl(&node, &["ctl", "alarm", "clear", "many_processes"]);
    assert_eq!(next()["cleared_by"], "default");
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn refused_clients_a_long_log_and_rows_above_max_memory_are_alarms() {
    let data = place("alarms-overload");
    let flags = ["--http", "127.0.0.1:0", "--max-clients", "1", "--alarm", "log_long=16:off"];
    let node = Running::start(binary_on(&data).args(flags).args(["--default-durability", "interval:1000"]));
    let is_raised =
        |name: &str| request(&node, "GET /api/v1/alarms", &[], "").contains(&format!("\"{name}\""));
    assert!(!is_raised("overload") && !is_raised("log_long"));
    let mut client = node.connect();
    // Write about 20 MB, which exceeds the threshold of `log_long`.
    for key in 0..640 {
        client.ask(&format!("SET {key} {}", "x".repeat(32_000)), "+OK\r\n");
    }
    // As on a replica, the rows exceed the limit although no command was refused.
    assert!(!is_raised("max_memory"));
    client.ask("CONFIG SET maxmemory 10mb", "+OK\r\n");
    node.connect().expect("-ERR");
    wait_until(|| is_raised("overload") && is_raised("log_long") && is_raised("max_memory"));
    client.ask("CONFIG SET maxmemory 0", "+OK\r\n");
    wait_until(|| !is_raised("overload") && !is_raised("max_memory"));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn memory_descriptors_processes_and_the_age_of_backups_are_measured() {
    let names = ["memory", "descriptors", "many_processes", "backup_old"];
    let mut command = binary_on(&place("alarms-measured"));
    command.args(["--http", "127.0.0.1:0"]);
    for name in names {
        command.args(["--alarm", &format!("{name}=0:off")]);
    }
    let node = Running::start(&mut command);
    assert_eq!(ctl(&node, &["ctl", "backup", "create"]).0, Some(0));
    wait_until(|| {
        let raised = request(&node, "GET /api/v1/alarms", &[], "");
        names.iter().all(|name| raised.contains(&format!("\"{name}\"")))
    });
}

#[test]
fn each_alarm_has_a_section_under_the_name_that_the_console_shows() {
    let read = |path: &str| std::fs::read_to_string(crate::tidy::workspace().join(path)).expect(path);
    let page = read("docs/reference/alarms.md").to_lowercase();
    for (source, before) in [
        ("crates/http/src/alarms/conditions.rs", "name: \""),
        ("crates/http/src/alarms/limits.rs", "\n    (\""),
        ("crates/http/src/alarms/measured.rs", "name: \""),
        ("crates/cluster/src/health/conditions.rs", "name: \""),
        ("crates/cluster/src/replicas/failover.rs", "name: \""),
        ("crates/cluster/src/replicas/losses.rs", "name: \""),
        ("crates/cluster/src/health/readiness.rs", "name: \""),
        ("crates/cluster/src/health/stalls.rs", "name: \""),
        ("crates/node/src/node_monitor/application.rs", "name: \""),
        ("crates/servers/src/alarms.rs", "name: \""),
        ("crates/node/src/node_monitor/checks.rs", "check(\""),
    ] {
        let text = read(source);
        assert!(text.contains(before), "{source} names no alarms");
        let names = text.split(before).skip(1).filter_map(|rest| rest.split('"').next());
        for name in names.filter(|name| !["ping", "stopping", "locked-out"].contains(name)) {
            assert!(page.contains(&format!("\n### {}\n\n`{name}`", name.replace(['_', '-'], " "))), "{name}");
        }
    }
}
