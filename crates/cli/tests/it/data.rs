//! The data directory of the real binary: locking, recovery after a stop, and clients that wait during loading.

use std::collections::HashMap;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;

use redis::{Value, cmd, from_redis_value};

use crate::crash::connect;
use crate::full::unmount_below;
use crate::process::{Client, DEADLINE, Running, binary, binary_on, finished};

/// A fresh directory for a test. It is removed when the test ends.
pub(crate) fn place(name: &str) -> PathBuf {
    mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), name)
}

/// Like `place`, but the caller removes the directory, so that it can keep the files of a failed test.
pub(crate) fn kept_place(name: &str) -> PathBuf {
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
    unmount_below(&path);
    drop(std::fs::remove_dir_all(&path));
    assert!(!path.exists(), "cannot remove the files of an earlier run in {}", path.display());
    path
}

fn stop(node: Running) {
    node.signal("TERM");
    let (status, log) = node.end();
    assert_eq!(status.code(), Some(0), "{log}");
}

/// Connects a client and waits until the tables are loaded.
fn ready(node: &Running, tables: &str) -> Client {
    let mut client = node.connect();
    client.ask(&format!("T.WAIT 30000 {tables}"), "+OK\r\n");
    client
}

#[test]
fn the_default_data_directory_is_in_the_working_directory() {
    let here = place("default-data");
    std::fs::create_dir_all(&here).expect("the tests' directory can be written");
    let start = |words: &[&str]| {
        let mut command: Command = binary();
        command.env_remove("MNEMON_RAM").current_dir(&here).args(["--resp", "127.0.0.1:0"]).args(words);
        Running::start(&mut command)
    };
    let node = start(&[]);
    let expected = format!("data     in {}\n", here.join("mnemon-data").display());
    assert!(node.banner().contains(&expected), "{}", node.banner());
    node.connect().ask("SET k v", "+OK\r\n");
    stop(node);
    assert!(here.join("mnemon-data").is_dir());
    let node = start(&[]);
    ready(&node, "db0").ask("GET k", "$1\r\nv\r\n");
    stop(node);
    let node = start(&["--ram"]);
    assert!(node.banner().contains("in RAM only"), "{}", node.banner());
    node.connect().ask("GET k", "$-1\r\n");
}

/// Pausing a container or machine interrupts the blocking calls of its processes.
#[test]
fn a_repeatedly_paused_node_keeps_serving_and_loses_nothing() {
    const CLIENTS: usize = 4;
    let data = place("paused");
    let start = || {
        Running::start(binary_on(&data).args(["--default-durability", "commit", "--checkpoint-bytes", "1"]))
    };
    let node = start();
    let enough = AtomicBool::new(false);
    let counted = std::thread::scope(|scope| {
        let (progress_sender, progress) = channel();
        let counts = |client| {
            let (mut connection, progress_sender, enough) =
                (node.connect(), progress_sender.clone(), &enough);
            scope.spawn(move || {
                let mut count = 0;
                while !enough.load(Ordering::Relaxed) {
                    count += 1;
                    connection.ask(&format!("INCR n:{client}"), &format!(":{count}\r\n"));
                    progress_sender.send(()).expect("somebody listens");
                }
                count
            })
        };
        let clients: Vec<_> = (0..CLIENTS).map(counts).collect();
        for wait_ms in 0..30 {
            (0..20).for_each(|_| progress.recv_timeout(DEADLINE).expect("they get on"));
            node.signal("STOP");
            node.idle_for_ms(wait_ms % 7);
            node.signal("CONT");
            progress.try_iter().for_each(drop);
        }
        enough.store(true, Ordering::Relaxed);
        clients.into_iter().map(|client| client.join().expect("every answer is right")).collect::<Vec<u64>>()
    });
    drop(node);
    let node = start();
    let mut client = ready(&node, "db0");
    for (name, count) in counted.iter().enumerate() {
        client.ask(&format!("INCR n:{name}"), &format!(":{}\r\n", count + 1));
    }
}

/// The storage and durability of a table.
fn kept(node: &Running, table: &str) -> (String, Option<String>) {
    let mut client = connect(node.address()).expect("it listens");
    let mut info: HashMap<String, Value> = cmd("T.INFO").arg(table).query(&mut client).expect("it is there");
    let mut text = |name: &str| {
        let value = info.remove(name).expect("every table has it");
        from_redis_value::<Option<String>>(value).expect("a text")
    };
    (text("storage").expect("every table has one"), text("durability"))
}

#[test]
fn a_table_without_a_storage_option_uses_the_node_default() {
    let data = place("default-storage");
    let start = |words: &[&str]| Running::start(binary_on(&data).args(words));
    let on_disc = |durability: &str| ("disc".to_owned(), Some(durability.to_owned()));
    let in_ram = || ("ram".to_owned(), None);
    let tables = [
        ("plain", "", on_disc("interval:50")),
        ("safe", "DURABILITY commit", on_disc("commit")),
        ("told", "STORAGE disc", on_disc("commit")),
        ("cache", "STORAGE ram", in_ram()),
    ];
    let node = start(&["--default-durability", "interval:50"]);
    let mut client = node.connect();
    for (name, words, expected) in &tables {
        client.ask(&format!("T.CREATE {name} {words}"), "+OK\r\n");
        client.ask(&format!("T.WRITE {name} '[1,2]'"), "+OK\r\n");
        assert_eq!(kept(&node, name), *expected, "{name}");
    }
    stop(node);

    let node = start(&["--default-storage", "ram"]);
    let mut client = ready(&node, "plain safe told cache");
    client.ask("T.CREATE late", "+OK\r\n");
    assert_eq!(kept(&node, "late"), in_ram());
    for (name, _, expected) in &tables {
        let there = if expected.0 == "ram" { "*0\r\n" } else { "*1\r\n$17\r\n{\"key\":1,\"val\":2}\r\n" };
        client.ask(&format!("T.READ {name} 1"), there);
        assert_eq!(kept(&node, name), *expected, "{name} stays as it was");
    }
    let log = node.stop();
    let warning =
        log.lines().find(|line| line.contains("empty after the start")).expect("the log names them");
    assert!(warning.contains("cache") && !warning.contains("plain") && !warning.contains("db"), "{warning}");
}

