//! Events of tables as push messages.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::{Client, Node, check};

/// The next queued push message, as text.
fn push(client: &mut Client) -> Option<String> {
    let version = client.inner.version();
    let mut context = Context::from_waker(Waker::noop());
    match pin!(client.inner.next_push()).poll(&mut context) {
        Poll::Ready(push) => Some(String::from_utf8(push.to_bytes(version)).unwrap()),
        Poll::Pending => None,
    }
}

/// The parts of a push message of strings and integers, or `None`.
fn parts(client: &mut Client) -> Option<Vec<String>> {
    let push = push(client)?;
    let lines = push.split_terminator("\r\n").skip(1);
    Some(lines.filter(|line| !line.starts_with('$')).map(str::to_owned).collect())
}

#[test]
fn changes_are_pushed_in_order_with_their_cause() {
    let node = Node::new();
    let (mut client, mut other) = (node.client(), node.client());
    client.say("HELLO 3");
    client.set_up(&["T.CREATE t ATTRS k,v"]);
    let confirmed = client.say("T.SUBSCRIBE t");
    assert!(confirmed.starts_with("*4\r\n$11\r\nt.subscribe\r\n$1\r\nt\r\n:1\r\n:"), "{confirmed}");
    other.set_up(&["T.WRITE t [1,2]", "T.WRITE t [2,2] TTL 10"]);
    other.say("T.DELETE t 1");
    node.clock.advance(10);
    node.catalog.maintenance().maintain();
    other.say("T.CLEAR t");
    let causes: Vec<Vec<String>> = std::iter::from_fn(|| parts(&mut client))
        .map(|parts| parts.into_iter().filter(|part| !part.starts_with(':')).collect())
        .collect();
    assert_eq!(
        causes,
        [
            vec!["t.event", "t", "write", r#"{"k":1,"v":2}"#],
            vec!["t.event", "t", "write", r#"{"k":2,"v":2}"#],
            vec!["t.event", "t", "delete", "1"],
            vec!["t.event", "t", "expired", "2"],
            vec!["t.event", "t", "clear"],
        ]
    );
}

#[test]
fn events_around_a_transformation_name_the_attributes_of_each_record_s_own_shape() {
    let node = Node::new();
    let (mut client, mut other) = (node.client(), node.client());
    client.say("HELLO 3");
    client.set_up(&["T.CREATE t ATTRS k,a,b"]);
    client.say("T.SUBSCRIBE t DETAILED");
    other.set_up(&["T.WRITE t [1,2,3]"]);
    assert_eq!(other.say("T.TRANSFORM t ATTRS k,b,a,c"), ":1\r\n");
    other.set_up(&["T.WRITE t [2,3,2,4]"]);
    let mut parts = Vec::from_iter(std::iter::from_fn(|| parts(&mut client)).flatten());
    parts.retain(|part| part.starts_with('{') || part == "lagged");
    assert_eq!(parts, [r#"{"k":1,"a":2,"b":3}"#, "lagged", r#"{"k":2,"b":3,"a":2,"c":4}"#]);
}

#[test]
fn a_detailed_subscription_reports_the_old_value() {
    let node = Node::new();
    let (mut client, mut other) = (node.client(), node.client());
    client.say("HELLO 3");
    client.set_up(&["SET k old"]);
    client.say("T.SUBSCRIBE db0 DETAILED");
    other.set_up(&["SET k new"]);
    other.say("HSET h f v");
    let event = push(&mut client).unwrap();
    assert!(event.starts_with(">6\r\n$7\r\nt.event\r\n$3\r\ndb0\r\n$5\r\nwrite\r\n:"), "{event}");
    assert!(
        event.contains(r#"{"key":"k","value":"new"}"#) && event.contains(r#"{"key":"k","value":"old"}"#),
        "{event}"
    );
    let event = push(&mut client).unwrap();
    assert!(
        event.contains("$6\r\nfields\r\n") && event.ends_with("$3\r\n\"h\"\r\n%1\r\n$1\r\nf\r\n$1\r\nv\r\n"),
        "{event}"
    );
}

#[test]
fn a_subscription_asked_for_again_stays_detailed() {
    let node = Node::new();
    let (mut client, mut other) = (node.client(), node.client());
    client.say("HELLO 3");
    client.set_up(&["SET k old"]);
    client.say("T.SUBSCRIBE db0 DETAILED");
    client.say("T.SUBSCRIBE db0");
    other.set_up(&["SET k new"]);
    let event = push(&mut client).unwrap();
    assert!(event.contains(r#"{"key":"k","value":"old"}"#), "{event}");
}

#[test]
fn a_resp2_subscriber_runs_few_commands() {
    let node = Node::new();
    let mut client = node.client();
    client.set_up(&["T.CREATE t"]);
    assert!(client.say("T.SUBSCRIBE t").starts_with("*4\r\n"));
    let refused = client.say("GET k");
    assert!(refused.starts_with("-ERR Can't execute 'get': only T.SUBSCRIBE"), "{refused}");
    check(
        &mut client,
        &[
            ("PING", "*2\r\n$4\r\npong\r\n$0\r\n\r\n"),
            ("T.UNSUBSCRIBE", "*3\r\n$13\r\nt.unsubscribe\r\n$1\r\nt\r\n:0\r\n"),
            ("T.UNSUBSCRIBE", "*3\r\n$13\r\nt.unsubscribe\r\n$-1\r\n:0\r\n"),
            ("PING", "+PONG\r\n"),
        ],
    );
}

#[test]
fn commands_on_subscriptions_have_one_ordinary_reply_in_both_protocols() {
    let node = Node::new();
    for version in ["2", "3"] {
        let mut client = node.client();
        client.say(&format!("HELLO {version}"));
        let null = if version == "2" { "$-1" } else { "_" };
        assert!(
            client.say("T.SUBSCRIBE db0").starts_with("*4\r\n$11\r\nt.subscribe\r\n$3\r\ndb0\r\n:1\r\n:")
        );
        assert!(
            client.say("T.SUBSCRIBE db1").starts_with("*4\r\n$11\r\nt.subscribe\r\n$3\r\ndb1\r\n:2\r\n:")
        );
        client.say("T.SUBSCRIBE db2");
        let none = format!("*3\r\n$13\r\nt.unsubscribe\r\n{null}\r\n:0\r\n");
        check(
            &mut client,
            &[
                ("T.UNSUBSCRIBE db2", "*3\r\n$13\r\nt.unsubscribe\r\n$3\r\ndb2\r\n:2\r\n"),
                ("T.UNSUBSCRIBE", "*4\r\n$13\r\nt.unsubscribe\r\n$3\r\ndb0\r\n:0\r\n$3\r\ndb1\r\n"),
                ("T.UNSUBSCRIBE", &none),
            ],
        );
    }
}

#[test]
fn dropping_a_table_notifies_its_subscribers() {
    let node = Node::new();
    let (mut client, mut other) = (node.client(), node.client());
    client.say("HELLO 3");
    client.set_up(&["T.CREATE t"]);
    client.say("T.SUBSCRIBE t");
    client.say("T.SUBSCRIBE db0");
    other.set_up(&["T.DROP t"]);
    assert_eq!(push(&mut client).unwrap(), ">3\r\n$13\r\nt.unsubscribe\r\n$1\r\nt\r\n:1\r\n");
    assert_eq!(push(&mut client), None);
    other.set_up(&["SET k v"]);
    assert!(push(&mut client).is_some());
}

#[test]
fn a_slow_subscriber_gets_a_lagged_event() {
    let node = Node::new();
    let (mut client, mut other) = (node.client(), node.client());
    client.say("HELLO 3");
    client.say("T.SUBSCRIBE db0");
    for _ in 0..mnemon_table::DEFAULT_QUEUE + 10 {
        other.set_up(&["SET k v"]);
    }
    let lagged = ">3\r\n$7\r\nt.event\r\n$3\r\ndb0\r\n$6\r\nlagged\r\n";
    let mut seen = 0;
    while let Some(event) = push(&mut client) {
        if event == lagged {
            assert_eq!(seen, mnemon_table::DEFAULT_QUEUE);
            return;
        }
        seen += 1;
    }
    panic!("after {seen} events nothing was said of the lost ones");
}

#[test]
fn a_channel_carries_the_events_of_its_table_as_json() {
    let node = Node::new();
    let (mut client, mut other) = (node.client(), node.client());
    client.set_up(&["T.CREATE t ATTRS k,v", "T.CREATE b KIND bag ATTRS k,v"]);
    assert!(client.say("SUBSCRIBE news __mnemon__:table:nothing").starts_with("-NOTABLE"));
    let joined = client.say("SUBSCRIBE __mnemon__:table:t __mnemon__:table:b __mnemon__:table:db0 news");
    assert!(joined.ends_with("news\r\n:4\r\n"), "{joined}");
    other.set_up(&["T.WRITE t [1,\"a\"]", "T.WRITE b [1,2]"]);
    for command in ["HSET h f v g w", "HDEL h f", "T.DELETE t 1", "T.CLEAR t"] {
        other.say(command);
    }
    let mut next = || {
        let parts = parts(&mut client)?;
        assert_eq!(parts[0], "message");
        let event: serde_json::Value = serde_json::from_str(&parts[2]).unwrap();
        assert!(event["clock"].is_u64());
        let mut event = event.as_object().unwrap().clone();
        event.remove("clock");
        Some((parts[1].trim_start_matches("__mnemon__:table:").to_owned(), serde_json::Value::Object(event)))
    };
    let received: Vec<(String, serde_json::Value)> = std::iter::from_fn(&mut next).collect();
    let of = |table: &str| {
        received.iter().filter(|(of, _)| of == table).map(|(_, event)| event.clone()).collect::<Vec<_>>()
    };
    use serde_json::json;
    assert_eq!(
        of("t"),
        [
            json!({ "event": "write", "key": 1, "record": { "k": 1, "v": "a" } }),
            json!({ "event": "delete", "key": 1 }),
            json!({ "event": "clear" }),
        ]
    );
    assert_eq!(of("b"), [json!({ "event": "write", "key": 1, "record": [{ "k": 1, "v": 2 }] })]);
    let hash = of("db0");
    assert_eq!(hash[0]["key"], "h");
    assert_eq!(hash.last().unwrap(), &json!({ "event": "fields", "key": "h", "fields": { "f": null } }));

    // Dropping a table ends the subscription to its channel and no other.
    other.say("T.DROP t");
    assert_eq!(parts(&mut client).unwrap(), ["unsubscribe", "__mnemon__:table:t", ":3"]);
    client.say("UNSUBSCRIBE __mnemon__:table:b");
    other.say("T.WRITE b [2,2]");
    assert_eq!(push(&mut client), None);
    other.say("PUBLISH news hello");
    assert_eq!(parts(&mut client).unwrap(), ["message", "news", "hello"]);
}
