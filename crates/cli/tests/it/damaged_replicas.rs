//! Damaged files of replicas are reported, and replaced from the other nodes if that is safe.

use std::fs;
use std::path::{Path, PathBuf};

use mnemon_testkit::scaled;

use crate::cluster::{Cluster, ask, is_ready, refusal};
use crate::history::feed;
use crate::operator::get;
use crate::partitioned_tables::size;
use crate::process::{binary, finished, wait_until};

const FLAGS: [&str; 4] = ["--checkpoint-bytes", "1mb", "--quorum-wait", "2"];
const ROWS: usize = 12;

fn cluster(name: &str, nodes: usize) -> Cluster {
    Cluster::of(name, nodes, &FLAGS)
}

fn succeeds(cluster: &Cluster, at: usize, words: &[&str]) -> bool {
    finished(binary().args(words).args(["--connect", &cluster.node(at).http()])).status.success()
}

fn wait_for_redundancy(cluster: &Cluster, at: usize) {
    wait_until(|| succeeds(cluster, at, &["check", "quorum"]));
}

fn create(cluster: &Cluster, table: &str, copies: &str) {
    let create = ["T.CREATE", table, "ATTRS", "id:int,text", "COPIES", copies, "STORAGE", "disc"];
    ask::<()>(&mut cluster.client(0), &create).expect("the table is created");
}

