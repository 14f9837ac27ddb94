//! `mnemon repair` on the replicas of a cluster node.

use std::fs;
use std::path::{Path, PathBuf};

use redis::{Connection, Value, cmd};

use crate::cluster::{Cluster, ask};
use crate::process::wait_until;
use crate::repair::{repair, text};

const ROWS: u64 = 6;
/// Two rows fill a block of a checkpoint.
const ROW_BYTES: usize = 50_000;
/// One snapshot contains nearly all rows, and smaller writes stay in the log.
const SNAPSHOT_ONCE: [&str; 2] = ["--checkpoint-bytes", "280k"];

/// The size and the path of the largest wanted file below a directory.
fn largest_file(directory: &Path, is_wanted: &dyn Fn(&str) -> bool) -> Option<(u64, PathBuf)> {
    let of = |path: PathBuf| match path.is_dir() {
        true => largest_file(&path, is_wanted),
        false => {
            Some((path.metadata().ok()?.len(), path)).filter(|(_, path)| is_wanted(&path.to_string_lossy()))
        }
    };
    fs::read_dir(directory).ok()?.filter_map(|entry| of(entry.ok()?.path())).max()
}

/// Waits for a large checkpoint below a directory, and for the manifest that lists it with its size.
fn large_checkpoint(directory: &Path) -> PathBuf {
    let find = || {
        let (len, file) = largest_file(directory, &|path| path.ends_with(".ckp"))?;
        let is_manifest = |path: &str| path.contains("/manifest-") && !path.ends_with(".draft");
        let manifest = fs::read(largest_file(file.parent()?, &is_manifest)?.1).ok()?;
        (len > 200_000 && manifest.windows(8).any(|field| field == len.to_le_bytes())).then_some(file)
    };
    wait_until(|| find().is_some());
    find().expect("it was found")
}

/// Flips a bit, and returns the file's name.
fn flip(file: &Path, at: usize) -> String {
    let mut bytes = fs::read(file).expect("it is a file");
    bytes[at] ^= 4;
    fs::write(file, bytes).expect("it is a file");
    file.file_name().expect("it is a file").to_string_lossy().into_owned()
}

fn fill(client: &mut Connection, database: &str, placement: &[&str]) {
    ask::<Value>(client, &[&["T.PLACE", database], placement].concat()).expect("it is accepted");
    for key in 0..ROWS {
        cmd("SET").arg(key).arg(crate::full::text(key, ROW_BYTES)).exec(client).expect("it is accepted");
    }
}

fn run(data: &Path, words: &[&str], status: i32) -> String {
    let output = repair(data, words);
    let said = text(&output.stdout) + &text(&output.stderr);
    assert_eq!(output.status.code(), Some(status), "{said}");
    said
}

fn keys(client: &mut Connection) -> Option<Vec<String>> {
    let mut keys: Vec<String> = ask(client, &["KEYS", "*"]).ok()?;
    keys.sort_unstable();
    Some(keys)
}

/// Writes `marker` if `watched` does not change meanwhile.
fn write_watching(client: &mut Connection, watched: &str, marker: &str) {
    for words in [&["WATCH", watched][..], &["MULTI"], &["SET", marker, "1"], &["EXEC"]] {
        ask::<Value>(client, words).expect("it is accepted");
    }
}

