//! Streams and their consumer groups.

use super::{Node, check};

#[test]
fn a_consumer_is_created_by_a_delivery_or_a_history_read() {
    check(
        &mut Node::new().client(),
        &[
            ("XADD x 1-1 f v", "$3\r\n1-1\r\n"),
            ("XGROUP CREATE x g 0", "+OK\r\n"),
            ("XCLAIM x g ada 0 5-5", "*0\r\n"),
            ("XAUTOCLAIM x g ada 0 0 JUSTID", "*3\r\n$3\r\n0-0\r\n*0\r\n*0\r\n"),
            ("XGROUP SETID x g $", "+OK\r\n"),
            ("XREADGROUP GROUP g ada STREAMS x >", "*-1\r\n"),
            ("XGROUP CREATECONSUMER x g ada", ":1\r\n"),
            ("XREADGROUP GROUP g alan STREAMS x 0", "*1\r\n*2\r\n$1\r\nx\r\n*0\r\n"),
            ("XGROUP CREATECONSUMER x g alan", ":0\r\n"),
            ("XCLAIM x g grace 0 1-1 FORCE JUSTID", "*1\r\n$3\r\n1-1\r\n"),
            ("XGROUP CREATECONSUMER x g grace", ":0\r\n"),
        ],
    );
}
