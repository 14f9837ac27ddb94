//! One running node.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_backup::Backups;
use mnemon_distribution::Cluster as Processes;
use mnemon_otp::System;
use mnemon_store::{Clock, Durability};
use mnemon_table::{Catalog, StorageController, TableError};

use crate::backups::NodeBackups;
use crate::cluster::Cluster;
use crate::config::NodeBuilder;
use crate::disc::{Disc, DiscBytes};
use crate::error::NodeError;
use crate::servers::Servers;
use crate::tree::Tree;
use crate::{disc_processes, maintenance};

/// A running node. Dropping it stops its background work at once; [`Node::shutdown`] also waits for its clients.
pub struct Node {
    pub(crate) base: Base,
    pub(crate) servers: Servers,
    tree: Tree,
    backups: NodeBackups,
    cluster: Option<Cluster>,
}

/// What the parts of a node share.
pub(crate) struct Base {
    pub(crate) name: String,
    pub(crate) data: Option<PathBuf>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) disc: Option<Arc<Disc>>,
    pub(crate) backups: Arc<Backups>,
    pub(crate) backup_every: Option<Duration>,
    pub(crate) system: System,
    pub(crate) processes: Processes,
}

/// The tables this node has for itself, of its data directory if it is given one.
async fn open_tables(
    data: Option<PathBuf>,
    clock: Box<dyn Clock>,
    default: Option<Durability>,
    bytes: DiscBytes,
) -> Result<(Arc<Catalog>, Option<Arc<Disc>>), NodeError> {
    let Some(path) = data else { return Ok((Arc::new(Catalog::local(clock)), None)) };
    let disc = open(path, clock, default, bytes).await?;
    Ok((disc.catalog().clone(), Some(disc)))
}

impl Node {
    /// Settings for a new node.
    #[must_use]
    pub fn builder() -> NodeBuilder {
        NodeBuilder::default()
    }

    pub(crate) async fn start(settings: NodeBuilder) -> Result<Self, NodeError> {
        let (name, data) = (settings.name, settings.data);
        let default = settings.default_storage.is_on_disc().then_some(settings.default_durability);
        let bytes = DiscBytes { checkpoint: settings.checkpoint_bytes, cache: settings.disc_cache_bytes };
        let (catalog, disc) = open_tables(data.clone(), settings.clock, default, bytes).await?;
        let directory = data.as_deref();
        let backups = NodeBackups::open(catalog.clone(), &name, &settings.backups, directory, disc.clone());
        let mut backups = backups.await?;
        let mut cluster = match data.as_ref().zip(disc.as_ref()) {
            Some((data, disc)) => {
                Cluster::start(settings.cluster, &name, data, settings.checkpoint_bytes, disc).await?
            }
            None => None,
        };
        let system = System::new()?;
        let processes = processes_of(&name, &system, cluster.as_mut());
        let base = Base {
            name,
            data,
            catalog,
            disc,
            backups: backups.backups().clone(),
            backup_every: settings.backups.every(),
            system,
            processes,
        };
        let (tables, heartbeats) = maintenance::child(&base.catalog, settings.maintenance_interval);
        let servers = Servers::open(settings.servers, &base, cluster.as_mut(), heartbeats).await?;
        let (operators, others) = servers.children();
        // Stopped in reverse.
        let parts =
            operators.into_iter().chain(base.disc.as_ref().map(disc_processes::child)).chain([tables]);
        let tree = Tree::start(&base.system, parts.chain(others).collect()).await?;
        servers.watch(&tree);
        backups.start_schedule(&settings.backups, base.disc.clone());
        let node = Self { base, servers, tree, backups, cluster };
        node.servers.log_start(node.name());
        if !settings.load_in_background
            && let Err(cause) = node.loaded().await
        {
            node.shutdown().await;
            return Err(cause);
        }
        Ok(node)
    }

