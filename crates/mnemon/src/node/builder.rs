//! Node configuration.

use std::path::PathBuf;
use std::time::Duration;

use mnemon_backup::Scope;
use mnemon_node::NodeError;
use mnemon_store::memory::MemoryGauge;
use mnemon_store::{Clock, Durability};
use mnemon_table::schema::Storage;

use super::Node;

/// Configures a new node. Created by [`Node::builder`]. Every setting has a default.
#[must_use = "a node starts when `start` is awaited"]
pub struct NodeBuilder(pub(super) mnemon_node::NodeBuilder);

impl NodeBuilder {
    pub(crate) fn new(settings: mnemon_node::NodeBuilder) -> Self {
        Self(settings)
    }

    /// The node's name, for logs and `INFO`: letters, digits, `_`, `-`, `.` and `@`. Default: `mnemon`.
    pub fn name(self, name: impl Into<String>) -> Self {
        Self(self.0.name(name))
    }

    /// Persists tables in this directory, including the Redis databases `db0`…`db15` but not the records of
    /// tables created with [`TableBuilder::ram`](crate::TableBuilder::ram). The directory is created if
    /// necessary, and only one node can use it at a time. Default: none, so all data is lost when the program
    /// exits.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mnemon::{Durability, Node};
    ///
    /// # let directory = std::env::temp_dir().join(format!("mnemon-data-doc-{}", std::process::id()));
    /// let node = Node::builder().data(&directory).start().await?;
    /// // Each write is synced before it returns.
    /// let stock = node.create_table::<(String, u64)>("stock").await?;
    /// stock.write(&("nuts".into(), 40)).await?;
    /// // This is faster, but a machine crash may lose the last second of writes.
    /// let views = node.create_table::<(u64, String)>("views").disc(Durability::Interval(1_000)).await?;
    /// views.write(&(1, "nuts".into())).await?;
    /// node.shutdown().await;
    ///
    /// let node = Node::builder().data(&directory).start().await?;
    /// assert_eq!(node.table::<(String, u64)>("stock")?.read("nuts").await?, Some(("nuts".into(), 40)));
    /// # node.shutdown().await;
    /// # std::fs::remove_dir_all(&directory)?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "data_dir")]
    #[doc(alias = "path")]
    #[doc(alias = "directory")]
    #[doc(alias = "persist")]
    pub fn data(self, directory: impl Into<PathBuf>) -> Self {
        Self(self.0.data(directory))
    }

    /// Sets the storage of `db0`…`db15` and of new tables that do not specify one: [`Storage::Disc`] (the
    /// default) or [`Storage::Ram`]. Applies only if there is a data directory. Existing tables are not
    /// affected, including `db0`…`db15` once the node's first start has created them.
    pub fn default_storage(self, storage: Storage) -> Self {
        Self(self.0.default_storage(storage))
    }

    /// When commits are synced for tables that use the default storage. Default: [`Durability::Commit`].
    /// Existing tables and databases keep their durability.
    pub fn default_durability(self, durability: Durability) -> Self {
        Self(self.0.default_durability(durability))
    }

    /// The source of the figures by which writes fail with [`OutOfMemory`](crate::Error::OutOfMemory). Default: the
    /// memory of the machine or cgroup. Pass [`SystemMemory`](crate::SystemMemory) with a function that makes your
    /// allocator return freed memory, or `|| None` to disable the limit.
    pub fn memory_gauge(self, gauge: impl MemoryGauge) -> Self {
        Self(self.0.memory_gauge(gauge))
    }

    /// Total memory for all disk-only tables, in bytes. Half caches blocks read from disk, and half buffers
    /// changes not yet written. Default: 64 MiB.
    pub fn disc_cache_bytes(self, bytes: u64) -> Self {
        Self(self.0.disc_cache_bytes(bytes))
    }

    /// For tests: lowers the size of the largest message with rows, so that small rows are copied in pieces.
    #[doc(hidden)]
    pub fn max_message_bytes(self, bytes: usize) -> Self {
        Self(self.0.max_message_bytes(bytes))
    }

