//! Errors and log lines name their subject and their real cause.

use std::fs;
use std::path::{Path, PathBuf};

use redis::cmd;

use crate::cluster::Cluster;
use crate::crash::connect;
use crate::data::place;
use crate::process::{Running, binary, binary_on, finished};
use crate::repair::damage;
use crate::tidy::rust_files;

fn lines_with<'l>(log: &'l str, part: &str) -> Vec<&'l str> {
    log.lines().filter(|line| line.contains(part)).collect()
}

#[test]
fn a_membership_change_is_logged_with_its_node_and_group() {
    let mut cluster = Cluster::found("member-names", &[]);
    let second = cluster.join();
    let log = cluster.stop(second);
    let lines = lines_with(&log, "is now a voter");
    let is_complete = |line: &&str| line.contains("node n2 (member 2)") && line.contains("group");
    assert!(!lines.is_empty() && lines.iter().all(is_complete), "{log}");
}

/// The data directory of a stopped node with the table `orders`.
fn stopped_with_orders(name: &str) -> PathBuf {
    let data = place(name);
    let node = Running::start(&mut binary_on(&data));
    let mut client = node.connect();
    client.ask("T.CREATE orders STORAGE disc", "+OK\r\n");
    client.ask("T.WRITE orders '[1,\"one\"]'", "+OK\r\n");
    node.signal("TERM");
    assert_eq!(node.end().0.code(), Some(0));
    data
}

#[test]
fn a_backup_of_a_damaged_table_names_the_table() {
    let data = stopped_with_orders("damaged-backup");
    damage(&data);
    let node = Running::start(&mut binary_on(&data));
    let mut client = connect(node.address()).expect("it listens");
    // Returns when the load has failed.
    cmd("T.WAIT").arg(30_000).arg("orders").exec(&mut client).expect_err("the table is damaged");
    let error = cmd("T.BACKUP").arg("b").arg("orders").exec(&mut client).expect_err("the table is damaged");
    assert!(error.to_string().contains(r#"table "orders" is damaged"#), "{error}");
}

#[test]
fn a_missing_log_segment_is_reported_as_missing() {
    let data = stopped_with_orders("missing-segment");
    fs::remove_file(data.join("log-0000000000000001.seg")).expect("the log has one segment");
    let output = finished(binary_on(&data).args(["--resp", "127.0.0.1:0"]));
    let log = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{log}");
    assert!(log.contains("log-0000000000000001.seg is missing") && !log.contains("reads continue"), "{log}");
}

#[test]
fn a_lab_that_cannot_create_its_directory_names_the_path() {
    let directory = place("lab-tmpdir");
    fs::create_dir_all(&directory).expect("it can be created");
    let file = directory.join("file");
    fs::write(&file, "").expect("it can be written");
    let output = finished(binary().args(["lab", "1"]).env("TMPDIR", &file));
    let log = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{log}");
    assert!(log.contains(&format!("cannot create the directory {}", file.display())), "{log}");
}

/// Files whose messages name the command first and the Rust call second.
const COMMAND_FIRST: &[&str] = &[
    // Alarms, startup log lines and the replies to `mnemon ctl leave` are written for operators.
    "membership/leaving.rs",
    "placement/default_copies.rs",
    "placement/local_data.rs",
    "health/outages.rs",
];

#[test]
fn a_library_error_suggests_a_rust_call_before_a_command() {
    let mut files = Vec::new();
    for name in ["cluster", "node", "table"] {
        rust_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name).join("src"), &mut files);
    }
    assert!(!files.is_empty());
    for file in files {
        let text = fs::read_to_string(&file).expect("it can be read").replace("\\\n", "");
        for line in text.lines().filter(|line| !line.trim_start().starts_with("//")) {
            let commands = ["T.CREATE", "T.PLACE", "T.COPY", "T.DROP", "T.STORAGE"];
            let Some(at) = commands.into_iter().filter_map(|name| line.find(name)).min() else { continue };
            let is_command_first = COMMAND_FIRST.iter().any(|name| file.ends_with(name));
            let has_call = line[..at].contains("::") && line[..at].ends_with("(command: ");
            assert!(has_call || (is_command_first && line.contains("in Rust")), "{}: {line}", file.display());
        }
    }
}
