//! The cluster and the node backups that `fixtures/6a8ab51/make.py` has written.

use std::fs;

use super::rows::{Stored, check};
use super::{NODES, check_reopened, connect_all, fixture, start_cluster};
use crate::backup::{done, start};
use crate::crash::connect;
use crate::data::place;

const COMMIT: &str = "6a8ab51";

/// Each table and database, how it is stored, and the nodes whose backups contain it. Every node has its own `db0`.
const TABLES: [(&str, Stored, &str); 35] = [
    ("local_set", Stored::Local, "n1"),
    ("local_ordered_set", Stored::Local, "n1"),
    ("local_bag", Stored::Local, "n1"),
    ("local_ram_set", Stored::LocalRam, "n1"),
    ("disc_only_set", Stored::Local, "n1"),
    ("disc_only_ordered_set", Stored::Local, "n1"),
    ("disc_only_bag", Stored::Local, "n1"),
    ("all_set", Stored::Shared, "n1 n2 n3"),
    ("all_ordered_set", Stored::Shared, "n1 n2 n3"),
    ("all_bag", Stored::Shared, "n1 n2 n3"),
    ("named_set", Stored::Shared, "n2 n3"),
    ("counted_set", Stored::Shared, "n1 n2"),
    ("single_set", Stored::Shared, "n3"),
    ("all_ram_set", Stored::SharedRam, "n1 n2 n3"),
    ("named_ram_set", Stored::SharedRam, "n1 n2"),
    ("partitioned_set", Stored::Shared, "n1 n2 n3"),
    ("partitioned_ordered_set", Stored::Shared, "n1 n2 n3"),
    ("partitioned_bag", Stored::Shared, "n1 n2 n3"),
    ("partitioned_ram_set", Stored::SharedRam, "n1 n2 n3"),
    ("eventual_set", Stored::Eventual, "n1 n2 n3"),
    ("eventual_ordered_set", Stored::Eventual, "n1 n2 n3"),
    ("eventual_bag", Stored::Eventual, "n1 n2 n3"),
    ("eventual_partitioned_set", Stored::Eventual, "n1 n2 n3"),
    ("placed_set", Stored::Shared, "n1 n2 n3"),
    ("late_local_set", Stored::Local, "n1"),
    ("late_all_set", Stored::Shared, "n1 n2 n3"),
    ("late_named_set", Stored::Shared, "n1 n3"),
    ("late_partitioned_set", Stored::Shared, "n1 n2 n3"),
    ("db0", Stored::Shared, "n1 n2 n3"),
    ("db1", Stored::Shared, "n1 n2 n3"),
    ("db2", Stored::Shared, "n1 n2"),
    ("db3", Stored::Shared, "n1 n2 n3"),
    ("db4", Stored::SharedRam, "n1 n2 n3"),
    ("db5", Stored::Eventual, "n1 n2 n3"),
    ("db6", Stored::Eventual, "n1 n2 n3"),
];

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_directories_of_a_cluster_of_commit_6a8ab51_open_with_every_row() {
    let nodes = start_cluster(COMMIT, &[]);
    let mut clients = connect_all(&nodes);
    for (name, stored, _) in TABLES {
        check_reopened(&mut clients, name, stored);
    }
    let dropped = redis::cmd("T.READ").arg("dropped_set").arg(1).exec(&mut clients[0]);
    assert_eq!(dropped.expect_err("the table was dropped").code(), Some("NOTABLE"));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_backups_of_a_cluster_of_commit_6a8ab51_restore_every_row() {
    for name in NODES {
        let (data, file) = (place(&format!("released-backup-{name}")), format!("{name}.backup"));
        let node = start(&data);
        fs::create_dir_all(data.join("backups")).expect("the directory can be created");
        fs::copy(fixture(COMMIT, &file), data.join("backups").join(&file)).expect("the backup can be copied");
        done(&node, &["ctl", "restore", name]);
        let mut client = connect(node.address()).expect("it listens");
        for (table, stored, _) in TABLES.into_iter().filter(|(.., nodes)| nodes.contains(name)) {
            check(&mut client, table, stored, true);
        }
    }
}
