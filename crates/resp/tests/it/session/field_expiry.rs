//! The expiry of hash fields.

use super::{Client, Node};

/// Like `super::check`, with spaces in place of the line ends in replies.
fn check(client: &mut Client, script: &[(&str, &str)]) {
    for (command, reply) in script {
        assert_eq!(client.say(command).replace("\r\n", " ").trim_end(), *reply, "{command}");
    }
}

/// A hash `h` whose field `a` has expired but is still stored, and whose field `b` expires in 900 ms.
fn half_expired() -> (Node, Client) {
    let node = Node::new();
    let mut client = node.client();
    check(
        &mut client,
        &[
            ("HSET h a 1 b 2", ":2"),
            ("HPEXPIRE h 100 FIELDS 1 a", "*1 :1"),
            ("HEXPIRE h 1 FIELDS 1 b", "*1 :1"),
        ],
    );
    node.clock.advance(100);
    (node, client)
}

/// The expected replies are those of Valkey 9.1.
#[test]
fn fields_are_set_and_read_together_with_their_expiry() {
    let count = "-ERR numfields should be greater than 0 and match the provided number of fields";
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    check(
        &mut Node::new().client(),
        &[
            ("SET s v", "+OK"),
            ("HSETEX s FIELDS 1 a 1", wrong_type),
            ("HSETEX s EX x FIELDS 1 a 1", wrong_type),
            ("HSETEX s FNX FIELDS 1 a 1", wrong_type),
            ("HGETEX s EX 5 FIELDS 1 a", wrong_type),
            ("HGETDEL s FIELDS 1 a", wrong_type),
            ("HSETEX h FIELDS 2 a 1", count),
            ("HSETEX h EX 1 a 1", count),
            ("HSETEX h FIELDS x a 1", "-ERR value is not an integer or out of range"),
            ("HSETEX h EX -1 FIELDS 1 a 1", "-ERR invalid expire time in 'hsetex' command"),
            ("HSETEX h EX 100 PX 100 FIELDS 1 a 1", "-ERR syntax error"),
            ("HSETEX h FNX FXX FIELDS 1 a 1", "-ERR syntax error"),
            ("HSETEX h PERSIST FIELDS 1 a 1", "-ERR syntax error"),
            ("HSETEX h EX 0 FIELDS 1 a 1", ":1"),
            ("HSETEX h XX FIELDS 1 a 1", ":0"),
            ("HSETEX h FXX FIELDS 1 a 1", ":0"),
            ("HSETEX h NX FNX EX 100 FIELDS 2 a 1 b 2", ":1"),
            ("HSETEX h NX FIELDS 1 c 1", ":0"),
            ("HSETEX h FNX FIELDS 2 a 1 c 1", ":0"),
            ("HSETEX h FXX FIELDS 2 a 1 c 1", ":0"),
            ("HSETEX h KEEPTTL FIELDS 2 a 5 c 1", ":1"),
            ("HSETEX h FIELDS 1 b 5", ":1"),
            ("HTTL h FIELDS 3 a b c", "*3 :100 :-1 :-1"),
            ("HSETEX h PXAT 1 FIELDS 2 b 5 z 1", ":1"),
            ("HGETEX h FIELDS 3 a b z", "*3 $1 5 $-1 $-1"),
            ("HGETEX h EX 50 FIELDS 2 c z", "*2 $1 1 $-1"),
            ("HGETEX h PERSIST FIELDS 1 a", "*1 $1 5"),
            ("HTTL h FIELDS 2 a c", "*2 :-1 :50"),
            ("HGETEX h KEEPTTL FIELDS 1 a", "-ERR syntax error"),
            ("HGETEX h EX 0 FIELDS 2 a a", "*2 $1 5 $-1"),
            ("HGETEX none EX 5 FIELDS 1 a", "*1 $-1"),
            ("HGETDEL h FIELDS 0 c", count),
            ("HGETDEL h FIELDS 3 c c z", "*3 $1 1 $-1 $-1"),
            ("EXISTS h", ":0"),
        ],
    );
}

#[test]
fn expiry_times_are_set_read_and_removed() {
    check(
        &mut Node::new().client(),
        &[
            ("HEXPIRE h 1 FIELDS 2 a b", "*2 :-2 :-2"),
            ("HTTL h FIELDS 1 a", "*1 :-2"),
            ("HSET h a 1 b 2", ":2"),
            ("HPEXPIRE h 1200 NX FIELDS 3 a a z", "*3 :1 :0 :-2"),
            ("HTTL h FIELDS 3 a b z", "*3 :2 :-1 :-2"),
            ("HEXPIRETIME h FIELDS 1 a", "*1 :1002"),
            ("HPEXPIRETIME h FIELDS 1 a", "*1 :1001200"),
            ("HEXPIRE h 5 XX FIELDS 2 a b", "*2 :1 :0"),
            ("HEXPIREAT h 1006 GT FIELDS 2 a b", "*2 :1 :0"),
            ("HPEXPIREAT h 1006000 LT FIELDS 2 a b", "*2 :0 :1"),
            ("HINCRBY h a 1", ":2"),
            ("HINCRBYFLOAT h a 1", "$1 3"),
            ("HSET h b 3", ":0"),
            ("HPTTL h FIELDS 2 a b", "*2 :6000 :-1"),
            ("TTL h", ":-1"),
            ("HPERSIST h FIELDS 3 a a z", "*3 :1 :-1 :-2"),
            ("HEXPIRE h 0 FIELDS 3 a a b", "*3 :2 :-2 :2"),
            ("EXISTS h", ":0"),
        ],
    );
}

