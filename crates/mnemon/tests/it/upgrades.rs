//! Nodes that support different format levels.

use mnemon::{Error, Node};

use crate::cluster::{cluster_with, start_member, stop};
use crate::directory;
use crate::remote::on;

#[tokio::test(flavor = "multi_thread")]
async fn the_level_rises_with_the_last_upgraded_node_and_then_excludes_older_ones() {
    let mut nodes = cluster_with("upgrade", 1, |builder| builder.max_format_level(5)).await;
    nodes.push(start_member(Node::builder(), "upgrade", 2, nodes.first()).await);
    nodes[0].create_table::<(u8, u8)>("t").copies(on(&["n1"])).await.unwrap().write(&(1, 2)).await.unwrap();
    let to_text = |(key, value): (u8, u8)| (key, value.to_string());
    let refused = nodes[1].transform_table("t", to_text).await.unwrap_err();
    assert_eq!(refused, Error::NeedsUpgrade { level: 6, nodes: vec!["n1".to_owned()] });

    nodes.remove(0).shutdown().await;
    nodes.push(start_member(Node::builder(), "upgrade", 1, nodes.first()).await);
    let table = nodes[0].transform_table("t", to_text).await.unwrap();
    assert_eq!(table.read(&1).await, Ok(Some((1, "2".to_owned()))));

    let old = Node::builder()
        .name("n3")
        .data(directory("upgrade_old"))
        .secret("of these tests")
        .max_format_level(5);
    let old = old.cluster(([127, 0, 0, 1], 0).into()).join([nodes[0].cluster_addr().unwrap().to_string()]);
    let refused = old.start().await.unwrap_err().to_string();
    assert!(refused.contains("but this node accepts 5 to 5"), "{refused}");
    stop(nodes).await;
}
