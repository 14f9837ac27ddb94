//! The public handle to a running node: typed tables, transactions and graceful shutdown.

mod alarms;
mod backup;
mod builder;
mod channels;
mod indexes;
mod lifecycle;
#[cfg(feature = "replication")]
mod membership;
mod servers;
mod transactions;
pub(crate) mod transform;

pub use builder::NodeBuilder;
pub use lifecycle::NotReady;

use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use mnemon_distribution::Cluster;
use mnemon_otp::System;
use mnemon_table::schema::{AccessMode, Placement};
use mnemon_table::{Bound, Catalog, TableChange, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, oneshot, watch};

use crate::audit::audited;
use crate::decode_sample::DecodeSample;
use crate::field_info::fields_of;
use crate::layout::fits;
use crate::table::{Table, TableBuilder};
use crate::{Durability, Storage, spans};
use servers::Addresses;

/// A Mnemon instance running inside this program. Cheap to clone; all clones refer to the same node.
///
/// There is no global state, so one process can run any number of nodes, each with its own tables. A node
/// stops when [`shutdown`](Self::shutdown) is called or its last clone is dropped. Its in-memory data is
/// freed when the last table handle is dropped.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use mnemon::Node;
///
/// let node = Node::builder().name("shop1").start().await?;
/// let stock = node.create_table::<(String, u64)>("stock").await?;
/// stock.write(&("nuts".into(), 40)).await?;
///
/// // Elsewhere in the program:
/// let stock = node.table::<(String, u64)>("stock")?;
/// assert_eq!(stock.read("nuts").await?, Some(("nuts".into(), 40)));
/// node.shutdown().await;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Node(Arc<Running>);

struct Running {
    name: String,
    addresses: Addresses,
    cluster: Cluster,
    channels: Arc<mnemon_channels::Channels>,
    system: System,
    catalog: Arc<Catalog>,
    backups: Arc<mnemon_backup::Backups>,
    is_for_development: bool,
    lifecycle: Weak<mnemon_node::Lifecycle>,
    failure: Shared<BoxFuture<'static, String>>,
    /// Runs the background work of table handles that are opened outside a runtime.
    runtime: Option<Handle>,
    /// Taken by the first caller of `shutdown`. Later callers wait on the lock until shutdown completes.
    node: Arc<Mutex<Option<mnemon_node::Node>>>,
    /// Set at shutdown. Each caller of `lead` holds a receiver until it has released its lock.
    is_stopping: watch::Sender<bool>,
    /// See [`lifecycle::watch_runtime`].
    _runtime_watch: Option<oneshot::Sender<()>>,
}

impl Running {
    /// Copies the node's handles without taking ownership of the node.
    fn of(node: &mnemon_node::Node) -> Self {
        Self {
            name: node.name().to_owned(),
            addresses: Addresses::of(node),
            cluster: node.cluster().clone(),
            channels: node.channels().clone(),
            system: node.system().clone(),
            catalog: node.catalog().clone(),
            backups: node.backups().clone(),
            is_for_development: false,
            lifecycle: node.lifecycle(),
            failure: node.failed().boxed().shared(),
            runtime: Handle::try_current().ok(),
            node: Arc::default(),
            is_stopping: watch::Sender::new(false),
            _runtime_watch: None,
        }
    }
}

impl From<&mnemon_node::Node> for Node {
    /// Wraps an existing node for APIs that take this crate's `Node`. The node runs until its owner stops it;
    /// [`shutdown`](Self::shutdown) on the wrapper does nothing.
    fn from(node: &mnemon_node::Node) -> Self {
        Self(Arc::new(Running::of(node)))
    }
}

impl Node {
    /// Returns a builder for a new node.
    pub fn builder() -> NodeBuilder {
        NodeBuilder::new(mnemon_node::Node::builder())
    }

