//! The users and orders that are queried, in Mnemon and in SQLite.

use mnemon::{Kind, Node, Table};
use rusqlite::Connection;
use serde::{Deserialize, Serialize};

const ORDERS_PER_USER: u32 = 10;

#[derive(mnemon::Record, Serialize, Deserialize)]
pub(super) struct User {
    pub(super) id: u32,
    #[unique]
    pub(super) email: String,
    pub(super) country: u32,
}

#[derive(mnemon::Record, Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) id: u32,
    #[index]
    pub(super) user: u32,
    #[index]
    pub(super) total: u32,
    pub(super) status: u32,
    pub(super) created: u32,
    pub(super) note: String,
}

pub(super) fn email(user: u32) -> String {
    format!("user{user}@example.com")
}

fn users(count: u32) -> impl Iterator<Item = User> {
    (0..count).map(|id| User { id, email: email(id), country: id % 40 })
}

/// The totals are distinct, and neither they nor the users follow the order of the keys.
fn orders(users: u32) -> impl Iterator<Item = Order> {
    let count = users * ORDERS_PER_USER;
    let spread = move |id: u32, prime: u64| (u64::from(id) * prime % u64::from(count)) as u32;
    (0..count).map(move |id| Order {
        id,
        user: spread(id, 7_919) % users,
        total: spread(id, 104_729),
        status: id % 4,
        created: spread(id, 13),
        note: format!("order number {id}"),
    })
}

pub(super) struct Shop {
    pub(super) users: Table<User>,
    pub(super) orders: Table<Order>,
}

impl Shop {
    pub(super) async fn fill(node: &Node, user_count: u32) -> Result<Self, mnemon::Error> {
        let of_orders = node.define("orders").kind(Kind::OrderedSet).index("status+created");
        let shop = Self { users: node.define("users").await?, orders: of_orders.await? };
        for user in users(user_count) {
            shop.users.write(&user).await?;
        }
        for order in orders(user_count) {
            shop.orders.write(&order).await?;
        }
        Ok(shop)
    }
}

pub(super) fn in_sqlite(user_count: u32) -> rusqlite::Result<Connection> {
    let sqlite = Connection::open_in_memory()?;
    sqlite.execute_batch(
        "BEGIN;
         CREATE TABLE users (id INTEGER PRIMARY KEY, email TEXT UNIQUE, country INTEGER);
         CREATE TABLE orders (id INTEGER PRIMARY KEY, user INTEGER, total INTEGER, status INTEGER, created INTEGER, note TEXT);",
    )?;
    for User { id, email, country } in users(user_count) {
        sqlite.prepare_cached("INSERT INTO users VALUES (?, ?, ?)")?.execute((id, email, country))?;
    }
    for Order { id, user, total, status, created, note } in orders(user_count) {
        let mut insert = sqlite.prepare_cached("INSERT INTO orders VALUES (?, ?, ?, ?, ?, ?)")?;
        insert.execute((id, user, total, status, created, note))?;
    }
    sqlite.execute_batch(
        "CREATE INDEX by_user ON orders (user);
         CREATE INDEX by_total ON orders (total);
         CREATE INDEX by_status ON orders (status, created);
         COMMIT; ANALYZE;",
    )?;
    Ok(sqlite)
}
