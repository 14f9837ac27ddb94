//! Publish and subscribe.

use mnemon::Lagged;
use mnemon::testing::TestCluster;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

#[tokio::test(flavor = "multi_thread")]
async fn messages_reach_nodes_without_a_resp_server_in_order() {
    let cluster = TestCluster::start(2).await.unwrap();
    let mut subscribers = [cluster[0].subscribe("news").await, cluster[1].subscribe_pattern("n*").await];
    for (channel, payload) in [("other", "0"), ("news", "1"), ("news", "2")] {
        cluster[0].publish(channel, payload);
    }
    for subscriber in &mut subscribers {
        for payload in [b"1", b"2"] {
            let message = subscriber.recv().await.unwrap().unwrap();
            assert_eq!((message.channel(), message.payload()), (&b"news"[..], &payload[..]));
        }
    }
    cluster.shutdown().await;
    assert_eq!(subscribers[1].recv().await, None);
}

#[tokio::test]
async fn redis_clients_share_the_channels() {
    let node = mnemon::Node::builder().resp(([127, 0, 0, 1], 0).into()).start().await.unwrap();
    let mut news = node.subscribe("news").await;
    let mut client = TcpStream::connect(node.resp_addr().unwrap()).await.unwrap();
    client.write_all(b"PUBLISH news a\r\nSUBSCRIBE news\r\n").await.unwrap();
    let mut lines = BufReader::new(client).lines();
    assert_eq!(lines.next_line().await.unwrap().unwrap(), ":1");
    assert_eq!(news.recv().await.unwrap().unwrap().payload(), b"a");
    while lines.next_line().await.unwrap().unwrap() != "subscribe" {}
    drop(news);
    assert_eq!(node.publish("news", "b"), 1);
    while lines.next_line().await.unwrap().unwrap() != "b" {}
    node.shutdown().await;
}

#[tokio::test]
async fn a_slow_subscriber_learns_how_many_messages_it_missed() {
    let node = crate::node().await;
    let mut news = node.subscribe("news").await;
    for number in 0..4_099 {
        node.publish("news", number.to_string());
    }
    assert_eq!(news.recv().await, Some(Err(Lagged(3))));
    node.publish("news", "dropped too");
    assert_eq!(news.recv().await.unwrap().unwrap().payload(), b"0");
}
