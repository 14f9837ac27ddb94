//! A cluster at format level 17 that was killed during a move and a failover.

use std::path::{Path, PathBuf};
use std::process::Command;

use mnemon_http::api::Nodes;

use super::commit_160b4ca2::{COMMIT, has_group};
use super::rows::ask;
use super::tables::info;
use super::{connect_all, fixture, node_command};
use crate::backup::done;
use crate::cluster::{cluster_address, is_ready};
use crate::data::place;
use crate::operator::get;
use crate::process::{Running, finished, wait_until};

/// Each table has the keys 1 and 2. The second was written after n3 had failed.
pub(super) const TABLES: [(&str, &str); 3] = [("everywhere", "all"), ("pair", "n2,n3"), ("moving", "n2")];

pub(super) fn directory_of(name: &str) -> PathBuf {
    fixture(COMMIT, "level-17").join(name)
}

fn unpacked(place: &Path, name: &str) -> Command {
    mnemon_testkit::unpack_fixture(&directory_of(name), &place.join(name));
    let mut command = node_command(COMMIT, place, name);
    command.args(["--cluster", "127.0.0.1:0"]);
    command
}

fn level(node: &Running) -> Option<u16> {
    let nodes = get(node, "/api/v1/nodes");
    serde_json::from_str::<Nodes>(&nodes).expect("it lists the nodes").format_level
}

fn check_rows(nodes: &[Running]) {
    for client in &mut connect_all(nodes) {
        for (table, _) in TABLES {
            let read = redis::cmd("T.MATCH").arg(table).arg("{}").clone();
            wait_until(|| read.exec(client).is_ok());
            assert_eq!(ask(client, &format!("T.MATCH {table} {{}}")).len(), 2, "{table}");
        }
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_quorum_raises_the_level_to_18_and_the_move_ends_when_the_last_node_returns() {
    let place = place("released-level-17");
    let mut nodes = vec![Running::start(&mut unpacked(&place, "n1"))];
    let join = ["--join".to_owned(), cluster_address(&nodes[0])];
    nodes.push(Running::start(unpacked(&place, "n2").args(&join)));
    check_rows(&nodes);
    assert_eq!(level(&nodes[0]), Some(18));

    nodes.push(Running::start(unpacked(&place, "n3").args(&join)));
    nodes.iter().for_each(|node| wait_until(|| is_ready(node)));
    let client = &mut connect_all(&nodes)[0];
    wait_until(|| ask(client, "T.CHANGES").is_empty());
    assert_eq!(info(client, "moving", "placement").as_deref(), Some("n1,n3"));
    wait_until(|| ![1, 2].iter().all(|group| has_group(&place.join("n2"), *group)));
    check_rows(&nodes);
    wait_until(|| level(&nodes[0]) == Some(19));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_node_without_a_quorum_serves_its_tables_only_after_a_recovery() {
    let node = [Running::start(&mut unpacked(&place("released-level-17-alone"), "n2"))];
    wait_until(|| level(&node[0]) == Some(17));
    assert!(!is_ready(&node[0]));
    done(&node[0], &["ctl", "recover", "--yes", "--keep", "n2"]);
    check_rows(&node);
    assert_eq!(level(&node[0]), Some(19));
}

#[test]
fn a_max_format_level_below_18_stops_the_start_before_any_file_changes() {
    let place = place("released-level-17-pinned");
    let refused = finished(unpacked(&place, "n1").args(["--max-format-level", "17"]));
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && message.contains("must be at least 18"), "{message}");
    assert!(!place.join("n1/lock").exists(), "the data directory was opened");
}
