//! Shopping carts as durable servers. A cart reserves stock, releases it by a timer, and confirms its order by mail.
//!
//! `cargo run --example carts`

#![expect(clippy::print_stdout, reason = "an example shows its results")]

use std::time::Duration;

use mnemon::testing::TestCluster;
use mnemon::{Node, Placement, Record, Table};
use mnemon_servers::{BoxError, Context, Server, Servers};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

#[derive(Record, Serialize, Deserialize)]
struct Stock {
    item: String,
    left: u32,
}

#[derive(Record, Serialize, Deserialize)]
struct Cart {
    user: String, // the key
    items: Vec<(String, u32)>,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Add { item: String, count: u32 },
    Checkout,
    Expire,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Reply {
    Total(u32),
    SoldOut,
}

struct Shop {
    stock: Table<Stock>,
    mail: mpsc::Sender<String>,
}

impl Server for Cart {
    type Message = Message;
    type Reply = Reply;
    type Effect = String; // the text of a confirmation
    type Shared = Shop;

    fn new(user: String) -> Self {
        Self { user, items: Vec::new() }
    }

    async fn handle(&mut self, message: Message, context: &Context<Self>) -> Result<Reply, BoxError> {
        let (tx, stock) = (context.transaction(), &context.shared().stock);
        match message {
            Message::Add { item, count } => {
                let left = tx.get(stock, &item).await?.map_or(0, |stock| stock.left);
                let Some(left) = left.checked_sub(count) else { return Ok(Reply::SoldOut) };
                tx.write(stock, &Stock { item: item.clone(), left }).await?;
                self.items.push((item, count));
                context.set_timer("expiry", Duration::from_mins(15), Message::Expire).await?;
            }
            Message::Checkout => {
                context.cancel_timer("expiry").await?;
                context.emit(format!("{} has ordered {:?}", self.user, self.items)).await?;
                context.delete_state();
            }
            Message::Expire => {
                for (item, count) in self.items.drain(..) {
                    let left = tx.get(stock, &item).await?.map_or(0, |stock| stock.left);
                    tx.write(stock, &Stock { item, left: left + count }).await?;
                }
                context.delete_state();
            }
        }
        Ok(Reply::Total(self.items.iter().map(|(_, count)| count).sum()))
    }

    async fn perform(text: String, id: &str, shop: &Shop) -> Result<(), BoxError> {
        // A real mail service would use `id` to discard duplicates.
        Ok(shop.mail.send(format!("{text} (mail {id})")).await?)
    }
}

/// Runs on every replica of the service.
async fn start(node: &Node, mail: mpsc::Sender<String>) -> Result<(Servers<Cart>, Table<Stock>), BoxError> {
    let stock = node.define::<Stock>("stock").copies(Placement::All).await?;
    let carts = Servers::<Cart>::start(node, "carts", Shop { stock: stock.clone(), mail }).await?;
    Ok((carts, stock))
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let (mail, mut mailbox) = mpsc::channel(16);
    let mut cluster = TestCluster::start(3).await?;
    let (carts, stock) = start(&cluster[0], mail.clone()).await?;
    for node in 1..3 {
        start(&cluster[node], mail.clone()).await?;
    }
    stock.write(&Stock { item: "tea".into(), left: 5 }).await?;
    let tea = |count| Message::Add { item: "tea".into(), count };

    assert_eq!(carts.call("ada", tea(2)).await?, Reply::Total(2));
    for _retry in 0..2 {
        assert_eq!(carts.call_once("bob", "request-17", tea(3)).await?, Reply::Total(3));
    }
    assert_eq!(carts.call("eve", tea(1)).await?, Reply::SoldOut);

    cluster.kill(2).await;
    carts.call("ada", Message::Checkout).await?;
    println!("{}", mailbox.recv().await.ok_or("no mail")?);

    cluster.advance(Duration::from_mins(15));
    cluster.until_idle().await;
    let left = stock.get("tea").await?.map_or(0, |stock| stock.left);
    println!("bob's cart has expired, and {left} packs of tea are left");
    assert_eq!(left, 3);

    cluster.shutdown().await;
    Ok(())
}
