//! A node's part in its cluster: membership, replica placement, rebalancing, recovery and health.
//!
//! The main group's log records the goals. The supervised tasks of a [`Cluster`] drive this node's replicas towards
//! them, and run the jobs of `mnemon-control`. [`ClusterStatus`] is the operator's interface.
//!
//! Without the feature `replication`, both types are uninhabited and every node is standalone.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]

mod error;
mod front_ends;
mod salvage;
mod settings;
#[cfg(not(feature = "replication"))]
mod standalone;

#[cfg(feature = "replication")]
mod cluster;
#[cfg(feature = "replication")]
mod eventual;
#[cfg(feature = "replication")]
mod health;
#[cfg(feature = "replication")]
mod membership;
#[cfg(feature = "replication")]
mod network;
#[cfg(feature = "replication")]
mod placement;
#[cfg(feature = "replication")]
mod replicas;
#[cfg(feature = "replication")]
mod services;
#[cfg(feature = "replication")]
mod supervision;
#[cfg(feature = "replication")]
mod tasks;

pub use error::Error;
#[cfg(feature = "api")]
pub use front_ends::OperatorServer;
pub use front_ends::{AlarmRecipient, ClientAddress, ClientServer, NodeReport, SentinelNodes};
pub use salvage::{inspect_replica, replica_directories, salvage_replica};
pub use settings::{ClusterSettings, LocalNode, multicast_group};
#[cfg(not(feature = "replication"))]
pub use standalone::{Cluster, ClusterStatus};
#[cfg(feature = "replication")]
pub use {cluster::Cluster, health::status::ClusterStatus};
