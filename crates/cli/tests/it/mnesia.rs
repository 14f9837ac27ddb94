//! Imports a Mnesia backup into a running node.
//!
//! The backups are created by a script in the tests of `mnemon-mnesia`. One of its outputs is checked in, so
//! that the tests have a backup without Erlang.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::backup::{done, refused, start};
use crate::cluster::Cluster;
use crate::data::place;
use crate::process::{Running, binary, finished};

/// The tables that the script always fills.
const SMALL: [(&str, &[&str]); 3] = [
    (
        "prices",
        &[
            r#"{"article":"nuts","price":2.5}"#,
            r#"{"article":{"$tuple":[{"$atom":"box"},[97,98]]},"price":{"$atom":"undefined"}}"#,
        ],
    ),
    (
        "ranks",
        &[
            r#"{"rank":-3,"name":{"$atom":"c"}}"#,
            r#"{"rank":1,"name":{"$atom":"a"}}"#,
            r#"{"rank":1.5,"name":{"$atom":"b"}}"#,
        ],
    ),
    ("lost", &[]),
];

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../mnesia/tests/fixtures").join(name)
}

/// Creates a backup with this many users and visits. Returns `None` if Erlang is not installed.
fn made(directory: &Path, users: usize, visits: usize) -> Option<PathBuf> {
    let file = directory.join("mnesia.backup");
    let mut script = Command::new("escript");
    script.arg(fixture("backup.escript")).arg(&file).args([users, visits].map(|count| count.to_string()));
    match script.output() {
        Ok(output) => {
            let printed = String::from_utf8_lossy(&output.stdout).into_owned()
                + &String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success(), "{printed}");
            Some(file)
        }
        Err(_) => {
            assert!(std::env::var_os("MNEMON_REQUIRE_PEERS").is_none(), "Erlang is required here");
            None
        }
    }
}

fn user(id: usize) -> String {
    let half = id as f64 / 2.0;
    format!(
        "{{\"id\":{id},\"name\":\"user {id}\",\"age\":{},\"info\":{{\"$map\":[[{{\"$atom\":\"since\"}},\
         {{\"$tuple\":[2026,{}]}}],[\"tags\",[[97],{half:?}]]]}}}}",
        id % 100,
        id % 12 + 1
    )
}

/// Checks that a table has one record for each number from 1 on, and no others.
#[track_caller]
fn check_numbered(
    node: &Running,
    table: &str,
    count: usize,
    attribute: &str,
    record: impl Fn(usize) -> String,
) {
    let text = done(node, &["ctl", "export", table, "-"]);
    let mut is_there = vec![false; count + 1];
    for line in text.lines() {
        let (_, rest) = line.split_once(&format!("\"{attribute}\":")).expect("each record has its number");
        let number: usize =
            rest.split([',', '}']).next().and_then(|text| text.parse().ok()).expect("a number");
        assert_eq!(line, record(number));
        assert!(!std::mem::replace(&mut is_there[number], true), "{table} has {number} twice");
    }
    assert_eq!(is_there.iter().filter(|is_there| **is_there).count(), count, "records of {table}");
}

/// Checks all tables of a backup created by the script.
#[track_caller]
fn check(node: &Running, users: usize, visits: usize) {
    check_numbered(node, "users", users, "id", user);
    check_numbered(node, "visits", visits, "page", |page| {
        format!("{{\"user\":{},\"page\":{page}}}", page % users + 1)
    });
    check_numbered(node, "orders", 12, "id", |id| format!("{{\"id\":{id},\"paid_\":true}}"));
    let sessions = done(node, &["ctl", "export", "sessions", "-"]);
    assert_eq!(
        ["7:pid", "1:integer", "none"].map(|kind| sessions.matches(kind).count()),
        [2, 1, 1],
        "{sessions}"
    );
    for (table, records) in SMALL {
        let text = done(node, &["ctl", "export", table, "-"]);
        let mut lines: Vec<&str> = text.lines().collect();
        lines.sort_unstable();
        let mut records = records.to_vec();
        records.sort_unstable();
        assert_eq!(lines, records, "{table}");
    }
    let mut client = node.connect();
    client.ask("T.WRITE ranks [9,9]", "-READONLY");
}

