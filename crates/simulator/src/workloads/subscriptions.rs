//! Subscribers to the changes of a table.

use std::cell::RefCell;
use std::rc::Rc;

use mnemon_resp::protocol::Reply;
use serde_json::Value;

use crate::client::{Client, text};
use crate::cluster::{Cluster, POLL};
use crate::invariants::events;
use crate::timeline::{self, Moment};

/// The events that one subscriber received without an interruption.
pub(crate) struct Events {
    pub(crate) table: usize,
    pub(crate) node: usize,
    /// When the subscription was confirmed, or when it reported that it had lagged.
    pub(crate) since: Moment,
    /// Whether the subscription still exists, and has reported no gap since then.
    pub(crate) is_open: bool,
    /// The keys of the written records, in the order of their events.
    pub(crate) keys: Vec<String>,
}

/// Subscribes to a table of records through a node, again and again.
pub(crate) async fn subscribe(
    cluster: Rc<Cluster>,
    table: usize,
    node: usize,
    all: Rc<RefCell<Vec<Events>>>,
) {
    let begin = || {
        all.borrow_mut().push(Events {
            table,
            node,
            since: timeline::now(),
            is_open: true,
            keys: Vec::new(),
        });
        all.borrow().len() - 1
    };
    // The number of subscriptions that the node's current process has ended.
    let (mut ends, mut started_ms) = (0, 0);
    loop {
        tokio::time::sleep(5 * POLL).await;
        let mut client = Client::new(&cluster, node, None);
        if client.call(&format!("T.SUBSCRIBE {}", cluster.tables[table].name)).await.is_err() {
            continue;
        }
        if started_ms != cluster.nodes[node].started_ms.get() {
            (ends, started_ms) = (0, cluster.nodes[node].started_ms.get());
        }
        let (mut current, mut has_ended) = (begin(), false);
        while let Ok(Reply::Array(event)) = client.receive().await {
            let event: Vec<String> = event.iter().filter_map(text).collect();
            match event.iter().map(String::as_str).collect::<Vec<_>>()[..] {
                ["t.unsubscribe", ..] => {
                    has_ended = true;
                    break;
                }
                ["t.event", _, "lagged"] => {
                    all.borrow_mut()[current].is_open = false;
                    current = begin();
                }
                ["t.event", _, "write", _, record] => {
                    let record: Value = serde_json::from_str(record).expect("a record is JSON");
                    all.borrow_mut()[current].keys.extend(record["id"].as_str().map(str::to_owned));
                    timeline::with_report(|report| report.count("Subscriptions", true));
                }
                _ => {}
            }
        }
        all.borrow_mut()[current].is_open = false;
        // A node that is stopping ends its subscriptions too, but no longer replies.
        if has_ended && client.call("PING").await.is_ok() {
            ends += 1;
            events::check_end(&cluster, table, node, ends);
        }
    }
}
