//! Embedded tables: a struct as the record type, queries, a transaction and a subscription.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use mnemon::{Error, Event, Kind, Node, Record};
use serde::{Deserialize, Serialize};

#[derive(Debug, Record, Serialize, Deserialize)]
struct User {
    id: u32, // the first field is the key
    name: String,
    #[index]
    age: u8,
    coins: i64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder().start().await?;
    let users = node.define::<User>("users").kind(Kind::OrderedSet).await?;
    let mut changes = users.subscribe()?;

    for (id, name, age) in [(1, "Ada", 36), (2, "Joe", 58), (3, "Grace", 36)] {
        users.write(&User { id, name: name.into(), age, coins: 10 }).await?;
    }
    println!("user 2: {:?}", users.get(&2).await?);
    println!("aged 36: {}", users.find().filter(User::AGE.eq(36)).count().await?);
    println!("ids 2 and up: {}", users.find().filter(User::ID.ge(2)).count().await?);
    let over_40 = users.find().filter(User::AGE.gt(40)).order_by(User::AGE).all().await?;
    println!("over 40: {over_40:?}");

    // Both writes are applied atomically, or neither is.
    let pay = async |from: u32, to: u32, coins: i64| {
        node.transaction(async |tx| {
            let left = tx.update_counter(&users, &from, "coins", -coins).await?;
            tx.update_counter(&users, &to, "coins", coins).await?;
            if left < 0 { Err(Error::Aborted("too few coins".into())) } else { Ok(left) }
        })
        .await
    };
    println!("Ada pays 7 and keeps {}", pay(1, 2, 7).await?);
    println!("Ada pays 7 again: {:?}", pay(1, 2, 7).await);

    while let Some(event) = changes.try_recv()? {
        if let Event::Written { clock, old: Some(old), new } = event {
            println!("commit {clock}: {} had {} coins and has {}", new.name, old.coins, new.coins);
        }
    }

    users.update(&1, |user| user.age += 1).await?;
    assert!(matches!(users.read_many([1, 4]).await?[..], [Some(User { age: 37, .. }), None]));
    node.shutdown().await;
    Ok(())
}