    /// Whether `start` returns before all tables are loaded from the data directory. A table returns
    /// [`Error::Loading`](crate::Error::Loading) until it is loaded; use [`Node::wait_for_tables`] to wait
    /// for it. Default: `false`.
    pub fn load_in_background(self, in_background: bool) -> Self {
        Self(self.0.load_in_background(in_background))
    }

    /// The time source. Tests can pass a [`ManualClock`](crate::ManualClock) and advance it. Default: the
    /// system clock.
    pub fn clock(self, clock: impl Clock) -> Self {
        Self(self.0.clock(clock))
    }

    /// How often expired records are deleted. Readers never see expired records; this only determines how
    /// soon memory is freed and subscribers are notified. Default: 100 ms.
    pub fn maintenance_interval(self, interval: Duration) -> Self {
        Self(self.0.maintenance_interval(interval))
    }

    /// The backup directory. It is created on first use and may be shared between nodes. Default: none.
    pub fn backup_dir(self, directory: impl Into<PathBuf>) -> Self {
        Self(self.0.backup_dir(directory))
    }

    /// Backs up all tables at this interval, if a backup directory is set. Zero, the default, disables
    /// scheduled backups.
    pub fn backup_every(self, interval: Duration) -> Self {
        Self(self.0.backup_every(interval))
    }

    /// The number of scheduled backups to keep. Older ones are deleted; explicitly named backups never are.
    /// Default: 7.
    pub fn backup_keep(self, count: usize) -> Self {
        Self(self.0.backup_keep(count))
    }

    /// Keeps scheduled backups for at least this long, even if there are more than
    /// [`backup_keep`](Self::backup_keep). Default: zero.
    pub fn backup_keep_for(self, age: Duration) -> Self {
        Self(self.0.backup_keep_for(age))
    }

    /// Keeps the changes of all strong tables beside the backups, so that they can be restored as of any moment since the
    /// oldest scheduled one. It turns on history for those tables, and daily backups unless
    /// [`backup_every`](Self::backup_every) is set. Default: off.
    pub fn archive(self, is_on: bool) -> Self {
        Self(self.0.archive(is_on))
    }

    /// Lets the Unix group of the data and backup directories read them and their new files. By default, only the
    /// owner can.
    pub fn group_access(self, is_allowed: bool) -> Self {
        Self(self.0.group_access(is_allowed))
    }

    /// The scope of scheduled backups. With [`Scope::Cluster`], the nodes take one backup per interval between them.
    /// Default: [`Scope::Cluster`].
    pub fn backup_scope(self, scope: Scope) -> Self {
        Self(self.0.backup_scope(scope))
    }

    /// Encrypts backups with the first key in this file, which has one key of 64 hexadecimal digits per line. All its
    /// keys decrypt.
    pub fn backup_key_file(self, file: impl Into<PathBuf>) -> Self {
        Self(self.0.backup_key_file(file))
    }

    /// Copies scheduled backups to `s3://bucket/prefix`, with the endpoint and credentials in the `AWS_` environment
    /// variables. Needs the feature `s3`.
    pub fn backup_url(self, url: impl Into<String>) -> Self {
        Self(self.0.backup_url(url))
    }

    /// Validates the settings and starts the node. Must be called inside a tokio runtime with timers enabled,
    /// which then runs the node's background work.
    ///
    /// # Errors
    /// [`StartError`](crate::StartError) for an invalid setting, an address that cannot be bound, or a data
    /// directory that is in use or damaged. Nothing is left running after an error.
    pub async fn start(self) -> Result<Node, NodeError> {
        self.0.start().await.map(|node| Node::new(node, false))
    }

    /// Starts a node on which the table definitions of a cluster work unchanged. It ignores their `copies`,
    /// `partitioned` and `consistency`, and without a data directory also their storage. All its tables are local, so
    /// it accepts some transactions that a cluster refuses.
    ///
    /// # Errors
    /// Same as [`start`](Self::start).
    pub async fn start_for_development(self) -> Result<Node, NodeError> {
        self.0.start().await.map(|node| Node::new(node, true))
    }
}

impl std::fmt::Debug for NodeBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeBuilder").finish_non_exhaustive()
    }
}
