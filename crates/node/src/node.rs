//! One running node.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_backup::Backups;
use mnemon_channels::Channels;
use mnemon_cluster::{Cluster, LocalNode};
use mnemon_derive::ThreadSafe;
use mnemon_disc::volume;
use mnemon_distribution::Cluster as Processes;
use mnemon_otp::{ChildSpec, System};
use mnemon_store::{Durability, StoreConfig};
use mnemon_table::{Catalog, StorageController, TableError};

use crate::backups::NodeBackups;
use crate::config::NodeBuilder;
use crate::disc::{Disc, DiscBytes};
use crate::error::NodeError;
use crate::lifecycle::Lifecycle;
use crate::servers::Servers;
use crate::tree::{Tree, supervisor};
use crate::{disc_processes, maintenance};

/// A future that is compiled once, in this crate. An `async fn` would be compiled again in every program that
/// awaits it, along with all the tasks that it spawns.
type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A running node. Dropping it stops its background work immediately; [`Node::shutdown`] also waits for its
/// clients.
#[derive(ThreadSafe)]
pub struct Node {
    pub(crate) base: Base,
    pub(crate) servers: Servers,
    channels: Arc<Channels>,
    tree: Tree,
    backups: NodeBackups,
    cluster: Option<Cluster>,
    lifecycle: Arc<Lifecycle>,
}

/// State shared by the parts of a node.
pub(crate) struct Base {
    pub(crate) name: String,
    pub(crate) data: Option<PathBuf>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) disc: Option<Arc<Disc>>,
    pub(crate) backups: Arc<Backups>,
    pub(crate) backup_every: Option<Duration>,
    pub(crate) system: System,
    pub(crate) processes: Processes,
    #[cfg(feature = "resp")]
    pub(crate) io_threads: Option<Arc<mnemon_resp::IoThreads>>,
}

/// Opens the node's local tables, from the data directory if there is one.
async fn open_tables(
    data: Option<PathBuf>,
    config: StoreConfig,
    default: Option<Durability>,
    bytes: DiscBytes,
) -> Result<(Arc<Catalog>, Option<Arc<Disc>>), NodeError> {
    let Some(path) = data else { return Ok((Arc::new(Catalog::local(config.clock)), None)) };
    let disc = open(path, config, default, bytes).await?;
    Ok((disc.catalog().clone(), Some(disc)))
}

/// Shuts the cluster down if a later step of the start has failed. The next start could otherwise find its directory
/// locked and its port in use.
async fn stop_on_error<T>(step: Result<T, NodeError>, cluster: &mut Option<Cluster>) -> Result<T, NodeError> {
    if let Some(cluster) = cluster.take_if(|_| step.is_err()) {
        cluster.shutdown().await;
    }
    step
}

/// The children of the root supervisor, which stops them in reverse order.
fn children(base: &Base, servers: &Servers, cluster: Option<&Cluster>, tables: ChildSpec) -> Vec<ChildSpec> {
    let (operators, others) = servers.children();
    let parts = operators.into_iter().chain(cluster.map(|of| of.child(supervisor())));
    parts.chain(base.disc.as_ref().map(disc_processes::child)).chain([tables]).chain(others).collect()
}

impl Node {
    /// Settings for a new node.
    #[must_use]
    pub fn builder() -> NodeBuilder {
        NodeBuilder::default()
    }

    pub(crate) fn start(settings: NodeBuilder) -> Boxed<Result<Self, NodeError>> {
        Box::pin(Self::start_parts(settings))
    }

