//! The line protocol on several nodes.

use mnemon::{Node, Placement};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::cluster::{cluster_with, stop};
use crate::processes::LIMIT;

async fn connect(node: &Node) -> TcpStream {
    TcpStream::connect(node.line_addr().unwrap()).await.unwrap()
}

async fn say(client: &mut TcpStream, lines: &str, expected: &str) {
    client.write_all(lines.as_bytes()).await.unwrap();
    let mut replies = vec![0; expected.len()];
    timeout(LIMIT, client.read_exact(&mut replies)).await.expect("an answer").unwrap();
    assert_eq!(String::from_utf8(replies).unwrap(), expected, "{lines}");
}

#[tokio::test(flavor = "multi_thread")]
async fn buckets_in_partitioned_tables_are_the_same_on_all_nodes() {
    let nodes = cluster_with("line_partitions", 3, |builder| {
        let builder = builder.line(([127, 0, 0, 1], 0).into()).line_tables(true);
        builder.line_copies(Placement::Count(2)).line_partitions(4)
    })
    .await;
    let mut clients = [connect(&nodes[0]).await, connect(&nodes[1]).await, connect(&nodes[2]).await];
    say(&mut clients[0], "CREATE shopping\n", "OK\r\n").await;
    for key in 0..12 {
        let (one, two) = (key % 3, (key + 1) % 3);
        say(&mut clients[one], &format!("PUT shopping k{key} v\n"), "OK\r\n").await;
        say(&mut clients[two], &format!("GET shopping k{key}\n"), "v\r\nOK\r\n").await;
    }
    say(&mut clients[2], "DELETE shopping k7\nGET shopping k7\n", "OK\r\n\r\nOK\r\n").await;
    nodes[1].drop_table("line.shopping").await.unwrap();
    say(&mut clients[0], "GET shopping k1\n", "NOT FOUND\r\n").await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn buckets_in_replicated_tables_are_the_same_on_all_nodes() {
    let mut nodes = cluster_with("line_buckets", 3, |builder| {
        builder.line(([127, 0, 0, 1], 0).into()).line_tables(true).line_copies(Placement::All)
    })
    .await;
    let mut follower = connect(&nodes[2]).await;
    let mut clients = [connect(&nodes[0]).await, connect(&nodes[1]).await];
    say(&mut clients[0], "CREATE shopping\n", "OK\r\n").await;
    say(&mut follower, "SUBSCRIBE shopping\nGET shopping eggs\n", "\r\nOK\r\n").await;
    say(&mut clients[1], "PUT shopping eggs 3\nGET shopping eggs\n", "OK\r\n3\r\nOK\r\n").await;
    say(&mut clients[0], "GET shopping eggs\nDELETE shopping eggs\n", "3\r\nOK\r\nOK\r\n").await;
    say(&mut follower, "", "eggs SET TO 3\r\neggs DELETED\r\n").await;

    // The bucket outlives the node that created it.
    nodes.remove(0).shutdown().await;
    say(&mut clients[1], "PUT shopping milk 1\n", "OK\r\n").await;
    say(&mut follower, "", "milk SET TO 1\r\n").await;
    stop(nodes).await;
}