#[test]
fn the_last_replica_keeps_its_intact_blocks_and_its_log_and_reports_the_loss() {
    let mut cluster = Cluster::found("repair_last_replica", &SNAPSHOT_ONCE);
    let (data, client) = (cluster.data(0), &mut cluster.client(0));
    fill(client, "db0", &["COPIES", "all"]);
    let checkpoint = large_checkpoint(&data.join("cluster"));
    // Some of these transactions depend on rows that will be lost, and the last depends on the commit clock.
    (0..ROWS).for_each(|key| write_watching(client, &key.to_string(), &format!("after{key}")));
    write_watching(client, &format!("after{}", ROWS - 1), "last");
    cluster.stop(0);
    assert!(run(&data, &["--dry-run"], 0).contains("replica of group 0"));

    let file = flip(&checkpoint, 3 * ROW_BYTES);
    let said = run(&data, &["--dry-run"], 1);
    assert!(said.contains(&format!("{file}: DAMAGED")) && said.contains("rows intact, 2 LOST"), "{said}");
    run(&data, &[], 0);
    assert!(data.join("cluster/broken-1").join(&file).exists());
    run(&data, &["--dry-run"], 0);
    cluster.restart(0);
    let client = &mut cluster.client(0);
    assert_eq!(keys(client).unwrap().len() as u64, (ROWS - 2) + ROWS + 1);
    ask::<()>(client, &["SET", "new", "1"]).unwrap();
    wait_until(|| crate::operator::get(cluster.node(0), "/api/v1/alarms").contains("db0: `mnemon repair`"));
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_damaged_log_is_cut_only_if_the_replica_is_known_to_be_the_last() {
    let mut cluster = Cluster::found("repair_replica_log", &[]);
    let (data, client) = (cluster.data(0), &mut cluster.client(0));
    fill(client, "db0", &["COPIES", "all"]);
    ask::<()>(client, &["T.CREATE", "later", "COPIES", "1"]).unwrap();
    cluster.stop(0);
    let file = flip(&data.join("cluster/log-0000000000000001.seg"), 4 * ROW_BYTES);
    let said = run(&data, &[], 1);
    assert!(said.contains(&format!("{file}: DAMAGED")) && said.contains("--last-replica 0"), "{said}");
    run(&data, &["--last-replica", "77"], 2);
    run(&data, &["--last-replica", "0"], 0);
    cluster.restart(0);
    assert_eq!(keys(&mut cluster.client(0)).unwrap(), ["0", "1", "2"]);
    assert!(data.join("cluster/groups/1.old-1/node").exists(), "the group that the log has lost is kept");
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_disk_only_replica_is_salvaged_from_its_trees() {
    let mut cluster = Cluster::found("repair_replica_trees", &SNAPSHOT_ONCE);
    let (data, client) = (cluster.data(0), &mut cluster.client(0));
    ask::<()>(
        client,
        &["T.CREATE", "t", "ATTRS", "id,tag,text", "INDEX", "tag", "COPIES", "1", "STORAGE", "disc_only"],
    )
    .unwrap();
    let write = |client: &mut Connection, key, bytes| {
        let record = format!(r#"[{key},7,"{}"]"#, crate::full::text(key, bytes));
        ask::<()>(client, &["T.WRITE", "t", &record]).unwrap();
    };
    let group = data.join("cluster/groups/1");
    (0..ROWS).for_each(|key| write(client, key, ROW_BYTES));
    wait_until(|| !group.join("manifest-0000000000000001").exists());
    write(client, ROWS, 1);
    cluster.stop(0);
    let (_, file) = largest_file(&group.join("rows"), &|_| true).unwrap();
    flip(&file, 5 * ROW_BYTES / 2);
    assert!(run(&data, &["--dry-run"], 1).contains("an unknown number LOST"));
    run(&data, &[], 0);
    assert!(data.join("cluster/groups/1.broken-1/rows").exists());
    cluster.restart(0);
    let rows: Vec<String> = ask(&mut cluster.client(0), &["T.INDEXREAD", "t", "tag", "7"]).unwrap();
    assert_eq!(rows.len() as u64, ROWS);
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_replica_with_peers_is_left_alone_unless_forced_and_then_never_differs_from_them() {
    let mut cluster = Cluster::found("repair_with_peers", &SNAPSHOT_ONCE);
    cluster.join();
    cluster.join();
    let data = cluster.data(0);
    fill(&mut cluster.client(0), "db0", &["COPIES", "3"]);
    let checkpoint = large_checkpoint(&data.join("cluster/groups"));
    (0..3).for_each(|at| cluster.kill(at));
    flip(&checkpoint, 3 * ROW_BYTES);
    let said = run(&data, &[], 1);
    assert!(said.contains("it copies this replica from n") && checkpoint.exists(), "{said}");

    let group = checkpoint.parent().and_then(Path::file_name).unwrap().to_string_lossy();
    run(&data, &["--last-replica", &group], 0);
    cluster.restart_all(&[0, 1]);
    let salvaged = keys(&mut cluster.client(0));
    assert_eq!(salvaged.as_ref().map(Vec::len), Some(4));
    wait_until(|| {
        keys(&mut cluster.client(1)).inspect(|keys| assert_eq!(Some(keys), salvaged.as_ref())).is_some()
    });
}
