//! The data directories and backups of a three-node cluster written by commit 6a8ab51 keep every row.
//!
//! `fixtures/6a8ab51/make.py` wrote the rows in two phases; this file states what they must be.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};

use redis::{Connection, Value};

use crate::backup::{done, start};
use crate::crash::connect;
use crate::data::place;
use crate::process::{DEADLINE, Running, binary_on, wait_until};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const PHASES: [u64; 2] = [1, 2];
const YEAR_2100_MS: u64 = 4_102_444_800_000;
/// Elements of each large collection.
const LARGE: u64 = 131;
const TERMS: [&str; 11] = [
    "-7",
    "2.5",
    r#""text""#,
    r#"{"$binary":"/wA="}"#,
    r#"{"$atom":"ok"}"#,
    "true",
    "null",
    "[1,[2]]",
    r#"{"$tuple":[1,"a"]}"#,
    r#"{"a":1}"#,
    r#"{"$map":[[1,2]]}"#,
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stored {
    /// On disk, and visible only through n1.
    Local,
    LocalRam,
    /// On disk, and visible through every node.
    Shared,
    SharedRam,
    Eventual,
}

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

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/6a8ab51").join(name)
}

/// Copies a data directory, and extends each log segment to the length in its header.
fn unpack(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("the directory can be created");
    for file in fs::read_dir(from).expect("the fixture exists").map(|entry| entry.expect("an entry")) {
        let copy = to.join(file.file_name());
        if file.path().is_dir() {
            unpack(&file.path(), &copy);
            continue;
        }
        let content = fs::read(file.path()).expect("the fixture can be read");
        fs::write(&copy, &content).expect("the copy can be written");
        if content.starts_with(b"MNEMNLOG") {
            let length = u64::from_le_bytes(content[40..48].try_into().expect("eight bytes"));
            let segment = OpenOptions::new().write(true).open(&copy);
            segment.and_then(|segment| segment.set_len(length)).expect("the segment can be extended");
        }
    }
}

/// The strings and numbers in a reply. Bytes are read as Latin-1.
fn flatten(reply: Value) -> Vec<String> {
    match reply {
        Value::Array(parts) => parts.into_iter().flat_map(flatten).collect(),
        Value::BulkString(bytes) => vec![bytes.into_iter().map(char::from).collect()],
        Value::Int(number) => vec![number.to_string()],
        Value::Okay | Value::Nil => Vec::new(),
        other => panic!("unexpected reply {other:?}"),
    }
}

/// Runs a command. Errors are retried, because groups may still be electing their leaders.
fn ask(client: &mut Connection, command: &str) -> Vec<String> {
    let words: Vec<&str> = command.split(' ').collect();
    let (mut reply, began) = (None, tokio::time::Instant::now());
    wait_until(|| {
        let asked = redis::cmd(words[0]).arg(&words[1..]).query(client);
        // An error may take seconds to arrive, which `wait_until` does not count.
        reply = asked.inspect_err(|cause| assert!(began.elapsed() < DEADLINE, "{command}: {cause}")).ok();
        reply.is_some()
    });
    flatten(reply.expect("it was awaited"))
}

fn sorted(mut texts: Vec<String>) -> Vec<String> {
    texts.sort_unstable();
    texts
}

