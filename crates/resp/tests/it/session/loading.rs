//! Replies while tables are still loading from disk.

use std::sync::Arc;

use mnemon_disc::DataDirectory;
use mnemon_disc::log::Workers;
use mnemon_disc::testing::{Fate, FaultyDisc};
use mnemon_resp::{Host, Settings};
use mnemon_store::{Loading, ManualClock};

use super::{Client, Node, START_MS};
use crate::disc::recover;

/// A node on a disk whose rows have not been loaded yet.
fn node(disc: &FaultyDisc) -> (Node, Loading, Workers) {
    let clock = Arc::new(ManualClock::at(START_MS));
    let (catalog, loading, workers) = recover(disc, Box::new(clock.clone()));
    let host = Arc::new(Host::new(catalog.clone(), Settings::default()));
    (Node { host, clock, catalog }, loading, workers)
}

fn ask(client: &mut Client, command: &str, reply: &str) {
    assert_eq!(client.say(command), reply, "{command}");
}

#[test]
fn a_loading_database_replies_loading_while_others_serve() {
    let disc = FaultyDisc::new();
    let (first, loading, workers) = node(&disc);
    first.catalog.load(loading, |_| ()).unwrap();
    let mut client = first.client();
    ask(&mut client, "SET k v", "+OK\r\n");
    workers.close().unwrap();

    let (second, loading, _workers) = node(&disc.restart(Fate::Kept));
    let mut client = second.client();
    let text = "-LOADING Mnemon is loading db0 from disk (0 %); wait with T.WAIT or retry\r\n";
    for command in ["GET k", "SET k w", "DEL k", "DBSIZE", "KEYS *", "MOVE k 1", "FLUSHALL", "SWAPDB 0 1"] {
        ask(&mut client, command, text);
    }
    let waited = client.say("T.WAIT 0 db1 db0");
    assert!(waited.starts_with("-LOADING table \"db0\" "), "{waited}");
    ask(&mut client, "PING", "+PONG\r\n");
    ask(&mut client, "MULTI", "+OK\r\n");
    ask(&mut client, "GET k", text);
    ask(&mut client, "EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n");
    let info = String::from_utf8(client.call(&[b"INFO", b"persistence"])).unwrap();
    assert!(info.contains("loading:1\r\n"), "{info}");
    // Database 1 was never written, so it has nothing to load.
    ask(&mut client, "SELECT 1", "+OK\r\n");
    ask(&mut client, "SET other 1", "+OK\r\n");
    ask(&mut client, "COPY other k DB 0", text);
    ask(&mut client, "SELECT 0", "+OK\r\n");

    second.catalog.load(loading, |_| ()).unwrap();
    ask(&mut client, "T.WAIT 0 db1 db0", "+OK\r\n");
    ask(&mut client, "GET k", "$1\r\nv\r\n");
    ask(&mut client, "APPEND k w", ":2\r\n");
    let info = String::from_utf8(client.call(&[b"INFO", b"persistence"])).unwrap();
    assert!(info.contains("loading:0\r\n"), "{info}");
}

#[test]
fn a_transaction_or_script_applies_nothing_if_one_of_its_tables_is_loading() {
    let disc = FaultyDisc::new();
    let (first, loading, workers) = node(&disc);
    first.catalog.load(loading, |_| ()).unwrap();
    first.client().set_up(&["SET credit 0"]);
    workers.close().unwrap();

    let (second, _loading, _workers) = node(&disc.restart(Fate::Kept));
    let mut client = second.client();
    client.set_up(&["SELECT 1"]);
    let reply = client
        .say(r#"EVAL 'redis.call("DECR", "debit") redis.call("SELECT", 0) redis.pcall("INCR", "credit")' 0"#);
    assert!(reply.starts_with("-LOADING"), "{reply}");

    client.set_up(&["MULTI"]);
    ask(&mut client, "DECR debit", "+QUEUED\r\n");
    ask(&mut client, "T.COUNTER accounts 1 n 1", "+QUEUED\r\n");
    // Any table that the node does not have yet counts as loading.
    second.catalog.write_directory().expect_groups();
    let reply = client.say("EXEC");
    assert!(reply.starts_with("-LOADING"), "{reply}");
    ask(&mut client, "EXISTS debit", ":0\r\n");
}

#[test]
fn a_damaged_database_answers_with_its_file_until_it_is_flushed_and_others_serve() {
    let disc = FaultyDisc::new();
    let (first, loading, workers) = node(&disc);
    first.catalog.load(loading, |_| ()).unwrap();
    let mut client = first.client();
    ask(&mut client, "SET k v", "+OK\r\n");
    ask(&mut client, "SELECT 1", "+OK\r\n");
    ask(&mut client, "SET other 1", "+OK\r\n");
    let mut directory = DataDirectory::on(Arc::new(disc.clone()), || [7; 16]).unwrap();
    first.catalog.local_store().checkpoint(&mut directory).unwrap();
    workers.close().unwrap();
    let is_of_db0 = |name: &&String| name.starts_with(&format!("table-{:016x}-", 0));
    let file = disc.names().iter().find(is_of_db0).cloned().expect("a checkpoint of db0");
    let mut bytes = disc.bytes(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    disc.put(&file, bytes);

    let (second, loading, _workers) = node(&disc);
    second.catalog.load(loading, |_| ()).unwrap();
    let mut client = second.client();
    let begin = format!("-DAMAGED table \"db0\" is damaged: {file}");
    for command in ["GET k", "SET k w", "DEL k", "DBSIZE", "KEYS *", "SWAPDB 0 1", "MOVE k 1"] {
        let answer = client.say(command);
        assert!(answer.starts_with(&begin) && answer.contains("restore"), "{command}: {answer}");
    }
    let info = client.say("T.INFO db0");
    assert!(info.contains(&file), "{info}");
    ask(&mut client, "SELECT 1", "+OK\r\n");
    ask(&mut client, "GET other", "$1\r\n1\r\n");
    ask(&mut client, "SWAPDB 2 1", "+OK\r\n");
    ask(&mut client, "SWAPDB 1 2", "+OK\r\n");
    let answer = client.say("COPY other other DB 0");
    assert!(answer.starts_with(&begin), "{answer}");
    ask(&mut client, "MULTI", "+OK\r\n");
    ask(&mut client, "SELECT 0", "+QUEUED\r\n");
    ask(&mut client, "SET k v", "+QUEUED\r\n");
    let answer = client.say("EXEC");
    assert!(answer.contains("DAMAGED"), "{answer}");
    ask(&mut client, "SELECT 0", "+OK\r\n");
    ask(&mut client, "FLUSHDB", "+OK\r\n");
    ask(&mut client, "DBSIZE", ":0\r\n");
    ask(&mut client, "SET k w", "+OK\r\n");
    let info = String::from_utf8(client.call(&[b"INFO", b"persistence"])).unwrap();
    assert!(info.contains("damaged_tables:0\r\n"), "{info}");
}
