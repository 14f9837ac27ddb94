//! A start that fails costs no data, whichever file or setting is at fault.

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use mnemon_node::{Node, NodeBuilder, NodeError};
use mnemon_testkit::scaled;

use crate::damage::records;
use crate::{assert_replies, place};

/// One table for each way to store rows on disk.
const TABLES: [(&str, &str); 5] = [
    ("local", "COPIES local STORAGE disc"),
    ("local_tree", "COPIES local STORAGE disc_only"),
    ("main", "COPIES all STORAGE disc"),
    ("group", "COPIES 1 STORAGE disc"),
    ("group_tree", "COPIES 1 STORAGE disc_only"),
];
const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);

/// The contents of files, by their path within the data directory.
type Files = BTreeMap<PathBuf, Vec<u8>>;

fn member(data: &Path) -> NodeBuilder {
    Node::builder().name("n1").data(data).cluster(ANY_PORT).checkpoint_bytes(1)
}

/// Runs a node that adds a row to each table.
async fn write_row(data: &Path, key: usize) {
    let node = member(data).resp(ANY_PORT).start().await.expect("it runs");
    let address = node.resp_addr().expect("it runs");
    for (table, options) in TABLES {
        if key == 1 {
            assert_replies(address, &format!("T.CREATE {table} {options}\r\n"), "+OK\r\n");
        }
        assert_replies(
            address,
            &format!("T.WAIT 30000 {table}\r\nT.WRITE {table} [{key},0]\r\n"),
            "+OK\r\n+OK\r\n",
        );
    }
    node.shutdown().await;
}

fn has_prefix(path: &Path, prefix: &str) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix))
}

/// Reads all files except for preallocated space.
fn read_all(data: &Path) -> Files {
    let (mut files, mut pending) = (Files::new(), vec![data.to_owned()]);
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(
                fs::read_dir(&path)
                    .expect("it can be read")
                    .map(|entry| entry.expect("it can be read").path()),
            );
        } else if !has_prefix(&path, "spare-") && !has_prefix(&path, "reserve") {
            files.insert(
                path.strip_prefix(data).expect("it can be read").to_owned(),
                fs::read(&path).expect("it can be read"),
            );
        }
    }
    files
}

fn write_all(data: &Path, files: &Files) {
    for (file, bytes) in files {
        fs::create_dir_all(data.join(file).parent().expect("it can be written")).expect("it can be written");
        fs::write(data.join(file), bytes).expect("it can be written");
    }
}

async fn assert_all_rows(data: &Path, what: &str) {
    let released = async {
        while mnemon_node::repair(data, true).is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(crate::DEADLINE, released).await.expect("the directory is released");
    let node = member(data).start().await.unwrap_or_else(|cause| panic!("{what}: {cause}"));
    for (table, _) in TABLES {
        node.wait_for_tables(&[table], crate::DEADLINE)
            .await
            .unwrap_or_else(|cause| panic!("{what}: {cause}"));
        assert_eq!(records(&node.catalog().get(table).expect("it exists")).await.len(), 2, "{what}: {table}");
    }
    node.shutdown().await;
}

/// A file that is replaced by other files, or by none.
type Fault = (PathBuf, Files);

fn faults(older: &Files, current: &Files) -> Vec<Fault> {
    let mut faults = Vec::new();
    let is_needed =
        |file: &Path| ["manifest-", "log-", "node", "table-"].iter().any(|of| has_prefix(file, of));
    for (file, bytes) in current.iter().filter(|(file, _)| is_needed(file)) {
        let mut flipped = bytes.clone();
        flipped[20] ^= 1;
        faults
            .extend([Files::new(), [(file.clone(), flipped)].into()].map(|instead| (file.clone(), instead)));
        let mut manifests = older.clone();
        manifests
            .retain(|old, _| has_prefix(old, "manifest-") && old.parent() == file.parent() && old != file);
        faults.extend(
            (has_prefix(file, "manifest-") && !manifests.is_empty()).then(|| (file.clone(), manifests)),
        );
    }
    faults
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_that_fails_on_a_file_changes_no_data_and_succeeds_once_the_file_is_back() {
    let root = place("failed-starts");
    let (original, data) = (root.join("original"), root.join("faulty"));
    write_row(&original, 1).await;
    let older = read_all(&original);
    write_row(&original, 2).await;
    let current = read_all(&original);
    let mut faults = faults(&older, &current);
    // A short run only removes the local manifest, and replaces it with an older one.
    faults.retain(|(file, instead)| {
        scaled(false, true) || file.to_string_lossy().starts_with("manifest-") && !instead.contains_key(file)
    });
    let mut failures = 0;
    for (file, instead) in faults {
        let what = format!("{file:?} replaced by {:?}", instead.keys());
        let mut before = current.clone();
        before.remove(&file);
        before.extend(instead.clone());
        let _ = fs::remove_dir_all(&data);
        write_all(&data, &before);
        if let Ok(node) = member(&data).start().await {
            node.shutdown().await;
            continue;
        }
        failures += 1;
        let after = read_all(&data);
        for (other, bytes) in &before {
            // The local tables load before the replicas, and a stop gives them a new manifest.
            let is_beside = other.parent() == file.parent() && !has_prefix(other, "running");
            let is_run = other.starts_with("rows") && other.parent().is_some_and(|of| of.ends_with("tables"));
            if is_beside || has_prefix(other, "table-") || is_run {
                assert!(after.get(other) == Some(bytes), "{what}: {other:?} has changed");
            }
        }
        instead.keys().for_each(|file| fs::remove_file(data.join(file)).unwrap());
        fs::write(data.join(&file), &current[&file]).unwrap();
        assert_all_rows(&data, &what).await;
    }
    assert!(failures >= 2, "{failures}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a variation of another test: `just all` runs it"]
async fn a_start_with_wrong_settings_costs_no_data() {
    let data = place("wrong-settings");
    write_row(&data, 1).await;
    write_row(&data, 2).await;
    let taken = TcpListener::bind(ANY_PORT).unwrap();
    let taken_port = taken.local_addr().unwrap();
    for (what, builder) in [
        ("standalone", Node::builder().data(&data)),
        ("another name", member(&data).name("n2")),
        ("RAM by default", member(&data).default_storage(mnemon_node::Storage::Ram)),
        ("an older format level", member(&data).max_format_level(18)),
        ("a cluster port in use", member(&data).cluster(taken_port)),
    ] {
        if let Ok(node) = builder.start().await {
            node.shutdown().await;
        }
        assert_all_rows(&data, what).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_that_fails_on_a_taken_port_can_be_repeated_at_once() {
    let data = place("taken-port");
    let taken = TcpListener::bind(ANY_PORT).unwrap();
    for _ in 0..2 {
        let refused = member(&data).resp(taken.local_addr().unwrap()).start().await.unwrap_err();
        assert!(matches!(refused, NodeError::Resp(_)), "{refused}");
        member(&data).start().await.unwrap().shutdown().await;
    }
}
