//! Schema upgrades: the first version of a service writes orders, and the second opens them with new fields.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::path::Path;

use mnemon::{Error, Node};
use serde::{Deserialize, Serialize};

/// The program as it was released first.
mod first {
    use super::{Deserialize, Node, Path, Serialize};

    #[derive(Debug, Serialize, Deserialize)]
    struct Order {
        id: u64,
        article: String,
        pieces: u32,
    }

    pub(super) async fn run(data: &Path) -> Result<(), Box<dyn std::error::Error>> {
        let node = Node::builder().data(data).start().await?;
        let orders = node.open_or_create::<Order>("orders").await?;
        orders.write(&Order { id: 1, article: "nuts".into(), pieces: 40 }).await?;
        node.shutdown().await;
        Ok(())
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Order {
    id: u64,
    article: String,
    pieces: u32,
    /// New, and `None` in the orders that are there.
    customer: Option<String>,
    /// New, and `1` in the orders that are there.
    #[serde(default = "one")]
    parcels: u32,
}

fn one() -> u32 {
    1
}

/// What an order shall be in the third version: the pieces have become a weight.
#[derive(Debug, Serialize, Deserialize)]
struct Weighed {
    id: u64,
    article: String,
    grams: u64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let data = std::env::temp_dir().join(format!("mnemon-upgrade-{}", std::process::id()));
    first::run(&data).await?;

    let node = Node::builder().data(&data).start().await?;
    let orders = node.open_or_create::<Order>("orders").index("article").await?;
    println!("with new fields: {:?}", orders.read(&1).await?);

    // A type that differs by more than new fields is refused, and the table stays as it was.
    if let Err(error) = node.open_or_create::<Weighed>("orders").await {
        println!("refused: {error}");
    }
    let weigh = |old: Order| Weighed { id: old.id, article: old.article, grams: u64::from(old.pieces) * 25 };
    let orders = match node.transform_table("orders", weigh).await {
        // A new installation has no orders yet.
        Err(Error::NoTable(_)) => node.open_or_create("orders").await?,
        transformed => transformed?,
    };
    println!("with another shape: {:?}", orders.read(&1).await?);

    node.shutdown().await;
    std::fs::remove_dir_all(&data)?;
    Ok(())
}
