//! The data directories and backups of clusters that released versions have written keep every row.

mod commit_160b4ca2;
mod commit_6a8ab51;
mod commit_a1d9499a;
mod level_17;
mod rows;
mod tables;
#[cfg(target_os = "linux")]
mod writer;

use std::path::{Path, PathBuf};
use std::process::Command;

use redis::Connection;

use self::rows::{Stored, ask, check};
use crate::cluster::{cluster_address, is_ready};
use crate::crash::connect;
use crate::data::place;
use crate::process::{Running, binary_on, wait_until};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

fn fixture(commit: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(commit).join(name)
}

fn node_command(commit: &str, place: &Path, name: &str) -> Command {
    let mut command = binary_on(&place.join(name));
    command.args(["--name", name, "--http", "127.0.0.1:0"]);
    command.env("MNEMON_SECRET", format!("the cluster of commit {commit}"));
    command
}

/// Starts the three nodes of a fixture on free ports. Each is given the new addresses of those before it.
fn start_cluster(commit: &str, flags: &[&str]) -> Vec<Running> {
    let place = place(&format!("released-cluster-{commit}{}", flags.concat()));
    let mut nodes = Vec::new();
    for name in NODES {
        mnemon_testkit::unpack_fixture(&fixture(commit, name), &place.join(name));
        let mut command = node_command(commit, &place, name);
        if !nodes.is_empty() {
            command.args(["--join", &Vec::from_iter(nodes.iter().map(cluster_address)).join(",")]);
        }
        nodes.push(Running::start(command.args(["--cluster", "127.0.0.1:0"]).args(flags)));
    }
    nodes.iter().for_each(|node| wait_until(|| is_ready(node)));
    nodes
}

fn connect_all(nodes: &[Running]) -> Vec<Connection> {
    nodes.iter().map(|node| connect(node.address()).expect("it listens")).collect()
}

/// Checks a table of a restarted cluster through every node that serves it.
fn check_reopened(clients: &mut [Connection], name: &str, stored: Stored) {
    let is_local = matches!(stored, Stored::Local | Stored::LocalRam);
    let clients = &mut clients[..if is_local { 1 } else { NODES.len() }];
    for client in &mut *clients {
        check(client, name, stored, matches!(stored, Stored::Local | Stored::Shared));
    }
    // A new row is visible through the other nodes, so the placement has survived too.
    let (write, read) = match name.strip_prefix("db") {
        Some("0") => return,
        Some(_) => ("SET new 1".to_owned(), "GET new".to_owned()),
        None => (format!("T.WRITE {name} [3,1]"), format!("T.READ {name} 3")),
    };
    ask(&mut clients[0], &write);
    clients.iter_mut().for_each(|client| wait_until(|| ask(client, &read).len() == 1));
}
