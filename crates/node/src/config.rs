//! What a node is started with.

mod checking;
#[cfg(feature = "cluster")]
mod cluster;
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
use std::time::Duration;

use mnemon_store::{Clock, Durability, SystemClock};
use mnemon_table::schema::Storage;

use crate::backups::BackupSettings;
use crate::cluster_settings::ClusterSettings;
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

/// Settings of a node, with their defaults. Made by [`Node::builder`].
pub struct NodeBuilder {
    pub(crate) name: String,
    pub(crate) servers: ServerSettings,
    pub(crate) clock: Box<dyn Clock>,
    pub(crate) data: Option<PathBuf>,
    pub(crate) default_storage: Storage,
    pub(crate) default_durability: Durability,
    pub(crate) load_in_background: bool,
    pub(crate) checkpoint_bytes: u64,
    pub(crate) disc_cache_bytes: u64,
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
            data: None,
            default_storage: Storage::Disc,
            default_durability: Durability::Interval(1_000),
            load_in_background: false,
            checkpoint_bytes: 64 << 20,
            disc_cache_bytes: 64 << 20,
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

    /// Keeps tables, and the databases `db0`…`db15`, in this directory as well as in RAM, unless they are made with `storage =
    /// ram`. It is made if need be; one node at a time may use it. Default: none, everything ends with the process.
    #[must_use]
    pub fn data(mut self, directory: impl Into<PathBuf>) -> Self {
        self.data = Some(directory.into());
        self
    }

    /// Where new tables are kept that are made without a storage, and `db0`…`db15`, if there is a data directory: `Disc`, which
    /// is the default, or `Ram`. Tables that exist, as the databases do from the first start on, stay as they are.
    #[must_use]
    pub fn default_storage(mut self, storage: Storage) -> Self {
        self.default_storage = storage;
        self
    }

    /// When commits on such tables are synced. Default: within a second, as Redis's `everysec`.
    #[must_use]
    pub fn default_durability(mut self, durability: Durability) -> Self {
        self.default_durability = durability;
        self
    }

    /// Whether [`NodeBuilder::start`] returns while tables are still being loaded from the data directory. Until a table is
    /// there it answers `Loading`; [`Node::loaded`] and [`Node::wait_for_tables`] wait for it. The listeners for clients are open
    /// meanwhile in either case. Default: no, all tables are there.
    #[must_use]
    pub fn load_in_background(mut self, in_background: bool) -> Self {
        self.load_in_background = in_background;
        self
    }

    /// Bytes of log after which a checkpoint of the changed tables is made and the log before it is freed. More of them make
    /// fewer checkpoints and a longer start after a crash. Default: 64 MiB; zero is refused.
    #[must_use]
    pub fn checkpoint_bytes(mut self, bytes: u64) -> Self {
        self.checkpoint_bytes = bytes;
        self
    }

    /// Bytes of memory for tables made with `storage = disc_only`, all together: half of them for blocks that were read from the
    /// disc, the other half for changes that are not written there yet. More of them make fewer reads and fewer, larger writes.
    /// Default: 64 MiB.
    #[must_use]
    pub fn disc_cache_bytes(mut self, bytes: u64) -> Self {
        self.disc_cache_bytes = bytes;
        self
    }

    /// Where the time comes from. Default: the system's clock. A test gives one that it moves itself.
    #[must_use]
    pub fn clock(mut self, clock: impl Clock) -> Self {
        self.clock = Box::new(clock);
        self
    }

    /// How often expired rows are deleted and overdue snapshots closed. Readers never see an expired row, whatever
    /// this is: it decides how soon memory comes back and `expired` events arrive. Default: 100 ms.
    #[must_use]
    pub fn maintenance_interval(mut self, interval: Duration) -> Self {
        self.maintenance_interval = interval;
        self
    }

    /// Checks the settings and starts the node. Must be called inside a tokio runtime, which the node's background
    /// work uses.
    ///
    /// # Errors
    /// `BadSetting`; `Data` when the data directory is in use or damaged; `Resp` or `Http` when an address cannot be bound.
    pub async fn start(self) -> Result<Node, NodeError> {
        self.check()?;
        Node::start(self).await
    }
}
