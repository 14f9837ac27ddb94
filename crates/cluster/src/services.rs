//! Serves requests from other nodes, apart from replication.

pub(crate) mod client_ports;
pub(crate) mod dispatcher;
pub(crate) mod forwarding;
pub(crate) mod memory;
pub(crate) mod names;
mod operators;
pub(crate) mod processes;
pub(crate) mod read_hints;
pub(crate) mod sentinel;
pub(crate) mod subscribers;

use std::sync::{Arc, OnceLock, Weak};

use mnemon_derive::ThreadSafe;
use mnemon_distribution::Cluster as Processes;
use tokio::sync::Semaphore;

use crate::front_ends::{ClientServer, OperatorServer};
use crate::membership::stopping::FORWARDED_MAX;
use crate::network::peers::Peers;
use crate::placement::leaders::Leaders;
use client_ports::ClientPorts;
use forwarding::Traffic;
use operators::Reports;
use subscribers::PubSub;

/// The state of these services. The node connects each to its other end while it starts.
#[derive(ThreadSafe)]
pub(crate) struct Services {
    peers: Arc<Peers>,
    operators: OnceLock<Weak<dyn OperatorServer>>,
    /// The local processes that other nodes can call.
    pub(crate) processes: OnceLock<Processes>,
    pub(crate) pubsub: Arc<PubSub>,
    client_ports: ClientPorts,
    pub(crate) leaders: Leaders,
    pub(crate) reports: Reports,
    pub(crate) traffic: Traffic,
    /// Each request forwarded by another node holds one permit while it runs.
    pub(crate) forwarded: Semaphore,
}

impl Services {
    pub(crate) fn new(peers: &Arc<Peers>) -> Self {
        Self {
            peers: peers.clone(),
            operators: OnceLock::new(),
            processes: OnceLock::new(),
            pubsub: Arc::new(PubSub::new(peers)),
            client_ports: ClientPorts::default(),
            leaders: Leaders::default(),
            reports: Reports::default(),
            traffic: Traffic::default(),
            forwarded: Semaphore::new(FORWARDED_MAX as usize),
        }
    }

    fn clients(&self) -> Option<Arc<dyn ClientServer>> {
        self.peers.clients.get()?.upgrade()
    }
}
