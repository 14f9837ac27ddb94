//! The public handle to a node's links: known peers, sending and the inbound handler.

use std::collections::{BTreeSet, btree_map};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mnemon_platform::net::{BoundListener, TcpListener};
use parking_lot::{Mutex, RwLock};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::acceptor;
use crate::error::ClusterError;
use crate::former_peers::FormerPeers;
use crate::frame::{Kind, MAX_BODY_BYTES};
use crate::handler::{Class, Handler};
use crate::handshake;
use crate::hello::MAX_NAME_BYTES;
use crate::identity::NodeId;
use crate::link::Reachability;
use crate::link_log::LinkLog;
use crate::local::{Known, Local, Task};
use crate::secret::Secret;
use crate::shared_state::SharedState;
use crate::tls::Tls;
use crate::workers::Workers;

/// How long [`Links::shutdown`] waits for queued messages to be delivered.
const SHUTDOWN_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The configuration of a node's links.
#[derive(Clone, Debug)]
pub struct LinksConfig {
    /// Where other nodes connect; port 0 lets the system choose one.
    pub listen: SocketAddr,
    /// This node's ID.
    pub node: NodeId,
    /// This node's name, of at most 255 bytes. Others see it in their logs and in [`Peer`](crate::Peer).
    pub name: String,
    /// The secret shared by all nodes of the cluster. Without a secret, only nodes on this machine can
    /// connect.
    pub secret: Option<Secret>,
}

/// The links of one node. Clones share the same links, and dropping the last clone closes all connections.
#[derive(Clone)]
pub struct Links(pub(crate) Arc<Owner>);

pub(crate) struct Owner {
    pub(crate) local: Arc<Local>,
    listener: Mutex<Option<TcpListener>>,
    address: SocketAddr,
    /// Whether the port was configured, as opposed to chosen by the system.
    pub(crate) has_fixed_port: bool,
}

impl Links {
    /// Binds the listen address. Other nodes can then connect, but wait until [`Links::serve`] is called.
    /// Must be called in a tokio runtime with timers and I/O enabled. All tasks run on that runtime,
    /// except those of the [workers](Links::set_workers).
    ///
    /// # Errors
    /// `Unprotected` if other machines can reach the address and there is no secret; `EmptySecret`;
    /// `TooLarge` if the name is too long; `Listen` if the address cannot be bound.
    pub async fn bind(config: LinksConfig) -> Result<Self, ClusterError> {
        let LinksConfig { listen, node, name, secret } = config;
        if name.len() > MAX_NAME_BYTES {
            return Err(ClusterError::TooLarge {
                what: "a node's name",
                bytes: name.len(),
                limit: MAX_NAME_BYTES,
            });
        }
        match &secret {
            Some(secret) if secret.is_empty() => return Err(ClusterError::EmptySecret),
            None if !listen.ip().is_loopback() => return Err(ClusterError::Unprotected { address: listen }),
            _ => {}
        }
        let refused =
            |cause: std::io::Error| ClusterError::Listen { address: listen, cause: cause.to_string() };
        let bound = BoundListener::bind(listen).map_err(refused)?;
        let (listener, address) = (bound.register().map_err(refused)?, bound.local_addr());
        let local = Local {
            node: Mutex::new(node),
            name,
            secret,
            versions: Mutex::default(),
            tls: Tls::new()?,
            run: handshake::random(),
            shared_state: SharedState::default(),
            runtime: Handle::current(),
            workers: Workers::default(),
            handler: RwLock::new(None),
            known: RwLock::default(),
            kept: RwLock::default(),
            incoming: Mutex::default(),
            answers: Mutex::new(JoinSet::new()),
            answers_quota: mnemon_platform::ByteQuota::new(acceptor::MAX_INBOUND_BYTES),
            acceptor: Mutex::new(None),
            link_log: LinkLog::default(),
            former_peers: FormerPeers::default(),
        };
        let (local, listener) = (Arc::new(local), Mutex::new(Some(listener)));
        Ok(Self(Arc::new(Owner { local, listener, address, has_fixed_port: listen.port() != 0 })))
    }

