//! Kills each cluster process of a node in turn. Replication continues, and no acknowledged write is lost.

use std::fmt::Write as _;
use std::io::BufReader;
use std::net::SocketAddr;
use std::time::Duration;

use mnemon_node::Node;
use mnemon_otp::ExitReason;

use crate::killing::{ask, find, wait_until};

/// The processes that run for as long as the node does.
const PROCESSES: [&str; 18] = [
    "eventual",
    "groups",
    "identity",
    "reachability",
    "node-states",
    "removal",
    "cleanup",
    "read-hints",
    "memory",
    "outages",
    "damage",
    "timeouts",
    "reinstatement",
    "partition-lease",
    "balancing",
    "names",
    "process-groups",
    "subscribers",
];

/// A strong database, an eventual one, and eventual partitions with two copies and with one.
const DATABASES: [(u8, &str); 4] = [
    (2, "PARTITIONS 2 COPIES 2"),
    (3, "CONSISTENCY eventual"),
    (4, "PARTITIONS 2 COPIES 2 CONSISTENCY eventual"),
    (5, "PARTITIONS 2 COPIES 1 CONSISTENCY eventual"),
];

pub(crate) async fn start(name: &str, join: Option<&Node>) -> Node {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let node = Node::builder().name(name).resp(any).resp_threads(1).cluster(any).busy_poll(Duration::ZERO);
    let seed = join.and_then(Node::cluster_addr).map(|address| address.to_string());
    node.data(crate::place(&format!("killing-{name}"))).join(seed).start().await.expect("a node")
}

/// Repeats a command until its reply is the line `expected`.
pub(crate) async fn expect(node: &Node, database: u8, command: &str, expected: &str) {
    let mut client = BufReader::new(crate::connect(node.resp_addr().expect("RESP")));
    let (select, line) = (format!("SELECT {database}\r\n"), format!("{command}\r\n"));
    wait_until(&format!("{} db{database}: {command} returns {expected}", node.name()), || {
        ask(&mut client, &select) == "+OK\r\n" && ask(&mut client, &line).trim_end() == expected
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_cluster_process_can_be_killed_and_replication_continues() {
    let first = start("n1", None).await;
    let second = start("n2", Some(&first)).await;
    for (database, placement) in DATABASES {
        expect(&first, 0, &format!("T.PLACE db{database} {placement}"), "+OK").await;
    }
    let mut paths = Vec::from(PROCESSES.map(|name| vec!["node", "cluster", name]));
    paths.push(vec!["node", "cluster"]);
    let (mut exists, mut count) = ("EXISTS".to_owned(), 0);
    for path in paths {
        for node in [&first, &second] {
            count += 1;
            write!(exists, " k{count}").unwrap();
            for (database, _) in DATABASES {
                expect(node, database, &format!("SET k{count} v"), "+OK").await;
            }
        }
        let system = second.system();
        wait_until(&format!("{path:?} is running"), || find(system, &path).is_some()).await;
        let pid = find(system, &path).expect("it is running");
        assert!(system.exit(pid, ExitReason::Kill), "{path:?}");
        wait_until(&format!("{path:?} has restarted"), || find(system, &path).is_some_and(|now| now != pid))
            .await;
    }
    for (database, _) in DATABASES {
        expect(&second, database, "SET last v", "+OK").await;
        for node in [&first, &second] {
            expect(node, database, &format!("{exists} last"), &format!(":{}", count + 1)).await;
        }
    }
    let system = second.system().clone();
    second.shutdown().await;
    wait_until("all processes have exited", || system.processes().is_empty()).await;
    first.shutdown().await;
}
