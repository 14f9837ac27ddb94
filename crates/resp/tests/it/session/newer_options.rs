//! Options and reply fields of Redis 7.2 and 7.4, which the differential test cannot compare with Redis 7.0.

use super::{Node, check};

#[test]
fn ranks_include_the_score_on_request() {
    check(
        &mut Node::new().client(),
        &[
            ("ZADD z 1.5 a 2 b", ":2\r\n"),
            ("ZRANK z a WITHSCORE", "*2\r\n:0\r\n$3\r\n1.5\r\n"),
            ("ZREVRANK z a withscore", "*2\r\n:1\r\n$3\r\n1.5\r\n"),
            ("ZRANK z none WITHSCORE", "*-1\r\n"),
            ("ZRANK z a WITHSCORES", "-ERR syntax error\r\n"),
            ("ZRANK z a WITHSCORE x", "-ERR wrong number of arguments for 'zrank' command\r\n"),
        ],
    );
}

#[test]
fn only_hscan_omits_values() {
    check(
        &mut Node::new().client(),
        &[
            ("HSET h f 1 g 2", ":2\r\n"),
            ("HSCAN h 0 NOVALUES MATCH f", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nf\r\n"),
            ("HSCAN h 0 MATCH NOVALUES", "*2\r\n$1\r\n0\r\n*0\r\n"),
            ("SCAN 0 NOVALUES", "-ERR NOVALUES option can only be used in HSCAN\r\n"),
        ],
    );
}

#[test]
fn xread_with_plus_returns_the_last_remaining_entry() {
    let mut client = Node::new().client();
    assert_eq!(client.say("XREAD STREAMS s +"), "*-1\r\n");
    for command in ["XADD s 1 f v", "XADD s 2 f v", "XADD s 3 f v", "XDEL s 3"] {
        client.say(command);
    }
    assert_eq!(client.say("XREAD COUNT 5 STREAMS s +"), client.say("XREAD STREAMS s 1"));
    assert!(client.say("XREADGROUP GROUP g a STREAMS s +").starts_with("-ERR The + ID is meaningless"));
}

#[test]
fn xinfo_reports_when_a_consumer_was_active() {
    let node = Node::new();
    let mut client = node.client();
    for command in ["XADD s 1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g a STREAMS s >"] {
        client.say(command);
    }
    node.clock.advance(7);
    assert!(client.say("XINFO CONSUMERS s g").ends_with("inactive\r\n:7\r\n"));
    assert!(client.say("XINFO STREAM s FULL").contains("active-time\r\n:1000000\r\n"));
}

#[test]
fn client_kill_selects_by_age() {
    let node = Node::new();
    let _old = node.client();
    node.clock.advance(5_000);
    let _young = node.client();
    check(
        &mut node.client(),
        &[
            ("CLIENT KILL MAXAGE 0", "-ERR maxage should be greater than 0\r\n"),
            ("CLIENT KILL MAXAGE x", "-ERR maxage is not an integer or out of range\r\n"),
            ("CLIENT KILL MAXAGE 6", ":0\r\n"),
            ("CLIENT KILL MAXAGE 5", ":1\r\n"),
        ],
    );
}

#[test]
fn client_info_shows_the_library_and_no_touch() {
    let mut client = Node::new().client();
    client.set_up(&["CLIENT SETINFO LIB-NAME lib", "CLIENT SETINFO lib-ver 1.2", "CLIENT NO-TOUCH on"]);
    assert!(client.say("CLIENT INFO").contains(" flags=T "));
    client.say("RESET");
    let info = client.say("CLIENT INFO");
    assert!(info.contains(" flags=N ") && info.contains(" lib-name=lib lib-ver=1.2\n"), "{info}");
}
