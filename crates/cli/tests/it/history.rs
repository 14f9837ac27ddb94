//! History through crashes, and undoing a deployment from the history or the archive.

use std::path::Path;

use serde_json::Value;

use crate::backup::{done, refused, start};
use crate::data::place;
use crate::process::{Running, binary_on, wait_until};

/// The changes after a cursor, and the next cursor.
pub(crate) fn feed(node: &Running, table: &str, after: &str) -> (Vec<Value>, String) {
    let printed = done(node, &["ctl", "feed", table, "--after", after, "-o", "json"]);
    let mut lines =
        Vec::from_iter(printed.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON")));
    let cursor =
        lines.last().and_then(|line| line["cursor"].as_str()).expect("a cursor ends the output").to_owned();
    lines.retain(|line| line.get("stamp").is_some());
    (lines, cursor)
}

/// The number of complete files of one kind in the archive's directory.
pub(crate) fn archived(directory: &Path, kind: &str) -> usize {
    let names = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|file| file.file_name());
    names
        .filter(|name| name.to_str().is_some_and(|name| name.contains(kind) && name.ends_with("backup")))
        .count()
}

#[test]
fn a_feed_continues_after_a_kill_and_after_a_stop() {
    let (data, tables) = (place("history-restarts"), ["disc", "disc_only"]);
    let mut node = start(&data);
    let cursors = tables.map(|table| {
        node.connect().ask(&format!("T.CREATE {table} STORAGE {table} DURABILITY commit"), "+OK\r\n");
        node.connect().ask(&format!("T.HISTORY {table} KEEP 1h BYTES 1mb"), "+OK\r\n");
        feed(&node, table, "now").1
    });
    for round in 1..=4 {
        for (table, cursor) in tables.iter().zip(&cursors) {
            node.connect().ask(&format!("T.WAIT 30000 {table}"), "+OK\r\n");
            node.connect().ask(&format!("T.WRITE {table} [1,{round}]"), "+OK\r\n");
            let values = Vec::from_iter(
                feed(&node, table, cursor).0.iter().map(|change| change["new"]["val"].clone()),
            );
            assert_eq!(values, Vec::from_iter(1..=round), "{table}");
        }
        node.signal(if round % 2 == 0 { "TERM" } else { "KILL" });
        node.end();
        node = start(&data);
    }
}

#[test]
fn a_table_is_restored_as_of_a_stamp_beside_itself_or_in_place() {
    let node = start(&place("history-undo"));
    let mut client = node.connect();
    refused(&node, &["ctl", "feed", "db0"], "keeps no history");
    for command in
        ["T.CREATE t", "T.WRITE t [1,1]", "T.HISTORY t", "T.WRITE t [2,2]", "T.CONSUMER t index NOW"]
    {
        client.ask(command, "+OK\r\n");
    }
    client.ask("T.CLEAR t", ":2\r\n");
    let versions: Value =
        serde_json::from_str(&done(&node, &["ctl", "versions", "t", "2", "-o", "json"])).unwrap();
    assert_eq!([&versions[0]["cause"], &versions[1]["cause"]], ["clear", "write"]);
    let stamp = versions[1]["stamp"].as_str().unwrap();
    refused(
        &node,
        &["ctl", "restore", "--at", "2020-01-01T00:00:00Z", "--tables", "t"],
        "within these periods",
    );
    refused(&node, &["ctl", "restore", "--at", "14:05"], "with its zone");
    done(&node, &["ctl", "restore", "--at", stamp, "--tables", "t", "--as", "old"]);
    client.ask("T.CLEAR old", ":2\r\n");
    assert!(
        done(&node, &["ctl", "restore", "--at", stamp, "--tables", "t"])
            .contains("will need a snapshot: index")
    );
    client.ask("T.DELETE t 1 2", ":2\r\n");
    client.ask("T.FEED t CONSUMER index", "-HISTORYLOST");
    assert!(!done(&node, &["ctl", "backup", "list"]).contains("moment"));
}

#[test]
#[ignore = "waits for several rounds of the archive"]
fn the_archive_restores_a_dropped_table_on_a_node_without_data() {
    let directory = place("history-archive");
    let start = |data: &str| {
        let mut command = binary_on(&directory.join(data));
        command
            .args(["--http", "127.0.0.1:0", "--name", data, "--archive", "--backup-dir"])
            .arg(directory.join("backups"));
        Running::start(&mut command)
    };
    let node = start("lost");
    let mut client = node.connect();
    client.ask("T.WAIT 30000 db0", "+OK\r\n");
    for command in ["T.CREATE t", "T.WRITE t [1,1]"] {
        client.ask(command, "+OK\r\n");
    }
    let archived = |kind| archived(&directory.join("backups/archive"), kind);
    wait_until(|| archived("base") > 0);
    for command in ["T.WRITE t [2,2]", "T.WRITE t [2,3]"] {
        client.ask(command, "+OK\r\n");
    }
    let versions: Value =
        serde_json::from_str(&done(&node, &["ctl", "versions", "t", "2", "-o", "json"])).unwrap();
    let segments = archived("changes");
    wait_until(|| archived("changes") > segments + 1);
    client.ask("T.DROP t", "+OK\r\n");
    node.stop();

    let node = start("new");
    let mut client = node.connect();
    client.ask("T.WAIT 30000 db0", "+OK\r\n");
    wait_until(|| done(&node, &["ctl", "backup", "list"]).contains("scheduled-new"));
    done(&node, &["ctl", "restore", "--at", versions[1]["stamp"].as_str().unwrap()]);
    client.ask("T.DELETEOBJECT t [1,1] [2,2]", ":2\r\n");
}
