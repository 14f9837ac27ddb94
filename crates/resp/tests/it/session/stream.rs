//! Streams and their consumer groups.

use super::{Client, Node, check};

#[test]
fn a_consumer_is_created_by_a_delivery_or_a_read() {
    check(
        &mut Node::new().client(),
        &[
            ("XADD x 1-1 f v", "$3\r\n1-1\r\n"),
            ("XGROUP CREATE x g 0", "+OK\r\n"),
            ("XCLAIM x g ada 0 5-5", "*0\r\n"),
            ("XAUTOCLAIM x g ada 0 0 JUSTID", "*3\r\n$3\r\n0-0\r\n*0\r\n*0\r\n"),
            ("XGROUP CREATECONSUMER x g ada", ":1\r\n"),
            ("XREADGROUP GROUP g alan STREAMS x 0", "*1\r\n*2\r\n$1\r\nx\r\n*0\r\n"),
            ("XGROUP CREATECONSUMER x g alan", ":0\r\n"),
            ("XCLAIM x g grace 0 1-1 FORCE JUSTID", "*1\r\n$3\r\n1-1\r\n"),
            ("XGROUP CREATECONSUMER x g grace", ":0\r\n"),
        ],
    );
}

/// A client of a node whose stream `s` has three entries that are pending in the group `g`.
fn with_pending_entries(node: &Node) -> Client {
    let mut client = node.client();
    client.set_up(&["XGROUP CREATE s g 0 MKSTREAM"]);
    for command in ["XADD s 1 f v", "XADD s 2 f v", "XADD s 3 f v", "XREADGROUP GROUP g a STREAMS s >"] {
        client.say(command);
    }
    client
}

#[test]
fn xgroup_setid_accepts_the_lowest_and_highest_id() {
    let mut client = with_pending_entries(&Node::new());
    client.set_up(&["XGROUP SETID s g -"]);
    assert!(client.say("XREADGROUP GROUP g a COUNT 1 STREAMS s >").contains("1-0"));
    client.set_up(&["XGROUP SETID s g +"]);
    assert_eq!(client.say("XREADGROUP GROUP g a STREAMS s >"), "*-1\r\n");
}

#[test]
fn xautoclaim_counts_deleted_entries() {
    let node = Node::new();
    let mut client = with_pending_entries(&node);
    node.clock.advance(10);
    check(
        &mut client,
        &[
            ("XDEL s 1 2", ":2\r\n"),
            ("XAUTOCLAIM s g b 0 0 COUNT 1", "*3\r\n$3\r\n2-0\r\n*0\r\n*1\r\n$3\r\n1-0\r\n"),
            ("XAUTOCLAIM s g b 11 0", "*3\r\n$3\r\n0-0\r\n*0\r\n*1\r\n$3\r\n2-0\r\n"),
            ("XAUTOCLAIM s g b 10 0 JUSTID", "*3\r\n$3\r\n0-0\r\n*1\r\n$3\r\n3-0\r\n*0\r\n"),
            ("XGROUP DELCONSUMER s g b", ":1\r\n"),
        ],
    );
}

#[test]
fn xautoclaim_rejects_a_huge_count() {
    let reply = with_pending_entries(&Node::new()).say("XAUTOCLAIM s g b 0 0 COUNT 576460752303423488");
    assert_eq!(reply, "-ERR COUNT must be > 0\r\n");
}

#[test]
fn xsetid_rejects_fewer_added_entries_than_the_stream_has() {
    let mut client = with_pending_entries(&Node::new());
    assert!(client.say("XSETID s 9 ENTRIESADDED 2").contains("smaller than the target stream length"));
    client.set_up(&["XSETID s 9 ENTRIESADDED 3"]);
}

#[test]
fn xsetid_rejects_a_deleted_id_above_the_last() {
    let mut client = with_pending_entries(&Node::new());
    assert!(client.say("XSETID s 9 MAXDELETEDID 10").contains("smaller than the provided max_deleted"));
    client.set_up(&["XSETID s 9 MAXDELETEDID 9", "XSETID s 9 MAXDELETEDID 0"]);
    assert!(client.say("XINFO STREAM s").contains("max-deleted-entry-id\r\n$3\r\n9-0"));
}

#[test]
fn scripts_cannot_read_streams_with_block() {
    let mut client = with_pending_entries(&Node::new());
    for (name, group) in [("XREAD", ""), ("xreadgroup", "GROUP g a")] {
        let call = format!("EVAL 'return redis.pcall(unpack(ARGV))' 0 {name} {group} BLOCK 1 STREAMS s 0");
        let error = format!("-ERR {name} command is not allowed with BLOCK option from scripts\r\n");
        assert_eq!(client.say(&call), error);
    }
}

#[test]
fn a_consumer_that_polls_an_empty_stream_is_listed_and_not_idle() {
    let node = Node::new();
    let mut client = node.client();
    client.set_up(&["XGROUP CREATE s g 0 MKSTREAM"]);
    client.say("XADD s * f v");
    client.say("XREADGROUP GROUP g old STREAMS s >");
    node.clock.advance(6_000);
    for name in ["old", "new"] {
        assert_eq!(client.say(&format!("XREADGROUP GROUP g {name} STREAMS s >")), "*-1\r\n");
    }
    node.clock.advance(5);
    let reply = client.say("XINFO CONSUMERS s g");
    let numbers = Vec::from_iter(reply.split("\r\n").filter_map(|line| line.strip_prefix(':')));
    // The pending entries, idle time and inactive time of `new` and of `old`.
    assert_eq!(numbers, ["0", "5", "-1", "1", "5", "6005"]);
}
