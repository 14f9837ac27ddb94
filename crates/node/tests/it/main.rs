//! Tests of complete in-process nodes: their listeners and the status that they report.

#![allow(clippy::disallowed_methods, reason = "these tests do not run in the simulator")]

mod backups;
mod blocked_thread;
mod clock;
mod crashes;
mod damage;
mod disc_only;
mod disc_only_backups;
mod failed_starts;
mod held;
mod identity;
mod killing;
mod killing_cluster;
mod moving;
mod refusals;
mod released;
mod rewriting;
mod spellings;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use mnemon_node::Node;

const DEADLINE: Duration = Duration::from_secs(30);

/// An unused path for a node's data, removed when the test ends. The caller creates the directory if needed.
fn place(name: &str) -> PathBuf {
    mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), name)
}

fn connect(addr: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(addr).expect("it listens");
    stream.set_read_timeout(Some(DEADLINE)).expect("a deadline can be set");
    stream
}

/// Sends inline commands and checks that the replies equal `answer`.
fn assert_replies(addr: SocketAddr, commands: &str, answer: &str) {
    let mut stream = connect(addr);
    stream.write_all(commands.as_bytes()).expect("it reads");
    let mut found = vec![0; answer.len()];
    stream.read_exact(&mut found).expect("it answers");
    assert_eq!(String::from_utf8_lossy(&found), answer, "{commands}");
}

/// The response to a GET request, including its headers.
fn get(addr: SocketAddr, path: &str) -> String {
    let mut stream = connect(addr);
    let request = format!("GET {path} HTTP/1.1\r\nhost: {addr}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("it reads");
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("it answers and hangs up");
    text
}

async fn node(name: &str) -> Node {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    Node::builder().name(name).resp(any).http(any).resp_threads(1).start().await.expect("a node")
}

fn has_line(text: &str, line: &str) -> bool {
    text.lines().any(|found| found == line)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_nodes_in_one_process_have_separate_metrics() {
    let mut nodes = Vec::new();
    for number in 0..10 {
        nodes.push(node(&format!("n{number}")).await);
    }
    for (number, node) in nodes.iter().enumerate() {
        let (resp, http) = (node.resp_addr().expect("RESP"), node.http_addr().expect("HTTP"));
        assert_replies(resp, &"SET k v\r\n".repeat(number + 1), &"+OK\r\n".repeat(number + 1));
        let metrics = get(http, "/metrics");
        for line in [
            format!("mnemon_commits_total {}", number + 1),
            format!("mnemon_resp_commands_total {}", number + 1),
            "mnemon_table_rows{table=\"db0\"} 1".to_owned(),
            "mnemon_check_ok{check=\"resp\"} 1".to_owned(),
        ] {
            assert!(has_line(&metrics, &line), "n{number}: {line:?} is not in\n{metrics}");
        }
        let labels = format!("node=\"n{number}\"");
        assert!(metrics.contains(&labels), "{labels}");
        // A timed command stands in for the untimed ones before it, and the gaps between them grow.
        let timed = metrics.lines().find_map(|line| {
            line.strip_prefix("mnemon_resp_command_duration_seconds_count{family=\"string\"} ")
        });
        assert_eq!(timed, Some(["1", "2", "2", "4", "4", "4", "7", "7", "7", "7"][number]), "n{number}");
    }
    for node in nodes {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plain_read_or_write_sends_no_process_message() {
    fn handled(trees: &[mnemon_otp::ProcessTree]) -> u64 {
        trees.iter().map(|tree| tree.process.handled + tree.process.mailbox + handled(&tree.children)).sum()
    }
    const COMMANDS: usize = 5_000;
    let node = node("shop1").await;
    let before = handled(&node.system().tree());
    let resp = node.resp_addr().expect("RESP");
    assert_replies(resp, &"SET k v\r\nGET k\r\n".repeat(COMMANDS), &"+OK\r\n$1\r\nv\r\n".repeat(COMMANDS));
    let more = handled(&node.system().tree()) - before;
    // Allow for the client's connect and disconnect, and for the processes' periodic messages.
    assert!(more < COMMANDS as u64 / 10, "{more} messages for {COMMANDS} reads and writes");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_ready_until_it_stops() {
    let node = node("shop1").await;
    let http = node.http_addr().expect("HTTP");
    assert!(get(http, "/readyz").starts_with("HTTP/1.1 200"));
    let listed = get(http, "/livez?verbose");
    assert!(has_line(&listed, "[+]background ok") && has_line(&listed, "[+]resp ok"), "{listed}");
    node.shutdown().await;
    assert!(TcpStream::connect(http).is_err(), "the address is free again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_protects_the_api_but_not_the_probes() {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let node = Node::builder().resp(any).http(any).password("s3cret").start().await.expect("a node");
    let http = node.http_addr().expect("HTTP");
    assert!(get(http, "/metrics").starts_with("HTTP/1.1 401"));
    assert!(get(http, "/api/v1/clients").starts_with("HTTP/1.1 401"));
    assert!(get(http, "/readyz").starts_with("HTTP/1.1 200"));
    node.shutdown().await;
}

#[tokio::test]
async fn an_http_address_in_use_leaves_nothing_running() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let address = taken.local_addr().expect("it is bound");
    let refused = Node::builder().resp(any).http(address).start().await.expect_err("it is taken");
    assert!(refused.to_string().contains(&address.to_string()), "{refused}");
}
