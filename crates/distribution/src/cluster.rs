//! A node's view of the cluster: the member nodes, and the functions and servers that they may call on this
//! node.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use mnemon_otp::{GenServer, System};
use parking_lot::{Mutex, RwLock};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::events::{DownReason, NodeEvent, NodeEvents, Nodes, record_leaving, record_states};
use crate::exposed::{Exposed, TypedServer};
use crate::functions::{Function, function};
use crate::groups::Groups;
use crate::names::{GlobalNames, HeldNames, StandaloneNames};
use crate::network::Network;

/// The nodes of a cluster, as seen from one of them. Cheap to clone. A standalone node acts as a cluster of
/// one and can call itself.
#[derive(Clone)]
pub struct Cluster(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) name: String,
    pub(crate) system: System,
    pub(crate) network: Option<Arc<dyn Network>>,
    pub(crate) functions: RwLock<BTreeMap<String, Function>>,
    pub(crate) servers: RwLock<BTreeMap<String, Arc<dyn Exposed>>>,
    /// The other nodes.
    pub(crate) others: watch::Sender<Nodes>,
    /// The cluster-wide table of global names.
    pub(crate) names: Arc<dyn GlobalNames>,
    /// The global names that this node holds.
    pub(crate) held: Mutex<HeldNames>,
    pub(crate) groups: Groups,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeStatus {
    /// Its name.
    pub name: String,
    /// The reason why the node is unreachable, or `None` if it is up.
    pub down: Option<DownReason>,
    /// Whether this is the local node.
    pub is_this: bool,
}

impl Cluster {
    /// Creates the view of a standalone node whose processes run in `system`.
    #[must_use]
    pub fn new(name: impl Into<String>, system: &System) -> Self {
        let name = name.into();
        let names = Arc::new(StandaloneNames::new(&name));
        Self::with_network(name, system, None, names)
    }

    /// Like [`new`](Self::new), for a node that is connected to others.
    #[doc(hidden)]
    #[must_use]
    pub fn connected(
        name: impl Into<String>,
        system: &System,
        network: Arc<dyn Network>,
        names: Arc<dyn GlobalNames>,
    ) -> Self {
        Self::with_network(name.into(), system, Some(network), names)
    }

    fn with_network(
        name: String,
        system: &System,
        network: Option<Arc<dyn Network>>,
        names: Arc<dyn GlobalNames>,
    ) -> Self {
        Self(Arc::new(Inner {
            name,
            system: system.clone(),
            network,
            names,
            held: HeldNames::new(),
            groups: Groups::new(),
            functions: RwLock::default(),
            servers: RwLock::default(),
            others: watch::Sender::new(Nodes::new()),
        }))
    }

    /// This node's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Whether this node was started without a cluster address, so that no other node can join it.
    #[must_use]
    pub fn is_standalone(&self) -> bool {
        self.0.network.is_none()
    }

    /// The system in which this node's processes run.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.0.system
    }

    /// Returns all nodes of the cluster, including this node, ordered by name.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeStatus> {
        let others = self.0.others.borrow();
        let mut nodes: Vec<_> = others
            .iter()
            .filter(|(_, seen)| seen.down != Some(DownReason::Left))
            .map(|(name, seen)| NodeStatus { name: name.clone(), down: seen.down, is_this: false })
            .collect();
        nodes.push(NodeStatus { name: self.0.name.clone(), down: None, is_this: true });
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        nodes
    }

    /// Subscribes to future node up, leaving and down events.
    #[must_use]
    pub fn events(&self) -> NodeEvents {
        NodeEvents::new(self.0.others.subscribe())
    }

    /// Records the current state of the other nodes, with a reason for each node that is down, and returns
    /// the resulting events. Called by the transport.
    #[doc(hidden)]
    pub fn set_nodes(&self, nodes: BTreeMap<String, Option<DownReason>>) -> Vec<NodeEvent> {
        let mut events = Vec::new();
        self.0.others.send_if_modified(|known| {
            events = record_states(known, nodes);
            !events.is_empty()
        });
        events
    }

    /// Records that a node has started to leave, and returns the resulting event.
    #[doc(hidden)]
    pub fn set_leaving(&self, name: &str) -> Option<NodeEvent> {
        let mut event = None;
        self.0.others.send_if_modified(|known| {
            event = record_leaving(known, name);
            event.is_some()
        });
        event
    }

    /// Registers `body` as a function that any node can call as `name`, replacing any function of that name.
    ///
    /// The argument and the result can be any types that serde supports. A fallible function returns a
    /// `Result` with a serialisable error. Each call runs as a process on this node and is cancelled when the
    /// caller's timeout expires. A panic is returned to the caller as [`Error::Exit`](crate::Error::Exit).
    pub fn register<A, R, F, Fut>(&self, name: impl Into<String>, body: F)
    where
        A: DeserializeOwned,
        R: Serialize,
        F: Fn(A) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = R> + Send + 'static,
    {
        self.0.functions.write().insert(name.into(), function(body));
    }

    /// Unregisters a function. Returns `false` if no function has this name.
    pub fn unregister(&self, name: &str) -> bool {
        self.0.functions.write().remove(name).is_some()
    }

    /// Allows any node to call the server registered as `server` in this node's [`System`]. The name is
    /// resolved on each call, so a server restarted by its supervisor is still found. `S` must be the
    /// server's type.
    pub fn expose<S>(&self, server: impl Into<String>)
    where
        S: GenServer<Call: DeserializeOwned, Cast: DeserializeOwned, Reply: Serialize>,
    {
        self.0.servers.write().insert(server.into(), Arc::new(TypedServer::<S>::new()));
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("name", &self.0.name).field("nodes", &self.nodes()).finish()
    }
}
