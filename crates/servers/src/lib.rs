//! Durable servers: a supervised process per key, whose state is a record in a Mnemon table.
//!
//! Implement [`Server`] for the record type, and call [`Servers::start`] on every node. A key's messages are handled in
//! order, each in a transaction. Its state, its writes to other tables, the messages that it sends, its timers and its
//! reply therefore commit together, and take effect once even if nodes fail.
//!
//! ```
//! use mnemon::{Node, Record};
//! use mnemon_servers::{BoxError, Context, Server, Servers};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Record, Serialize, Deserialize)]
//! struct Counter { name: String, count: u64 }
//!
//! impl Server for Counter {
//!     type Message = u64;
//!     type Reply = u64;
//!     type Effect = ();
//!     type Shared = ();
//!
//!     fn new(name: String) -> Self {
//!         Self { name, count: 0 }
//!     }
//!
//!     async fn handle(&mut self, by: u64, _: &Context<Self>) -> Result<u64, BoxError> {
//!         self.count += by;
//!         Ok(self.count)
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), BoxError> {
//! let node = Node::builder().start().await?;
//! let counters = Servers::<Counter>::start(&node, "counters", ()).await?;
//! counters.send("visits", 40).await?;
//! assert_eq!(counters.call("visits", 2).await?, 42);
//! assert_eq!(counters.table().get("visits").await?.map(|counter| counter.count), Some(42));
//! # Ok(()) }
//! ```
//!
//! In the repository, `docs/tutorials/servers.md` is the tutorial, and `docs/reference/servers.md` has the guarantees.
//!
//! # How it works
//!
//! A call goes to the node that owns its key (`client`, `routing`), and waits in memory for the key's process (`host`).
//! A sent message or a timer is a row of the inbox (`entry`, `mailbox`), whose key's owner notices when it is due (`scheduler`).
//! If the owner does not handle it, another node does (`takeover`).
//! The process (`process`) handles the waiting messages in one transaction (`batch`), which deletes the rows that it has
//! consumed and records the replies (`replies`). It keeps nothing between transactions, so a second process for the same
//! key can only cause conflicts. Ownership therefore affects speed, but never the result.
//! Failed work is retried and finally set aside (`dead_letters`), also if it ends the whole program (`crashes`).

mod alarms;
mod archive;
mod batch;
mod behaviour;
mod builder;
mod client;
mod codecs;
mod context;
mod crashes;
mod dead_letters;
mod effects;
mod entry;
mod error;
mod fault;
mod host;
mod ids;
mod mailbox;
mod process;
mod replies;
mod routing;
mod schedule;
mod scheduler;
mod sending;
mod server;
mod servers;
mod service;
mod settings;
mod tables;
mod takeover;
mod timers;
mod tree;
mod turn;
mod waits;
mod wire;
mod work;

pub use builder::Builder;
pub use context::Context;
pub use dead_letters::DeadLetter;
pub use error::{BoxError, Error, Permanent};
#[doc(inline)]
pub use mnemon::servers_support::{Backlog, Pending, Work, WorkKind};
pub use schedule::Schedule;
pub use sending::Sending;
pub use server::Server;
pub use servers::Servers;
