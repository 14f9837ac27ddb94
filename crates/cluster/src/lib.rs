//! A node's part in its cluster: membership, replica placement, rebalancing, recovery and health.
//!
//! The main group's log records the goals. The supervised tasks of a [`Cluster`] drive this node's replicas towards
//! them, and run the jobs of `mnemon-control`. [`ClusterStatus`] is the operator's interface.
//!
//! Without the feature `replication`, both types are uninhabited and every node is standalone.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]
#![cfg_attr(
    not(feature = "http"),
    allow(dead_code, reason = "only health checks and metrics use some state")
)]

mod error;
#[cfg(feature = "replication")]
mod member;
#[cfg(not(feature = "replication"))]
#[path = "standalone.rs"]
mod member;
mod settings;

pub use error::Error;
pub use member::{Cluster, ClusterStatus};
pub use settings::{ClusterSettings, LocalNode, multicast_group};