    /// Starts accepting connections and passes inbound messages and requests to `handler`.
    pub fn serve(&self, handler: Arc<dyn Handler>) {
        let local = &self.0.local;
        *local.handler.write() = Some(handler);
        if let Some(listener) = self.0.listener.lock().take() {
            *local.acceptor.lock() =
                Some(Task::spawn(&local.runtime, acceptor::accept(local.clone(), listener)));
        }
    }

    /// Replaces the secret for new connections. Open connections stay authenticated.
    ///
    /// # Errors
    /// `EmptySecret`; `SecretAddedOrRemoved` unless the node has a secret both before and after, or never.
    pub fn replace_secret(&self, new: Option<&Secret>) -> Result<(), ClusterError> {
        match (&self.0.local.secret, new) {
            (_, Some(new)) if new.is_empty() => Err(ClusterError::EmptySecret),
            (Some(secret), Some(new)) => {
                secret.replace(new);
                Ok(())
            }
            (None, None) => Ok(()),
            _ => Err(ClusterError::SecretAddedOrRemoved),
        }
    }

    /// Returns this node's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.local.name
    }

    /// Returns the bound address, including the port that the system chose.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.0.address
    }

    /// Sets this node's cluster. Nodes of other clusters are then rejected, and their connections close
    /// within a second. Nodes without a cluster can still connect, so that they can join.
    pub fn join_cluster(&self, cluster: u128) {
        self.0.local.shared_state.join(NodeId(cluster));
    }

    /// Sets the range of format levels that this node accepts, which is initially only 0. A handshake fails unless the
    /// ranges of both nodes overlap.
    pub fn set_levels(&self, lowest: u16, highest: u16) {
        *self.0.local.versions.lock() = (lowest, highest);
    }

    /// Gives this node another ID and closes its inbound connections, so that the node with the old ID counts as
    /// stopped. Call it before any node is [known](Links::know).
    pub fn change_node(&self, node: NodeId) {
        let local = &self.0.local;
        // Change the ID first; see `acceptor::admit`.
        *local.node.lock() = node;
        let incoming = std::mem::take(&mut *local.incoming.lock());
        drop(incoming);
    }

    /// Sets the address (host and port) at which `node` is dialled. The host is resolved on each attempt.
    /// This replaces any previous address but does not close an open connection.
    pub fn know(&self, node: NodeId, address: &str) {
        let local = &self.0.local;
        if node == local.node() {
            return;
        }
        let mut known = local.known.write();
        let is_kept = local.kept.read().as_ref().is_none_or(|kept| kept.contains(&node));
        match known.entry(node) {
            btree_map::Entry::Occupied(known) => {
                known.get().links().for_each(|link| link.move_to(address));
            }
            btree_map::Entry::Vacant(place) => {
                place.insert(Known::start(local, node, address, is_kept));
            }
        }
    }

    /// Sets the nodes whose connections stay open while idle. Connections to other nodes are opened on demand
    /// and closed after ten idle seconds. `None`, the default, means all nodes.
    pub fn keep(&self, nodes: Option<BTreeSet<NodeId>>) {
        let local = &self.0.local;
        if *local.kept.read() == nodes {
            return;
        }
        let known = local.known.write();
        for (node, known) in known.iter() {
            let is_kept = nodes.as_ref().is_none_or(|nodes| nodes.contains(node));
            known.lasting_links().for_each(|link| link.set_persistent(is_kept));
        }
        *local.kept.write() = nodes;
    }

    /// Closes all connections to and from `node` and drops its queued messages, which is reported as
    /// [`Handler::parted`]. The node may connect again.
    pub fn forget(&self, node: NodeId) {
        let local = &self.0.local;
        let known = local.known.write().remove(&node);
        local.incoming.lock().retain(|(from, _), _| *from != node);
        local.link_log.met(node);
        if known.map(Known::hang_up).is_some() {
            // The links' own tasks were aborted. The caller may hold locks that the handler needs.
            let reporter = local.clone();
            local.runtime.spawn(async move { reporter.notify_disconnected(node, Duration::ZERO) });
        }
    }

    /// Queues a message without blocking. While there is no connection, up to 64 MiB per class is kept for
    /// the next connection, unless the node is unreachable for more than ten seconds. Returns `false` if the
    /// message was dropped because the node is unknown, the queue is full, or the message exceeds 64 MiB.
    ///
    /// `true` does not guarantee delivery; see [`Handler::lost`].
    pub fn send(&self, to: NodeId, class: Class, message: Vec<u8>) -> bool {
        if message.len() > MAX_BODY_BYTES {
            return false;
        }
        let known = self.0.local.known.read();
        known.get(&to).is_some_and(|known| known.link(class).queue.push(Kind::Message, message))
    }

    /// Whether the connection of this class is open, and has recently had no backlog that could delay a message.
    #[must_use]
    pub fn is_clear(&self, to: NodeId, class: Class) -> bool {
        let known = self.0.local.known.read();
        known
            .get(&to)
            .map(|known| known.link(class))
            .is_some_and(|link| link.is_up() && link.queue.is_clear())
    }

    /// Returns the currently connected nodes, ordered by ID.
    #[must_use]
    pub fn connected(&self) -> Vec<NodeId> {
        let known = self.0.local.known.read();
        known.iter().filter(|(_, known)| known.consensus.is_up()).map(|(node, _)| *node).collect()
    }

    /// Returns the currently connected nodes with their addresses.
    #[must_use]
    pub fn found(&self) -> Vec<(NodeId, String)> {
        let known = self.0.local.known.read();
        let up = known.iter().filter(|(_, known)| known.consensus.is_up());
        up.map(|(node, known)| (*node, known.consensus.address())).collect()
    }

    /// Returns the reachability of all known nodes, ordered by ID.
    #[must_use]
    pub fn reachability(&self) -> Vec<(NodeId, Reachability)> {
        let known = self.0.local.known.read();
        known.iter().map(|(node, known)| (*node, known.consensus.reachability())).collect()
    }

    /// Returns the reachability of a known node.
    #[must_use]
    pub fn reachability_of(&self, node: NodeId) -> Option<Reachability> {
        self.0.local.known.read().get(&node).map(|known| known.consensus.reachability())
    }

    /// Whether a connection from `node` is open. The node is then running, even if it cannot be dialled.
    #[must_use]
    pub fn hears(&self, node: NodeId) -> bool {
        self.0.local.incoming.lock().range((node, 0)..=(node, u64::MAX)).any(|(_, task)| !task.is_finished())
    }

    /// Whether a simulated one-way partition blocks the traffic from `node`.
    #[must_use]
    pub fn is_cut_inbound(&self, node: NodeId) -> bool {
        self.0.local.shared_state.is_cut_inbound(node)
    }

    /// Returns the number of writes to connections since startup. Each is a heartbeat or a batch of frames.
    #[must_use]
    pub fn writes(&self) -> u64 {
        self.0.local.shared_state.writes()
    }

    /// Simulates a network partition from `nodes` and heals it for all other nodes; an empty list heals it
    /// fully. As in a real partition, there is no notification: sent data stalls, connections close after
    /// three seconds of silence, and a shorter partition loses nothing. For tests.
    pub fn cut_off(&self, nodes: &[NodeId]) {
        self.0.local.shared_state.cut_off(nodes, false);
    }

    /// Simulates a one-way partition: `nodes` receive from this node, but this node receives nothing from
    /// them.
    pub fn cut_off_inbound(&self, nodes: &[NodeId]) {
        self.0.local.shared_state.cut_off(nodes, true);
    }

    /// Flushes the queues of connected nodes for at most a second, then closes all connections and releases
    /// the handler. The listen address is free afterwards.
    pub async fn shutdown(&self) {
        let local = &self.0.local;
        drop(self.0.listener.lock().take());
        let mut known = std::mem::take(&mut *local.known.write());
        known.values().flat_map(Known::links).for_each(|link| link.queue.close());
        let until = Instant::now() + SHUTDOWN_FLUSH_TIMEOUT;
        for known in known.values_mut() {
            for (link, task) in Vec::from_iter(known.links().cloned()).into_iter().zip(&mut known.tasks) {
                if link.is_up() {
                    // If this times out, the task is stopped below.
                    let _ = timeout_at(until, task.ended()).await;
                }
            }
        }
        let outgoing = known.into_values().flat_map(Known::hang_up);
        for task in outgoing.chain(local.close()) {
            task.stop().await;
        }
    }
}

impl std::fmt::Debug for Links {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Links")
            .field("node", &self.0.local.node())
            .field("address", &self.0.address)
            .finish_non_exhaustive()
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        drop(self.local.close());
    }
}
