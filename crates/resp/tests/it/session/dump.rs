//! Values in Redis's serialization format.

use super::{Node, check};

#[test]
fn a_dumped_value_is_restored_with_another_expiry() {
    let mut client = Node::new().client();
    for command in [
        "SET text hello",
        "RPUSH list a 1",
        "SADD set a",
        "ZADD zset 1.5 a",
        "HSET hash f v",
        "XADD stream 1-1 f v",
    ] {
        client.say(command);
        let key = command.split(' ').nth(1).unwrap().as_bytes();
        let dumped = client.call(&[b"DUMP", key]);
        let start = dumped.iter().position(|byte| *byte == b'\n').unwrap() + 1;
        let payload = &dumped[start..dumped.len() - 2];
        assert_eq!(
            client.call(&[b"RESTORE", key, b"0", payload]),
            b"-BUSYKEY Target key name already exists.\r\n"
        );
        assert_eq!(client.call(&[b"RESTORE", b"copy", b"5000", payload, b"REPLACE"]), b"+OK\r\n");
        assert_eq!(client.say("PTTL copy"), ":5000\r\n");
        assert_eq!(client.call(&[b"DUMP", b"copy"]), dumped, "{command}");
        let past: [&[u8]; 6] = [b"RESTORE", b"copy", b"1", payload, b"ABSTTL", b"REPLACE"];
        assert_eq!(client.call(&past), b"+OK\r\n");
        assert_eq!(client.say("EXISTS copy"), ":0\r\n", "its time has passed");
        let mut changed = payload.to_vec();
        changed[1] ^= 1;
        let refused = b"-ERR DUMP payload version or checksum are wrong\r\n";
        assert_eq!(client.call(&[b"RESTORE", b"copy", b"0", &changed]), refused);
    }
    check(
        &mut client,
        &[
            ("DUMP nothing", "$-1\r\n"),
            ("RESTORE k -1 x", "-ERR Invalid TTL value, must be >= 0\r\n"),
            ("RESTORE k 0 x LATER", "-ERR syntax error\r\n"),
            ("RESTORE k 0 x FREQ 256", "-ERR Invalid FREQ value, must be >= 0 and <= 255\r\n"),
        ],
    );
}
