//! Schema upgrades: the first version of a service writes orders, and the second opens them with new fields.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::path::Path;

use mnemon::{Node, Record};
use serde::{Deserialize, Serialize};

/// The first release of the program.
mod first {
    use super::{Deserialize, Node, Path, Record, Serialize};

    #[derive(Debug, Record, Serialize, Deserialize)]
    struct Order {
        id: u64,
        article: String,
        pieces: u32,
    }

    pub(super) async fn run(data: &Path) -> Result<(), Box<dyn std::error::Error>> {
        let node = Node::builder().data(data).start().await?;
        let orders = node.define::<Order>("orders").await?;
        orders.write(&Order { id: 1, article: "nuts".into(), pieces: 40 }).await?;
        node.shutdown().await;
        Ok(())
    }
}

#[derive(Debug, Record, Serialize, Deserialize)]
struct Order {
    id: u64,
    #[index]
    article: String,
    pieces: u32,
    /// A new field, `None` in existing orders.
    customer: Option<String>,
    /// A new field, `1` in existing orders.
    #[serde(default = "one")]
    parcels: u32,
}

fn one() -> u32 {
    1
}

/// The third version of an order, with a weight instead of a piece count.
#[derive(Debug, Record, Serialize, Deserialize)]
struct Weighed {
    id: u64,
    #[index]
    article: String,
    grams: u64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let data = std::env::temp_dir().join(format!("mnemon-upgrade-{}", std::process::id()));
    first::run(&data).await?;

    let node = Node::builder().data(&data).start().await?;
    let orders = node.define::<Order>("orders").await?;
    println!("with new fields: {:?}", orders.get(&1).await?);

    // A type that differs by more than new fields is rejected, and the table is unchanged.
    if let Err(error) = node.define::<Weighed>("orders").await {
        println!("refused: {error}");
    }
    let weigh = |old: Order| Weighed { id: old.id, article: old.article, grams: u64::from(old.pieces) * 25 };
    let orders = node.define::<Weighed>("orders").migration("grams", weigh).await?;
    println!("with another shape: {:?}", orders.get(&1).await?);

    node.shutdown().await;
    std::fs::remove_dir_all(&data)?;
    Ok(())
}
