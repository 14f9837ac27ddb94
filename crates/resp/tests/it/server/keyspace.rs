//! Redis-compatible keyspace events.

use mnemon_resp::protocol::Reply;

use crate::client::{Client, serve};

/// Receives the next `pmessage`, and returns its channel and text.
fn next(client: &mut Client) -> (String, String) {
    let Reply::Array(parts) = client.receive().0 else { panic!("no message") };
    let text = |part: &Reply| match part {
        Reply::Bulk(text) => String::from_utf8(text.clone()).unwrap(),
        other => panic!("{other:?}"),
    };
    assert_eq!((parts.len(), text(&parts[0])), (4, "pmessage".to_owned()));
    (text(&parts[2]), text(&parts[3]))
}

#[test]
fn each_key_change_publishes_its_event_name() {
    let server = serve(|config| config.threads = 2);
    let (mut listener, mut client) =
        (Client::connect(server.local_addr()), Client::connect(server.local_addr()));
    listener.say("PSUBSCRIBE __keyevent@*__:*");
    client.say("SET before 1");
    assert_eq!(client.say("CONFIG SET notify-keyspace-events KEAn"), Reply::OK);
    for (command, events) in [
        ("SET a 1", "new a set a"),
        ("SET a 2 EX 100", "set a expire a"),
        ("PERSIST a", "persist a"),
        ("EXPIRE a 50", "expire a"),
        ("LPUSH l 1 2", "new l lpush l"),
        ("LINSERT l BEFORE 1 3", "linsert l"),
        ("RPUSH l 4", "rpush l"),
        ("LSET l 0 5", "lset l"),
        ("LREM l 0 5", "lrem l"),
        ("LPOP l", "lpop l"),
        ("RPOPLPUSH l m", "new m lpush m rpop l"),
        ("EXPIRE l 10", "expire l"),
        ("SADD s 1 2", "new s sadd s"),
        ("SREM s 1", "srem s"),
        ("HSET h f 2 g 3", "new h hset h"),
        ("HSET h f 3", "hset h"),
        ("HDEL h f", "hdel h"),
        ("ZADD z 1 a", "new z zadd z"),
        ("ZINCRBY z 1 a", "zincr z"),
        ("XADD x 1-1 a b", "new x xadd x"),
        ("XGROUP CREATE x g 0", "xgroup-create x"),
        ("DEL x nothing z", "del x del z"),
        ("SELECT 3", ""),
        ("PSETEX short 1 x", "new short set short expire short"),
    ] {
        assert!(!matches!(client.say(command), Reply::Error(_)), "{command}");
        let expected: Vec<&str> = events.split_whitespace().collect();
        for event in expected.chunks(2) {
            let (channel, key) = next(&mut listener);
            assert_eq!((channel.split_once(':').unwrap().1, &*key), (event[0], event[1]), "{command}");
        }
    }
    while client.say("GET short") != Reply::Null {}
    // Writing to the key triggers its expiry, unless it has already been removed.
    assert_eq!(client.say("DEL short"), Reply::Int(0));
    assert_eq!(next(&mut listener), ("__keyevent@3__:expired".to_owned(), "short".to_owned()));
    client.say("FLUSHALL");
    client.say("CONFIG SET notify-keyspace-events K$");
    listener.say("PUNSUBSCRIBE");
    listener.say("PSUBSCRIBE __key*:*");
    client.say("SADD s x");
    client.say("SET n 1");
    assert_eq!(next(&mut listener), ("__keyspace@3__:n".to_owned(), "set".to_owned()));
    for command in ["CONFIG SET notify-keyspace-events Eg", "SET n 2", "DEL n"] {
        client.say(command);
    }
    assert_eq!(next(&mut listener), ("__keyevent@3__:del".to_owned(), "n".to_owned()));
}

#[test]
fn a_pattern_delivers_only_the_events_of_databases_that_the_user_may_read() {
    let server = serve(|config| {
        config.password = Some("secret".to_owned());
        config.users = vec!["eve:pw:r:db1:&*".parse().unwrap()];
    });
    let (mut eve, mut client) = (Client::connect(server.local_addr()), Client::connect(server.local_addr()));
    assert_eq!(eve.say("AUTH eve pw"), Reply::OK);
    eve.say("PSUBSCRIBE *");
    let mut witness = Client::connect(server.local_addr());
    witness.say("AUTH secret");
    witness.say("PSUBSCRIBE *");
    for command in ["AUTH secret", "CONFIG SET notify-keyspace-events E$", "SET hidden 1"] {
        assert_eq!(client.say(command), Reply::OK);
    }
    assert_eq!(next(&mut witness).1, "hidden");
    client.say("SELECT 1");
    client.say("SET shown 1");
    assert_eq!(next(&mut eve), ("__keyevent@1__:set".to_owned(), "shown".to_owned()));
}
