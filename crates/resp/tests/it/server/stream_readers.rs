//! Clients that wait for entries of streams: `XREAD` and `XREADGROUP` with `BLOCK`.

use mnemon_resp::protocol::Reply;

use super::waiting::{array, until_waiting, waiting};
use crate::client::{Client, serve};

/// The reply with one entry of the stream `s`.
fn entry(id: &str) -> Reply {
    let entry = Reply::Array(vec![Reply::bulk(id), array(&["f", "v"])]);
    Reply::Array(vec![Reply::Array(vec![Reply::bulk("s"), Reply::Array(vec![entry])])])
}

#[test]
fn a_new_entry_reaches_every_reader_that_waits_for_it() {
    let server = serve(|config| config.threads = 2);
    let mut other = Client::connect(server.local_addr());
    other.say("XADD s 1-0 f v");
    let commands =
        ["XREAD BLOCK 0 STREAMS s 2", "XREAD BLOCK 0 STREAMS s $", "XREAD BLOCK 0 STREAMS none s $ 1"];
    let mut clients = waiting(&server, &mut other, &commands);
    other.say("XADD s 2-0 f v");
    assert_eq!(clients[1].receive().0, entry("2-0"));
    assert_eq!(clients[2].receive().0, entry("2-0"));
    other.say("XADD s 3-0 f v");
    assert_eq!(clients[0].receive().0, entry("3-0"));
}

#[test]
fn a_new_entry_reaches_one_consumer_of_each_group_and_is_pending() {
    let server = serve(|config| config.threads = 2);
    let mut other = Client::connect(server.local_addr());
    assert_eq!(other.say("XGROUP CREATE s g $ MKSTREAM"), Reply::OK);
    assert_eq!(other.say("XGROUP CREATE s h $"), Reply::OK);
    let commands = [
        "XREADGROUP GROUP g a BLOCK 0 STREAMS s >",
        "XREADGROUP GROUP g b BLOCK 0 STREAMS s >",
        "XREADGROUP GROUP h c BLOCK 0 STREAMS s >",
    ];
    let mut clients = waiting(&server, &mut other, &commands);
    other.say("XADD s 1-0 f v");
    assert_eq!(clients[2].receive().0, entry("1-0"));
    until_waiting(&mut other, 1);
    other.say("XADD s 2-0 f v");
    let replies = [clients[0].receive().0, clients[1].receive().0];
    assert!(replies.contains(&entry("1-0")) && replies.contains(&entry("2-0")), "{replies:?}");
    assert_eq!(other.say("XACK s g 1-0 2-0"), Reply::Int(2));
}

#[test]
fn an_entry_that_a_script_adds_wakes_a_reader() {
    let server = serve(|config| config.threads = 1);
    let mut other = Client::connect(server.local_addr());
    let mut clients = waiting(&server, &mut other, &["XREAD BLOCK 0 STREAMS s $"]);
    other.call(&["EVAL", "return redis.call('XADD', 's', '1-0', 'f', 'v')", "0"]);
    assert_eq!(clients[0].receive().0, entry("1-0"));
}

#[test]
fn a_reader_gets_null_when_its_time_is_up() {
    let server = serve(|config| config.threads = 1);
    let mut client = Client::connect(server.local_addr());
    assert_eq!(client.say("XGROUP CREATE s g $ MKSTREAM"), Reply::OK);
    assert_eq!(client.say("XREAD BLOCK 10 STREAMS s $"), Reply::NullArray);
    assert_eq!(client.say("XREADGROUP GROUP g a BLOCK 10 STREAMS s >"), Reply::NullArray);
}

#[test]
fn a_reader_of_the_last_entry_waits_only_if_the_stream_is_empty() {
    let server = serve(|config| config.threads = 1);
    let mut other = Client::connect(server.local_addr());
    let mut clients = waiting(&server, &mut other, &["XREAD BLOCK 0 STREAMS s +"]);
    other.say("XADD s 1-0 f v");
    assert_eq!(clients[0].receive().0, entry("1-0"));
    assert_eq!(other.say("XREAD BLOCK 0 STREAMS s +"), entry("1-0"));
}
