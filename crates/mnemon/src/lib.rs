//! Mnemon is Mnesia for Rust: an embedded, transactional in-memory database and cache with typed tables,
//! queries and subscriptions. It can also persist data to disk, replicate tables across nodes, and serve
//! Redis clients.
//!
//! A [`Node`] is a running Mnemon instance, and a [`Table`] holds the values of one struct.
//!
//! ```
//! use mnemon::{Error, Node, Record};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Record, Serialize, Deserialize)]
//! struct User {
//!     id: u32, // the first field is the key
//!     name: String,
//!     #[index]
//!     age: u8,
//! }
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let node = Node::builder().start().await?;
//!     let users = node.define::<User>("users").await?;
//!
//!     users.write(&User { id: 1, name: "Ada".into(), age: 36 }).await?;
//!     users.update(&1, |user| user.age += 1).await?;
//!     assert_eq!(users.get(&1).await?.map(|user| user.age), Some(37));
//!
//!     let adults = users.find().filter(User::AGE.ge(18)).order_by(User::AGE).limit(10).all().await?;
//!     assert_eq!(adults[0].name, "Ada");
//!
//!     // Both changes are applied, or neither is. The closure runs again after a conflict.
//!     node.transaction(async |tx| {
//!         if let Some(user) = tx.get(&users, &1).await? {
//!             tx.remove(&users, &1).await?;
//!             tx.write(&users, &User { id: 2, ..user }).await?;
//!         }
//!         Ok::<_, Error>(())
//!     })
//!     .await?;
//!     Ok(())
//! }
//! ```
//!
//! # Tasks
//!
//! | To | Use |
//! |---|---|
//! | Declare a record type and its indexes | [`#[derive(Record)]`](TypedRecord) |
//! | Open or create a table | [`Node::define`]; [`TableBuilder`] sets its [`Kind`], time to live and size limits |
//! | Read by key | [`Table::get`], [`Table::read_many`] |
//! | Change a record | [`Table::write`], [`Table::update`], [`Table::remove`] |
//! | Filter, sort, count, page or stream | [`Table::find`]; [`Table::join`] for several tables |
//! | Change several records atomically | [`Node::transaction`] |
//! | Follow changes | [`Table::subscribe`] |
//! | Load a record on a cache miss | [`Table::fetch`] |
//! | Convert stored records to a new type | [`TableBuilder::migration`] |
//! | Store tables on disk | [`NodeBuilder::data`], [`TableBuilder::disc`] |
//! | Replicate tables | [`NodeBuilder::cluster`], [`TableBuilder::copies`]; [`testing`] for tests |
//! | Take a lock or elect a leader | [`Locks`] |
//! | Run a durable process per key | The crate `mnemon-servers` |
//! | Serve Redis clients | [`NodeBuilder::resp`] |
//!
//! In the repository, `docs/tutorials/embedding.md` is the tutorial, and `docs/how-to/deploying.md` describes a replicated service.
//!
//! # Cargo features
//!
//! All features except `cluster-on-apple-silicon`, `s3` and `tower-sessions` are enabled by default. A program
//! that only uses its tables in-process can disable them,
//! which removes almost half of the dependencies, including TLS and the web server: `mnemon = { version =
//! "…", default-features = false }`.
//!
//! | feature | enables | requires |
//! |---|---|---|
//! | `resp` | Redis clients: [`NodeBuilder::resp`]; users and passwords | |
//! | `http` | health checks, metrics, the admin API and the console: [`NodeBuilder::http`] | `resp` |
//! | `replication` | clustering without RESP, Lua and the console: [`NodeBuilder::cluster`] | |
//! | `cluster` | clustering with them | `replication`, `http` |
//! | `cluster-on-apple-silicon` | clustering on that platform too, with the `[patch]` that the README shows | `cluster` |
//! | `erlang` | Erlang and Elixir nodes: [`NodeBuilder::erlang`] | `resp` |
//! | `line` | the line protocol: [`NodeBuilder::line`] | |
//! | `s3` | copies of scheduled backups in S3: [`NodeBuilder::backup_url`] | |
//! | `tower-sessions` | `Sessions`, a store for version 0.15 of that crate | |
//!
//! # Guarantees
//!
//! Every operation and every transaction is atomic, and transactions are strictly serializable. Without a data
//! directory, all data is lost when the process exits. With one, a write is synced before it returns,
//! unless you choose another [`Durability`]. See `docs/reference/guarantees.md` for the full guarantees.
//!
//! Unless its [`Error`] variant states otherwise, a failed operation had no effect. [`Error::is_retryable`] and
//! [`Error::is_outcome_unknown`] show whether to repeat it.

