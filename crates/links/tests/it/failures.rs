//! Nodes that stop, freeze or are partitioned, and invalid data sent to a node's port.

use std::sync::Arc;
use std::sync::mpsc;

use mnemon_links::{BoxFuture, Class, Handler, Links, LinksConfig, NodeId, Peer};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::nodes::{Node, TEST_TIMEOUT, config};

#[tokio::test]
async fn a_restarted_node_is_reconnected() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    let address = two.links.local_addr();
    one.links.know(NodeId(2), &address.to_string());
    assert!(one.links.send(NodeId(2), Class::Consensus, b"before".to_vec()));
    two.until("the first message", |notes| notes.messages.lock().len() == 1).await;
    two.links.shutdown().await;
    one.until("the loss", |notes| *notes.lost.lock() == [NodeId(2)]).await;
    assert_eq!(one.links.connected(), []);

    assert!(one.links.send(NodeId(2), Class::Consensus, b"meanwhile".to_vec()));
    let two = Node::start(LinksConfig { listen: address, ..config(2, Some("cobalt")) }).await;
    two.until("the second message", |notes| notes.messages.lock().len() == 1).await;
    assert_eq!(two.notes.messages.lock()[0].1, b"meanwhile");
    assert_eq!(one.notes.lost.lock().len(), 1, "no connection has ended since");
}

#[tokio::test]
async fn cut_cable_loses_nothing_if_it_is_short_and_is_noticed_if_it_is_long() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    two.links.know(NodeId(1), &one.address());
    one.links.call(NodeId(2), Vec::new(), TEST_TIMEOUT).await.unwrap();
    two.links.call(NodeId(1), Vec::new(), TEST_TIMEOUT).await.unwrap();

    one.links.cut_off(&[NodeId(2)]);
    assert!(one.links.send(NodeId(2), Class::Consensus, b"out".to_vec()));
    assert!(two.links.send(NodeId(1), Class::Consensus, b"in".to_vec()));
    one.links.cut_off(&[]);
    one.until("the message in", |notes| notes.messages.lock().len() == 1).await;
    two.until("the message out", |notes| notes.messages.lock().len() == 1).await;
    assert_eq!((one.links.connected(), one.notes.lost.lock().len()), (vec![NodeId(2)], 0));

    one.links.cut_off(&[NodeId(2)]);
    one.until("the end of the first connection", |_| one.links.connected().is_empty()).await;
    two.until("the end of the second one", |_| two.links.connected().is_empty()).await;
    assert!(one.links.send(NodeId(2), Class::Consensus, b"out".to_vec()));
    assert!(two.links.send(NodeId(1), Class::Consensus, b"in".to_vec()));
    one.links.cut_off(&[]);
    one.until("the later message in", |notes| notes.messages.lock().len() == 2).await;
    two.until("the later message out", |notes| notes.messages.lock().len() == 2).await;
}

#[tokio::test]
async fn a_one_way_partition_blocks_only_inbound_messages() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    two.links.know(NodeId(1), &one.address());
    one.links.call(NodeId(2), Vec::new(), TEST_TIMEOUT).await.unwrap();
    two.links.call(NodeId(1), Vec::new(), TEST_TIMEOUT).await.unwrap();

    one.links.cut_off_inbound(&[NodeId(2)]);
    assert!(two.links.send(NodeId(1), Class::Consensus, b"in".to_vec()));
    assert!(one.links.send(NodeId(2), Class::Consensus, b"out".to_vec()));
    two.until("the message out", |notes| notes.messages.lock().len() == 1).await;
    assert!(one.notes.messages.lock().is_empty());
    one.links.cut_off(&[]);
    one.until("the message in", |notes| notes.messages.lock().len() == 1).await;
}

/// Blocks the whole node on the first message, until the channel's sender is dropped.
struct Freezing(Mutex<mpsc::Receiver<()>>);

impl Handler for Freezing {
    fn receive(&self, _: &Peer, _: Vec<u8>) {
        let _ = self.0.lock().recv();
    }

    fn answer(&self, _: Peer, request: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
        Box::pin(async { request })
    }

    fn lost(&self, _: NodeId) {}
}

#[tokio::test]
async fn a_frozen_node_is_disconnected_without_blocking_others() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    let (thaw, frozen) = mpsc::channel();
    let (address_sender, address) = tokio::sync::oneshot::channel();
    let (end, ended) = tokio::sync::oneshot::channel::<()>();
    let thread = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let links = Links::bind(config(3, Some("cobalt"))).await.unwrap();
            links.serve(Arc::new(Freezing(Mutex::new(frozen))));
            address_sender.send(links.local_addr().to_string()).unwrap();
            let _ = ended.await;
        });
    });
    one.links.know(NodeId(2), &two.address());
    one.links.know(NodeId(3), &address.await.unwrap());
    one.links.call(NodeId(3), Vec::new(), TEST_TIMEOUT).await.unwrap();

    // Send more than the socket buffers hold.
    while one.links.send(NodeId(3), Class::Consensus, vec![0; 1 << 20]) {}
    assert_eq!(one.links.call(NodeId(2), b"hi".to_vec(), TEST_TIMEOUT).await.unwrap(), b"n1: hi");
    one.until("the end of the connection", |notes| *notes.lost.lock() == [NodeId(3)]).await;
    assert_eq!(one.links.connected(), [NodeId(2)]);

    drop(thaw);
    one.until("the connection to the thawed node", |_| one.links.connected().contains(&NodeId(3))).await;
    drop(end);
    thread.join().unwrap();
}

#[tokio::test]
async fn nonsense_at_the_port_is_closed_and_does_no_harm() {
    let (one, two) = (Node::with_secret(1).await, Node::with_secret(2).await);
    one.links.know(NodeId(2), &two.address());
    let mut others = Vec::new();
    for nonsense in
        [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 100_000], &[22, 3, 1, 255, 255, 1, 0, 0, 0], b"PING\r\n"]
    {
        let mut stream = TcpStream::connect(two.links.local_addr()).await.unwrap();
        // It may be closed before all is written.
        let _ = stream.write_all(nonsense).await;
        others.push(stream);
    }
    // Add silent connections, staying below the limit on unauthenticated connections.
    for _ in 0..30 {
        others.push(TcpStream::connect(two.links.local_addr()).await.unwrap());
    }
    assert_eq!(one.links.call(NodeId(2), b"hi".to_vec(), TEST_TIMEOUT).await.unwrap(), b"n1: hi");
    for mut stream in others {
        let mut said = Vec::new();
        let end = tokio::time::timeout(TEST_TIMEOUT, stream.read_to_end(&mut said)).await;
        assert!(end.is_ok() && said.len() < 100, "an alert at most: {said:?}");
    }
}