fn check_table(client: &mut Connection, table: &str) {
    let record = |id: u64, value: &str| format!(r#"{{"id":{id},"value":{value}}}"#);
    let mut records = Vec::new();
    for phase in PHASES {
        records.extend((phase * 100..).zip(TERMS).map(|(id, term)| record(id, term)));
        if phase == 2 || table.ends_with("_bag") {
            records.push(record(1, &format!(r#""{table} {phase}""#)));
        }
    }
    assert_eq!(sorted(ask(client, &format!("T.MATCH {table} {{}}"))), sorted(records), "{table}");
    let indexed = sorted(ask(client, &format!("T.INDEXREAD {table} value -7")));
    assert_eq!(indexed, [record(100, "-7"), record(200, "-7")], "{table}");
}

/// The keys of a database, each with a command that reads it and the words of the reply. `@` stands for the key.
fn keys(has_ordered_types: bool) -> Vec<(String, String, String)> {
    let mut keys = Vec::new();
    let mut add = |key: &str, command: &str, reply: String| {
        keys.push((key.to_owned(), command.replace('@', key), reply));
    };
    let each = |numbers: &[u64], text: &str| {
        numbers.iter().map(|number| text.replace('#', &number.to_string())).collect::<Vec<_>>().join(" ")
    };
    for phase in PHASES {
        add(&format!("binary:{phase}"), "GET @", "\u{ff}\0".to_owned());
        add(&format!("expiring:{phase}"), "GET @", "x".to_owned());
        add(&format!("expiring:{phase}"), "PEXPIRETIME @", (YEAR_2100_MS + phase).to_string());
    }
    let large: Vec<u64> = (0..LARGE).collect();
    for (name, numbers) in [("#:1", &[1][..]), ("#:2", &[2]), ("#:both", &PHASES), ("large:#", &large)] {
        let key = |kind| name.replace('#', kind);
        let is_large = numbers.len() > PHASES.len();
        let (count, fields) = (numbers.len().to_string(), each(numbers, if is_large { "#" } else { "f#" }));
        add(&key("hash"), "HLEN @", count.clone());
        add(&key("hash"), &format!("HMGET @ {fields}"), each(numbers, "v#"));
        add(&key("set"), "SCARD @", count);
        add(&key("set"), &format!("SMISMEMBER @ {}", each(numbers, "m#")), each(numbers, "1"));
        if !is_large {
            add(&key("counter"), "GET @", numbers.iter().sum::<u64>().to_string());
        }
        if has_ordered_types {
            add(&key("list"), "LRANGE @ 0 -1", each(numbers, "e#"));
            let members = each(numbers, if is_large { "m# #" } else { "m# #.5" });
            add(&key("zset"), "ZRANGE @ 0 -1 WITHSCORES", members);
        }
        if has_ordered_types && !is_large {
            add(&key("stream"), "XRANGE @ - +", each(numbers, "#-1 f v#"));
            let last = numbers[numbers.len() - 1];
            add(&key("stream"), &format!("XPENDING @ g{last}"), format!("1 {last}-1 {last}-1 reader 1"));
        }
    }
    keys
}

fn check_database(client: &mut Connection, database: &str, stored: Stored) {
    let mut keys = keys(stored != Stored::Eventual);
    keys.push(("replaced".to_owned(), "GET replaced".to_owned(), format!("{database} 2")));
    for (_, command, reply) in &keys {
        assert_eq!(&ask(client, command).join(" "), reply, "{database}: {command}");
    }
    let mut names = sorted(keys.into_iter().map(|(key, ..)| key).collect());
    names.dedup();
    assert_eq!(sorted(ask(client, "KEYS *")), names, "{database}");
}

/// Checks that a table or database has all its rows, or exists and has none.
fn check(client: &mut Connection, name: &str, stored: Stored, has_rows: bool) {
    let number = name.strip_prefix("db");
    ask(client, &format!("SELECT {}", number.unwrap_or("0")));
    match (number, has_rows) {
        (Some(_), true) => check_database(client, name, stored),
        (Some(_), false) => assert_eq!(ask(client, "DBSIZE"), ["0"], "{name}"),
        (None, true) => check_table(client, name),
        (None, false) => assert!(ask(client, &format!("T.MATCH {name} {{}}")).is_empty(), "{name}"),
    }
}

/// Starts the three nodes on free ports. Each is given the new addresses of those before it.
fn start_cluster(place: &Path) -> Vec<Running> {
    let (mut nodes, mut addresses) = (Vec::new(), Vec::new());
    for name in NODES {
        let mut command = binary_on(&place.join(name));
        command.args(["--name", name, "--http", "127.0.0.1:0", "--cluster", "127.0.0.1:0"]);
        if !addresses.is_empty() {
            command.args(["--join", &addresses.join(",")]);
        }
        let node = Running::start(command.env("MNEMON_SECRET", "the cluster of commit 6a8ab51"));
        addresses.extend(
            node.banner()
                .lines()
                .find_map(|line| Some(line.trim().strip_prefix("cluster ")?.trim().to_owned())),
        );
        nodes.push(node);
    }
    for node in &nodes {
        wait_until(|| crate::cluster::is_ready(node));
    }
    nodes
}

#[test]
fn the_directories_of_a_cluster_of_commit_6a8ab51_open_with_every_row() {
    let place = place("released-cluster");
    NODES.iter().for_each(|name| unpack(&fixture(name), &place.join(name)));
    let nodes = start_cluster(&place);
    let mut clients: Vec<Connection> =
        nodes.iter().map(|node| connect(node.address()).expect("it listens")).collect();
    for (name, stored, _) in TABLES {
        let is_local = matches!(stored, Stored::Local | Stored::LocalRam);
        let clients = &mut clients[..if is_local { 1 } else { NODES.len() }];
        for client in &mut *clients {
            check(client, name, stored, matches!(stored, Stored::Local | Stored::Shared));
        }
        // A new row is visible through the other nodes, so the placement has survived too.
        let (write, read) = match name.strip_prefix("db") {
            Some("0") => continue,
            Some(_) => ("SET new 1".to_owned(), "GET new".to_owned()),
            None => (format!("T.WRITE {name} [3,1]"), format!("T.READ {name} 3")),
        };
        ask(&mut clients[0], &write);
        clients.iter_mut().for_each(|client| wait_until(|| ask(client, &read).len() == 1));
    }
    let dropped = redis::cmd("T.READ").arg("dropped_set").arg(1).exec(&mut clients[0]);
    assert_eq!(dropped.expect_err("the table was dropped").code(), Some("NOTABLE"));
    drop(nodes);
    fs::remove_dir_all(place).expect("the nodes have stopped");
}

#[test]
fn the_backups_of_a_cluster_of_commit_6a8ab51_restore_every_row() {
    for name in NODES {
        let (data, file) = (place(&format!("released-backup-{name}")), format!("{name}.backup"));
        let node = start(&data);
        fs::create_dir_all(data.join("backups")).expect("the directory can be created");
        fs::copy(fixture(&file), data.join("backups").join(&file)).expect("the backup can be copied");
        done(&node, &["ctl", "restore", name]);
        let mut client = connect(node.address()).expect("it listens");
        for (table, stored, _) in TABLES.into_iter().filter(|(.., nodes)| nodes.contains(name)) {
            check(&mut client, table, stored, true);
        }
    }
}
