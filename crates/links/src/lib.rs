//! Links between the nodes of a cluster: authentication and message transport.
//!
//! # How it works
//!
//! Each node dials the nodes that it sends to. A connection carries messages and requests from the dialler,
//! and replies in the other direction. Each node has its own connections, so two nodes need not agree on which
//! of them dials. Each [`Class`] of messages has a separate connection, so that large messages do not delay
//! urgent ones.
//!
//! Connections use TLS 1.3 with a certificate that is generated at startup and not verified. Instead, both
//! sides prove in each session that they have the cluster secret. Before that, they reveal only their node ID
//! and protocol versions. After authentication, a node of another cluster is rejected.
//!
//! Connections stay open while idle, except for [`Class::Bulk`]. In a large cluster, this can be limited to
//! [some nodes](Links::keep).
//!
//! [`Links::send`] adds a message to a bounded queue and returns. The connection's task writes all queued
//! messages in one batch. Without a connection, the queue is kept for ten seconds and the node is redialled
//! with a back-off from 50 ms to one second, or immediately when it dials this node. While its machine refuses
//! the connection, the limit is 150 ms, so that a node that starts there soon meets its [former peers](FormerPeer).
//!
//! # Guarantees
//!
//! - Messages of one class arrive in order and at most once. Some may be missing after [`Handler::lost`].
//! - Every queue is bounded, and a sender never waits for a slow node: [`Links::send`] returns `false`
//!   instead.
//! - A peer that is silent for three seconds is considered down. Heartbeats keep a healthy connection from
//!   being silent, and so does any part of a large frame.
//! - Links carry opaque bytes and do not depend on tables or consensus.
//!
//! # Example
//!
//! ```
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use mnemon_links::{BoxFuture, Class, Handler, Links, LinksConfig, NodeId, Peer, Secret};
//!
//! struct Greeter;
//!
//! impl Handler for Greeter {
//!     fn receive(&self, from: &Peer, message: Vec<u8>) {
//!         println!("{} says {}", from.name, String::from_utf8_lossy(&message));
//!     }
//!
//!     fn answer(&self, from: Peer, _request: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
//!         Box::pin(async move { format!("hello {}", from.name).into_bytes() })
//!     }
//!
//!     fn lost(&self, _node: NodeId) {}
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), mnemon_links::ClusterError> {
//! let config = |node, name: &str| LinksConfig {
//!     listen: ([127, 0, 0, 1], 0).into(),
//!     node: NodeId(node),
//!     name: name.to_owned(),
//!     secret: Some(Secret::new("7f0c1be1a2")),
//! };
//! let (one, two) = (Links::bind(config(1, "one")).await?, Links::bind(config(2, "two")).await?);
//! two.serve(Arc::new(Greeter));
//!
//! one.know(NodeId(2), &two.local_addr().to_string());
//! assert!(one.send(NodeId(2), Class::Consensus, b"good morning".to_vec()));
//! let reply = one.call(NodeId(2), b"who am I?".to_vec(), Duration::from_secs(5)).await?;
//! assert_eq!(reply, b"hello one");
//! # Ok(())
//! # }
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]

mod acceptor;
mod address;
mod calls;
mod connection;
mod dialling;
mod endpoint;
mod error;
mod former_peers;
mod frame;
mod handler;
mod handshake;
mod hello;
mod identity;
mod link;
mod link_log;
mod links;
mod local;
mod multicast;
mod queue;
mod requests;
mod secret;
mod shared_state;
mod tls;
mod workers;

pub use address::replace_unspecified_ip;
pub use error::ClusterError;
pub use former_peers::FormerPeer;
pub use frame::{MAX_BODY_BYTES, MAX_REPLY_BYTES};
pub use handler::{BoxFuture, Class, Handler};
pub use identity::{NodeId, ParseNodeIdError, Peer};
pub use link::Reachability;
pub use links::{Links, LinksConfig};
pub use multicast::Multicast;
pub use secret::Secret;
