//! Mnemon is Mnesia for Rust: an embedded, transactional in-memory database and cache with typed tables,
//! queries and subscriptions. It can also persist data to disk, replicate tables across nodes, and serve
//! Redis clients.
//!
//! This is the crate that applications depend on. It re-exports the types they need from the internal crates
//! that implement storage, transactions and protocols. See `docs/embedding.md` for a tutorial.
//!
//! # A tour
//!
//! A [`Node`] is a running Mnemon instance. A [`Table`] holds values of any type that serde can serialize and
//! deserialize; the first field is the key.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mnemon::{Kind, Node};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
//! struct User { id: u32, name: String, age: u8 }
//!
//! let node = Node::builder().start().await?;
//! let users = node.create_table::<User>("users").kind(Kind::OrderedSet).index("age").await?;
//!
//! let ada = User { id: 1, name: "Ada".into(), age: 36 };
//! users.write(&ada).await?;
//! assert_eq!(users.read(&1).await?, Some(ada.clone()));
//! assert_eq!(users.range(1..=9).await?, [ada.clone()]);
//! assert_eq!(users.index_read("age", &36).await?, [ada.clone()]);
//! assert_eq!(users.select(&users.query(r#"{"name": {"prefix": "A"}}"#)?).await?, [ada]);
//! # Ok(()) }
//! ```
//!
//! With [`#[derive(Record)]`](TypedRecord), the compiler checks keys and conditions.
//!
//! ## Kinds of tables
//!
//! | kind | a key holds | good for |
//! |---|---|---|
//! | [`Kind::Set`] | one record | lookups, caches |
//! | [`Kind::OrderedSet`] | one record, sorted by key | ranges, queues, time series |
//! | [`Kind::Bag`] | any number of distinct records | relations, tags |
//!
//! Every kind supports a time to live, secondary indexes, and a limit on entries or bytes above which the
//! least used records are evicted. See [`TableBuilder`].
//!
//! ## Persistence
//!
//! A node with a [data directory](NodeBuilder::data) persists its tables there. Without one, all data is lost
//! when the process exits. Storage is configured per table:
//!
//! | definition | rows are stored | after a restart |
//! |---|---|---|
//! | default | in RAM and on disk | all rows; a machine crash may lose the last second of writes |
//! | [`disc`](TableBuilder::disc) | in RAM and on disk | depends on the [`Durability`]; with `Commit`, every acknowledged write |
//! | [`disc_only`](TableBuilder::disc_only) | on disk, with a cache | same as `disc`; the table may be larger than memory |
//! | [`ram`](TableBuilder::ram) | in RAM | an empty table |
//!
//! ## Single operations
//!
//! Each [`Table`] method is atomic: [`write`](Table::write), [`insert_new`](Table::insert_new),
//! [`delete`](Table::delete), [`update_counter`](Table::update_counter) and so on. The names follow Mnesia.
//! Most methods have a synchronous variant with a `dirty_` prefix. Multi-record reads such as
//! [`range`](Table::range) and [`select`](Table::select) see a consistent snapshot; their dirty variants see
//! each record as it is when the scan reaches it.
//!
//! ## Transactions
//!
//! A [`transaction`](Node::transaction) groups operations. It is an async closure that reads and writes
//! through a [`Transaction`]. Its reads see a consistent state, and its writes are applied atomically.
//! Concurrency control is optimistic: the closure is retried if data it read has changed, and takes locks only then.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = mnemon::Node::builder().start().await?;
//! let stock = node.create_table::<(String, u64)>("stock").await?;
//! let orders = node.create_table::<(u64, String)>("orders").await?;
//! stock.write(&("nuts".into(), 1)).await?;
//!
//! let order = async |number: u64| {
//!     node.transaction(async |tx| {
//!         let Some((article, pieces @ 1..)) = tx.read(&stock, "nuts").await? else { return Ok(false) };
//!         tx.write(&orders, &(number, article.clone())).await?;
//!         tx.write(&stock, &(article, pieces - 1)).await?;
//!         Ok::<_, mnemon::Error>(true)
//!     })
//!     .await
//! };
//! assert!(order(1).await?);
//! assert!(!order(2).await?);
//! # Ok(()) }
//! ```
//!
//! Returning an error from the closure aborts the transaction; you can use your own error type.
//! [`Transaction::nested`] creates a savepoint, and [`Node::transaction_with`] can run a read-only
//! transaction on a snapshot.
//!
//! ## Subscriptions
//!
//! [`Table::subscribe`] delivers every subsequent change in commit order, with the old value, the new value
//! and the cause (write, delete, expiry or eviction). A subscriber that falls behind is notified and can
//! resynchronize from a [`snapshot`](Table::snapshot).
//!
//! ## Caching
//!
//! [`Table::fetch`] reads a record and loads it on a miss. Concurrent callers share one load, and the loader
//! decides whether to cache the result and for how long.
//!
//! ## Redis clients
//!
//! [`NodeBuilder::resp`] opens a port for Redis clients. They access the same tables with commands such as
//! `T.READ users 1`, and see records as JSON objects keyed by attribute name. They also have sixteen
//! databases of strings and hashes.
//!
//! ## Clustering
//!
//! [`NodeBuilder::cluster`] makes the node a member of a cluster, and [`TableBuilder::copies`] selects the
//! nodes that store a table. A replicated table survives the loss of a minority of its nodes. [`Locks`] has locks
//! and leader election, and [`testing`] runs a cluster inside a test. See `docs/deploying.md` for a whole service.
//!
//! ## Attributes and Rust types
//!
//! A record is a sequence of terms (Erlang values), one per field: numbers, text and bytes (binaries), unit
//! variants (atoms), tuples, lists and maps. `None` is `nil`. A table's attributes are named after the fields
//! of its type, which Mnemon discovers without needing a value. From then on, fields are matched to
//! attributes by name. [`Table<Vec<Term>>`](Term) can read any table.
//!
//! Call [`Node::open_or_create`] at every start: it opens or creates the table, and sets new fields to their
//! defaults. Older versions of the program keep working. For other changes to the type, a
//! [`migration`](TableBuilder::migration) rewrites the records.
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
//! Every operation and every transaction is atomic, and transactions are strictly serializable. Durability is
//! [described above](#persistence). See `docs/guarantees.md` for the full guarantees.
//!
//! # Errors
//!
//! Starting a node fails with [`StartError`]; other operations fail with [`Error`]. Unless a variant states
//! otherwise, a failed operation had no effect. [`Error::is_retryable`] reports whether retrying the same
//! request may succeed.
//!
//! # Cost
//!
//! A single-key read or write takes one short lock. Values are decoded from and encoded to the row's bytes
//! directly. Terms are built only for keys in transactions, ranges and counters.
//!
//! The `async` methods complete immediately, with these exceptions: writes to a table with
//! [`Durability::Commit`] wait for the disk, replicated tables wait for the network,
//! [`transaction`](Node::transaction) waits after a conflict, [`fetch`](Table::fetch) waits for its loader,
//! and [`Subscription::recv`] waits for an event. A very large read, or a read of an uncached `disc_only`
//! record, blocks its thread. If that matters, call the dirty variant in `tokio::task::spawn_blocking`.
//!
//! Like tokio's channels, each table operation and each transaction consumes a unit of the task's
//! [cooperative budget](tokio::task::coop) and yields first if none is left, so a loop over them does not
//! starve other tasks. Operations inside a transaction and the `dirty_` methods consume no budget.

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
pub mod join;
mod keys;
mod layout;
mod locks;
mod migration_guard;
mod node;
mod range;
mod search;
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
pub use mnemon_store::{Cause, Clock, Durability, ManualClock, OpError, SystemClock};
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
