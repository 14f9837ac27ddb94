//! Clients that wait for elements.

use std::net::Shutdown;

use mnemon_resp::Server;
use mnemon_resp::protocol::Reply;

use crate::client::{Client, serve};

pub(super) fn array(words: &[&str]) -> Reply {
    Reply::Array(words.iter().map(Reply::bulk).collect())
}

/// Returns once `count` clients are blocked.
pub(super) fn until_waiting(watcher: &mut Client, count: usize) {
    loop {
        let Reply::Bulk(list) = watcher.say("CLIENT LIST") else { panic!("no list of clients") };
        let list = String::from_utf8(list).unwrap();
        if list.lines().filter(|line| line.contains(" flags=b")).count() == count {
            return;
        }
    }
}

/// Blocks one client per command, in order.
pub(super) fn waiting(server: &Server, watcher: &mut Client, commands: &[&str]) -> Vec<Client> {
    let mut clients = Vec::new();
    for command in commands {
        let mut client = Client::connect(server.local_addr());
        client.send(&command.split(' ').collect::<Vec<_>>());
        clients.push(client);
        until_waiting(watcher, clients.len());
    }
    clients
}

#[test]
fn the_longest_waiter_is_served_first() {
    let server = serve(|config| config.threads = 2);
    let mut other = Client::connect(server.local_addr());
    let commands = ["BLPOP q 0", "BRPOP none q 0", "BLMOVE q done LEFT RIGHT 0", "BLMPOP 0 1 q LEFT COUNT 5"];
    let mut clients = waiting(&server, &mut other, &commands);
    assert_eq!(other.say("RPUSH q 1 2"), Reply::Int(2));
    assert_eq!(clients[0].receive().0, array(&["q", "1"]));
    assert_eq!(clients[1].receive().0, array(&["q", "2"]));
    until_waiting(&mut other, 2);
    // Blocked clients see only the final state of a transaction.
    for command in ["MULTI", "RPUSH q 3", "DEL q", "RPUSH q 4 5 6", "EXEC"] {
        other.say(command);
    }
    assert_eq!(clients[2].receive().0, Reply::bulk("4"));
    assert_eq!(clients[3].receive().0, Reply::Array(vec![Reply::bulk("q"), array(&["5", "6"])]));
    assert_eq!(other.say("LRANGE done 0 -1"), array(&["4"]));
}

#[test]
fn a_new_client_does_not_overtake_a_blocked_one() {
    let server = serve(|config| config.threads = 1);
    let mut other = Client::connect(server.local_addr());
    let mut clients = waiting(&server, &mut other, &["BLPOP q 0"]);
    assert_eq!(other.say("BLMOVE q done UP DOWN 0"), Reply::error("ERR syntax error"));
    // The server runs both commands before the blocked client can act on its notification.
    other.send_bytes(b"RPUSH q 1 2\r\nBLPOP q 0\r\n");
    assert_eq!(other.receive().0, Reply::Int(2));
    assert_eq!(other.receive().0, array(&["q", "2"]));
    assert_eq!(clients[0].receive().0, array(&["q", "1"]));
}

#[test]
fn deleting_a_stream_unblocks_its_consumers() {
    let server = serve(|config| config.threads = 1);
    let mut other = Client::connect(server.local_addr());
    for command in ["DEL s", "FLUSHDB", "SET s x"] {
        assert_eq!(other.say("XGROUP CREATE s g $ MKSTREAM"), Reply::OK);
        let reads = ["XREADGROUP GROUP g a BLOCK 0 STREAMS s >", "XREADGROUP GROUP g b BLOCK 0 STREAMS s >"];
        let clients = waiting(&server, &mut other, &reads);
        other.say(command);
        for mut client in clients {
            assert!(matches!(client.receive().0, Reply::Error(_)), "{command}");
        }
    }
}

