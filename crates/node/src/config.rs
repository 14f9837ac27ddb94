//! Node configuration.

mod checking;
#[cfg(feature = "replication")]
pub(crate) mod cluster;
#[cfg(feature = "erlang")]
mod erlang;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "line")]
mod line;
#[cfg(feature = "resp")]
mod resp;
mod servers;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use mnemon_cluster::ClusterSettings;
use mnemon_store::memory::MemoryGauge;
use mnemon_store::{Clock, Durability, SystemClock};
use mnemon_table::schema::Storage;

use crate::backups::BackupSettings;
use crate::error::NodeError;
use crate::node::Node;
#[cfg(feature = "erlang")]
pub(crate) use erlang::ErlangSettings;
#[cfg(feature = "http")]
pub(crate) use http::HttpSettings;
#[cfg(feature = "line")]
pub(crate) use line::LineSettings;
#[cfg(feature = "resp")]
pub(crate) use resp::RespSettings;
pub(crate) use servers::ServerSettings;

/// Node settings, initialized to their defaults. Created by [`Node::builder`].
pub struct NodeBuilder {
    pub(crate) name: String,
    pub(crate) servers: ServerSettings,
    pub(crate) clock: Box<dyn Clock>,
    pub(crate) memory_gauge: Option<Arc<dyn MemoryGauge>>,
    pub(crate) data: Option<PathBuf>,
    group_access: bool,
    pub(crate) default_storage: Storage,
    pub(crate) default_durability: Durability,
    pub(crate) load_in_background: bool,
    pub(crate) checkpoint_bytes: u64,
    pub(crate) disc_cache_bytes: u64,
    pub(crate) max_message_bytes: usize,
    pub(crate) maintenance_interval: Duration,
    pub(crate) backups: BackupSettings,
    pub(crate) cluster: ClusterSettings,
}

impl Default for NodeBuilder {
    fn default() -> Self {
        Self {
            name: "mnemon".to_owned(),
            servers: ServerSettings::default(),
            clock: Box::new(SystemClock),
            memory_gauge: None,
            data: None,
            group_access: false,
            default_storage: Storage::Disc,
            default_durability: Durability::Commit,
            load_in_background: false,
            checkpoint_bytes: 64 << 20,
            disc_cache_bytes: 64 << 20,
            max_message_bytes: 64 << 20,
            maintenance_interval: Duration::from_millis(100),
            backups: BackupSettings::default(),
            cluster: ClusterSettings::default(),
        }
    }
}

impl NodeBuilder {
    /// The node's name, for logs and `INFO`. Letters, digits, `_`, `-`, `.` and `@`. Default: `mnemon`.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Persists tables and the databases `db0`…`db15` in this directory, except those with `storage = ram`.
    /// The directory is created if necessary, and only one node may use it at a time. Default: none, so all
    /// data is lost when the process exits.
    #[must_use]
    pub fn data(mut self, directory: impl Into<PathBuf>) -> Self {
        self.data = Some(directory.into());
        self
    }

    /// Storage for `db0`…`db15` and for new tables that specify none, if there is a data directory: `Disc`
    /// (the default) or `Ram`. Existing tables are not affected. That includes the databases after the first
    /// start.
    #[must_use]
    pub fn default_storage(mut self, storage: Storage) -> Self {
        self.default_storage = storage;
        self
    }

    /// When commits to tables with the default storage are synced. Default: before they are acknowledged.
    /// `Interval(1_000)` matches Redis's `everysec`. Existing tables and databases keep their durability.
    #[must_use]
    pub fn default_durability(mut self, durability: Durability) -> Self {
        self.default_durability = durability;
        self
    }

    /// Whether [`NodeBuilder::start`] returns while tables are still loading from the data directory. A table
    /// returns `Loading` until it is loaded; use [`Node::loaded`] or [`Node::wait_for_tables`] to wait.
    /// Client listeners are open during loading either way. Default: false.
    #[must_use]
    pub fn load_in_background(mut self, in_background: bool) -> Self {
        self.load_in_background = in_background;
        self
    }

    /// The smallest log size in bytes that triggers a checkpoint of the changed tables, which frees the log before it.
    /// The log of large tables grows to two thirds of their size, unless disk space is short. Must not be zero.
    /// Default: 64 MiB.
    #[must_use]
    pub fn checkpoint_bytes(mut self, bytes: u64) -> Self {
        self.checkpoint_bytes = bytes;
        self
    }

    /// For tests: lowers the size of the largest message with rows, so that small rows are copied in pieces. A piece is
    /// 1/128 of it, and the largest commit of a replicated table is half of it. At least 8 KiB. Default: 64 MiB.
    #[doc(hidden)]
    #[must_use]
    pub fn max_message_bytes(mut self, bytes: usize) -> Self {
        self.max_message_bytes = bytes;
        self
    }

    /// The source of the memory figures by which writes are refused. Default: the machine's or cgroup's, without a way
    /// to return freed memory. A gauge that returns `None` disables the refusal.
    #[must_use]
    pub fn memory_gauge(mut self, gauge: impl MemoryGauge) -> Self {
        self.memory_gauge = Some(Arc::new(gauge));
        self
    }

    /// Total memory in bytes for tables with `storage = disc_only`. Half is a block cache, and half buffers
    /// unflushed changes. A larger value means fewer reads and fewer, larger writes. Default: 64 MiB.
    #[must_use]
    pub fn disc_cache_bytes(mut self, bytes: u64) -> Self {
        self.disc_cache_bytes = bytes;
        self
    }

    /// The time source. Tests can pass a manual clock. Default: the system clock.
    #[must_use]
    pub fn clock(mut self, clock: impl Clock) -> Self {
        self.clock = Box::new(clock);
        self
    }

    /// How often expired rows are deleted and overdue snapshots are closed. Readers never see expired rows;
    /// the interval only determines how soon memory is freed and `expired` events arrive. Default: 100 ms.
    #[must_use]
    pub fn maintenance_interval(mut self, interval: Duration) -> Self {
        self.maintenance_interval = interval;
        self
    }

    /// Checks the settings and starts the node. Must be called inside a tokio runtime, which the node's background
    /// work uses.
    ///
    /// # Errors
    /// `BadSetting`; `Data` when the data directory is in use or damaged; `Resp` or `Http` when an address
    /// cannot be bound.
    pub async fn start(self) -> Result<Node, NodeError> {
        self.check()?;
        let directories = [self.data.clone(), self.backups.directory(self.data.as_deref())];
        for directory in directories.into_iter().flatten().filter(|_| self.group_access) {
            mnemon_platform::files::allow_group_access(&directory).map_err(|cause| {
                NodeError::BadSetting {
                    setting: "group_access",
                    cause: format!("{}: {cause}", directory.display()),
                }
            })?;
        }
        Node::start(self).await
    }

    /// Lets the Unix group of the data and backup directories read them and their new files. By default, only the
    /// owner can.
    #[must_use]
    pub fn group_access(mut self, is_allowed: bool) -> Self {
        self.group_access = is_allowed;
        self
    }
}