#[test]
fn invalid_arguments_get_the_errors_of_redis() {
    check(
        &mut Node::new().client(),
        &[
            ("HEXPIRE h x FIELDS 1 a", "-ERR value is not an integer or out of range"),
            ("HEXPIRE h -1 FIELDS 1 a", "-ERR invalid expire time, must be >= 0"),
            ("HPEXPIREAT h 70368744177664 FIELDS 1 a", "-ERR invalid expire time in 'hpexpireat' command"),
            ("HEXPIRE h 1 FIELDS 0 a", "-ERR Parameter `numFields` should be greater than 0"),
            ("HTTL h NAMES 1 a", "-ERR Mandatory argument FIELDS is missing or not at the right position"),
            ("HTTL h FIELDS x a", "-ERR Number of fields must be a positive integer"),
            ("HPERSIST h FIELDS 2 a", "-ERR The `numfields` parameter must match the number of arguments"),
            ("SET s x", "+OK"),
            ("HEXPIRE s x FIELDS 1 a", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ],
    );
}

#[test]
fn an_expired_field_is_absent_in_commands_transactions_and_scripts() {
    for (command, reply) in [
        ("HGET h a", "$-1"),
        ("HLEN h", ":1"),
        ("HGETALL h", "*2 $1 b $1 2"),
        ("HSCAN h 0", "*2 $1 0 *2 $1 b $1 2"),
        ("HRANDFIELD h -2", "*2 $1 b $1 b"),
        ("HTTL h FIELDS 1 a", "*1 :-2"),
        ("HSET h a 5", ":1"),
        ("HSETNX h a 5", ":1"),
        ("HINCRBY h a 5", ":5"),
        ("HDEL h a", ":0"),
        ("HPERSIST h FIELDS 1 a", "*1 :-2"),
        ("HEXPIRE h 5 FIELDS 1 a", "*1 :-2"),
    ] {
        check(&mut half_expired().1, &[(command, reply)]);
        check(
            &mut half_expired().1,
            &[("MULTI", "+OK"), (command, "+QUEUED"), ("EXEC", &format!("*1 {reply}"))],
        );
        check(
            &mut half_expired().1,
            &[(&format!("EVAL 'return redis.call(unpack(ARGV))' 1 h {command}"), reply)],
        );
    }
    check(
        &mut half_expired().1,
        &[("RPUSH l h", ":1"), ("SORT l BY nosort GET *->a GET *->b", "*2 $-1 $1 2")],
    );
}

#[test]
fn the_key_disappears_with_its_last_live_field() {
    check(&mut half_expired().1, &[("HDEL h b", ":1"), ("EXISTS h", ":0")]);
    let (node, mut client) = half_expired();
    node.clock.advance(900);
    check(&mut client, &[("TYPE h", "+none"), ("KEYS *", "*0"), ("INCR h", ":1")]);
}

#[test]
fn only_a_field_that_expires_after_watch_aborts_the_transaction() {
    for (wait_ms, reply) in [(899, "*1 :3"), (900, "*-1")] {
        let (node, mut client) = half_expired();
        check(&mut client, &[("HSET h c 3", ":1"), ("WATCH h", "+OK")]);
        node.clock.advance(wait_ms);
        check(&mut client, &[("MULTI", "+OK"), ("HINCRBY h b 1", "+QUEUED"), ("EXEC", reply)]);
    }
}

#[test]
fn expiry_times_follow_a_hash_that_is_renamed_copied_moved_or_dumped() {
    let (_node, mut client) = half_expired();
    check(
        &mut client,
        &[
            ("HSET h c 3", ":1"),
            ("RENAME h i", "+OK"),
            ("COPY i j", ":1"),
            ("MOVE j 1", ":1"),
            ("SELECT 1", "+OK"),
            ("HPTTL j FIELDS 3 a b c", "*3 :-2 :900 :-1"),
        ],
    );
    let dumped = client.call(&[b"DUMP", b"j"]);
    let start = dumped.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    assert_eq!(client.call(&[b"RESTORE", b"k", b"0", &dumped[start..dumped.len() - 2]]), b"+OK\r\n");
    check(&mut client, &[("HPTTL k FIELDS 3 a b c", "*3 :-2 :900 :-1")]);
}

#[test]
fn expired_fields_of_a_large_hash_are_reclaimed_without_access() {
    let (node, mut client) = half_expired();
    let fields: Vec<_> = (0..1_500).map(|number| number.to_string()).collect();
    client.say(&format!("HSET h {} v", fields.join(" v ")));
    client.say(&format!("HPEXPIRE h 1 FIELDS 1500 {}", fields.join(" ")));
    node.clock.advance(1);
    check(&mut client, &[("HLEN h", ":1"), ("HSCAN h 0 COUNT 2000", "*2 $1 0 *2 $1 b $1 2")]);
    let memory = || node.catalog.database(0).local().unwrap().get(b"h").unwrap().unwrap().memory();
    assert!(memory() > 50_000);
    reclaim(&node, &mut client);
    assert!(memory() < 500);
    node.clock.advance(899);
    reclaim(&node, &mut client);
    check(&mut client, &[("DBSIZE", ":0")]);
}

fn reclaim(node: &Node, client: &mut Client) {
    for _ in 0..3 {
        node.catalog.database(0).local().unwrap().expire(16);
        // This write is answered after any removals that were only proposed.
        client.say("DEL other");
    }
}
