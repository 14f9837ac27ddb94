//! The equivalent of Erlang's distribution: calls to functions and servers on other nodes, and node up and
//! down events.
//!
//! # How it works
//!
//! A [`Cluster`] is one node's view of the cluster. It holds the locally registered functions, the names of
//! the servers that other nodes may call, and a [`Network`] that transports bytes. A request runs as a
//! process on the target node, with the caller's remaining time as its timeout. A link or monitor is a
//! request that completes when the server exits. If the connection is lost, the request fails with
//! `noconnection`.
//!
//! A global name belongs to one server in the cluster, and the nodes agree on the holder before the server
//! starts. Groups need no agreement: each node announces which of its servers are members.
//!
//! # Guarantees
//!
//! - A server runs under a global name only while its node can reach a quorum.
//!
//! - Calls and casts from one node to a server arrive in order and at most once.
//! - One deadline applies across all hops: a function that calls further nodes has no more time than its
//!   caller.
//! - "Not executed" and "outcome unknown" are different errors.
//! - Values are encoded with their field names, so that two versions of a program can interoperate.
//!
//! # Example
//!
//! ```
//! use mnemon_distribution::Cluster;
//! use mnemon_otp::System;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // On a clustered node, get this from `Node::cluster`.
//! let cluster = Cluster::new("n1", &System::new()?);
//! cluster.register("sum", async |numbers: Vec<i64>| numbers.iter().sum::<i64>());
//!
//! let sum: i64 = cluster.call("n1", "sum", &[1, 2, 3]).await?;
//! assert_eq!(sum, 6);
//! # Ok(())
//! # }
//! ```

mod answering;
mod calling;
mod cluster;
mod deadline;
mod error;
mod events;
mod exposed;
mod functions;
mod global;
mod groups;
mod names;
mod network;
mod remote_server;
mod start_eagerly;
mod wire;

pub use calling::Replies;
pub use cluster::{Cluster, NodeStatus};
pub use error::Error;
pub use events::{DownReason, NodeEvent, NodeEvents};
pub use global::{GlobalName, GlobalServer};
pub use groups::GroupMembers;
pub use names::{GlobalNames, Holder};
pub use network::{BoxFuture, Network};
pub use remote_server::RemoteServer;
