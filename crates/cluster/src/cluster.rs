//! Cluster membership of this node: joining the cluster and serving the other nodes.
//!
//! Invariants: a node that has been a member keeps that identity regardless of its startup settings, and only
//! the `cluster` directory inside the data directory defines it. Membership is decided by consensus, never by
//! the claim of a single node.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use mnemon_channels::Channels;
use mnemon_disc::{random_uuid, volume};
use mnemon_distribution::Cluster as Processes;
use mnemon_links::{Links, LinksConfig, NodeId};
use mnemon_otp::{ChildSpec, SupervisorSpec, System};
use mnemon_replica::{GroupDirectory, Timing};
use mnemon_table::router::Transport;
use mnemon_table::{Catalog, GroupAllocator};
use tokio::sync::watch;

use crate::error::Error;
use crate::front_ends::ClientServer;
use crate::health::Health;
use crate::health::splits::Splits;
use crate::health::status::ClusterStatus;
use crate::membership::joining::Entering;
use crate::membership::{State, disposable, format_level, hash_seed, renewal};
use crate::network::discovering::Beacon;
use crate::network::peers::Peers;
use crate::network::secrets;
use crate::placement::allocator::ClusterTables;
use crate::placement::balancing::REPLACE_AFTER;
use crate::replicas::copies::{Copies, close_all};
use crate::replicas::groups::GroupController;
use crate::services::dispatcher::Dispatcher;
use crate::services::names::ClusterNames;
use crate::services::processes::ProcessNetwork;
use crate::services::{Services, client_ports, sentinel, subscribers};
use crate::settings::{ClusterSettings, DIRECTORY, FOREIGN_DIRECTORY, LocalNode, multicast_group};
use crate::supervision::Tasks;

/// How often member reachability is updated.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Refuses to start a cluster member as a standalone node, which would silently lack the cluster's tables.
///
/// # Errors
/// `Cluster`; `Data` when the directory cannot be read.
fn check_standalone(path: &Path) -> Result<(), Error> {
    if !volume::current().exists(path) {
        return Ok(());
    }
    let directory =
        GroupDirectory::open(path, random_uuid).map_err(|cause| Error::Data(cause.to_string()))?;
    match directory.membership() {
        Some(_) => Err(Error::Cluster(FOREIGN_DIRECTORY.to_owned())),
        None => Ok(()),
    }
}

/// The cluster subsystem of a node.
pub struct Cluster {
    pub(crate) links: Links,
    status: ClusterStatus,
    catalog: Arc<Catalog>,
    tables: Arc<ClusterTables>,
    tasks: Tasks,
    address: SocketAddr,
    /// The directory that holds the node's replicas.
    path: PathBuf,
}

async fn open_directory(path: PathBuf) -> Result<(u128, Result<GroupDirectory, String>), Error> {
    let opened = mnemon_platform::spawn_blocking(move || renewal::open_directory(&path)).await;
    opened.map_err(|stopped| Error::Data(stopped.to_string()))?
}

fn timing(settings: &ClusterSettings, snapshot_bytes: u64) -> Timing {
    let usual = Timing::default();
    let request_timeout = settings.quorum_wait.unwrap_or(usual.request_timeout);
    let busy_poll = settings.busy_poll.unwrap_or(usual.busy_poll);
    Timing { snapshot_bytes, request_timeout, busy_poll, ..usual }
}

fn new_controller(
    settings: &ClusterSettings,
    peers: &Arc<Peers>,
    copies: &Arc<Copies>,
    catalog: &Arc<Catalog>,
    (timing, is_new): (Timing, bool),
) -> GroupController {
    GroupController {
        peers: peers.clone(),
        copies: copies.clone(),
        catalog: catalog.clone(),
        timing,
        replace_after: replace_after(settings),
        group_slots: settings.group_slots,
        default_copies: settings.copies.clone(),
        founders: settings.expect.filter(|_| is_new),
        started: tokio::time::Instant::now(),
        services: Arc::new(Services::new(peers)),
        eventual: Arc::default(),
        plain_leave: watch::Sender::new(None),
    }
}

fn replace_after(settings: &ClusterSettings) -> Duration {
    settings.replace_after.unwrap_or(if settings.is_disposable {
        disposable::REPLACE_AFTER
    } else {
        REPLACE_AFTER
    })
}