#[test]
fn the_banner_states_the_durability_and_a_database_that_differs() {
    let data = place("banner-durability");
    let node = Running::start(&mut binary_on(&data));
    for part in ["durability commit: each write is synced", "everysec", "--default-durability interval:1000"]
    {
        assert!(node.banner().contains(part) && !node.banner().contains("db0"), "{}", node.banner());
    }
    stop(node);
    let node = Running::start(binary_on(&data).args(["--default-durability", "interval:1000"]));
    assert!(node.banner().contains("db0 keeps its durability commit"), "{}", node.banner());
}

#[test]
fn databases_may_stay_in_ram_beside_tables_on_disc() {
    let data = place("ram-databases");
    let start = || Running::start(binary_on(&data).args(["--default-storage", "ram"]));
    let node = start();
    let mut client = node.connect();
    client.ask("SET k v", "+OK\r\n");
    client.ask("T.CREATE kept STORAGE disc LOADORDER 5", "+OK\r\n");
    client.ask("T.WRITE kept '[1,2]'", "+OK\r\n");
    stop(node);
    let node = start();
    let mut client = ready(&node, "kept db0");
    client.ask("GET k", "$-1\r\n");
    client.ask("T.READ kept 1", "*1\r\n$17\r\n{\"key\":1,\"val\":2}\r\n");
    let log = node.stop();
    assert!(log.contains("db0…db15"), "{log}");
}

#[test]
fn a_second_node_on_a_directory_is_refused_in_one_line() {
    let data = place("second-node");
    let _first = Running::start(&mut binary_on(&data));
    let output = finished(binary_on(&data).args(["--log", "off"]));
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert_eq!((text.lines().count(), output.stdout.len()), (1, 0), "{text}");
    for part in [&data.display().to_string(), "in use by another node", "stop that node"] {
        assert!(text.contains(part), "{part:?} is not in {text}");
    }
}

#[test]
fn data_is_recovered_from_the_log_and_from_checkpoints() {
    let data = place("log-and-checkpoint");
    let start =
        || Running::start(binary_on(&data).args(["--default-durability", "commit", "--log-format", "json"]));
    let node = start();
    let mut client = node.connect();
    client.ask("T.CREATE t ATTRS id,tag INDEX tag STORAGE disc", "+OK\r\n");
    client.ask("SET text a", "+OK\r\n");
    client.ask("T.WRITE t '[1,\"x\"]'", "+OK\r\n");
    let killed = node.stop();
    assert!(!killed.contains("checkpoint made"), "{killed}");
    for round in 0..2 {
        let node = start();
        let mut client = ready(&node, "db0 t");
        client.ask("GET text", &format!("${}\r\na{}\r\n", 1 + round, "b".repeat(round)));
        client.ask("T.INDEXREAD t tag '\"x\"'", "*1\r\n$18\r\n{\"id\":1,\"tag\":\"x\"}\r\n");
        client.ask("APPEND text b", &format!(":{}\r\n", 2 + round));
        node.signal("TERM");
        let (status, log) = node.end();
        assert_eq!(status.code(), Some(0), "{log}");
        assert!(log.contains("checkpoint made"), "{log}");
        // Only the start after the kill replays log entries. A graceful stop leaves none.
        assert_eq!(log.contains(r#""entries":0"#), round > 0, "{log}");
    }
}

#[test]
fn waiting_for_a_table_that_is_not_there_is_refused() {
    let node = Running::start(&mut binary_on(&place("wait")));
    let mut client = node.connect();
    client.ask(
        "T.WAIT 10 nosuch",
        "-NOTABLE there is no table \"nosuch\"; create it or list the tables that exist\r\n",
    );
    client.ask(
        "T.WAIT soon db0",
        "-ERR 'soon' is not a valid timeout; use milliseconds, or 0 to check without waiting\r\n",
    );
    client.ask("T.WAIT 0 db0 db1", "+OK\r\n");
}

/// Models a parent directory with mode 0711 that belongs to another user. When run as root, the node is started
/// without the capability that lets root list any directory.
#[cfg(target_os = "linux")]
#[test]
fn the_parent_of_the_data_directory_need_not_be_listable() {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    let above = place("unlisted");
    let data = above.join("data");
    std::fs::create_dir_all(&above).expect("the tests' directory can be written");
    let allow = |mode| std::fs::set_permissions(&above, std::fs::Permissions::from_mode(mode));
    allow(0o311).expect("it is ours");
    let is_root = std::fs::metadata(&above).expect("it is there").uid() == 0;
    let node = binary_on(&data);
    let mut command = if is_root { Command::new("setpriv") } else { Command::new("env") };
    if is_root {
        command.arg("--bounding-set=-dac_override,-dac_read_search");
    }
    command.arg(node.get_program()).args(node.get_args());
    for (name, value) in node.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    let node = Running::start(&mut command);
    node.connect().ask("PING", "+PONG\r\n");
    stop(node);
    allow(0o755).expect("it is ours");
}
