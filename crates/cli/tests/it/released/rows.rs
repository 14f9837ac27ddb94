//! The rows that each table and database of a fixture must have.
//!
//! They were written in two phases. The first is mostly in checkpoints. The second is only in the logs, and also changes
//! and deletes rows of the first.

use redis::{Connection, Value};

use crate::process::{DEADLINE, wait_until};

pub(super) const PHASES: [u64; 2] = [1, 2];
pub(super) const YEAR_2100_MS: u64 = 4_102_444_800_000;
/// Elements of each large collection.
pub(super) const LARGE: u64 = 131;
pub(super) const TERMS: [&str; 11] = [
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
pub(super) enum Stored {
    /// On disk, and visible only through n1.
    Local,
    LocalRam,
    /// On disk, and visible through every node.
    Shared,
    SharedRam,
    Eventual,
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
pub(super) fn ask(client: &mut Connection, command: &str) -> Vec<String> {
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
pub(super) fn check(client: &mut Connection, name: &str, stored: Stored, has_rows: bool) {
    let number = name.strip_prefix("db");
    ask(client, &format!("SELECT {}", number.unwrap_or("0")));
    match (number, has_rows) {
        (Some(_), true) => check_database(client, name, stored),
        (Some(_), false) => assert_eq!(ask(client, "DBSIZE"), ["0"], "{name}"),
        (None, true) => check_table(client, name),
        (None, false) => assert!(ask(client, &format!("T.MATCH {name} {{}}")).is_empty(), "{name}"),
    }
}
