//! Nodes that support different format levels.

use mnemon::{Error, Node, Placement};

use crate::cluster::{cluster_with, start_member, stop};
use crate::directory;

#[tokio::test(flavor = "multi_thread")]
async fn the_level_rises_with_the_last_upgraded_node_and_then_excludes_older_ones() {
    let mut nodes = cluster_with("rising_level", 1, |builder| builder.max_format_level(18)).await;
    nodes.push(start_member(Node::builder(), "rising_level", 2, nodes.first()).await);
    let refused = nodes[1].set_default_copies(Placement::Local).await.unwrap_err();
    assert_eq!(refused, Error::NeedsUpgrade { level: 19, nodes: vec!["n1".to_owned()] });

    nodes.remove(0).shutdown().await;
    nodes.push(start_member(Node::builder(), "rising_level", 1, nodes.first()).await);
    nodes[0].set_default_copies(Placement::Local).await.unwrap();

    let old = Node::builder()
        .name("n3")
        .data(directory("upgrade_old"))
        .secret("of these tests")
        .max_format_level(18);
    let old = old.cluster(([127, 0, 0, 1], 0).into()).join([nodes[0].cluster_addr().unwrap().to_string()]);
    let refused = old.start().await.unwrap_err().to_string();
    assert!(refused.contains("but this node accepts 18 to 18"), "{refused}");
    stop(nodes).await;
}
