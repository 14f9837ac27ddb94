//! A full disk: writes are rejected without effect, reads continue, and writes resume automatically when
//! space is freed.
//!
//! The tests mount a small in-memory file system. If that is not permitted, they report that they were skipped.

use std::path::{Path, PathBuf};
use std::process::Command;

use redis::{Connection, RedisResult, Value, cmd};

use crate::cluster::{Cluster, ask};
use crate::crash::connect;
use crate::data::place;
use crate::process::{Running, binary, binary_on, finished, wait_until};

/// The size of the file system, which is enough for a few log segments.
const SIZE_MB: u32 = 80;
const BALLAST: usize = 24 << 20;

/// A file system in memory, unmounted when it is dropped.
pub(crate) struct Mounted(PathBuf);

impl Mounted {
    fn make(name: &str) -> Result<Self, String> {
        Self::at(place(name), SIZE_MB)
    }

    pub(crate) fn at(path: PathBuf, size_mb: u32) -> Result<Self, String> {
        std::fs::create_dir_all(&path).expect("the tests' directory can be written");
        let size = format!("size={size_mb}m");
        let mount = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(&path).output();
        match mount {
            Ok(output) if output.status.success() => Ok(Self(path)),
            refused => Err(format!("{refused:?}")),
        }
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // Unmount lazily, because a failed test may have left a node running on it.
        drop(Command::new("umount").arg("-l").arg(&self.0).status());
    }
}

/// Unmounts the file systems that a killed test has left in a directory.
pub(crate) fn unmount_below(directory: &Path) {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(1)).map(PathBuf::from);
    points.filter(|point| point.starts_with(directory)).map(Mounted).for_each(drop);
}

fn start(data: &Path) -> Running {
    let mut command = binary_on(data);
    Running::start(command.args([
        "--default-durability",
        "commit",
        "--checkpoint-bytes",
        "1gb",
        "--http",
        "127.0.0.1:0",
    ]))
}

fn open(node: &Running) -> Connection {
    let mut client = connect(node.address()).expect("the node listens");
    cmd("T.WAIT").arg(30_000).arg("db0").query::<()>(&mut client).expect("tables are loaded");
    client
}

fn put(client: &mut Connection, number: u64) -> RedisResult<()> {
    cmd("SET").arg(format!("k{number}")).arg(text(number, 200_000)).query(client)
}

/// An incompressible string.
pub(crate) fn text(number: u64, bytes: usize) -> String {
    let mut state = number;
    let letter = |_| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        char::from(b'a' + ((state >> 33) % 26) as u8)
    };
    (0..bytes).map(letter).collect()
}

