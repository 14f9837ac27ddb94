//! A cluster with default settings, retired groups and patched checkpoints, and its cluster backup.

use std::path::Path;

use redis::Connection;

use super::rows::ask;
use super::tables::{check_reopened_tables, check_restored_tables, info};
use super::{NODES, connect_all, fixture, start_cluster};
use crate::backup::done;
use crate::cluster::{Cluster, LOCAL, refusal};
use crate::default_copies::has_local_data_alarm;
use crate::process::wait_until;

pub(super) const COMMIT: &str = "160b4ca2";

/// The tables whose checkpoints have a patch, with their `COPIES`.
pub(super) const PATCHED: [(&str, &str); 2] = [("local_patched", "local"), ("all_patched", "all")];
/// The number of rows in their complete checkpoints.
pub(super) const PATCHED_ROWS: u64 = 100;

/// An incompressible text.
pub(super) fn filler(key: u64) -> String {
    let states = std::iter::successors(Some(key), |state| {
        Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1))
    });
    states.take(150).map(|state| char::from(b'a' + ((state >> 33) % 26) as u8)).collect()
}

/// Whether the directory has a published patch, whose table ID has bit 32 set.
pub(super) fn has_patch(directory: &Path) -> bool {
    let mut paths = std::fs::read_dir(directory).expect("it exists").flatten().map(|file| file.path());
    paths.any(|path| {
        path.extension().is_some_and(|extension| extension == "ckp")
            && path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("table-00000001"))
    })
}

pub(super) fn has_group(data: &Path, group: u32) -> bool {
    data.join(format!("cluster/groups/{group}")).exists()
}

fn check_patched(client: &mut Connection, table: &str) {
    let record = |key: u64, value: &str| format!(r#"{{"key":{key},"val":"{value}"}}"#);
    let unchanged = (0..PATCHED_ROWS).filter(|key| ![1, 2, 11, 12].contains(key));
    let mut expected = Vec::from_iter(unchanged.map(|key| record(key, &filler(key))));
    expected.extend([11, 12, PATCHED_ROWS + 1, PATCHED_ROWS + 2].map(|key| record(key, "changed")));
    let mut found = ask(client, &format!("T.MATCH {table} {{}}"));
    expected.sort_unstable();
    found.sort_unstable();
    assert_eq!(found, expected, "{table}");
}

fn check_bounded(client: &mut Connection) {
    assert_eq!(ask(client, "T.READ protected 1"), [r#"{"key":1,"val":1}"#]);
    assert_eq!(info(client, "protected", "max_entries").as_deref(), Some("500"));
    assert_eq!(info(client, "protected", "max_bytes").as_deref(), Some("900000"));
}

#[test]
fn the_fixture_has_patches_and_retired_groups() {
    let nodes = NODES.map(|node| fixture(COMMIT, node));
    assert!(has_patch(&nodes[0]) && nodes.iter().all(|node| has_patch(&node.join("cluster"))));
    let exists = |group| nodes.iter().any(|node| has_group(node, group));
    assert_eq!([1, 2, 3].map(exists), [false, false, true]);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_directories_open_with_every_row_and_keep_their_settings() {
    let nodes = start_cluster(COMMIT, &[]);
    let mut clients = connect_all(&nodes);
    check_reopened_tables(&mut clients);
    check_patched(&mut clients[0], "local_patched");
    for (client, local_key) in clients.iter_mut().zip([None, Some("n2"), None]) {
        check_patched(client, "all_patched");
        check_bounded(client);
        assert!(refusal(client, &["T.CLEAR", "protected"]).contains("PROTECTED"));
        ask(client, "SELECT 0");
        assert_eq!(ask(client, "GET only_on").first().map(String::as_str), local_key);
    }
    for table in ["local_set", "db0"] {
        assert_eq!(info(&mut clients[0], table, "durability").as_deref(), Some("interval:1000"), "{table}");
    }
    // A new table with the placement of a retired group gets another group.
    ask(&mut clients[0], "T.CREATE retired2 COPIES 3");
    assert!(ask(&mut clients[2], "T.MATCH retired2 {}").is_empty());

    wait_until(|| nodes.iter().all(has_local_data_alarm));
    ask(&mut clients[0], "T.CREATE before_choice");
    assert_eq!(info(&mut clients[0], "before_choice", "placement").as_deref(), Some("local"));
    let chosen = done(&nodes[2], &["ctl", "default-copies", "all"]);
    assert!(chosen.contains("db0 stays local"), "{chosen}");
    wait_until(|| !nodes.iter().any(has_local_data_alarm));
    check_default_is_all(&mut clients);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_setting_chooses_the_default_placement_of_the_upgraded_cluster() {
    let nodes = start_cluster(COMMIT, &["--default-copies", "all"]);
    let mut clients = connect_all(&nodes);
    wait_until(|| {
        clients.iter_mut().all(|client| info(client, "db15", "placement").as_deref() == Some("all"))
    });
    check_default_is_all(&mut clients);
    assert!(!nodes.iter().any(has_local_data_alarm));
}

/// New tables and the databases that were empty are shared, and the local keys have stayed where they were.
fn check_default_is_all(clients: &mut [Connection]) {
    ask(&mut clients[0], "T.CREATE after_choice");
    for (table, copies) in [("after_choice", "all"), ("db15", "all"), ("db0", "local")] {
        assert_eq!(info(&mut clients[1], table, "placement").as_deref(), Some(copies), "{table}");
    }
    assert_eq!(ask(&mut clients[1], "GET only_on"), ["n2"]);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_cluster_backup_restores_every_row() {
    let mut cluster = Cluster::found("released-plain-cluster-backup", LOCAL);
    cluster.join();
    cluster.join();
    let backup = fixture(COMMIT, "cluster.backup").display().to_string();
    done(cluster.node(0), &["ctl", "restore", "--file", &backup]);
    let client = &mut cluster.client(0);
    check_restored_tables(client);
    PATCHED.iter().for_each(|(table, _)| check_patched(client, table));
    check_bounded(client);
    assert_eq!(ask(&mut cluster.client(1), "GET only_on"), ["n2"]);
}