mod audit;
mod budget;
pub mod cluster;
mod codec;
mod decode_sample;
#[doc(hidden)]
pub mod derive_support;
mod encoded;
mod field_info;
mod filter;
mod find;
pub mod history;
pub mod join;
mod keys;
mod layout;
mod locks;
mod migration_guard;
mod node;
mod range;
mod search;
#[doc(hidden)]
pub mod servers_support;
#[cfg(feature = "tower-sessions")]
mod sessions;
mod shape;
mod skipping;
mod spans;
mod streams;
mod table;
mod table_wait;
#[cfg(feature = "replication")]
pub mod testing;
mod transaction;
mod typed_record;

/// Configuration for connections from Erlang and Elixir nodes. See [`NodeBuilder::erlang`].
#[cfg(feature = "erlang")]
pub mod erlang {
    #[doc(inline)]
    pub use mnemon_node::{Cookie, ErlangConfig, ErlangError, ErlangName, Functions};
}

/// Conversions between Rust values and their stored form. A field of type [`Term`] can hold any such value, which lets a
/// table store values that its reader may be unable to decode.
pub mod term {
    #[doc(inline)]
    pub use mnemon_term::{Error, from_record, from_term, to_record, to_term};
}

pub use filter::{Field, Filter, Operand};
pub use find::{Cursor, Find, Page};
pub use locks::{Lock, Locks};
/// Backup files: the types used by [`Node::backup`] and [`Node::restore`], and functions to traverse,
/// rewrite, export and import backups.
#[doc(inline)]
pub use mnemon_backup as backup;
#[doc(inline)]
pub use mnemon_channels::{Lagged, Message, Subscriber};
/// See [`TypedRecord`].
///
pub use mnemon_derive::Record;
#[cfg(feature = "replication")]
#[doc(inline)]
pub use mnemon_node::MembershipError;
#[doc(inline)]
pub use mnemon_node::NodeError as StartError;
#[cfg(feature = "http")]
#[doc(inline)]
pub use mnemon_node::{LogBuffer, Role, RoleSpec};
#[cfg(feature = "resp")]
#[doc(inline)]
pub use mnemon_node::{TlsSettings, UserSpec};
/// Processes, servers and supervisors that run in [`Node::system`].
#[doc(inline)]
pub use mnemon_otp as otp;
#[doc(inline)]
pub use mnemon_store::memory::{MemoryGauge, ProcessMemory, Shortage, SystemMemory};
pub use mnemon_store::{Cause, Clock, Durability, ManualClock, OpError, SystemClock};
#[doc(inline)]
pub use mnemon_table::diagnostics::{Alarm, RaisedAlarm};
#[doc(inline)]
pub use mnemon_table::schema::{
    AccessMode, Attribute, AttributeType, Consistency, IndexSpec, Kind, Placement, Schema, SchemaBuilder,
    Storage,
};
#[doc(inline)]
pub use mnemon_table::{Object, TableChange, TableError as Error, TableInfo, TransactionOptions, query};
#[doc(inline)]
pub use mnemon_term::{Atom, Record, Term};
pub use node::{Node, NodeBuilder, NotReady};
pub use range::{IntoKeyRange, KeyRange};
#[cfg(feature = "tower-sessions")]
pub use sessions::{SessionRecord, Sessions};
pub use table::{
    Difference, Event, Load, OnDifference, Setting, Snapshot, Subscription, Table, TableBuilder,
};
pub use transaction::Transaction;
pub use typed_record::{DeclaredIndex, TypedRecord};
