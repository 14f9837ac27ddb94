//! Data directories of released versions open intact: one from a killed node (log only), and one from a
//! stopped node (checkpoints and disk-only rows).

use std::fs::{self, OpenOptions};
use std::net::SocketAddr;
use std::path::Path;

use mnemon_node::Node;

use crate::{assert_replies, place};

/// The fixtures' log segments omit the zeros after the last entry.
const SEGMENT_BYTES: u64 = 16 << 20;

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a fixture") {
        let entry = entry.expect("an entry");
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &to);
            continue;
        }
        fs::copy(entry.path(), &to).expect("a copy");
        if to.extension().is_some_and(|extension| extension == "seg") {
            let segment = OpenOptions::new().write(true).open(&to).expect("the copy");
            segment.set_len(SEGMENT_BYTES).expect("room");
        }
    }
}

/// An array of JSON texts.
fn records(records: &[&str]) -> String {
    let texts = records.iter().map(|text| format!("${}\r\n{text}\r\n", text.len()));
    format!("*{}\r\n{}", records.len(), texts.collect::<String>())
}

async fn assert_fixture_opens(name: &str) {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/0.1").join(name);
    let data = place(&format!("released-{name}"));
    copy(&fixture, &data);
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
