//! Rows that exceed the largest message are copied in pieces. The nodes have small messages, so that the rows are small.

use mnemon::backup::{Mode, RestorePlan};
use mnemon::{Consistency, Kind, Node, NodeBuilder, Placement};

use crate::cluster::{cluster_with, start_member, stop};
use crate::remote::on;
use crate::remote_commands::Client;
use crate::replica_storage::eventually;

const MESSAGE_BYTES: usize = 32 << 10;
/// The number of elements in each row. Together they exceed a message.
const ELEMENTS: usize = 40;

fn with_small_messages(builder: NodeBuilder) -> NodeBuilder {
    builder.max_message_bytes(MESSAGE_BYTES).resp(([127, 0, 0, 1], 0).into()).password("operator")
}

fn element(number: usize) -> String {
    format!("{number:04}").repeat(250)
}

/// Writes a large row of each type.
async fn write_rows(node: &Node) {
    let mut client = Client::connect(node, 0).await;
    for number in 1..=ELEMENTS {
        let text = element(number);
        let strings = format!("APPEND string {text}\r\nRPUSH list {text}\r\nHSET hash {number} {text}");
        client
            .send(&format!(
                "{strings}\r\nSADD set {text}\r\nZADD zset {number} {text}\r\nXADD stream {number} f {text}"
            ))
            .await;
        for _ in 0..6 {
            assert!(client.reply().await.starts_with(char::is_numeric));
        }
    }
    let fields = "HPEXPIREAT hash 9000000000000 FIELDS 1 7";
    client
        .check(&[("PEXPIREAT list 9000000000000", "1"), (fields, "1"), ("XGROUP CREATE stream g 5", "OK")])
        .await;
}

/// Describes the rows in replies that each fit in a message.
async fn read_rows(node: &Node) -> String {
    let mut client = Client::connect(node, 0).await;
    let mut reads =
        ["DBSIZE", "STRLEN string", "LLEN list", "HLEN hash", "SCARD set", "ZCARD zset", "XLEN stream"]
            .map(str::to_owned)
            .to_vec();
    reads.extend(
        ["PEXPIRETIME list", "HPEXPIRETIME hash FIELDS 2 7 8", "XINFO GROUPS stream"].map(str::to_owned),
    );
    for number in [1, 17, ELEMENTS] {
        let (text, start) = (element(number), number * 1_000 - 20);
        reads.extend([format!("GETRANGE string {start} {}", start + 40), format!("LINDEX list -{number}")]);
        reads.extend([
            format!("HGET hash {number}"),
            format!("SISMEMBER set {text}"),
            format!("ZSCORE zset {text}"),
        ]);
        reads.push(format!("XRANGE stream {number} {number}"));
    }
    let mut replies = String::new();
    for read in reads {
        client.send(&read).await;
        replies += &format!("{}\n", client.reply().await);
    }
    replies
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn large_rows_of_a_database_are_moved_copied_to_new_replicas_and_restored() {
    let mut nodes = cluster_with("large_database_rows", 1, |builder| {
        with_small_messages(builder).default_copies(Placement::Local)
    })
    .await;
    write_rows(&nodes[0]).await;
    let expected = read_rows(&nodes[0]).await;
    assert!(expected.starts_with("6\n40000\n40\n40\n40\n40\n40\n9000000000000\n"), "{expected}");
    nodes[0].place_table("db0", Placement::All).await.unwrap();

    // A new member starts from a snapshot.
    nodes.push(
        start_member(with_small_messages(Node::builder()), "large_database_rows", 2, nodes.first()).await,
    );
    eventually(async || {
        nodes[1].catalog().directory().replica("db0").ok().filter(|db| db.check_open().is_ok())
    })
    .await;
    assert_eq!(read_rows(&nodes[1]).await, expected);

    nodes[1].partition_table("db0", 2, 1).await.unwrap();
    assert_eq!(read_rows(&nodes[1]).await, expected);
    nodes[0].backup(Some("b"), None).await.unwrap();
    let mut client = Client::connect(&nodes[0], 0).await;
    let partitions = nodes[0].catalog().get("db0").unwrap().partitions().unwrap().names().to_vec();
    // Selected partitions are filled in place, and a whole database by a migration.
    for tables in [partitions, vec!["db0".to_owned()]] {
        client.check(&[("FLUSHDB", "OK")]).await;
        nodes[0].restore("b", RestorePlan::only(tables, Mode::Clear)).await.unwrap();
        assert_eq!(read_rows(&nodes[1]).await, expected);
    }

    // One command is one commit, so it cannot copy such a row to another group.
    nodes[0].place_table("db1", Placement::All).await.unwrap();
    client.send("COPY list copy DB 1").await;
    let copied = client.reply().await;
    assert!(copied.starts_with("TOOLARGE"), "{copied}");
    assert_eq!(read_rows(&nodes[0]).await, expected);
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_bags_and_records_are_restored_and_reach_disk_only_replicas() {
    let nodes = cluster_with("large_table_rows", 2, with_small_messages).await;
    let (node, other) = (&nodes[0], &nodes[1]);
    let bag = node.create_table::<(u8, String)>("bag").kind(Kind::Bag).copies(on(&["n1"])).await.unwrap();
    let records = Vec::from_iter((0..ELEMENTS).map(|number| (1, element(number))));
    for record in &records {
        bag.write(record).await.unwrap();
    }
    let large = (1, Vec::from_iter((0..ELEMENTS).map(element)).concat());
    let set = node.create_table::<(u8, String)>("set").copies(Placement::Local).await.unwrap();
    set.write(&large).await.unwrap();
    node.place_table("set", on(&["n1"])).await.unwrap();
    node.backup(Some("b"), None).await.unwrap();
    for is_dropped in [false, true] {
        if is_dropped {
            node.drop_table("bag").await.unwrap();
            node.drop_table("set").await.unwrap();
        }
        node.restore("b", RestorePlan::only(["bag", "set"], Mode::Clear)).await.unwrap();
        assert_eq!(node.table::<(u8, String)>("bag").unwrap().lookup(&1).await.unwrap(), records);
        assert_eq!(node.table("set").unwrap().read(&1).await.unwrap(), Some(large.clone()));
    }
    for nodes in ["n1:disc_only", "n1:disc_only,n2:disc_only", "n2:disc_only"] {
        node.place_table("set", nodes.parse().unwrap()).await.unwrap();
    }
    assert_eq!(eventually(async || other.table("set").ok()?.read(&1).await.ok()).await, Some(large));
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_eventual_row_is_replicated_and_loaded_by_a_new_node() {
    let mut nodes = cluster_with("large_eventual_rows", 2, with_small_messages).await;
    let large = (1, Vec::from_iter((0..ELEMENTS).map(element)).concat());
    let table = nodes[0].create_table::<(u8, String)>("t").consistency(Consistency::Eventual).await.unwrap();
    table.write(&large).await.unwrap();
    nodes.push(
        start_member(with_small_messages(Node::builder()), "large_eventual_rows", 3, nodes.first()).await,
    );
    for node in &nodes {
        assert_eq!(
            eventually(async || node.table::<(u8, String)>("t").ok()?.read(&1).await.ok()?).await,
            large
        );
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_below_level_19_keeps_rows_whole() {
    let nodes =
        cluster_with("whole_rows", 1, |builder| with_small_messages(builder).max_format_level(18)).await;
    nodes[0].place_table("db0", Placement::All).await.unwrap();
    assert_eq!(nodes[0].catalog().limits().allowed_piece_bytes(), None);
    stop(nodes).await;
}