    #[cfg_attr(not(feature = "resp"), allow(unused_mut, reason = "there are no I/O threads"))]
    async fn start_parts(mut settings: NodeBuilder) -> Result<Self, NodeError> {
        let (name, data) = (settings.name, settings.data);
        let default = settings.default_storage.is_on_disc().then_some(settings.default_durability);
        let bytes = DiscBytes { checkpoint: settings.checkpoint_bytes, cache: settings.disc_cache_bytes };
        let mut config = StoreConfig::new(settings.clock);
        let limits = &config.counters.limits;
        limits.set_message_bytes(settings.max_message_bytes);
        // In a cluster, the main group allows them once it has reached their format level.
        limits.allow_pieces(settings.cluster.address.is_none());
        config.hash_seed = Cluster::hash_seed(&settings.cluster, data.as_deref()).unwrap_or(config.hash_seed);
        let memory = &config.counters.budget;
        settings.memory_gauge.into_iter().for_each(|gauge| memory.set_gauge(gauge));
        tokio::spawn(memory.release_requests().serve());
        let (catalog, disc) = open_tables(data.clone(), config, default, bytes).await?;
        let last_handle = disc.clone();
        let assemble = async move {
            let mut backups =
                NodeBackups::open(catalog.clone(), &name, &settings.backups, data.as_deref(), disc.clone())
                    .await?;
            #[cfg(feature = "resp")]
            let io_threads = crate::clients::start_threads(&settings.servers.clients, &catalog)?;
            #[cfg(feature = "resp")]
            settings
                .cluster
                .workers
                .extend(io_threads.iter().flat_map(|threads| threads.runtimes()).cloned());
            let mut cluster = match data.as_ref().zip(disc.as_ref()) {
                Some((data, disc)) => {
                    Cluster::start(settings.cluster, local_node(&name, data, settings.checkpoint_bytes, disc))
                        .await?
                }
                None => None,
            };
            let system = System::new()?;
            let processes = create_processes(&name, &system, cluster.as_mut());
            let base = Base {
                name,
                data,
                catalog,
                disc,
                backups: backups.backups().clone(),
                backup_every: settings.backups.every(),
                system,
                processes,
                #[cfg(feature = "resp")]
                io_threads,
            };
            let (tables, heartbeats) = maintenance::child(&base.catalog, settings.maintenance_interval);
            let servers = Servers::open(settings.servers, &base, cluster.as_mut(), heartbeats).await;
            let servers = stop_on_error(servers, &mut cluster).await?;
            let channels = servers.channels().unwrap_or_default();
            cluster.iter_mut().for_each(|cluster| cluster.connect_channels(&channels));
            let tree = Tree::start(&base.system, children(&base, &servers, cluster.as_ref(), tables)).await?;
            servers.watch(&tree);
            backups.start_schedule(&settings.backups, base.disc.clone());
            let lifecycle = Arc::new(Lifecycle {
                catalog: base.catalog.clone(),
                disc: base.disc.as_ref().map(Arc::downgrade).unwrap_or_default(),
                cluster: cluster.as_ref().map(Cluster::status),
                tree_failure: tree.failure(),
                is_stopping: false.into(),
                has_lost_runtime: false.into(),
            });
            Ok::<_, NodeError>(Self { base, servers, channels, tree, backups, cluster, lifecycle })
        };
        let node = match assemble.await {
            Ok(node) => node,
            Err(cause) => {
                // Dropping the last handle waits for the log's threads.
                drop(mnemon_platform::spawn_blocking(move || drop(last_handle)).await);
                return Err(cause);
            }
        };
        drop(last_handle);
        node.servers.log_start(node.name());
        if settings.load_in_background { Ok(node) } else { node.wait_until_usable().await }
    }

    /// Shuts the node down if it cannot load its tables or join its cluster.
    async fn wait_until_usable(self) -> Result<Self, NodeError> {
        if let Err(cause) = self.loaded().await {
            self.shutdown().await;
            return Err(cause);
        }
        if let Some(cluster) = &self.cluster {
            cluster.founders_joined().await;
        }
        Ok(self)
    }

    /// Waits until all tables are loaded from the data directory and, if configured, the node has joined its
    /// cluster. A damaged table counts as loaded: it returns `Damaged` and is listed by [`Catalog::damaged`],
    /// while the other tables are usable.
    ///
    /// # Errors
    /// `Cluster` if the cluster rejects this node. `Data` if loading was aborted; unfinished tables then stay
    /// closed, so shut the node down and inspect the directory.
    pub async fn loaded(&self) -> Result<(), NodeError> {
        if let Some(disc) = &self.base.disc {
            disc.loaded().await?;
        }
        match &self.cluster {
            Some(cluster) => Ok(cluster.entered().await?),
            None => Ok(()),
        }
    }

