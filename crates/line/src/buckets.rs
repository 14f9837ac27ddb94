//! The set of all buckets: lookup, creation and lifecycle events.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::{Agent, CALL_LIMIT, DynamicSupervisor, EventManager, Pid, Registry, ServerRef, System};
use mnemon_store::TableId;
use mnemon_table::schema::Placement;
use parking_lot::Mutex;

use crate::bucket::{Bucket, BucketError};
use crate::bucket_state::{BucketState, Bytes};
use crate::registrar::Registrar;
use crate::server::{Backing, LineConfig};

/// A bucket lifecycle event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketEvent {
    /// A bucket of this name was created.
    Create(Bytes),
    /// The bucket of this name was removed, because its process stopped or crashed or its table was dropped.
    Exit(Bytes),
}

/// An error from creating a bucket.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CreateError {
    /// The bucket limit is reached.
    #[error("the limit of {0} buckets is reached; raise `max_buckets` or use an existing bucket")]
    TooMany(usize),
    /// The name is not valid for a table.
    #[error("cannot create a table for the bucket: {0}")]
    Table(String),
    /// A process involved in the creation failed. It is restarted shortly.
    #[error("the bucket was not created: {0}; retry")]
    Process(#[from] mnemon_otp::Error),
}

/// The buckets of a server. Clones refer to the same buckets.
#[derive(Clone)]
pub struct Buckets(pub(crate) Arc<Inner>);

/// State that survives restarts of the server's processes.
pub(crate) struct Inner {
    pub(crate) system: System,
    pub(crate) registry: Registry<Bytes>,
    /// Buckets with a `Create` event but no `Exit` event yet.
    pub(crate) announced: Mutex<HashMap<Pid, Bytes>>,
    /// Table-backed buckets with a `Create` event but no `Exit` event yet.
    pub(crate) announced_tables: Mutex<HashMap<Bytes, TableId>>,
    pub(crate) backing: Backing,
    /// The placement of table-backed buckets.
    pub(crate) copies: Option<Placement>,
    pub(crate) partitions: Option<u32>,
    pub(crate) max_buckets: usize,
    pub(crate) max_keys: usize,
}

impl fmt::Debug for Buckets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Buckets").field("count", &self.count()).finish_non_exhaustive()
    }
}

/// The registered name of the bucket supervisor.
pub(crate) const SUPERVISOR: &str = "line.buckets";
/// The name of the process that creates buckets.
pub(crate) const REGISTRAR: &str = "line.registry";
/// The name of the event manager.
pub(crate) const EVENTS: &str = "line.events";
/// The name prefix of the tables that back buckets.
pub(crate) const TABLE_PREFIX: &str = "line.";

impl Buckets {
    pub(crate) fn new(system: &System, config: &LineConfig) -> Self {
        Self(Arc::new(Inner {
            system: system.clone(),
            registry: Registry::unique(system),
            announced: Mutex::default(),
            announced_tables: Mutex::default(),
            backing: config.backing.clone(),
            copies: config.copies.clone(),
            partitions: config.partitions,
            max_buckets: config.max_buckets,
            max_keys: config.max_keys,
        }))
    }

    /// Creates the bucket unless it exists. Waits at most five seconds for the process that creates buckets.
    ///
    /// # Errors
    /// [`CreateError`].
    pub async fn create(&self, name: &[u8]) -> Result<(), CreateError> {
        if self.find(name).is_some() {
            return Ok(());
        }
        ServerRef::<Registrar>::named(&self.0.system, REGISTRAR)?.call(name.into()).await?
    }

    /// Returns a bucket's pid without sending a message, or `None` if the bucket does not exist or is a
    /// table.
    #[must_use]
    pub fn pid(&self, name: &[u8]) -> Option<Pid> {
        self.0.registry.whereis(name)
    }

    /// Returns the number of buckets backed by processes. O(buckets).
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.registry.count()
    }

    /// Returns the manager of bucket events. Handlers are lost when the manager exits, so add them again
    /// after a crash.
    ///
    /// # Errors
    /// Fails while the manager is restarting.
    pub fn events(&self) -> mnemon_otp::Result<EventManager<BucketEvent>> {
        ServerRef::named(&self.0.system, EVENTS).map(EventManager::of)
    }

    pub(crate) fn find(&self, name: &[u8]) -> Option<Bucket> {
        match &self.0.backing {
            Backing::Process => {
                let server = ServerRef::via(&self.0.registry, name).ok()?;
                Some(Bucket::Process(Agent::<BucketState>::of(server)))
            }
            Backing::Table(catalog) => {
                let table = catalog.get(&table_name(name)?).ok()?;
                Some(Bucket::Table(table, self.0.max_keys))
            }
        }
    }

    /// Like `find`, but catches up with the cluster before it reports a missing table.
    pub(crate) async fn open(&self, name: &[u8]) -> Result<Bucket, BucketError> {
        if let Some(bucket) = self.find(name) {
            return Ok(bucket);
        }
        let (Backing::Table(catalog), Some(table)) = (&self.0.backing, table_name(name)) else {
            return Err(BucketError::NotFound);
        };
        catalog.catch_up_if_unknown(&table).await?;
        Ok(Bucket::Table(catalog.get(&table)?, self.0.max_keys))
    }

    pub(crate) fn supervisor(&self) -> mnemon_otp::Result<DynamicSupervisor> {
        let pid = self.0.system.whereis(SUPERVISOR).ok_or(mnemon_otp::Error::NoProcess)?;
        DynamicSupervisor::of(&self.0.system, pid)
    }

    /// Publishes an event. While the manager is restarting, it has no listeners and the event is dropped.
    pub(crate) fn publish_event(&self, event: BucketEvent) {
        if let Err(cause) = self.events().and_then(|events| events.notify(event)) {
            tracing::warn!(%cause, "a bucket event was dropped");
        }
    }
}

/// Returns the table name for the bucket `name`, or `None` if `name` is not UTF-8.
pub(crate) fn table_name(name: &[u8]) -> Option<String> {
    std::str::from_utf8(name).ok().map(|name| format!("{TABLE_PREFIX}{name}"))
}

/// How long the registrar (the process that creates buckets) waits for a bucket to start. Shorter than the
/// timeout of calls to the registrar.
pub(crate) const START_WITHIN: Duration = CALL_LIMIT.saturating_sub(Duration::from_secs(1));
