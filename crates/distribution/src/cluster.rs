//! A node's view of the others: who there is, and what they may call here.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use mnemon_otp::{GenServer, System};
use parking_lot::{Mutex, RwLock};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::events::{DownReason, NodeEvent, NodeEvents, Nodes, note, note_leaving};
use crate::exposed::{Exposed, ServersOf};
use crate::functions::{Function, function};
use crate::groups::Groups;
use crate::names::{GlobalNames, Held, OwnNames};
use crate::network::Network;

/// The nodes of a cluster, seen from one of them. Cheap to clone. A node without a cluster is one of one: it can call itself.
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
    /// Global names as all nodes agree on them, and those that this one has.
    pub(crate) names: Arc<dyn GlobalNames>,
    pub(crate) held: Mutex<Held>,
    pub(crate) groups: Groups,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeStatus {
    /// Its name.
    pub name: String,
    /// Why it cannot be reached, if it cannot.
    pub down: Option<DownReason>,
    /// Whether it is the node that was asked.
    pub is_this: bool,
}

impl Cluster {
    /// That of a node which is alone, and whose processes live in `system`.
    #[must_use]
    pub fn new(name: impl Into<String>, system: &System) -> Self {
        let name = name.into();
        let names = Arc::new(OwnNames::new(&name));
        Self::over(name, system, None, names)
    }

    /// As [`new`](Self::new), for a node that is connected to others.
    #[doc(hidden)]
    #[must_use]
    pub fn connected(
        name: impl Into<String>,
        system: &System,
        network: Arc<dyn Network>,
        names: Arc<dyn GlobalNames>,
    ) -> Self {
        Self::over(name.into(), system, Some(network), names)
    }

    fn over(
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
            held: Held::new(),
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

    /// Where this node's processes live.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.0.system
    }

    /// All nodes of the cluster, this one among them, in the order of their names.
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

    /// Tells of nodes that come and go from now on.
    #[must_use]
    pub fn events(&self) -> NodeEvents {
        NodeEvents::new(self.0.others.subscribe())
    }

    /// Notes how the other nodes are seen now, and why those are down that are. Gives what has changed. For who carries the requests.
    #[doc(hidden)]
    pub fn set_nodes(&self, nodes: BTreeMap<String, Option<DownReason>>) -> Vec<NodeEvent> {
        let mut events = Vec::new();
        self.0.others.send_if_modified(|known| {
            events = note(known, nodes);
            !events.is_empty()
        });
        events
    }

    /// The same for a node that has begun to leave.
    #[doc(hidden)]
    pub fn set_leaving(&self, name: &str) -> Option<NodeEvent> {
        let mut event = None;
        self.0.others.send_if_modified(|known| {
            event = note_leaving(known, name);
            event.is_some()
        });
        event
    }

    /// Lets all nodes call `body` by this name. An earlier function of the name is replaced.
    ///
    /// The argument and the result are any types that serde can read and write. A function that may fail gives a `Result` whose error can be
    /// written, too. Each call runs as a process of this node; it is ended when its caller waits no more, and a panic is the caller's
    /// [`Error::Exit`](crate::Error::Exit).
    pub fn register<A, R, F, Fut>(&self, name: impl Into<String>, body: F)
    where
        A: DeserializeOwned,
        R: Serialize,
        F: Fn(A) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = R> + Send + 'static,
    {
        self.0.functions.write().insert(name.into(), function(body));
    }

    /// Takes a function away; `false` where there is none of the name.
    pub fn unregister(&self, name: &str) -> bool {
        self.0.functions.write().remove(name).is_some()
    }

    /// Lets all nodes call the server that has this name in this node's [`System`]. Which process that is, is looked up at each call, so a
    /// server that its supervisor has started again is found. `S` has to be its type.
    pub fn expose<S>(&self, server: impl Into<String>)
    where
        S: GenServer<Call: DeserializeOwned, Cast: DeserializeOwned, Reply: Serialize>,
    {
        self.0.servers.write().insert(server.into(), Arc::new(ServersOf::<S>::new()));
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("name", &self.0.name).field("nodes", &self.nodes()).finish()
    }
}
