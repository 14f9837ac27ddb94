//! HyperLogLog values and counts, compared with those of Redis.

use mnemon_resp::protocol::Reply;

use super::redis::Redis;
use crate::client::{Client, serve};

/// Passes a client of this server and a client of Redis to `test`.
fn with_both(test: impl FnOnce(&mut [Client; 2])) {
    let Some(redis) = Redis::start() else { return };
    let server = serve(|_| {});
    test(&mut [server.local_addr(), redis.addr].map(Client::connect));
}

fn compare([ours, theirs]: &mut [Client; 2], commands: &[&str]) {
    for command in commands {
        assert_eq!(ours.say(command), theirs.say(command), "{command:.60}");
    }
}

fn store(client: &mut Client, key: &str, value: &[u8]) {
    assert_eq!(client.call(&[&b"SET"[..], key.as_bytes(), value]), Reply::OK);
}

#[test]
fn sketches_have_the_counts_of_redis_and_move_in_both_directions() {
    with_both(|both| {
        compare(both, &["PFADD k", "PFADD k", "GET k", "PFCOUNT k", "PFCOUNT none", "PFMERGE all"]);
        compare(both, &["PFADD few x y z", "GET few"]);
        for size in [1_usize, 10, 100, 1_000, 500, 300, 2, 3, 5_000, 60_000, 20] {
            let elements: Vec<String> =
                (0..size).map(|n| format!("{size}:{n}{}", "x".repeat(n % 17))).collect();
            let add = format!("PFADD k {}", elements.join(" "));
            compare(both, &[add.as_str(), add.as_str(), "PFCOUNT k", "PFCOUNT few none k"]);
            compare(both, &["PFMERGE all few k", "PFCOUNT all"]);
            // Each server continues with the other's value.
            let values = both.each_mut().map(|client| client.say("GET k"));
            for (client, value) in both.iter_mut().rev().zip(values) {
                let Reply::Bulk(value) = value else { panic!("the sketch is not a string") };
                store(client, "k", &value);
            }
            compare(both, &["PFCOUNT k"]);
        }
        compare(both, &["GETRANGE k 16 -1", "GETRANGE all 16 -1"]);
    });
}

#[test]
fn invalid_sketches_get_the_errors_of_redis() {
    with_both(|both| {
        let value =
            |encoding: u8, payload: &[u8]| [&b"HYLL"[..], &[encoding][..], &[0x80; 11][..], payload].concat();
        let commands = ["PFCOUNT k", "PFCOUNT none k", "PFMERGE to k", "PFMERGE k", "PFADD k", "EXISTS to"];
        for invalid in [b"HYLL".to_vec(), value(0, b"short"), value(2, b"\x7f\xff"), value(1, b"")] {
            both.iter_mut().for_each(|client| store(client, "k", &invalid));
            compare(both, &commands);
            compare(both, &["PFADD k x"]);
        }
        for invalid in [value(1, b"\x7f"), value(1, b"\x7f\xfe"), value(1, b"\x7f\xffhello")] {
            both.iter_mut().for_each(|client| store(client, "k", &invalid));
            compare(both, &commands);
        }
        compare(both, &["DEL k", "RPUSH k x"]);
        compare(both, &commands);
    });
}

#[test]
fn a_sketch_keeps_its_ttl_and_is_written_only_if_a_register_changes() {
    with_both(|both| {
        compare(both, &["PFADD k a", "EXPIREAT k 9000000000", "PFADD k b", "PFMERGE k", "EXPIRETIME k"]);
        for add in ["PFADD k a", "PFADD k c"] {
            compare(both, &["WATCH k", add, "MULTI", "PFADD k d", "PFCOUNT k", "EXEC"]);
        }
    });
}
