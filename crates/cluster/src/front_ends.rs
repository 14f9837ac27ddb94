//! The servers of a node, to which the cluster passes the requests that other nodes send for them.

#[cfg(feature = "api")]
use std::sync::Arc;

use futures_util::future::BoxFuture;
use mnemon_store::call::{Leader, Ran};
use mnemon_table::router::Protocol;

/// The server for Redis clients.
pub trait ClientServer: Send + Sync {
    /// The port for Redis Cluster clients, if there is one.
    fn cluster_port(&self) -> Option<u16>;

    /// The ordinary port and a report for the servers of the other nodes, if it answers Sentinel clients.
    fn sentinel_report(&self) -> Option<(u16, Vec<u8>)>;

    /// Runs forwarded commands, and returns their encoded replies. Returns `None` if it has not run them.
    fn serve<'f>(
        &self,
        protocol: Protocol,
        request: &'f [u8],
        max_bytes: usize,
    ) -> BoxFuture<'f, Option<Vec<u8>>>;

    /// Runs [calls](mnemon_store::call) for a group that this node leads. Returns `None` if it has stopped.
    fn run_calls(&self, leader: &dyn Leader, calls: &[&[u8]]) -> Option<Ran>;

    /// Receives the result of a poll of the members.
    fn set_sentinel_nodes(&self, nodes: SentinelNodes);
}

/// The members of a cluster, as far as they concern Sentinel clients.
pub struct SentinelNodes {
    /// The running nodes that answer Sentinel clients, each with its report.
    pub running: Vec<(ClientAddress, Vec<u8>)>,
    /// The IDs of the members that are stopping or have not replied.
    pub absent: Vec<u128>,
    /// The ID of the main group's leader.
    pub leader: Option<u128>,
    /// Whether this node is cut off from the majority.
    pub is_cut_off: bool,
}

/// Where clients reach a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientAddress {
    /// The node's ID.
    pub node: u128,
    /// The host at which the other nodes reach it.
    pub host: String,
    /// The port of its server.
    pub port: u16,
    /// Whether it is this node.
    pub is_this: bool,
}

/// The server for operators.
#[cfg(feature = "api")]
pub trait OperatorServer: Send + Sync {
    /// Replies to a query about this node.
    fn answer(self: Arc<Self>, question: String) -> BoxFuture<'static, Result<String, mnemon_api::Failure>>;

    /// Records the alarms of another member. Returns `None` if it cannot parse them. May write to disk.
    fn receive_alarms(&self, update: &str) -> Option<NodeReport>;
}

/// The settings that a node sends to its peers with its alarms.
#[derive(Clone, Debug, Default)]
pub struct NodeReport {
    /// The command that starts it, or empty if that is not configured.
    pub start: String,
    /// The digest of its users. `None` for a node without users to compare.
    pub users: Option<String>,
}

/// A member to which this node sends its alarms.
#[derive(Clone, Copy, Debug)]
pub struct AlarmRecipient {
    /// Its node ID.
    pub node: u128,
    /// Changes when it restarts. `None` if it has not connected to this node.
    pub incarnation: Option<u128>,
    /// Whether this node keeps a connection to it.
    pub is_partner: bool,
}
