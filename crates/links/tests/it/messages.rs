//! Messages: ordering, classes, and delivery when a node goes down.

use std::sync::Arc;

use mnemon_links::{Class, ClusterError, Links, NodeId};

use crate::nodes::{Node, Recorder, TEST_TIMEOUT, config};

#[tokio::test]
async fn messages_of_a_class_arrive_in_order() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    let sent: Vec<Vec<u8>> = (0..5_000_u32)
        .map(|number| {
            // Every hundredth is large enough to be written apart from the others.
            let length = if number % 100 == 0 { 100_000 } else { number as usize % 300 };
            [&number.to_be_bytes()[..], &vec![7; length]].concat()
        })
        .collect();
    for class in [Class::Urgent, Class::Consensus, Class::Bulk] {
        two.notes.messages.lock().clear();
        for message in &sent {
            assert!(one.links.send(NodeId(2), class, message.clone()));
        }
        two.until("all messages", |notes| notes.messages.lock().len() == sent.len()).await;
        let got = std::mem::take(&mut *two.notes.messages.lock());
        assert!(got.iter().map(|(_, message)| message).eq(&sent), "{class:?}");
        assert!(got.iter().all(|(from, _)| *from == NodeId(1)));
    }
    assert_eq!(one.links.connected(), [NodeId(2)]);
}

#[tokio::test]
async fn messages_for_a_node_that_does_not_accept_yet_wait_up_to_the_bound() {
    const MIB: usize = 1 << 20;
    let one = Node::with_secret(1).await;
    let two = Links::bind(config(2, Some("cobalt"))).await.unwrap();
    one.links.know(NodeId(2), &two.local_addr().to_string());
    let mut taken = 0_u8;
    while one.links.send(NodeId(2), Class::Consensus, vec![taken; MIB]) {
        taken += 1;
    }
    assert_eq!(taken, 63, "and their heads take the rest of 64 MiB");
    assert!(one.links.send(NodeId(2), Class::Bulk, vec![0; MIB]), "the other class has a queue of its own");
    assert!(!one.links.send(NodeId(3), Class::Bulk, Vec::new()), "nobody knows this node");

    let notes = Arc::new(Recorder::default());
    two.serve(notes.clone());
    let two = Node { links: two, notes };
    two.until("all that was taken", |notes| notes.messages.lock().len() == usize::from(taken) + 1).await;
    let messages = std::mem::take(&mut *two.notes.messages.lock());
    let firsts = messages.iter().map(|(_, message)| message[0]).filter(|first| *first > 0);
    assert!(firsts.eq(1..taken));
    assert!(one.links.send(NodeId(2), Class::Consensus, Vec::new()), "there is room again");
}

#[tokio::test]
async fn shutdown_flushes_queued_messages() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    one.links.call(NodeId(2), Vec::new(), TEST_TIMEOUT).await.unwrap();
    for number in 0..1_000_u32 {
        assert!(one.links.send(NodeId(2), Class::Consensus, vec![0; number as usize]));
    }
    one.links.shutdown().await;
    two.until("all messages", |notes| notes.messages.lock().len() == 1_000).await;
    assert!(!one.links.send(NodeId(2), Class::Consensus, Vec::new()));
    assert_eq!(*one.notes.lost.lock(), [], "the other node has read all");
}

#[tokio::test(start_paused = true)]
async fn messages_for_an_unreachable_node_are_dropped_and_reported_lost() {
    let one = Node::with_secret(1).await;
    // Accepts connections but never responds.
    let absent = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
    one.links.know(NodeId(2), &absent.local_addr().unwrap().to_string());
    while one.links.send(NodeId(2), Class::Consensus, vec![0; 1 << 20]) {}
    one.until("the loss", |notes| *notes.lost.lock() == [NodeId(2)]).await;
    assert!(one.links.send(NodeId(2), Class::Consensus, vec![0; 1 << 20]), "there is room again");
}

#[tokio::test]
async fn an_urgent_message_overtakes_a_large_one() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    for class in [Class::Urgent, Class::Consensus] {
        one.links.call_on(NodeId(2), class, Vec::new(), TEST_TIMEOUT).await.unwrap();
    }
    assert!(one.links.send(NodeId(2), Class::Consensus, vec![0; 32 << 20]));
    assert!(one.links.send(NodeId(2), Class::Urgent, vec![1]));
    two.until("a message", |notes| !notes.messages.lock().is_empty()).await;
    assert_eq!(two.notes.messages.lock()[0].1.len(), 1);
}