    /// The address on which the node listens for other nodes, or `None` if it is standalone.
    #[must_use]
    pub fn cluster_addr(&self) -> Option<SocketAddr> {
        self.cluster.as_ref().map(Cluster::address)
    }

    /// Waits until these tables are usable, like Mnesia's `wait_for_tables`.
    ///
    /// # Errors
    /// As [`Catalog::wait_for_tables`].
    pub async fn wait_for_tables(
        &self,
        names: &[impl AsRef<str>],
        timeout: Duration,
    ) -> Result<(), TableError> {
        self.catalog().wait_for_tables(names, timeout).await
    }

    pub(crate) fn own_backups(&self) -> &NodeBackups {
        &self.backups
    }

    /// The node's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.base.name
    }

    /// The node's tables.
    #[must_use]
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.base.catalog
    }

    /// The node's process system. A program may add its own processes, which stop with the node.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.base.system
    }

    /// The cluster's nodes, and the local functions and servers that their processes can call.
    #[must_use]
    pub fn cluster(&self) -> &Processes {
        &self.base.processes
    }

    /// The node's readiness and membership, until it has stopped.
    #[must_use]
    pub fn lifecycle(&self) -> Weak<Lifecycle> {
        Arc::downgrade(&self.lifecycle)
    }

    /// Waits until the node fails and returns the reason: its processes exceeded their restart limit, or it
    /// was removed from its cluster. The caller should then shut it down. May never complete.
    pub fn failed(&self) -> impl Future<Output = String> + Send + use<> {
        let (failed, removed) = (self.tree.failed(), self.cluster.as_ref().map(Cluster::removed));
        async move {
            tokio::select! {
                cause = failed => cause,
                cause = or_never(removed) => cause,
            }
        }
    }

    /// Waits until the node has left its cluster at an operator's request. The caller should then shut it
    /// down. May never complete.
    pub fn left(&self) -> impl Future<Output = ()> + Send + use<> {
        or_never(self.cluster.as_ref().map(Cluster::left))
    }

    /// Applies the password, users, roles, secret and accepted secret of `settings` to the running node. The
    /// other settings are only validated. If `settings` has no new password, the current one remains.
    ///
    /// # Errors
    /// `BadSetting`, also if `settings` omits the configured password or a restricted role of `default`; `Links`
    /// if the cluster secret is empty, added or removed. Nothing has changed then.
    pub fn reload(&self, settings: &NodeBuilder) -> Result<(), NodeError> {
        settings.check()?;
        self.servers.check_reload(&settings.servers)?;
        if let Some(cluster) = &self.cluster {
            cluster.reload_secrets(&settings.cluster)?;
        }
        self.servers.reload_users(&settings.servers);
        Ok(())
    }

    /// Makes `/readyz` report that the node is not ready. Clients are still served until [`Node::shutdown`].
    pub fn drain(&self) {
        self.lifecycle.is_stopping.store(true, Ordering::SeqCst);
        self.servers.drain();
    }

    /// The node's channels for publish and subscribe.
    #[must_use]
    pub fn channels(&self) -> &Arc<Channels> {
        &self.channels
    }

    /// Stops the node: fails `/readyz`, stops accepting clients, closes connections, stops background work,
    /// and stops HTTP last. Tables remain readable through existing handles.
    ///
    /// Returns early if the disk completes no sync for ten seconds. The shutdown then continues in the background.
    pub fn shutdown(self) -> Boxed<()> {
        self.shutdown_with(Box::pin(async {}))
    }

    /// Like [`shutdown`](Self::shutdown). Runs `cleanup` once the program's processes have stopped, while tables still work.
    pub fn shutdown_with(self, cleanup: Boxed<()>) -> Boxed<()> {
        let has_disc = self.base.disc.is_some();
        let stop = async {
            self.stop_application().await;
            cleanup.await;
            self.base.processes.free_names().await;
            if let Some(cluster) = &self.cluster {
                cluster.hand_over().await;
            }
            self.stop_parts().await;
        };
        if has_disc { Box::pin(unless_disc_stalls(stop)) } else { Box::pin(stop) }
    }

    /// Like [`shutdown`](Self::shutdown), but hands no tables, leaderships or names over to other nodes.
    pub fn abort(self) -> Boxed<()> {
        Box::pin(async {
            self.stop_application().await;
            self.stop_parts().await;
        })
    }

    /// Stops the embedding program's processes. This is the first step of a shutdown.
    async fn stop_application(&self) {
        self.drain();
        self.tree.stop_application_processes().await;
    }

    async fn stop_parts(mut self) {
        self.tree.disable_root_restart();
        self.servers.stop_clients(&self.tree).await;
        self.backups.shutdown().await;
        self.servers.stop_metrics(&self.tree).await;
        self.tree.stop_part("tables").await;
        self.tree.stop_part("disc").await;
        if let Some(cluster) = self.cluster.take() {
            cluster.shutdown().await;
        }
        #[cfg(feature = "resp")]
        if let Some(threads) = &self.base.io_threads
            && let Err(cause) = threads.stop().await
        {
            tracing::warn!(%cause, "the RESP server did not stop cleanly");
        }
        if let Some(disc) = self.base.disc.take() {
            disc.stop_loading().await;
            // `close` waits for a running checkpoint, which holds the directory lock.
            if let Err(stopped) = mnemon_platform::spawn_blocking(move || disc.close()).await {
                tracing::error!(cause = %stopped, "the data directory was not closed cleanly");
            }
        }
        self.tree.stop().await;
        self.servers.shutdown().await;
        self.base.catalog.close_feed();
        self.channels.close();
        tracing::info!(name = self.name(), "node stopped");
    }
}