#[test]
fn a_client_that_waits_for_another_type_holds_up_nobody() {
    let server = serve(|config| config.threads = 2);
    let mut other = Client::connect(server.local_addr());
    let mut clients = waiting(&server, &mut other, &["BZPOPMIN k 0", "BLPOP k 4", "BLPOP k 4"]);
    other.say("RPUSH k 1 2 3");
    assert_eq!(clients[1].receive().0, array(&["k", "1"]));
    assert_eq!(clients[2].receive().0, array(&["k", "2"]));
    for command in ["DEL k", "ZADD k 1 a"] {
        other.say(command);
    }
    assert_eq!(clients[0].receive().0, array(&["k", "a", "1"]));
}

#[test]
fn the_wakeup_of_a_disconnected_client_passes_to_the_next() {
    let server = serve(|config| config.threads = 1);
    let mut other = Client::connect(server.local_addr());
    let mut clients = waiting(&server, &mut other, &["BZPOPMIN z 0", "BZPOPMAX z 0", "BZMPOP 0 1 z MIN"]);
    clients[0].stream.shutdown(Shutdown::Both).unwrap();
    until_waiting(&mut other, 2);
    other.say("ZADD z 1 a 2 b");
    assert_eq!(clients[1].receive().0, array(&["z", "b", "2"]));
    let member = Reply::Array(vec![array(&["a", "1"])]);
    assert_eq!(clients[2].receive().0, Reply::Array(vec![Reply::bulk("z"), member]));
}

#[test]
fn a_blocked_command_delays_only_its_own_pipeline() {
    let server = serve(|config| config.threads = 1);
    let mut other = Client::connect(server.local_addr());
    let mut client = Client::connect(server.local_addr());
    client.send_bytes(b"BLPOP q 0\r\nSET a 1\r\nGET a\r\n");
    until_waiting(&mut other, 1);
    assert_eq!(other.say("GET a"), Reply::Null);
    other.say("RENAME none q");
    other.say("RPUSH p x");
    other.say("RENAME p q");
    assert_eq!(client.receive().0, array(&["q", "x"]));
    assert_eq!(client.receive().0, Reply::OK);
    assert_eq!(client.receive().0, Reply::bulk("1"));
}

#[test]
fn blocking_ends_when_requested() {
    let server = serve(|config| config.threads = 1);
    let mut client = Client::connect(server.local_addr());
    assert_eq!(client.say("BLPOP q 0.01"), Reply::NullArray);
    assert_eq!(client.say("BLPOP q never"), Reply::error("ERR timeout is not a float or out of range"));
    for (command, answer) in [
        ("MULTI", Reply::OK),
        ("BLPOP q 0", Reply::simple("QUEUED")),
        ("EXEC", Reply::Array(vec![Reply::NullArray])),
        ("SET s x", Reply::OK),
        ("BLPOP s 0", Reply::error("WRONGTYPE Operation against a key holding the wrong kind of value")),
    ] {
        assert_eq!(client.say(command), answer, "{command}");
    }
    let mut other = Client::connect(server.local_addr());
    let mut clients = waiting(&server, &mut other, &["BLPOP q 0"]);
    drop(server);
    assert!(clients[0].rest().is_empty(), "the end of the server ends the wait");
}

#[test]
fn a_client_that_times_out_on_a_locked_database_gets_a_null_reply() {
    let server = serve(|_| {});
    let mut client = Client::connect(server.local_addr());
    assert_eq!(client.say("RPUSH q 1"), Reply::Int(1));
    let catalog = server.host().catalog();
    let (store, id) = (catalog.local_store(), catalog.database(0).id());
    store.set_schema_version(&store.copy(id).unwrap(), 2, true);
    assert_eq!(client.say("BLPOP q 0.05"), Reply::NullArray);
    store.set_schema_version(&store.copy(id).unwrap(), 3, false);
    assert_eq!(client.say("BLPOP q 0"), array(&["q", "1"]));
}
