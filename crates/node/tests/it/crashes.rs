//! The default durability, and the alarm for local tables that a crash may have cost writes.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use mnemon_node::{Durability, Node, NodeBuilder};

use crate::{assert_replies, connect, get, place};

fn builder(data: &Path) -> NodeBuilder {
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    Node::builder().data(data).resp(any).http(any).resp_threads(1)
}

async fn start(data: &Path) -> Node {
    builder(data).start().await.expect("a node")
}

/// The directory that a kill at this moment would leave. Spare segments may be unfinished, and are not needed.
fn killed(data: &Path, name: &str) -> PathBuf {
    let image = place(name);
    std::fs::create_dir_all(&image).expect("a directory");
    for file in std::fs::read_dir(data).expect("a directory").flatten() {
        if file.path().is_file() && !file.file_name().to_string_lossy().starts_with("spare-") {
            // A temporary file may have been renamed since.
            let _ = std::fs::copy(file.path(), image.join(file.file_name()));
        }
    }
    image
}

/// The tables that the node's `data_lost` alarm names.
fn lost_tables(node: &Node) -> Option<String> {
    let response = get(node.http_addr().expect("HTTP"), "/api/v1/alarms");
    let (before, _) = response.split_once(": this node has crashed")?;
    assert!(response.contains("data_lost"), "{response}");
    before.rsplit('"').next().map(str::to_owned)
}

fn acknowledge(node: &Node) {
    let (http, body) = (node.http_addr().expect("HTTP"), r#"{"name":"data_lost","subject":"local"}"#);
    let (mut stream, mut response) = (connect(http), String::new());
    let head = format!("POST /api/v1/alarms/acknowledge HTTP/1.1\r\nhost: {http}\r\nconnection: close\r\n");
    let length = body.len();
    let request = format!("{head}content-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}");
    stream.write_all(request.as_bytes()).expect("it reads");
    stream.read_to_string(&mut response).expect("it answers");
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_raises_data_lost_for_the_local_tables_that_it_affects() {
    let data = place("crashes");
    let node = start(&data).await;
    let tables = "T.CREATE safe\r\nT.CREATE fast DURABILITY interval:1000\r\nT.CREATE cache STORAGE ram\r\n";
    assert_replies(node.resp_addr().expect("RESP"), tables, &"+OK\r\n".repeat(3));
    let (after_kill, after_reboot) = (killed(&data, "crashes-killed"), killed(&data, "crashes-rebooted"));
    std::fs::write(after_reboot.join("running"), "another boot").expect("a file");
    node.shutdown().await;

    let of_kill = if cfg!(target_os = "linux") { "cache" } else { "cache, fast" };
    // The alarm survives a clean restart.
    let runs = [(&data, None), (&after_kill, Some(of_kill)), (&after_reboot, Some("cache, fast"))];
    for (data, expected) in runs.into_iter().chain([runs[2]]) {
        let node = start(data).await;
        assert_eq!(lost_tables(&node).as_deref(), expected);
        node.shutdown().await;
    }
    let node = start(&after_reboot).await;
    acknowledge(&node);
    node.shutdown().await;
    let node = start(&after_reboot).await;
    assert_eq!(lost_tables(&node), None);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn existing_tables_and_databases_keep_their_durability_until_it_is_changed() {
    let (data, interval) = (place("kept-durability"), Durability::Interval(1_000));
    let durabilities = |node: &Node| {
        ["db0", "db1", "old", "new"].map(|name| node.catalog().get(name).expect(name).schema().durability())
    };
    let node = builder(&data).default_durability(interval).start().await.expect("a node");
    assert_replies(node.resp_addr().expect("RESP"), "T.CREATE old\r\nSET k v\r\n", "+OK\r\n+OK\r\n");
    node.shutdown().await;

    let node = start(&data).await;
    let resp = node.resp_addr().expect("RESP");
    assert_replies(resp, "T.CREATE new\r\n", "+OK\r\n");
    assert_eq!(durabilities(&node), [interval, interval, interval, Durability::Commit]);
    assert_replies(resp, "T.STORAGE db0 disc DURABILITY commit\r\nSET l w\r\n", "+OK\r\n+OK\r\n");
    assert_replies(resp, "T.STORAGE db0 ram\r\n", "-");
    let image = killed(&data, "kept-durability-killed");
    node.shutdown().await;

    let node = start(&image).await;
    assert_eq!(durabilities(&node), [Durability::Commit, interval, interval, Durability::Commit]);
    assert_replies(node.resp_addr().expect("RESP"), "EXISTS k l\r\n", ":2\r\n");
    node.shutdown().await;
}
