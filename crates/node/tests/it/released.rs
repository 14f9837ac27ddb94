//! Data directories of released versions open intact: one from a killed node (log only), and one from a
//! stopped node (checkpoints and disk-only rows).

use std::net::SocketAddr;
use std::path::Path;

use mnemon_node::Node;

use crate::{assert_replies, place};

/// An array of JSON texts.
fn records(records: &[&str]) -> String {
    let texts = records.iter().map(|text| format!("${}\r\n{text}\r\n", text.len()));
    format!("*{}\r\n{}", records.len(), texts.collect::<String>())
}

async fn assert_fixture_opens(name: &str) {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/0.1").join(name);
    let data = place(&format!("released-{name}"));
    mnemon_testkit::unpack_fixture(&fixture, &data);
    let ada = r#"{"id":1,"name":"Ada","age":37}"#;
    // The second start reads what the first has written.
    for start in 1..=2 {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let node = Node::builder().data(&data).resp(any).start().await.expect("a node");
        let addr = node.resp_addr().expect("a listener");
        assert_replies(addr, "T.WAIT 30000 users edges db0\r\n", "+OK\r\n");
        assert_replies(addr, "T.READ users 1\r\n", &records(&[ada]));
        assert_replies(addr, "T.INDEXREAD users age 37\r\n", &records(&[ada]));
        assert_replies(addr, "T.READ users 2\r\n", &records(&[r#"{"id":2,"name":"Bob","age":null}"#]));
        let edges = [r#"{"from":"a","to":"b"}"#, r#"{"from":"a","to":{"$atom":"c"}}"#];
        assert_replies(addr, "T.READ edges '\"a\"'\r\n", &records(&edges));
        // The table `cache` is in RAM only, so it is empty.
        assert_replies(addr, "T.MATCH cache '{}'\r\n", "*0\r\n");
        assert_replies(
            addr,
            "GET k\r\nHGET h b\r\nPEXPIRETIME t\r\n",
            "$1\r\nv\r\n$1\r\n2\r\n:4102444800000\r\n",
        );
        assert_replies(addr, "INCR n\r\n", &format!(":{}\r\n", start + 1));
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_a_killed_node_of_version_0_1_opens_whole() {
    assert_fixture_opens("killed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_a_stopped_node_of_version_0_1_opens_whole() {
    assert_fixture_opens("stopped").await;
}