#[tokio::test]
async fn forgotten_node_gets_nothing_until_it_is_known_again() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    two.links.know(NodeId(1), &one.address());
    one.links.call(NodeId(2), Vec::new(), TEST_TIMEOUT).await.unwrap();
    two.links.call(NodeId(1), Vec::new(), TEST_TIMEOUT).await.unwrap();
    let (waiting, ()) = tokio::join!(one.links.call(NodeId(2), b"wait".to_vec(), TEST_TIMEOUT), async {
        one.links.forget(NodeId(2));
    });
    assert!(matches!(waiting, Err(ClusterError::Closed { .. })), "{waiting:?}");
    assert_eq!(one.links.connected(), []);
    one.until("the report", |notes| notes.parted.lock().contains(&NodeId(2))).await;
    assert!(!one.links.send(NodeId(2), Class::Consensus, Vec::new()));
    one.links.know(NodeId(2), &two.address());
    assert!(one.links.send(NodeId(2), Class::Consensus, Vec::new()));
    two.until("a message", |notes| notes.messages.lock().len() == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_never_come_twice_nor_out_of_order_when_connections_break() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    let mut sent = 0_u32;
    for _ in 0..5 {
        // Calls in flight on the broken connection fail until a new connection is open.
        while one.links.call(NodeId(2), Vec::new(), TEST_TIMEOUT).await.is_err() {}
        for _ in 0..20_000 {
            assert!(one.links.send(NodeId(2), Class::Consensus, sent.to_be_bytes().to_vec()));
            sent += 1;
        }
        two.links.forget(NodeId(1));
    }
    // `forget` does not wait for the connection's task, which may deliver some later messages and lose the rest.
    let until = tokio::time::Instant::now() + TEST_TIMEOUT;
    loop {
        assert!(tokio::time::Instant::now() < until, "nothing arrives any more");
        let (last, losses) = (sent.to_be_bytes().to_vec(), one.notes.lost.lock().len());
        assert!(one.links.send(NodeId(2), Class::Consensus, last.clone()));
        sent += 1;
        // The request follows the message, so its reply means that the message has arrived or was reported lost.
        if one.links.call(NodeId(2), Vec::new(), TEST_TIMEOUT).await.is_ok() {
            if two.notes.messages.lock().last().is_some_and(|(_, message)| *message == last) {
                break;
            }
            assert!(one.notes.lost.lock().len() > losses, "the last message was lost without a report");
        }
    }
    let got: Vec<Vec<u8>> =
        std::mem::take(&mut *two.notes.messages.lock()).into_iter().map(|(_, m)| m).collect();
    assert!(got.is_sorted_by(|before, after| before < after));
    let missing = sent as usize - got.len();
    assert!(missing == 0 || !one.notes.lost.lock().is_empty(), "{missing} are missing and nobody was told");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_nodes_of_one_process_talk_to_each_other_and_leave_nothing_behind() {
    const EACH: u32 = 200;
    let mut nodes = Vec::new();
    for number in 0..10 {
        nodes.push(Node::with_secret(number).await);
    }
    for from in &nodes {
        for (number, to) in (0..).zip(&nodes) {
            from.links.know(NodeId(number), &to.address());
        }
    }
    for message in 0..EACH {
        for (from, node) in nodes.iter().enumerate() {
            for to in (0..10).filter(|to| *to != from) {
                assert!(node.links.send(
                    NodeId(to as u128),
                    Class::Consensus,
                    message.to_be_bytes().to_vec()
                ));
            }
        }
    }
    for node in &nodes {
        node.until("all messages", |notes| notes.messages.lock().len() == 9 * EACH as usize).await;
        let mut got = std::mem::take(&mut *node.notes.messages.lock());
        // The sort is stable, so each sender's messages keep their order.
        got.sort_by_key(|(from, _)| *from);
        let numbers = (0..EACH).map(|message| message.to_be_bytes().to_vec()).cycle();
        assert!(got.into_iter().map(|(_, message)| message).eq(numbers.take(9 * EACH as usize)));
    }
    // Every node's last message has now arrived, so every node has dialled all others.
    assert!(nodes.iter().all(|node| node.links.connected().len() == 9));
    drop(nodes);
    let tasks = tokio::runtime::Handle::current().metrics();
    let until = tokio::time::Instant::now() + TEST_TIMEOUT;
    while tasks.num_alive_tasks() > 0 {
        assert!(tokio::time::Instant::now() < until, "{} tasks are left", tasks.num_alive_tasks());
        tokio::task::yield_now().await;
    }
}
