//! A service that persists its orders. Run it twice: the second run reads the orders of the first.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::time::Duration;

use mnemon::{AccessMode, Durability, Error, Kind, Node, Table};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct Order {
    id: u64, // the first field is the key
    article: String,
    pieces: u32,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder().data("shop-data").start().await?;
    let orders =
        node.open_or_create::<Order>("orders").kind(Kind::OrderedSet).disc(Durability::Commit).await?;

    let id = orders.last::<u64>().await?.unwrap_or(0) + 1;
    save(&orders, &Order { id, article: "nuts".into(), pieces: 40 }).await?;
    println!("orders: {}, the last one {:?}", orders.size(), orders.read(&id).await?);

    // An error that no repetition cures comes back at once, and nothing was written.
    node.set_access("orders", AccessMode::ReadOnly).await?;
    if let Err(error) = save(&orders, &Order { id: id + 1, article: "bolts".into(), pieces: 7 }).await {
        println!("refused: {error}");
    }
    node.set_access("orders", AccessMode::ReadWrite).await?;

    node.shutdown().await;
    Ok(())
}

/// Writes an order, again if need be: for about ten seconds.
async fn save(orders: &Table<Order>, order: &Order) -> Result<(), Error> {
    let mut pause = Duration::from_millis(10);
    loop {
        match orders.write(order).await {
            // Nothing was written, and the next attempt may succeed: the disc is full, or a majority of the nodes is missing.
            Err(error) if error.is_retryable() && pause < Duration::from_secs(10) => {}
            // The order may be there or not. An order never changes, so a second write does no harm.
            Err(Error::OutcomeUnknown(_)) if pause < Duration::from_secs(10) => {}
            done => return done,
        }
        tokio::time::sleep(pause).await;
        pause *= 2;
    }
}