impl Cluster {
    /// Opens the cluster listener and starts joining. Use [`Cluster::entered`] to wait for the result.
    ///
    /// # Errors
    /// `Data`, `Cluster`: the address cannot be bound, or would allow unauthenticated access.
    pub async fn start(
        settings: ClusterSettings,
        LocalNode { name, data, snapshot_bytes, catalog, loaded }: LocalNode<'_>,
    ) -> Result<Option<Self>, Error> {
        let path = data.join(DIRECTORY);
        let Some(listen) = settings.address else {
            check_standalone(&path)?;
            catalog.admin().groups_are_here();
            return Ok(None);
        };
        let highest_level = format_level::highest_level(settings.max_format_level);
        catalog.write_directory().hold_empty_databases();
        let (node, directory) = open_directory(path.clone()).await?;
        let (node, secret) = (NodeId(node), secrets::from_settings(&settings));
        let beacon = secret.clone().map(|secret| Beacon::new(listen, secret));
        let links = Links::bind(LinksConfig { listen, node, name: name.to_owned(), secret }).await?;
        links.set_workers(settings.workers.iter().cloned());
        let address = links.local_addr();
        let advertised = settings.advertise.clone().unwrap_or_else(|| address.to_string());
        let peers =
            Arc::new(Peers::new(links.clone(), node, beacon.clone()).with_highest_level(highest_level));
        catalog.write_directory().expect_groups();
        let (state_sender, state) = watch::channel(State::Entering("the node is still starting".to_owned()));
        let (give, member) = watch::channel(None);
        let (copies, timing) = (Arc::new(Copies::new(&path)), timing(&settings, snapshot_bytes));
        let is_new = directory.as_ref().is_ok_and(|directory| directory.membership().is_none());
        let controller = new_controller(&settings, &peers, &copies, catalog, (timing, is_new));
        let (tables, health) =
            (Arc::new(ClusterTables { controller: controller.clone() }), Health::new(&controller));
        let allocator = Arc::downgrade(&tables) as Weak<dyn GroupAllocator>;
        catalog.connect(allocator, Arc::downgrade(&tables) as Weak<dyn Transport>);
        let group = settings.join.iter().find_map(|word| multicast_group(word)?.ok());
        let answering = beacon.zip(group).map(|(beacon, group)| (beacon, group, advertised.clone()));
        let entering = Entering {
            directory: Some(directory),
            path: path.clone(),
            secret_seed: hash_seed::from_secret(&settings),
            join: settings.join,
            expect: settings.expect,
            name: name.to_owned(),
            address: advertised,
            zone: settings.zone,
            is_disposable: settings.is_disposable,
            peers: peers.clone(),
            controller: controller.clone(),
            health: health.clone(),
            dispatcher: Arc::new(Dispatcher(Arc::downgrade(&tables))),
            local_tables: loaded.shared(),
            catalog: catalog.clone(),
            timing,
            state_sender: state_sender.clone(),
            give,
        };
        let status = ClusterStatus {
            state,
            state_sender,
            member,
            copies,
            catalog: catalog.clone(),
            peers,
            controller,
            health,
            splits: Arc::new(Splits::default()),
            is_disposable: settings.is_disposable,
            lab: settings.lab,
            start: settings.start_command,
        };
        let mut tasks = Tasks::new(&status, entering);
        if let Some(answering) = answering {
            tasks.add("discovery", &answering, |(beacon, group, address)| {
                Beacon::answer(beacon, group, address)
            });
        }
        Ok(Some(Self { links, status, catalog: catalog.clone(), tables, tasks, address, path }))
    }

    /// The supervisor of the cluster's tasks. Call this after [`Self::connect_clients`] and
    /// [`Self::connect_processes`], which add tasks.
    pub fn child(&self, policy: SupervisorSpec) -> ChildSpec {
        self.tasks.supervisor(policy)
    }

