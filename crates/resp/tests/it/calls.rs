//! Scripts and commands that the leader of a replicated database runs.

use mnemon_resp::protocol::Reply;

use crate::client::Client;
use crate::cluster::on_three_nodes;

/// Increments a key, and then does something that the leader may have to decline.
const COUNT: &str = "local n = redis.call('INCR', KEYS[1])
if ARGV[1] == 'large' then return {n, string.rep('x', 100000)} end
if ARGV[1] == 'listing' then redis.call('DBSIZE') end
if ARGV[1] == 'copy' then redis.call('COPY', KEYS[1], KEYS[1], 'DB', 9, 'REPLACE') end
if ARGV[1] == 'slow' then for _ = 1, 3000000 do end end
return {n}";

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn calls_have_the_results_of_local_scripts() {
    on_three_nodes("calls", false, |nodes| {
        assert_eq!(Client::connect(nodes[0].resp_addr().unwrap()).say("T.PLACE db9 COPIES all"), Reply::OK);
        for (database, storage) in ["ram", "disc"].into_iter().enumerate() {
            let connect = |node: usize| {
                let mut client = Client::connect(nodes[node % 3].resp_addr().unwrap());
                assert_eq!(client.say(&format!("SELECT {database}")), Reply::OK);
                client
            };
            assert_eq!(
                connect(0).say(&format!("T.PLACE db{database} COPIES all STORAGE {storage}")),
                Reply::OK
            );
            a_declined_call_leaves_no_effect(&connect);
            for node in 0..3 {
                no_key_expires_within_a_call(connect(node));
                a_message_is_published_once(connect(node), connect(node));
                pipelined_updates_keep_their_order(connect(node));
            }
        }
    });
}

fn a_declined_call_leaves_no_effect(connect: &(impl Fn(usize) -> Client + Sync)) {
    const KINDS: [&str; 8] = ["", "", "large", "", "listing", "", "copy", "slow"];
    let run = |node: usize| {
        let mut client = connect(node);
        KINDS.map(|kind| match client.call(&["EVAL", COUNT, "1", "count", kind]) {
            Reply::Array(parts) if let Reply::Int(number) = parts[0] => number,
            other => panic!("{kind}: {other:?}"),
        })
    };
    let mut numbers: Vec<i64> = std::thread::scope(|scope| {
        let clients = Vec::from_iter((0..6).map(|node| scope.spawn(move || run(node))));
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter((1..).take(6 * KINDS.len())));
}

/// If the key expired between the script's `INCR` and the commit, it would be created again without an expiry.
fn no_key_expires_within_a_call(mut client: Client) {
    const LIMIT: &str = "local ttl = redis.call('PTTL', KEYS[1])
if redis.call('INCR', KEYS[1]) == 1 then redis.call('PEXPIRE', KEYS[1], 3) end
return ttl";
    for _ in 0..100 {
        let ttl = client.call(&["EVAL", LIMIT, "1", "limit"]);
        assert!(matches!(ttl, Reply::Int(-2 | 0..)), "{ttl:?}");
    }
}

fn a_message_is_published_once(mut client: Client, mut subscriber: Client) {
    const ANNOUNCE: &str =
        "redis.call('PUBLISH', 'news', ARGV[1]) return redis.call('SET', KEYS[1], ARGV[1])";
    assert!(!subscriber.say("SUBSCRIBE news").is_error());
    for text in ["first", "second", "third"] {
        assert_eq!(client.call(&["EVAL", ANNOUNCE, "1", "latest", text]), Reply::OK);
        assert_eq!(subscriber.receive().0, Reply::Array(["message", "news", text].map(Reply::bulk).into()));
    }
}

fn pipelined_updates_keep_their_order(mut client: Client) {
    let steps = [
        ("RPUSH a 1 2", ":2"),
        ("LMOVE a b LEFT RIGHT", "$1\r\n1"),
        ("RPOPLPUSH b c", "$1\r\n1"),
        ("LMOVE b c LEFT RIGHT", "$-1"),
        ("GETDEL c", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ("MSETNX d 4 e 5", ":1"),
        ("MSETNX e 6", ":0"),
        ("GETDEL e", "$1\r\n5"),
        ("PFADD f x", ":1"),
        ("PFADD f x", ":0"),
        ("DEL a b c d e f", ":4"),
    ];
    client.send_bytes(String::from_iter(steps.map(|(command, _)| format!("{command}\r\n"))).as_bytes());
    for (command, reply) in steps {
        assert_eq!(String::from_utf8(client.receive().1).unwrap(), format!("{reply}\r\n"), "{command}");
    }
}
