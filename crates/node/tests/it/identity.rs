//! A node that is started from a copy of a running node's directory, or under its name.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use mnemon_node::{Node, NodeBuilder, NodeError};
use mnemon_table::TableError;

use crate::place;

async fn start(name: &str, data: &Path, through: Option<&Node>) -> Result<Node, NodeError> {
    builder(name, data, through).start().await
}

fn builder(name: &str, data: &Path, through: Option<&Node>) -> NodeBuilder {
    let join = through.and_then(Node::cluster_addr).map(|address| address.to_string());
    let node = Node::builder().name(name).data(data).cluster(SocketAddr::from(([127, 0, 0, 1], 0)));
    node.secret("the secret of the identity tests").join(join)
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("it can be created");
    for entry in std::fs::read_dir(from).expect("it can be listed") {
        let entry = entry.expect("it can be listed");
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to);
        } else {
            std::fs::copy(&from, &to).expect("it can be copied");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_running_node_is_refused_but_a_restart_at_a_new_address_is_not() {
    let data = place("cloned-directory");
    let first = start("n1", &data.join("n1"), None).await.expect("it founds a cluster");
    start("n2", &data.join("n2"), Some(&first)).await.expect("it joins").shutdown().await;
    copy(&data.join("n2"), &data.join("twin"));
    let second = start("n2", &data.join("n2"), Some(&first)).await.expect("it restarts on another port");

    // The copy finds the original through the other member.
    let refused = start("n2", &data.join("twin"), None).await.expect_err("the original is running");
    let original = second.cluster_addr().expect("it is a member");
    assert!(
        refused.to_string().contains(&format!("copied from the node that is running at {original}")),
        "{refused}"
    );
    second.shutdown().await;
    first.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_node_keeps_its_databases_closed_until_it_starts_alone() {
    let data = place("refused-name");
    let first = start("n1", &data.join("first"), None).await.unwrap();
    let refused = builder("n1", &data.join("second"), Some(&first));
    let refused = refused.load_in_background(true).start().await.unwrap();
    assert!(matches!(refused.loaded().await, Err(NodeError::Cluster(_))));
    assert!(matches!(refused.catalog().directory().absence("users"), TableError::Loading { .. }));
    let database = refused.wait_for_tables(&["db0"], Duration::ZERO).await;
    assert!(matches!(database, Err(TableError::Loading { .. })), "{database:?}");
    refused.shutdown().await;

    let alone = Node::builder().data(data.join("second")).start().await.unwrap();
    alone.wait_for_tables(&["db0"], Duration::ZERO).await.unwrap();
    alone.shutdown().await;
    first.shutdown().await;
}
