//! Authentication and cluster membership checks.

use std::fmt::Debug;
use std::sync::Arc;

use mnemon_links::{ClusterError, FormerPeer, Links, LinksConfig, NodeId, Secret};
use parking_lot::Mutex;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::nodes::{Node, TEST_TIMEOUT, config};

#[tokio::test]
async fn secrets_must_be_the_same_or_absent_on_both_sides() {
    let node = async |node, secret| Node::start(config(node, secret)).await;
    let (cobalt, nickel) = (node(1, Some("cobalt")).await, node(2, Some("nickel")).await);
    let (none, neither) = (node(3, None).await, node(4, None).await);
    let ask = async |from: &Node, to: &Node| {
        let reply = from.links.call_address(&to.address(), b"hi".to_vec(), TEST_TIMEOUT).await;
        reply.map(|(peer, _)| peer.node)
    };
    assert!(matches!(ask(&cobalt, &nickel).await, Err(ClusterError::WrongSecret { .. })));
    assert!(matches!(ask(&cobalt, &none).await, Err(ClusterError::SecretUnexpected { .. })));
    assert!(matches!(ask(&none, &cobalt).await, Err(ClusterError::SecretMissing { .. })));
    assert_eq!(ask(&none, &neither).await, Ok(NodeId(4)));
}

#[tokio::test]
async fn nodes_connect_at_every_step_of_a_rotation() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    let ask = async |from: &Node, to: &Node| {
        from.links.call_address(&to.address(), b"hi".to_vec(), TEST_TIMEOUT).await.map(drop)
    };
    for (own, accepted) in [("cobalt", "nickel"), ("nickel", "cobalt"), ("nickel", "")] {
        for node in [&one, &two] {
            assert_eq!(node.links.replace_secret(Some(&Secret::accepting(own, accepted))), Ok(()));
            assert_eq!(ask(&one, &two).await, Ok(()), "{own} {accepted}");
            assert_eq!(ask(&two, &one).await, Ok(()), "{own} {accepted}");
        }
    }
    assert_eq!(one.links.replace_secret(None), Err(ClusterError::SecretAddedOrRemoved));
    assert_eq!(one.links.replace_secret(Some(&Secret::new(" "))), Err(ClusterError::EmptySecret));
    assert_eq!(ask(&one, &two).await, Ok(()));
    let outdated = Node::with_secret(3).await;
    assert!(matches!(ask(&outdated, &one).await, Err(ClusterError::WrongSecret { .. })));
}

#[tokio::test]
async fn node_without_a_secret_listens_on_this_machine_alone() {
    let open = |secret| LinksConfig { listen: ([0, 0, 0, 0], 0).into(), ..config(1, secret) };
    assert!(matches!(Links::bind(open(None)).await, Err(ClusterError::Unprotected { .. })));
    assert!(matches!(Links::bind(open(Some(" "))).await, Err(ClusterError::EmptySecret)));
}

#[tokio::test]
async fn node_of_another_cluster_is_refused_and_one_without_may_call() {
    let (one, two, new) =
        (Node::with_secret(1).await, Node::with_secret(2).await, Node::with_secret(3).await);
    one.links.join_cluster(10);
    two.links.join_cluster(20);
    let refused = one.links.call_address(&two.address(), Vec::new(), TEST_TIMEOUT).await;
    let expected =
        ClusterError::OtherCluster { address: two.address(), ours: NodeId(10), theirs: NodeId(20) };
    assert_eq!(refused, Err(expected));
    assert!(new.links.call_address(&one.address(), Vec::new(), TEST_TIMEOUT).await.is_ok());
}

#[tokio::test]
async fn nodes_that_join_different_clusters_disconnect() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    one.links.call(NodeId(2), Vec::new(), TEST_TIMEOUT).await.unwrap();
    one.links.join_cluster(10);
    two.links.join_cluster(20);
    one.until("the end of the connection", |_| one.links.connected().is_empty()).await;
    let refused = one.links.call(NodeId(2), Vec::new(), TEST_TIMEOUT).await;
    assert!(matches!(refused, Err(ClusterError::OtherCluster { .. })), "{refused:?}");
}

#[tokio::test]
async fn a_call_fails_if_another_node_has_taken_the_address() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(3), &two.address());
    let refused = one.links.call(NodeId(3), Vec::new(), TEST_TIMEOUT).await;
    let expected = ClusterError::OtherNode { address: two.address(), expected: NodeId(3), found: NodeId(2) };
    assert_eq!(refused, Err(expected));
}

#[tokio::test]
async fn a_new_node_with_the_name_and_address_of_a_member_meets_its_former_peers() {
    let (one, lost) = (Node::with_secret(1).await, Node::with_secret(2).await);
    let (listen, address) = (lost.links.local_addr(), lost.address());
    one.links.join_cluster(10);
    let members = [(1, one.address()), (2, address.clone())];
    one.links.set_members(members.map(|(node, address)| (NodeId(node), format!("n{node}"), address)));
    lost.links.shutdown().await;
    let new = Node::start(LinksConfig { listen, name: "n2".to_owned(), ..config(3, Some("cobalt")) }).await;
    one.links.know(NodeId(2), &address);

    new.until("the former peer", |_| !new.links.former_peers().is_empty()).await;
    let expected = FormerPeer { cluster: 10, name: "n1".to_owned(), address: one.address() };
    assert_eq!(new.links.former_peers(), [expected]);
    assert_eq!(one.links.connected(), []);
    new.links.join_cluster(10);
    assert_eq!(new.links.former_peers(), []);
}

/// Collects the warnings logged on this thread.
#[derive(Clone, Default)]
struct Warnings(Arc<Mutex<Vec<String>>>);

impl Visit for Warnings {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            self.0.lock().push(format!("{value:?}"));
        }
    }
}

impl Subscriber for Warnings {
    fn enabled(&self, about: &Metadata<'_>) -> bool {
        *about.level() <= Level::WARN
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut self.clone());
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[tokio::test]
async fn wrong_secret_is_one_line_in_each_log_however_often_it_is_tried() {
    let warnings = Warnings::default();
    // With only one subscriber, `tracing` lets the first thread that reaches an event disable it for all threads.
    let _second = tracing::Dispatch::new(Warnings::default());
    let _guard = tracing::subscriber::set_default(warnings.clone());
    let one = Node::start(config(1, Some("cobalt"))).await;
    let two = Node::start(config(2, Some("nickel"))).await;
    one.links.know(NodeId(2), &two.address());
    two.links.know(NodeId(1), &one.address());
    for _ in 0..4 {
        // Each call waits for a separate dial attempt.
        for (from, to) in [(&one, 2), (&two, 1)] {
            let refused = from.links.call(NodeId(to), Vec::new(), TEST_TIMEOUT).await;
            assert!(matches!(refused, Err(ClusterError::WrongSecret { .. })), "{refused:?}");
        }
    }
    let warnings = warnings.0.lock().clone();
    assert_eq!(warnings.len(), 2, "{warnings:#?}");
    assert!(warnings.iter().all(|line| line.contains("has a different secret")), "{warnings:#?}");
}