fn write(cluster: &Cluster, at: usize, table: &str, id: usize, text: &str) {
    let record = format!(r#"{{"id":{id},"text":"{text}"}}"#);
    wait_until(|| ask::<()>(&mut cluster.client(at), &["T.WRITE", table, &record]).is_ok());
}

/// Writes enough for a snapshot, and a few rows after it.
fn fill(cluster: &Cluster, table: &str) {
    (0..ROWS).for_each(|id| write(cluster, 0, table, id, &"x".repeat(120 << 10)));
}

fn has_rows(cluster: &Cluster, at: usize, table: &str, count: usize) -> bool {
    size(&mut cluster.client(at), table) == Some(count)
}

/// The largest file whose name starts with `prefix`, not counting those of unpublished snapshots.
fn largest(directory: &Path, prefix: &str) -> Option<PathBuf> {
    let files = fs::read_dir(directory).ok()?.flatten().filter(|file| {
        let name = file.file_name().to_string_lossy().into_owned();
        name.starts_with(prefix) && !name.ends_with(".staged") && !name.ends_with(".draft")
    });
    files.max_by_key(|file| file.metadata().map_or(0, |of| of.len())).map(|file| file.path())
}

fn wait_for_snapshot(directory: &Path) {
    let is_large = |file: PathBuf| fs::metadata(file).is_ok_and(|of| of.len() > 2_000);
    wait_until(|| largest(directory, "table-").is_some_and(is_large));
}

/// Flips a bit in the first part of a file, and returns its name.
fn damage(directory: &Path, prefix: &str) -> String {
    let file = largest(directory, prefix).expect("the replica has such a file");
    let mut bytes = fs::read(&file).expect("it can be read");
    let place = if prefix == "table-" { bytes.len() / 2 } else { 20 };
    bytes[place] ^= 4;
    fs::write(&file, bytes).expect("it can be written");
    file.file_name().expect("it has a name").to_string_lossy().into_owned()
}

fn wait_for_alarm(cluster: &Cluster, at: usize, parts: &[&str]) {
    wait_until(|| {
        let alarms = get(cluster.node(at), "/api/v1/alarms");
        parts.iter().all(|part| alarms.contains(part))
    });
}

#[test]
fn the_only_replica_serves_its_intact_tables_and_the_damaged_one_can_be_replaced() {
    let ways_out: [&[&str]; 3] = [&[], &["T.CLEAR", "orders"], &["T.DROP", "orders"]];
    for way_out in &ways_out[..scaled(1, 3)] {
        let mut cluster = cluster("damaged_only_replica", 2);
        let group = cluster.data(1).join("cluster/groups/1");
        ["notes", "orders"].into_iter().for_each(|table| create(&cluster, table, "n2"));
        fill(&cluster, "orders");
        wait_for_snapshot(&group);
        assert!(succeeds(&cluster, 0, &["ctl", "backup", "create", "before"]));
        write(&cluster, 0, "notes", 1, "before");
        cluster.stop(1);
        let file = damage(&group, "table-");
        cluster.restart(1);
        // A snapshot would be due after these writes.
        fill(&cluster, "notes");
        cluster.stop(1);
        cluster.restart(1);
        for at in 0..2 {
            wait_until(|| has_rows(&cluster, at, "notes", ROWS));
            for command in [["T.READ", "orders", "1"], ["T.WRITE", "orders", r#"{"id":1,"text":""}"#]] {
                let refused = refusal(&mut cluster.client(at), &command);
                assert!(refused.contains("DAMAGED") && refused.contains(&file), "{refused}");
            }
        }
        wait_for_alarm(&cluster, 1, &["damaged-tables", &file]);

        if way_out.is_empty() {
            let restore =
                ["ctl", "restore", "before", "--tables", "orders", "--mode", "clear", "--yes", "--no-backup"];
            assert!(succeeds(&cluster, 0, &restore));
            assert!(has_rows(&cluster, 0, "orders", ROWS));
        } else {
            ask::<redis::Value>(&mut cluster.client(0), way_out).expect("the table is discarded");
        }
        wait_until(|| !group.join(&file).exists());
    }
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_feed_continues_on_another_replica_if_one_has_lost_its_history() {
    const HISTORY_FILE: &str = "table-00000002";
    let mut cluster = cluster("damaged_history", 3);
    ["notes", "orders"].into_iter().for_each(|table| create(&cluster, table, "all"));
    ask::<()>(&mut cluster.client(0), &["T.HISTORY", "orders"]).expect("the history is turned on");
    let (_, cursor) = feed(cluster.node(0), "orders", "now");
    (0..ROWS).for_each(|id| write(&cluster, 0, "orders", id, "paid"));
    fill(&cluster, "notes");
    let main = cluster.data(0).join("cluster");
    wait_until(|| largest(&main, HISTORY_FILE).is_some());
    cluster.stop(0);
    damage(&main, HISTORY_FILE);
    cluster.restart(0);
    assert_eq!(feed(cluster.node(0), "orders", &cursor).0.len(), ROWS);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_damaged_replica_of_the_main_group_is_copied_again_and_the_node_keeps_its_other_tables() {
    let mut cluster = cluster("damaged_main_replica", 3);
    create(&cluster, "orders", "all");
    wait_for_redundancy(&cluster, 0);
    create(&cluster, "single", "n1");
    write(&cluster, 0, "single", 1, "kept");
    fill(&cluster, "orders");
    let main = cluster.data(0).join("cluster");
    wait_for_snapshot(&main);
    let files = ["manifest-", "table-", "log-", "node", "hash-seed", "no manifest"];
    for (round, prefix) in files.into_iter().take(scaled(2, files.len())).enumerate() {
        wait_until(|| get(cluster.node(0), "/api/v1/nodes").matches("follower").count() == 0);
        cluster.stop(0);
        let file = if prefix == "no manifest" {
            fs::remove_file(largest(&main, "manifest-").unwrap()).unwrap();
            "manifest".to_owned()
        } else {
            damage(&main, prefix)
        };
        write(&cluster, 1, "orders", ROWS + round, "missed");
        cluster.restart(0);
        wait_until(|| has_rows(&cluster, 0, "orders", ROWS + round + 1));
        assert!(has_rows(&cluster, 1, "single", 1));
        if ["node", "hash-seed"].contains(&prefix) {
            let seed = |at| fs::read(cluster.data(at).join("cluster/hash-seed")).unwrap();
            assert_eq!(seed(0), seed(1));
        } else {
            wait_for_alarm(&cluster, 0, &["replica_replaced", &file]);
        }
    }
    assert!(largest(&main, "old-1.manifest-").is_some() && largest(&main, "old-2.table-").is_some());
}

#[test]
#[ignore = "waits until an election is ruled out: `just all` runs it"]
fn the_operator_continues_from_the_only_intact_replica_of_three() {
    for (copies, directory) in [("all", "cluster"), ("n1,n2,n3", "cluster/groups/1")] {
        let mut cluster = cluster("damaged_majority", 3);
        create(&cluster, "orders", copies);
        wait_for_redundancy(&cluster, 0);
        fill(&cluster, "orders");
        (0..3).for_each(|at| wait_for_snapshot(&cluster.data(at).join(directory)));
        wait_until(|| has_rows(&cluster, 1, "orders", ROWS));
        [0, 2].into_iter().for_each(|at| cluster.kill(at));
        let file = damage(&cluster.data(0).join(directory), "table-");
        damage(&cluster.data(2).join(directory), "manifest-");
        [0, 2].into_iter().for_each(|at| cluster.restart_without_waiting(at));

        let command = "mnemon ctl recover --keep n2";
        wait_for_alarm(&cluster, 1, &["damaged_replica", &file, command]);
        for at in 0..3 {
            wait_until(|| refusal(&mut cluster.client(at), &["T.READ", "orders", "1"]).contains(command));
        }
        assert!(succeeds(&cluster, 1, &["ctl", "recover", "--keep", "n2", "--yes"]));
        for at in 0..3 {
            wait_until(|| is_ready(cluster.node(at)) && has_rows(&cluster, at, "orders", ROWS));
        }
        wait_for_redundancy(&cluster, 1);
        wait_for_alarm(&cluster, 1, &["data_lost"]);
    }
}
