//! Requests and their replies.

use std::time::Duration;

use mnemon_links::{ClusterError, NodeId};

use crate::nodes::{Node, TEST_TIMEOUT};

#[tokio::test]
async fn request_is_answered_whether_the_node_or_its_address_is_known() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    for length in [0, 1_000, 1_000_000] {
        let request = vec![b'x'; length];
        let expected = [b"n1: ", &request[..]].concat();
        assert_eq!(one.links.call(NodeId(2), request.clone(), TEST_TIMEOUT).await.unwrap(), expected);
        let (peer, reply) = one.links.call_address(&two.address(), request, TEST_TIMEOUT).await.unwrap();
        assert_eq!((peer.node, &peer.name[..], reply), (NodeId(2), "n2", expected));
    }
}

#[tokio::test]
async fn call_without_a_reply_ends_with_its_reason() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    let ask = |request: &str, within| one.links.call(NodeId(2), request.as_bytes().to_vec(), within);
    let short = Duration::from_millis(50);
    assert!(
        matches!(ask("wait", short).await, Err(ClusterError::TimedOut { within, .. }) if within == short)
    );
    assert!(matches!(ask("panic", TEST_TIMEOUT).await, Err(ClusterError::NoReply { .. })));
    assert_eq!(ask("again", TEST_TIMEOUT).await.unwrap(), b"n1: again");
    let unknown = one.links.call(NodeId(9), Vec::new(), TEST_TIMEOUT).await;
    assert_eq!(unknown, Err(ClusterError::Unknown { node: NodeId(9) }));
    let own = one.links.call_address(&one.address(), Vec::new(), TEST_TIMEOUT).await;
    assert!(matches!(own, Err(ClusterError::Itself { .. })), "{own:?}");
}

#[tokio::test]
#[ignore = "sends 260 MiB"]
async fn large_requests_are_refused_while_many_are_in_progress_and_small_ones_are_not() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    let ask =
        |request: Vec<u8>| one.links.call_on(NodeId(2), mnemon_links::Class::Bulk, request, TEST_TIMEOUT);
    let large = || [&b"wait"[..], &vec![0; 20 << 20]].concat();
    for _ in 0..12 {
        // The small request follows the large one, so its reply shows that both have arrived.
        tokio::select! {
            biased;
            ended = ask(large()) => panic!("{ended:?}"),
            reply = ask(b"small".to_vec()) => assert!(reply.is_ok()),
        }
    }
    assert!(matches!(ask(large()).await, Err(ClusterError::Busy { .. })));
    assert!(ask(b"small".to_vec()).await.is_ok());
}