    pub(crate) fn new(node: mnemon_node::Node, is_for_development: bool) -> Self {
        let running = Running::of(&node);
        Self(Arc::new(Running {
            _runtime_watch: Some(lifecycle::watch_runtime(node.lifecycle())),
            node: Arc::new(Mutex::new(Some(node))),
            is_for_development,
            ..running
        }))
    }

    /// The node's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The node's time. It follows the [configured clock](NodeBuilder::clock), so tests can advance it.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.0.catalog.now_ms())
    }

    /// Whether the node has a [data directory](NodeBuilder::data), and can therefore store tables on disk.
    #[must_use]
    pub fn has_data_directory(&self) -> bool {
        self.0.catalog.has_place_for(Storage::Disc)
    }

    #[cfg(any(feature = "resp", feature = "line", feature = "replication"))]
    fn addresses(&self) -> &Addresses {
        &self.0.addresses
    }

    /// Returns the cluster handle, which lists members, registers functions and servers for other nodes to
    /// call, and makes remote calls. A standalone node can call itself.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = mnemon::Node::builder().name("n1").start().await?;
    /// // On each node:
    /// node.cluster().register("load", async |_: ()| 0.7_f32);
    ///
    /// // On any of them:
    /// let load: f32 = node.cluster().call("n1", "load", &()).await?;
    /// let all = node.cluster().multicall::<f32>("load", &(), std::time::Duration::from_secs(1)).await?;
    /// assert_eq!(all.replies, [("n1".to_owned(), load)]);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn cluster(&self) -> &Cluster {
        &self.0.cluster
    }

    /// Returns the process system that the node runs in. Start servers here to make them callable from other
    /// nodes. [`shutdown`](Self::shutdown) stops them first, so they can still write to tables while
    /// terminating.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.0.system
    }

    /// Returns a builder for a new table of `T`s. Await the builder to create the table. The attributes are
    /// named after the fields of `T`. This ignores the declarations of `#[derive(Record)]`; see [`define`](Self::define).
    ///
    /// # Errors
    /// When awaited: [`Error::TableExists`], also for `db0`…`db15` and the names of their partitions, such as
    /// `db1:20`; [`Error::BadSchema`].
    pub fn create_table<T: Serialize + DeserializeOwned>(&self, name: impl Into<String>) -> TableBuilder<T> {
        TableBuilder::new(self.0.catalog.clone(), name.into(), self.0.is_for_development)
    }

    /// Opens a table of `T`s, creating it if it does not exist. Call this at every start, and await the
    /// returned builder. For a type with `#[derive(Record)]`, use [`define`](Self::define) instead.
    ///
    /// If the table exists, its kind and attributes are checked against the definition, matching fields to
    /// attributes by name. A new field of `T` is added to every record with its default (`#[serde(default)]`,
    /// or `None` for an `Option`). Missing indexes are built. The time to live and the settings that make
    /// records safer are applied, unless an operator has changed them; see [`TableBuilder::on_difference`].
    ///
    /// `T` may lack fields that a newer version of the program has added, so old and new versions can run together.
    /// For other changes of the type, use a [`migration`](TableBuilder::migration).
    ///
    /// # Errors
    /// When awaited: [`Error::BadSchema`] describing the mismatch, in which case the table is unchanged, and
    /// the errors of [`create_table`](Self::create_table). [`Error::Unsupported`] if the table is eventual and
    /// the default of a new field is not constant, such as a random ID.
    /// [`Error::Transforming`] if another job of the table keeps being interrupted for a minute.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use mnemon::{Durability, Node};
    /// # use serde::{Deserialize, Serialize};
    /// # let directory = std::env::temp_dir().join(format!("mnemon-open-doc-{}", std::process::id()));
    /// #[derive(Serialize, Deserialize)]
    /// struct User { id: u32, name: String }
    ///
    /// let node = Node::builder().data(&directory).start().await?;
    /// let users = node.open_or_create::<User>("users").disc(Durability::Commit).await?;
    /// users.write(&User { id: 1, name: "Ada".into() }).await?;
    /// node.shutdown().await;
    ///
    /// // The next version of the program.
    /// #[derive(Debug, PartialEq, Serialize, Deserialize)]
    /// struct UserV2 { id: u32, email: Option<String>, name: String }
    ///
    /// let node = Node::builder().data(&directory).start().await?;
    /// let users = node.open_or_create::<UserV2>("users").disc(Durability::Commit).index("email").await?;
    /// assert_eq!(users.read(&1).await?, Some(UserV2 { id: 1, email: None, name: "Ada".into() }));
    /// # node.shutdown().await;
    /// # std::fs::remove_dir_all(&directory)?;
    /// # Ok(()) }
    /// ```
    pub fn open_or_create<T: Serialize + DeserializeOwned>(
        &self,
        name: impl Into<String>,
    ) -> TableBuilder<T> {
        self.create_table(name).or_open()
    }

    /// Opens an existing table as a table of `T`s. Fields are matched to attributes by name.
    ///
    /// For a table stored only on other nodes, this node knows the attributes that the table was created
    /// with. If they may have changed, use [`open_or_create`](Self::open_or_create), which queries those
    /// nodes and checks `T` against some of their records. It also waits for the table's
    /// [`size`](Table::size), which this call requests in the background.
    ///
    /// This call does not contact the cluster, so it may miss a table that another node has just created. Call
    /// [`wait_for_tables`](Self::wait_for_tables) first to rule that out.
    ///
    /// # Errors
    /// [`Error::NoTable`]; [`Error::BadSchema`] if the names or types of `T`'s fields do not match the
    /// attributes; [`Error::Unsupported`] for `db0`…`db15`, which hold strings and hashes instead of records.
    /// [`Error::Loading`] while this node is receiving its replica, which `wait_for_tables` waits for.
    pub fn table<T: Serialize + DeserializeOwned>(&self, name: &str) -> Result<Table<T>, Error> {
        let directory = self.0.catalog.directory();
        directory.check_table(name)?;
        directory.check_arrived(name)?;
        let table = self.0.catalog.get(name)?;
        if table.is_database() {
            let cause = "the databases db0…db15 hold strings and hashes, not records; use `create_table` to create a table for records";
            return Err(Error::Unsupported { table: name.to_owned(), cause });
        }
        fits::<T>(&table.schema())?;
        if table.schema().knows_fields() {
            DecodeSample::of::<T>(&table).check(name)?;
        }
        let _runtime = self.0.runtime.as_ref().map(Handle::enter);
        Table::of(&self.0.catalog, table, fields_of::<T>(&[]))
    }

    /// Waits until the given tables are loaded, like Mnesia's `wait_for_tables`. Use it on a node that
    /// [loads in the background](NodeBuilder::load_in_background). A remote or partitioned table counts as
    /// loaded once all its partitions reply.
    ///
    /// # Errors
    /// [`Error::Loading`] for the first table that is still loading after `timeout`; [`Error::NotLoaded`] if
    /// a table cannot be loaded from disk; [`Error::NoTable`]; [`Error::NoQuorum`] if this node does not know
    /// a name and cannot catch up with the cluster.
    pub async fn wait_for_tables(&self, names: &[&str], timeout: Duration) -> Result<(), Error> {
        spans::slow("wait_for_tables", None, self.0.catalog.wait_for_tables(names, timeout)).await
    }

    /// Returns the names of all tables except `db0`…`db15`, in alphabetical order. Remote and
    /// partitioned tables are included.
    #[must_use]
    pub fn table_names(&self) -> Vec<String> {
        self.0.catalog.directory().table_names()
    }

    /// Drops a table and all its records. Its handles then return [`Error::NoTable`], and its subscriptions
    /// end.
    ///
    /// # Errors
    /// [`Error::NoTable`]; [`Error::Unsupported`] for `db0`…`db15`.
    pub async fn drop_table(&self, name: &str) -> Result<(), Error> {
        self.0.catalog.catch_up_if_unknown(name).await?;
        audited(&self.0.catalog, "drop_table", name, self.0.catalog.admin().drop_table(name)).await
    }

    /// Returns the table changes that are running or queued on this node, and the jobs of the whole cluster,
    /// with their progress.
    #[must_use]
    pub fn changes(&self) -> Vec<TableChange> {
        self.0.catalog.admin().changes()
    }

    /// Cancels a table's running changes and waits for them to stop. Returns `true` if a change was rolled
    /// back: the table is unchanged, and the caller that started the change receives [`Error::Cancelled`].
    /// Returns `false` if it was too late to cancel.
    ///
    /// # Errors
    /// [`Error::NoChange`].
    pub async fn cancel_change(&self, table: &str) -> Result<bool, Error> {
        audited(&self.0.catalog, "cancel_change", table, self.0.catalog.admin().cancel_change(table)).await
    }

    /// Makes a table read-only, or writable again.
    ///
    /// # Errors
    /// [`Error::NoTable`].
    pub async fn set_access(&self, table: &str, access: AccessMode) -> Result<(), Error> {
        self.0.catalog.catch_up_if_unknown(table).await?;
        audited(
            &self.0.catalog,
            "set_access",
            table,
            self.0.catalog.admin().change_table_access_mode(table, access),
        )
        .await
    }

    /// Marks a table or one of `db0`…`db15` as protected, or removes the mark. These changes then fail with
    /// [`Error::Protected`], through every interface: a drop, clear or restore, a new or stricter time to live or bound, a
    /// move from disk to RAM, and the removal of an attribute. Records can still be written and deleted.
    ///
    /// # Errors
    /// [`Error::NoTable`].
    pub async fn set_protected(&self, table: &str, is_protected: bool) -> Result<(), Error> {
        self.0.catalog.catch_up_if_unknown(table).await?;
        let operation = if is_protected { "protect" } else { "unprotect" };
        audited(
            &self.0.catalog,
            operation,
            table,
            self.0.catalog.admin().change_mark(table, mnemon_table::Mark::Protected(is_protected)),
        )
        .await
    }

    /// Makes a table or one of `db0`…`db15` keep its changes from now on, or changes the limits. `None` deletes the
    /// history. See [`history`](crate::history).
    ///
    /// # Errors
    /// [`Error::NoTable`]; [`Error::Unsupported`] for an eventual table; [`Error::Protected`] if a protected table would
    /// keep less; [`Error::NeedsUpgrade`].
    pub async fn set_history(
        &self,
        table: &str,
        history: impl Into<Option<crate::history::History>>,
    ) -> Result<(), Error> {
        let (catalog, limits) = (&self.0.catalog, history.into().map(|history| history.0));
        catalog.catch_up_if_unknown(table).await?;
        audited(catalog, "set_history", table, catalog.admin().set_history(table, limits)).await
    }

    /// Sets or removes the time to live of a table's future writes. Existing records keep their expiry. `ttl` is rounded
    /// up to whole milliseconds.
    ///
    /// This counts as an operator's change, which [no definition overrides](crate::OnDifference).
    ///
    /// # Errors
    /// [`Error::NoTable`], [`Error::Protected`]; [`Error::BadSchema`] for zero.
    pub async fn set_ttl(&self, table: &str, ttl: Option<Duration>) -> Result<(), Error> {
        self.0.catalog.catch_up_if_unknown(table).await?;
        audited(
            &self.0.catalog,
            "set_ttl",
            table,
            self.0.catalog.admin().change_table_ttl(table, ttl.map(crate::table::to_ms)),
        )
        .await
    }

    /// Changes the storage of a table while it is in use, like Mnesia's `change_table_copy_type`. `durability` applies
    /// to a local table on disk.
    ///
    /// # Errors
    /// [`Error::NoTable`]; [`Error::Unsupported`] without a data directory; [`Error::BadSchema`] if the new storage does
    /// not support the table's bounds.
    pub async fn change_table_storage(
        &self,
        table: &str,
        storage: Storage,
        durability: Durability,
    ) -> Result<(), Error> {
        audited(
            &self.0.catalog,
            "change_table_storage",
            table,
            self.0.catalog.admin().change_table_storage(table, storage, durability),
        )
        .await
    }

    /// Sets or removes the maximum number of records of a table. Excess records are evicted in the background.
    ///
    /// # Errors
    /// [`Error::NoTable`], [`Error::Protected`]; [`Error::BadSchema`] for 0, and for a bound on a disk-only table.
    pub async fn set_max_entries(&self, table: &str, limit: Option<u64>) -> Result<(), Error> {
        self.set_bound(table, Bound::Entries(limit)).await
    }

    /// Like [`set_max_entries`](Self::set_max_entries), for the bytes of a table's records.
    ///
    /// # Errors
    /// Same as `set_max_entries`.
    pub async fn set_max_bytes(&self, table: &str, limit: Option<u64>) -> Result<(), Error> {
        self.set_bound(table, Bound::Bytes(limit)).await
    }

    async fn set_bound(&self, table: &str, bound: Bound) -> Result<(), Error> {
        let (catalog, bounds) = (&self.0.catalog, [bound]);
        catalog.catch_up_if_unknown(table).await?;
        audited(catalog, "set_bounds", table, catalog.admin().change_table_bounds(table, &bounds)).await
    }

    /// Replicates a local table, with all its records, to the nodes of `placement`. Reads and writes continue
    /// while the records are copied, and wait briefly at the switch. Handles and subscriptions remain valid, but
    /// subscribers may receive `Lagged`.
    ///
    /// This call also moves a replicated table to other nodes, and merges the partitions of a partitioned
    /// table. Neither needs a replica on this node, and another node finishes the change if this one fails.
    ///
    /// # Errors
    /// [`Error::Occupied`] if another node has a table with this name, or has keys in the database with this
    /// number; [`Error::NoQuorum`] if a node does not respond; [`Error::Unsupported`] if the table's storage
    /// is [`Storage::DiscOnly`](crate::Storage::DiscOnly) or the node is not in a cluster.
    pub async fn place_table(&self, table: &str, placement: Placement) -> Result<(), Error> {
        self.0.catalog.catch_up_if_unknown(table).await?;
        audited(&self.0.catalog, "place_table", table, self.0.catalog.admin().place_table(table, placement))
            .await
    }

    /// Splits a table and its records into `partitions` partitions with `copies` replicas each, while it
    /// stays readable and writable. Handles remain valid, and subscribers receive `Lagged`. The restrictions
    /// of [a partitioned table](crate::TableBuilder::partitioned) apply afterwards. For a table that is already
    /// partitioned, this changes the number of partitions or replicas.
    ///
    /// # Errors
    /// [`Error::BadSchema`] if `copies` exceeds the number of nodes; [`Error::Unsupported`] if the table is
    /// eventual or the node is not in a cluster; [`Error::NoQuorum`], in which case the table is unchanged;
    /// [`Error::OutcomeUnknown`] if the change continues in the background (see [`changes`](Self::changes)).
    pub async fn partition_table(&self, table: &str, partitions: u32, copies: u16) -> Result<(), Error> {
        self.0.catalog.catch_up_if_unknown(table).await?;
        audited(
            &self.0.catalog,
            "partition_table",
            table,
            self.0.catalog.admin().partition_table(table, partitions, copies, None),
        )
        .await
    }

    /// Returns the underlying untyped catalog.
    #[must_use]
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.0.catalog
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("name", &self.0.name)
            .field("addresses", &self.0.addresses)
            .finish_non_exhaustive()
    }
}