    /// Waits until all tables are loaded from the data directory, and the node is a member of its cluster if it is to be one. One of which the file is damaged counts as loaded: it
    /// answers `Damaged`, the others are used; [`Catalog::damaged`] names it.
    ///
    /// # Errors
    /// `Cluster` when its nodes do not take this one; `Data` when the loading had to end. Tables that were not done stay closed; shut the node down and look at the directory.
    pub async fn loaded(&self) -> Result<(), NodeError> {
        if let Some(disc) = &self.base.disc {
            disc.loaded().await?;
        }
        match &self.cluster {
            Some(cluster) => cluster.entered().await,
            None => Ok(()),
        }
    }

    /// Where other nodes of the cluster reach this one; `None` when it is in none.
    #[must_use]
    pub fn cluster_addr(&self) -> Option<SocketAddr> {
        self.cluster.as_ref().map(Cluster::address)
    }

    /// Waits until these tables can be used, Mnesia's `wait_for_tables`.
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

    /// The node's processes. A program may put its own beside them; they end with the node.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.base.system
    }

    /// The nodes of its cluster, and what their processes may call here.
    #[must_use]
    pub fn cluster(&self) -> &Processes {
        &self.base.processes
    }

    /// Waits until the node cannot go on, and says why: its processes have ended more often than they are started again, or the other
    /// nodes have removed it from their cluster. It is to be shut down then. Without end where that never happens.
    pub fn failed(&self) -> impl Future<Output = String> + Send + use<> {
        let (failed, removed) = (self.tree.failed(), self.cluster.as_ref().map(Cluster::removed));
        async move {
            tokio::select! {
                cause = failed => cause,
                cause = or_never(removed) => cause,
            }
        }
    }

    /// Waits until the node has left its cluster because an operator has asked it to. It is to be shut down then. Without end where that
    /// never happens.
    pub fn left(&self) -> impl Future<Output = ()> + Send + use<> {
        or_never(self.cluster.as_ref().map(Cluster::left))
    }

    /// Has `/readyz` say that clients are to be sent elsewhere. Those that come all the same are served until [`Node::shutdown`].
    pub fn drain(&self) {
        self.servers.drain();
    }

    /// Stops the node: `/readyz` says so, no new clients are taken, those there are closed, the background work ends,
    /// HTTP goes last. The tables stay readable through handles that are still held.
    pub async fn shutdown(mut self) {
        self.drain();
        self.tree.stop_others().await;
        self.base.processes.free_names().await;
        if let Some(cluster) = &self.cluster {
            cluster.hand_over().await;
        }
        self.tree.unguard();
        self.servers.end_clients(&self.tree).await;
        self.backups.shutdown().await;
        self.servers.end_metrics(&self.tree).await;
        self.tree.stop_part("tables").await;
        self.tree.stop_part("disc").await;
        if let Some(cluster) = self.cluster.take() {
            cluster.shutdown().await;
        }
        if let Some(disc) = self.base.disc.take() {
            disc.stop_loading().await;
            // A checkpoint under way is waited for by the lock that it holds.
            if let Err(stopped) = tokio::task::spawn_blocking(move || disc.close()).await {
                tracing::error!(cause = %stopped, "the data directory was not closed in order");
            }
        }
        self.tree.stop().await;
        self.servers.shutdown().await;
        tracing::info!(name = self.name(), "node stopped");
    }
}

async fn or_never<T>(future: Option<impl Future<Output = T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

/// Opens the data directory, where that holds up none of the embedder's tasks.
async fn open(
    path: PathBuf,
    clock: Box<dyn Clock>,
    databases: Option<Durability>,
    bytes: DiscBytes,
) -> Result<Arc<Disc>, NodeError> {
    let open = move || Disc::open(&path, clock, databases, bytes);
    let opened = tokio::task::spawn_blocking(open).await;
    let disc = opened.unwrap_or_else(|stopped| Err(NodeError::Data(stopped.to_string()))).map(Arc::new)?;
    let controller: Weak<dyn StorageController> = Arc::downgrade(&disc) as Weak<dyn StorageController>;
    disc.catalog().set_storage_controller(controller);
    Ok(disc)
}

fn processes_of(name: &str, system: &System, cluster: Option<&mut Cluster>) -> Processes {
    match cluster {
        Some(cluster) => cluster.connect_processes(name, system),
        None => Processes::new(name, system),
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.backups.abort();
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