/// Runs a shutdown, and waits for it unless the disk stalls.
async fn unless_disc_stalls(shutdown: impl Future<Output = ()> + Send + 'static) {
    const STALL_LIMIT: Duration = Duration::from_secs(10);
    // It cannot be cancelled instead, because dropping a node waits for its log.
    let mut task = tokio::spawn(shutdown);
    loop {
        match tokio::time::timeout(Duration::from_secs(1), &mut task).await {
            Ok(Err(stopped)) if stopped.is_panic() => std::panic::resume_unwind(stopped.into_panic()),
            Ok(_) => return,
            Err(_) if volume::current().stalled_for() < STALL_LIMIT => {}
            Err(_) => {
                return tracing::error!(
                    "the disk has stalled, so the node stops without closing its data directory"
                );
            }
        }
    }
}

async fn or_never<T>(future: Option<impl Future<Output = T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

/// Opens the data directory on a blocking thread.
async fn open(
    path: PathBuf,
    config: StoreConfig,
    databases: Option<Durability>,
    bytes: DiscBytes,
) -> Result<Arc<Disc>, NodeError> {
    let open = move || Disc::open(&path, config, databases, bytes);
    let opened = mnemon_platform::spawn_blocking(open).await;
    let disc = opened.unwrap_or_else(|stopped| Err(NodeError::Data(stopped.to_string()))).map(Arc::new)?;
    let controller: Weak<dyn StorageController> = Arc::downgrade(&disc) as Weak<dyn StorageController>;
    disc.catalog().admin().set_storage_controller(controller);
    Ok(disc)
}

fn create_processes(name: &str, system: &System, cluster: Option<&mut Cluster>) -> Processes {
    match cluster {
        Some(cluster) => cluster.connect_processes(name, system),
        None => Processes::new(name, system),
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.backups.abort();
        self.base.catalog.close_sessions();
        if let Some(disc) = &self.base.disc {
            disc.abort_loading();
        }
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("name", &self.name()).finish_non_exhaustive()
    }
}

fn local_node<'n>(name: &'n str, data: &'n Path, snapshot_bytes: u64, disc: &'n Arc<Disc>) -> LocalNode<'n> {
    let loading = disc.clone();
    let loaded = Box::pin(async move { loading.loaded().await.map_err(|cause| cause.to_string()) });
    LocalNode { name, data, snapshot_bytes, catalog: disc.catalog(), loaded }
}