    /// Where other nodes reach this one.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits until the node is a member and has loaded its tables.
    ///
    /// # Errors
    /// `Cluster`: the cluster rejected the node.
    pub fn entered(&self) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let mut state = self.status.state.clone();
        async move {
            let ended = state.wait_for(|state| !matches!(state, State::Entering(_))).await;
            match ended.map(|state| state.clone()) {
                Ok(State::Refused(cause) | State::Removed(cause)) => Err(Error::Cluster(cause)),
                Ok(_) => Ok(()),
                Err(_) => Err(Error::Cluster("the node is stopping".to_owned())),
            }
        }
    }

    /// Waits until the nodes that start together with this one are members.
    pub async fn founders_joined(&self) {
        let ClusterStatus { controller, .. } = &self.status;
        controller.founders_joined().await;
        // The list of nodes that programs see is updated periodically.
        let lags = || {
            controller
                .services
                .processes
                .get()
                .is_some_and(|listed| listed.nodes().len() < self.status.members().len())
        };
        while controller.founders.is_some() && lags() {
            tokio::time::sleep(CHECK_INTERVAL / 4).await;
        }
    }

    /// Lets other nodes forward commands to a server, and finds the servers of the other nodes.
    pub fn connect_clients(&mut self, server: &Arc<dyn ClientServer>) {
        let services = &self.status.controller.services;
        self.status.controller.peers.clients.get_or_init(|| Arc::downgrade(server));
        if server.cluster_port().is_some() {
            self.tasks.add("client-ports", &Arc::downgrade(services), client_ports::follow);
        }
        if server.sentinel_report().is_some() {
            self.tasks.add("sentinel", &Arc::downgrade(&self.tables), sentinel::watch);
        }
    }

    /// Relays published messages between this node and the others.
    pub fn connect_channels(&mut self, channels: &Arc<Channels>) {
        let relay = &self.status.controller.services.pubsub;
        relay.channels.get_or_init(|| channels.clone());
        self.tasks.add("subscribers", &Arc::downgrade(relay), subscribers::exchange);
        channels.set_relay(relay);
    }

    /// Enables calls between the processes of this node, called `name`, and those of other nodes.
    pub fn connect_processes(&mut self, name: &str, system: &System) -> Processes {
        let (peers, copies) = (Arc::downgrade(&self.status.peers), Arc::downgrade(&self.status.copies));
        let names = Arc::new(ClusterNames { own: name.to_owned(), copies: copies.clone() });
        let network = Arc::new(ProcessNetwork { peers, copies });
        let processes = Processes::connected(name, system, network, names);
        self.tasks.add("names", &processes, Processes::keep_names);
        self.tasks.add("process-groups", &processes, Processes::keep_groups);
        self.status.controller.services.processes.get_or_init(|| processes.clone());
        processes
    }

    /// The handle used by the operator API.
    pub fn status(&self) -> ClusterStatus {
        self.status.clone()
    }

    /// Waits until this node is removed from the cluster and returns an explanation. May never complete.
    pub fn removed(&self) -> impl Future<Output = String> + Send + use<> {
        self.wait_for_state(
            |state| if let State::Removed(cause) = state { Some(cause.clone()) } else { None },
        )
    }

    /// Waits until the node has left the cluster. May never complete.
    pub fn left(&self) -> impl Future<Output = ()> + Send + use<> {
        self.wait_for_state(|state| (*state == State::Left).then_some(()))
    }

    fn wait_for_state<T: Send>(
        &self,
        is_so: fn(&State) -> Option<T>,
    ) -> impl Future<Output = T> + Send + use<T> {
        let mut state = self.status.state.clone();
        async move {
            let _ = state.wait_for(|state| is_so(state).is_some()).await.map(drop);
            let found = is_so(&state.borrow());
            match found {
                Some(found) => found,
                // The node was shut down.
                None => std::future::pending().await,
            }
        }
    }

    /// Moves data that would be lost with this node to other nodes, and gives up its leaderships and votes.
    pub async fn hand_over(&self) {
        self.status.drain_and_close().await;
    }

    /// Shuts down the cluster subsystem. The other members continue without this node.
    pub async fn shutdown(mut self) {
        self.catalog.finish_transactions().await;
        if self.status.controller.flush_eventual().await {
            self.status.controller.record_clean_stop().await;
        }
        self.status.disconnect().await;
        self.tasks.stop().await;
        self.status.controller.eventual_stopped().await;
        let copies = self.status.copies.clone();
        if let Err(stopped) = mnemon_platform::spawn_blocking(move || close_all(&copies)).await {
            tracing::error!(cause = %stopped, "the replicated tables were not closed cleanly");
        }
        self.catalog.write_directory().remove_groups();
        self.links.shutdown().await;
        if *self.status.state.borrow() == State::Left {
            let path = std::mem::take(&mut self.path);
            let removed = mnemon_platform::spawn_blocking(move || volume::current().remove(&path)).await;
            if let Ok(Err(cause)) = removed {
                tracing::warn!(%cause, "cannot delete the local replicas; remove the `cluster` directory before this node \
                 rejoins");
            }
        }
    }
}