fn import<'a>(file: &'a Path, words: &[&'a str]) -> Vec<&'a str> {
    [&["ctl", "import", "--mnesia-backup", file.to_str().expect("UTF-8")], words].concat()
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn mnesia_tables_are_imported_completely() {
    let data = place("mnesia-fixture");
    let file = fixture("tables.backup");
    let node = start(&data);

    // Unsupported content is listed, and nothing is changed.
    let words = import(&file, &[]);
    for message in [
        "sessions: snmp",
        "orders: attribute \"paid?\": renamed to \"paid_\"",
        "orders: frag_properties: the table's 3 fragments become one table",
        "no records of lost: for a ram_copies table, Mnesia backs up only the last dump (mnesia:dump_tables/1)",
        "--skip-unsupported",
    ] {
        refused(&node, &words, message);
    }
    assert!(!done(&node, &["ctl", "tables"]).contains("users"));

    let printed = done(&node, &import(&file, &["--skip-unsupported"]));
    let users = ["users", "users", "set", "disc", "id,name,age,info", "name,age", "22"];
    assert!(printed.lines().any(|line| line.split_whitespace().eq(users)), "{printed}");
    check(&node, 20, 30);
    let mut client = node.connect();
    client.ask("T.INDEXREAD visits page 7", "*1\r\n$19\r\n{\"user\":8,\"page\":7}\r\n");
    for (table, kind, storage) in [
        ("users", "set", "disc"),
        ("visits", "bag", "disc"),
        ("prices", "set", "disc_only"),
        ("ranks", "ordered_set", "ram"),
    ] {
        let facts = done(&node, &["ctl", "table", table]);
        let has =
            |name: &str, value: &str| facts.lines().any(|line| line.split_whitespace().eq([name, value]));
        assert!(has("kind", kind) && has("storage", storage), "{facts}");
    }

    // Existing tables are kept unless `--replace` is given.
    refused(
        &node,
        &import(&file, &["--tables", "users,lost"]),
        "already exist on the node: lost, users; --replace replaces them",
    );
    client.ask("T.WRITE users [99,1,1,1]", "+OK\r\n");
    done(&node, &import(&file, &["--skip-unsupported", "--replace"]));
    check(&node, 20, 30);

    // Import one table under another name, and with `undefined` as null.
    done(&node, &import(&file, &["--tables", "users", "--rename", "users=people"]));
    check_numbered(&node, "people", 20, "id", user);
    done(&node, &import(&file, &["--tables", "prices", "--rename", "prices=costs", "--undefined-as-null"]));
    let costs = done(&node, &["ctl", "export", "costs", "-"]);
    assert!(costs.contains("[97,98]]},\"price\":null}") && costs.contains("2.5}"), "{costs}");

    // Read the same data through the library.
    drop(client);
    node.signal("TERM");
    assert_eq!(node.end().0.code(), Some(0));
    read_through_library(&data);
}

/// Reads the imported records as Rust types.
#[tokio::main(flavor = "current_thread")]
async fn read_through_library(data: &Path) {
    use mnemon::{Node, Term};
    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    struct User {
        id: u32,
        name: String,
        age: u8,
        info: Term,
    }
    let node = Node::builder().data(data).start().await.expect("a node in this process");
    let users = node.table::<User>("users").expect("the attributes are the fields");
    let found = users.index_read("age", &7).await.expect("the index is there");
    assert_eq!(found.iter().map(|user| (user.id, user.name.as_str())).collect::<Vec<_>>(), [(7, "user 7")]);
    let costs = node.table::<(Term, Option<f64>)>("costs").expect("two attributes");
    let article = Term::tuple([Term::atom("box"), Term::list([97, 98].map(Term::from))]);
    assert_eq!(costs.read(&article).await.expect("a read"), Some((article, None)));
    node.shutdown().await;
}

#[test]
fn imported_tables_follow_the_default_copies_or_keep_their_nodes() {
    let (mut cluster, file) =
        (Cluster::found("mnesia-copies", &["--default-copies", "all"]), fixture("tables.backup"));
    let second = cluster.join();
    let layout = |table: &str| {
        let mut info: std::collections::HashMap<String, redis::Value> =
            crate::cluster::ask(&mut cluster.client(second), &["T.INFO", table]).unwrap();
        assert_eq!(info.contains_key("annotation"), table == "prices", "only prices has a record name");
        ["placement", "storage"]
            .map(|field| redis::from_redis_value::<String>(info.remove(field).unwrap()).unwrap())
    };
    done(cluster.node(0), &import(&file, &["--tables", "ranks,prices"]));
    assert_eq!([layout("ranks"), layout("prices")], [["all", "ram"], ["all", "disc_only"]]);

    let mapped = |nodes| import(&file, &["--tables", "ranks,prices", "--replace", "--map-node", nodes]);
    refused(cluster.node(0), &mapped("a@b=n2"), "its nodes are nonode@nohost");
    refused(cluster.node(0), &mapped("nonode@nohost=n9"), "not a node of the cluster");
    done(cluster.node(0), &mapped("nonode@nohost=n2"));
    assert_eq!([layout("ranks"), layout("prices")], [["n2", "ram"], ["n2", "disc_only"]]);
}

#[test]
fn a_ram_table_in_a_backup_gets_a_warning_that_it_may_be_an_old_dump() {
    let file = fixture("tables.backup");
    let output = finished(binary().args(import(&file, &["--dry-run", "--tables", "ranks,users"])));
    let warnings = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{warnings}");
    assert!(warnings.contains("outdated records of ranks") && warnings.contains("dump_tables"), "{warnings}");
    assert!(!warnings.contains("users"), "{warnings}");
}

#[test]
fn a_dry_run_does_not_contact_a_node() {
    let file = fixture("tables.backup");
    let words = import(&file, &["--dry-run", "--tables", "users,orders", "--connect", "http://127.0.0.1:1"]);
    let output = finished(binary().args(&words));
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(printed.contains("fragments") && !printed.contains("sessions"), "{printed}");
    assert_eq!(output.status.code(), Some(1), "{printed}");
    let output = finished(binary().args(&words).arg("--skip-unsupported"));
    assert_eq!(
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned()),
        (Some(0), printed)
    );
}

#[test]
fn what_cannot_be_imported_is_refused_before_anything_is_changed() {
    let data = place("mnesia-refused");
    let node = start(&data);
    let file = fixture("tables.backup");
    let whole = std::fs::read(&file).expect("the fixture is there");
    let write = |name: &str, bytes: &[u8]| {
        let path = data.join(name);
        std::fs::write(&path, bytes).expect("the directory is writable");
        path
    };
    let mut open = whole.clone();
    open[4..8].copy_from_slice(&[6, 7, 8, 9]);
    let mut damaged = whole.clone();
    let middle = damaged.len() / 2;
    damaged[middle..middle + 64].fill(0);
    for (path, cause) in [
        (write("cut", &whole[..whole.len() - 1]), "the copy is incomplete"),
        (write("open", &open), "was not closed"),
        (write("damaged", &damaged), "is damaged at byte"),
        (write("text", b"id,name\n1,Ada\n"), "is not a Mnesia backup"),
        (data.join("nowhere"), "nowhere"),
    ] {
        refused(&node, &import(&path, &["--skip-unsupported"]), cause);
    }
    for (words, cause) in [
        (&["--tables", "nobody"][..], "its tables are orders_frag2"),
        (&["--tables", "orders_frag2"], "is a fragment"),
        (&["--rename", "users=db3"], "numbered database"),
        (&["--rename", "users=a b"], "\"a b\" is not a valid table name"),
        (&["--rename", "users=visits"], "would have the same name"),
    ] {
        refused(&node, &import(&file, &[words, &["--skip-unsupported"]].concat()), cause);
    }
    let tables = done(&node, &["ctl", "tables"]);
    assert!(!tables.contains("visits") && !tables.contains("users"), "{tables}");

    let without_disc =
        Running::start(binary().env("MNEMON_RESP", "127.0.0.1:0").args(["--http", "127.0.0.1:0"]));
    refused(&without_disc, &import(&file, &["--tables", "visits"]), "start it with --data");
    done(&without_disc, &import(&file, &["--tables", "ranks"]));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_fresh_backup_is_imported_completely() {
    let data = place("mnesia-made");
    let node = start(&data);
    // More records than fit in one batch.
    let Some(file) = made(&data, 5_000, 9_000) else {
        println!("skipped: there is no Erlang");
        return;
    };
    done(&node, &import(&file, &["--skip-unsupported"]));
    check(&node, 5_000, 9_000);
}

/// Imports a million records with bounded memory.
#[cfg(target_os = "linux")]
#[test]
#[ignore = "takes minutes; `just all` runs it"]
fn a_million_records_are_imported_completely() {
    use mnemon::{Clock, SystemClock};
    const USERS: usize = 600_000;
    const VISITS: usize = 400_000;
    const MEMORY_BYTES: u64 = 64 << 20;
    let data = place("mnesia-million");
    let node = start(&data);
    let Some(file) = made(&data, USERS, VISITS) else {
        println!("skipped: there is no Erlang");
        return;
    };
    let now = || SystemClock.monotonic().expect("the system has such a clock");
    let began = now();
    let mut command = binary();
    command.args(import(&file, &["--skip-unsupported", "--connect", &node.http()]));
    let running = Running::spawn(&mut command);
    let status = format!("/proc/{}/status", running.id());
    let mut most_bytes = 0;
    while let Some(bytes) = peak_memory_bytes(&status) {
        most_bytes = bytes.max(most_bytes);
        running.idle_for_ms(20);
        assert!((now() - began).as_secs() < 300, "it takes too long");
    }
    let (status, log) = running.end();
    assert_eq!(status.code(), Some(0), "{log}");
    let took = now() - began;
    let length = file.metadata().expect("it is there").len();
    println!("{length} bytes in {took:?}, {most_bytes} bytes of memory at most");
    assert!(most_bytes < MEMORY_BYTES && most_bytes < length, "{most_bytes} bytes of memory for {length}");
    check(&node, USERS, VISITS);
}

/// The peak memory use of a process, or `None` if it has exited.
#[cfg(target_os = "linux")]
fn peak_memory_bytes(status: &str) -> Option<u64> {
    let text = std::fs::read_to_string(status).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().trim_end_matches(" kB").parse::<u64>().ok().map(|kilobytes| kilobytes << 10)
}
