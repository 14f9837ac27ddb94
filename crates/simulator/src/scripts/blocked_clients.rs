//! Clients that block on one key through different nodes are served in the order of their arrival.

use std::rc::Rc;
use std::time::Duration;

use mnemon_resp::protocol::Reply;
use tokio::time::sleep;

use super::steps::{OBSERVER, retry, until_redundant};
use crate::client::{Client, text};
use crate::cluster::Cluster;

const LAYOUTS: [&str; 5] = [
    "COPIES all STORAGE disc",
    "COPIES all STORAGE ram",
    "COPIES 3 STORAGE disc",
    "COPIES n2,n3",
    "PARTITIONS 4 COPIES 2",
];
/// The nodes of the clients, in the order of their arrival.
const NODES: [usize; 6] = [2, 1, 0, 0, 1, 2];
/// Longer than the round trips after which a client is in the queue.
const ARRIVAL: Duration = Duration::from_millis(300);

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    for (number, layout) in LAYOUTS.iter().enumerate() {
        retry(cluster, &format!("T.PLACE db{number} COPIES all")).await;
        retry(cluster, &format!("T.PLACE db{number} {layout}")).await;
    }
    until_redundant(cluster).await;
    for (number, layout) in LAYOUTS.iter().enumerate() {
        let connect = |node| Client::new(cluster, node, Some(&number.to_string()));
        let mut clients = NODES.map(connect);
        for client in &mut clients {
            client.send(&["BLPOP", "queue", "0"]).await.expect("the node is running");
            sleep(ARRIVAL).await;
        }
        for element in 0..NODES.len() {
            connect(OBSERVER).call(&format!("RPUSH queue {element}")).await.expect("no node has failed");
            sleep(ARRIVAL).await;
        }
        for (position, client) in clients.iter_mut().enumerate() {
            let reply = client.receive_in_time().await.expect("there is an element for each client");
            let element = if let Reply::Array(parts) = &reply { parts.last().and_then(text) } else { None };
            assert_eq!(element, Some(position.to_string()), "a client was overtaken with {layout}");
        }
    }
}
