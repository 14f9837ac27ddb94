//! An atom written by a Rust program and the same string written by a client match as one value.

use std::net::SocketAddr;

use mnemon_node::Node;

use crate::{assert_replies, place};

/// The expected RESP array for the records with these IDs.
fn records(ids: &[u8]) -> String {
    let record = |id: &u8| {
        let state = if id % 2 == 1 { "{\"$atom\":\"Book\"}" } else { "\"Book\"" };
        let text = format!("{{\"id\":{id},\"state\":{state}}}");
        format!("${}\r\n{text}\r\n", text.len())
    };
    format!("*{}\r\n{}", ids.len(), ids.iter().map(record).collect::<String>())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_string_matches_the_equal_atom_in_every_storage() {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let node = Node::builder().data(place("spellings")).resp(any).start().await.expect("a node");
    let addr = node.resp_addr().expect("a listener");
    assert_replies(addr, "T.WAIT 30000 db0\r\n", "+OK\r\n");
    for storage in ["ram", "disc", "disc_only"] {
        let create =
            format!("T.CREATE {storage} KIND ordered_set ATTRS id,state INDEX state STORAGE {storage}\r\n");
        assert_replies(addr, &create, "+OK\r\n");
        let write =
            |id: u8, state: &str| format!("T.WRITE {storage} '{{\"id\":{id},\"state\":{state}}}'\r\n");
        let (atom, text) = ("{\"$atom\":\"Book\"}", "\"Book\"");
        assert_replies(
            addr,
            &(write(1, atom) + &write(2, text) + &write(9, "null")),
            "+OK\r\n+OK\r\n+OK\r\n",
        );
        for asked in [format!("T.INDEXREAD {storage} state"), format!("T.MATCH {storage}")] {
            let is_match = asked.starts_with("T.MATCH");
            for value in [atom, text] {
                let value = if is_match { format!("{{\"state\":{value}}}") } else { value.to_owned() };
                assert_replies(addr, &format!("{asked} '{value}'\r\n"), &records(&[1, 2]));
                let queued = format!("MULTI\r\n{}{asked} '{value}'\r\nEXEC\r\n", write(3, atom));
                let answer = format!("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n{}", records(&[1, 3, 2]));
                assert_replies(addr, &queued, &answer);
                assert_replies(addr, &format!("T.DELETE {storage} 3\r\n"), ":1\r\n");
            }
        }
        assert_replies(addr, &format!("T.MATCH {storage} '{{\"state\":\"nil\"}}'\r\n"), "*0\r\n");
    }
    node.shutdown().await;
}
