//! A node whose system clock jumps or is temporarily wrong.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use mnemon_backup::Scope;
use mnemon_node::Node;
use mnemon_testkit::MachineClock;

use crate::{assert_replies, get, place};

const START_MS: u64 = 1_795_000_000_000;
const DAY_MS: i64 = 86_400_000;

/// A node whose background work is driven by [`run`].
async fn node(machine: &Arc<MachineClock>, data: &Path) -> Node {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let node = Node::builder().clock(machine.clone()).maintenance_interval(Duration::from_secs(3_600));
    node.resp(any).http(any).resp_threads(1).data(data).start().await.expect("a node")
}

fn run(node: &Node, machine: &MachineClock, for_ms: u64) {
    for _ in 0..for_ms / 100 {
        machine.pass(100);
        node.catalog().maintenance().maintain();
    }
}

/// Checks that a 300 ms lock expires on time and that a record with a future expiry is present.
fn assert_expiry_works(node: &Node, machine: &MachineClock) {
    let resp = node.resp_addr().expect("RESP");
    assert_replies(resp, "SET lock me NX PX 300\r\nSET lock you NX PX 300\r\n", "+OK\r\n$-1\r\n");
    let at_ms = machine.true_time_ms() + 5_000;
    assert_replies(resp, &format!("SET until v PXAT {at_ms}\r\nEXISTS until\r\n"), "+OK\r\n:1\r\n");
    run(node, machine, 300);
    assert_replies(resp, "SET lock you NX PX 300\r\n", "+OK\r\n");
    run(node, machine, 5_000);
    assert_replies(resp, "EXISTS until lock\r\n", ":0\r\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expiry_works_after_a_brief_clock_jump_and_a_restart() {
    let (machine, data) = (Arc::new(MachineClock::at(START_MS)), place("clock-for-a-moment"));
    let first = node(&machine, &data).await;
    machine.set_offset_ms(DAY_MS);
    run(&first, &machine, 300);
    assert_replies(first.resp_addr().expect("RESP"), "SET seen 1\r\n", "+OK\r\n");
    machine.set_offset_ms(0);
    assert_expiry_works(&first, &machine);
    first.shutdown().await;
    let second = node(&machine, &data).await;
    assert_expiry_works(&second, &machine);
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_adopted_a_wrong_time_recovers_and_reports_it() {
    let (machine, data) = (Arc::new(MachineClock::at(START_MS)), place("clock-for-long"));
    let first = node(&machine, &data).await;
    let http = first.http_addr().expect("HTTP");
    assert!(get(http, "/healthz?verbose").contains("[+]clock ok\n"));
    machine.set_offset_ms(DAY_MS);
    run(&first, &machine, 1_000);
    let health = get(http, "/healthz?verbose");
    let expected = "[!]clock failed: the system clock is 86400.0 s ahead of the node's time";
    assert!(health.starts_with("HTTP/1.1 200") && health.contains(expected), "{health}");
    run(&first, &machine, 10_000);
    let health = get(http, "/healthz?verbose");
    assert!(health.contains("[+]clock ok\n"), "{health}");
    assert!(health.contains("[~]clock: the time was stepped by +86400.0 s 0 s ago\n"), "{health}");
    assert_replies(first.resp_addr().expect("RESP"), "SET gone v PX 100\r\n", "+OK\r\n");
    machine.pass(100);
    first.shutdown().await;

    // The saved time is a day ahead, and rows that had expired by then stay expired.
    machine.set_offset_ms(0);
    let second = node(&machine, &data).await;
    let (resp, http) = (second.resp_addr().expect("RESP"), second.http_addr().expect("HTTP"));
    assert_replies(resp, "EXISTS gone\r\n", ":0\r\n");
    run(&second, &machine, 11_000);
    assert_replies(resp, "EXISTS gone\r\n", ":0\r\n");
    let metrics = get(http, "/metrics");
    for line in ["mnemon_clock_steps_total 1", "mnemon_clock_ahead_seconds 0", "mnemon_uptime_seconds 11"] {
        assert!(crate::has_line(&metrics, line), "{line} is not in\n{metrics}");
    }
    assert_expiry_works(&second, &machine);
    second.shutdown().await;

    // The next start does not resume from that time either.
    let third = node(&machine, &data).await;
    assert_eq!(third.catalog().now_ms(), machine.true_time_ms());
    third.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_with_a_future_timestamp_does_not_hide_newer_ones() {
    let (machine, data) = (Arc::new(MachineClock::at(START_MS)), place("clock-of-backups"));
    let node = node(&machine, &data).await;
    let age_ms = || node.backups().newest_age_ms();
    machine.set_offset_ms(DAY_MS);
    run(&node, &machine, 11_000);
    let wrong = node.backups().create_scheduled(Scope::Node).await.expect("a backup").name;
    machine.set_offset_ms(0);
    run(&node, &machine, 11_000);
    assert_eq!(age_ms(), Some(11_000));
    let right = node.backups().create_scheduled(Scope::Node).await.expect("a backup").name;
    assert_eq!(node.backups().prune(1).await.expect("a directory"), [wrong]);
    machine.pass(7_000);
    assert_eq!(age_ms(), Some(7_000));
    let listed = node.backups().list().await.expect("a directory");
    assert_eq!(listed.iter().map(|listed| listed.name.as_str()).collect::<Vec<_>>(), [right.as_str()]);
    node.shutdown().await;
}