/// A transaction over a database and a table with an index.
fn put_both(client: &mut Connection) -> RedisResult<Value> {
    cmd("MULTI").query::<()>(client)?;
    cmd("SET").arg("both").arg(vec![b'v'; 200_000]).query::<()>(client)?;
    cmd("T.WRITE").arg("t").arg(r#"[1,"x"]"#).query::<()>(client)?;
    cmd("EXEC").query(client)
}

/// Writes until the disk is full. Returns the number of accepted writes.
fn fill(client: &mut Connection, from: u64) -> u64 {
    for number in from..from + 10_000 {
        if let Err(refused) = put(client, number) {
            assert_eq!(refused.code(), Some("DISCFULL"), "{refused}");
            assert!(refused.to_string().contains("free space"), "{refused}");
            return number;
        }
    }
    panic!("the disc never gets full");
}

fn exists(client: &mut Connection, key: &str) -> bool {
    cmd("EXISTS").arg(key).query(client).expect("reads go on")
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_full_disc_rejects_only_writes_until_space_is_freed() {
    let mounted = match Mounted::make("full") {
        Ok(mounted) => mounted,
        Err(cause) => {
            println!("skipped: no file system can be mounted here: {cause}");
            return;
        }
    };
    let (data, ballast) = (mounted.0.join("data"), mounted.0.join("ballast"));
    std::fs::write(&ballast, vec![1; BALLAST]).expect("there is room for it");
    let node = start(&data);
    let mut client = open(&node);
    let mut create = cmd("T.CREATE");
    create.arg("t").arg("ATTRS").arg("id,tag").arg("INDEX").arg("tag").arg("STORAGE").arg("disc");
    create.query::<()>(&mut client).expect("a table");

    let mut written = 0;
    // A checkpoint that is running may free space just after a refusal.
    wait_until(|| {
        written = fill(&mut client, written);
        let Err(refused) = put_both(&mut client) else {
            run(&mut client, "DEL both")
                .and_then(|_| run(&mut client, "T.DELETE t 1"))
                .expect("deletions go on");
            return false;
        };
        assert_eq!(refused.code(), Some("DISCFULL"), "{refused}");
        crate::operator::get(&node, "/readyz").contains("[-]disc failed: no disk space for the log")
    });
    assert!(written > 20, "{written}");
    assert!(
        exists(&mut client, "k0") && !exists(&mut client, &format!("k{written}")),
        "what is refused is not there"
    );
    assert!(!exists(&mut client, "both"));
    let rows: Vec<String> = cmd("T.READ").arg("t").arg(1).query(&mut client).expect("reads go on");
    let indexed: Vec<String> =
        cmd("T.INDEXREAD").arg("t").arg("tag").arg(r#""x""#).query(&mut client).expect("a read");
    assert_eq!((rows.len(), indexed.len()), (0, 0), "nothing of a refused transaction");

    std::fs::remove_file(&ballast).expect("it can be removed");
    wait_until(|| put(&mut client, written).is_ok());
    put_both(&mut client).expect("writes resume automatically");
    wait_until(|| crate::operator::get(&node, "/readyz") == "ok");
    let written = fill(&mut client, written + 1);

    // Kill the node on a full disk, then stop it gracefully with no space for a checkpoint.
    drop(node);
    for _ in 0..2 {
        let node = start(&data);
        let mut client = open(&node);
        assert!(
            (0..written).all(|number| exists(&mut client, &format!("k{number}"))),
            "what was taken is there"
        );
        assert!(!exists(&mut client, &format!("k{written}")) && exists(&mut client, "both"));
        let indexed: Vec<String> =
            cmd("T.INDEXREAD").arg("t").arg("tag").arg(r#""x""#).query(&mut client).expect("a read");
        assert_eq!(indexed.len(), 1);
        node.signal("TERM");
        let (status, log) = node.end();
        assert_eq!(status.code(), Some(0), "{log}");
    }
}

#[test]
fn a_node_is_not_ready_while_a_replica_has_no_disc_space() {
    let mounted = match Mounted::at(place("full-replica"), 2 * SIZE_MB) {
        Ok(mounted) => mounted,
        Err(cause) => {
            println!("skipped: no file system can be mounted here: {cause}");
            return;
        }
    };
    let flags = ["--default-copies", "all", "--quorum-wait", "3"];
    let node = crate::cluster::start(&mounted.0.join("data"), "n1", "127.0.0.1:0", &flags);
    let readiness = || crate::operator::get(&node, "/readyz");
    wait_until(|| readiness() == "ok");
    let ballast = mounted.0.join("ballast");
    let mut file = std::fs::File::create(&ballast).expect("there is room for an empty file");
    std::io::copy(&mut std::io::repeat(1), &mut file).expect_err("the disk fills up");
    drop(file);

    // Only the replica's log grows. The log of the local tables keeps its preallocated space.
    let (mut client, value) = (open(&node), text(0, 1_000_000));
    wait_until(|| {
        drop(cmd("SET").arg("k").arg(&value).exec(&mut client));
        readiness().contains("[-]disc failed: no disk space for the replica")
    });
    std::fs::remove_file(&ballast).expect("it can be removed");
    wait_until(|| readiness() == "ok");
}

fn run(client: &mut Connection, words: &str) -> RedisResult<Value> {
    let (name, arguments) = words.split_once(' ').unwrap_or((words, ""));
    cmd(name).arg(arguments.split_whitespace().collect::<Vec<_>>()).query(client)
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_full_disc_can_be_emptied_before_and_after_a_crash_and_takes_writes_again() {
    let mounted = match Mounted::make("emptied") {
        Ok(mounted) => mounted,
        Err(cause) => {
            println!("skipped: no file system can be mounted here: {cause}");
            return;
        }
    };
    let data = mounted.0.join("data");
    let node = start(&data);
    let mut client = open(&node);
    for table in ["ram", "disc", "disc_only"] {
        run(&mut client, &format!("T.CREATE {table} STORAGE {table}")).expect("there is room");
        for key in 0..3 {
            run(&mut client, &format!("T.WRITE {table} [{key},1]")).expect("there is room");
        }
    }
    let written = fill(&mut client, 0);
    let delete = |client: &mut Connection, key: u64| {
        for table in ["ram", "disc", "disc_only"] {
            run(client, &format!("T.DELETE {table} {key}")).expect("a delete frees room");
        }
        run(client, &format!("DEL k{key}")).expect("a delete frees room");
    };
    delete(&mut client, 0);
    assert!(put(&mut client, written).is_err(), "it is still full");

    drop(node);
    let node = start(&data);
    let mut client = open(&node);
    run(&mut client, "T.WAIT 30000 disc disc_only").expect("they are loaded");
    assert!(put(&mut client, written).is_err(), "it is still full");
    delete(&mut client, 1);
    for command in
        ["T.CLEAR disc", "T.CLEAR disc_only", "T.DROP disc", "T.DROP disc_only", "T.DROP ram", "FLUSHALL"]
    {
        run(&mut client, command).expect(command);
    }
    wait_until(|| put(&mut client, written).is_ok());
    let more = fill(&mut client, written + 1);
    assert!(more - written > written / 2, "{more} after {written}");

    drop(node);
    let node = start(&data);
    let mut client = open(&node);
    assert!(!exists(&mut client, "k2") && exists(&mut client, &format!("k{written}")));
    let tables: Vec<String> = cmd("T.LIST").query(&mut client).expect("a list");
    assert!(tables.iter().all(|table| table.starts_with("db")), "{tables:?}");
}

const ROW_BYTES: usize = 60_000;
/// The size of a filler file. Deleting it frees enough space for a log segment and the reserve, so writes
/// resume however large the table files are.
const ROWS_BALLAST: usize = 24 << 20;
const ROWS_SIZE_MB: u32 = 56 + 2 * (ROWS_BALLAST >> 20) as u32;

fn record(number: u64) -> String {
    let text = text(number, ROW_BYTES);
    format!(r#"{{"id":{number},"tag":"t{number}","text":"{text}"}}"#)
}

fn start_small(data: &Path) -> Running {
    let mut command = binary_on(data);
    Running::start(command.args(["--disc-cache-bytes", "1mb", "--checkpoint-bytes", "4mb"]))
}

fn write_row(client: &mut Connection, number: u64) -> RedisResult<()> {
    cmd("T.WRITE").arg("rows").arg(record(number)).query(client)
}

/// Writes rows until the disk is full. Returns the total number of rows.
fn fill_rows(client: &mut Connection, from: u64) -> u64 {
    for number in from..from + 10_000 {
        if let Err(refused) = write_row(client, number) {
            assert_eq!(refused.code(), Some("DISCFULL"), "{refused}");
            return number;
        }
    }
    panic!("the disc never gets full");
}

/// Checks that all rows up to `count` are intact and indexed, and that the next one is absent.
fn check_rows(client: &mut Connection, count: u64) {
    for number in 0..count {
        let rows: Vec<String> = cmd("T.READ").arg("rows").arg(number).query(client).expect("reads go on");
        assert!(rows == [record(number)], "row {number} of {count}");
    }
    let rows: Vec<String> = cmd("T.READ").arg("rows").arg(count).query(client).expect("reads go on");
    assert!(rows.is_empty(), "what was refused is there");
    for (number, found) in [(0, 1), (count - 1, 1), (count, 0)] {
        let tag = format!("\"t{number}\"");
        let rows: Vec<String> =
            cmd("T.INDEXREAD").arg("rows").arg("tag").arg(tag).query(client).expect("an index read");
        assert_eq!(rows.len(), found, "by the index, {number} of {count}");
    }
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_full_disc_rejects_disc_only_writes_and_keeps_acknowledged_rows() {
    let mounted = match Mounted::at(place("full-rows"), ROWS_SIZE_MB) {
        Ok(mounted) => mounted,
        Err(cause) => {
            println!("skipped: no file system can be mounted here: {cause}");
            return;
        }
    };
    let data = mounted.0.join("data");
    let ballast = |number: u32| mounted.0.join(format!("ballast{number}"));
    for number in 0..2 {
        std::fs::write(ballast(number), vec![1; ROWS_BALLAST]).expect("there is room for it");
    }
    let node = start_small(&data);
    let mut client = open(&node);
    let mut create = cmd("T.CREATE");
    create
        .arg("rows")
        .arg("KIND")
        .arg("ordered_set")
        .arg("ATTRS")
        .arg("id:int,tag,text")
        .arg("INDEX")
        .arg("tag");
    create.arg("STORAGE").arg("disc_only").arg("DURABILITY").arg("commit");
    create.query::<()>(&mut client).expect("a table");

    let mut count = fill_rows(&mut client, 0);
    // The count depends on when rows were flushed to the tree, and on how much log is retained until then.
    assert!(count > 10, "{count}");
    check_rows(&mut client, count);
    std::fs::remove_file(ballast(0)).expect("it can be removed");
    wait_until(|| write_row(&mut client, count).is_ok());
    count = fill_rows(&mut client, count + 1);

    // Kill the node twice while the disk is full.
    drop(node);
    for _ in 0..2 {
        let node = start_small(&data);
        let mut client = open(&node);
        cmd("T.WAIT").arg(30_000).arg("rows").query::<()>(&mut client).expect("it is loaded");
        check_rows(&mut client, count);
        // The restart may have freed some space.
        count = fill_rows(&mut client, count);
        check_rows(&mut client, count);
        drop(node);
    }
    std::fs::remove_file(ballast(1)).expect("it can be removed");
    let node = start_small(&data);
    let mut client = open(&node);
    cmd("T.WAIT").arg(30_000).arg("rows").query::<()>(&mut client).expect("it is loaded");
    wait_until(|| write_row(&mut client, count).is_ok());
    check_rows(&mut client, count + 1);
    node.signal("TERM");
    let (status, log) = node.end();
    assert_eq!(status.code(), Some(0), "{log}");
}

#[test]
fn a_cluster_whose_disks_are_all_full_still_reads_and_deletes() {
    let mounted = match Mounted::at(place("all_full"), 3 * SIZE_MB) {
        Ok(mounted) => mounted,
        Err(cause) => {
            println!("skipped: no file system can be mounted here: {cause}");
            return;
        }
    };
    let mut cluster = Cluster::found_in(mounted.0.clone(), &["--default-copies", "all"], |_| Vec::new());
    cluster.join();
    cluster.join();
    let mut client = cluster.client(0);
    put(&mut client, 0).unwrap();
    ask::<()>(&mut client, &["T.CREATE", "junk", "COPIES", "all"]).unwrap();
    let ballast = mounted.0.join("ballast");
    std::io::copy(&mut std::io::repeat(1), &mut std::fs::File::create(&ballast).unwrap()).unwrap_err();
    // The write that fills the logs may have an unknown outcome.
    wait_until(|| put(&mut client, 1).is_err_and(|refused| refused.code() == Some("DISCFULL")));
    assert!(exists(&mut client, "k0"));
    let check = finished(binary().args(["check", "quorum", "--connect", &cluster.node(0).http()]));
    let reason = String::from_utf8_lossy(&check.stdout);
    assert!(check.status.code() == Some(1) && reason.contains("is not ready"), "{reason}");
    for command in [&["DEL", "k0"][..], &["T.DROP", "junk"], &["FLUSHDB"]] {
        ask::<()>(&mut client, command).unwrap();
    }
    std::fs::remove_file(ballast).unwrap();
    wait_until(|| put(&mut client, 2).is_ok());
}
