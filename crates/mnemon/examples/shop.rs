//! A service that persists its orders. Run it twice: the second run reads the orders of the first.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::time::Duration;

use mnemon::{AccessMode, Durability, Error, Kind, Node, Record, Table};
use serde::{Deserialize, Serialize};

#[derive(Debug, Record, Serialize, Deserialize)]
struct Order {
    id: u64, // the first field is the key
    article: String,
    pieces: u32,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder().data("shop-data").start().await?;
    let orders = node.define::<Order>("orders").kind(Kind::OrderedSet).disc(Durability::Commit).await?;

    let id = orders.last::<u64>().await?.unwrap_or(0) + 1;
    save(&orders, &Order { id, article: "nuts".into(), pieces: 40 }).await?;
    println!("orders: {}, the last one {:?}", orders.size(), orders.get(&id).await?);

    // A non-retryable error is returned immediately, and nothing is written.
    node.set_access("orders", AccessMode::ReadOnly).await?;
    if let Err(error) = save(&orders, &Order { id: id + 1, article: "bolts".into(), pieces: 7 }).await {
        println!("refused: {error}");
    }
    node.set_access("orders", AccessMode::ReadWrite).await?;

    node.shutdown().await;
    Ok(())
}

/// Writes an order, retrying for about ten seconds.
async fn save(orders: &Table<Order>, order: &Order) -> Result<(), Error> {
    let mut pause = Duration::from_millis(10);
    loop {
        match orders.write(order).await {
            // Nothing was written and a retry may succeed, for example after a full disk or a lost quorum.
            Err(error) if error.is_retryable() && pause < Duration::from_secs(10) => {}
            // The write may have been applied. Orders are immutable, so repeating it is safe.
            Err(error) if error.is_outcome_unknown() && pause < Duration::from_secs(10) => {}
            done => return done,
        }
        tokio::time::sleep(pause).await;
        pause *= 2;
    }
}
