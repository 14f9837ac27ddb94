//! A running Mnemon node: its tables, listeners and background work.
//!
//! This crate wires the other crates together and contains no table or protocol logic. It has no global
//! state, so one process can run many nodes, each with its own tables, clock and threads.
//!
//! ```
//! # async fn demo() -> Result<(), mnemon_node::NodeError> {
//! let node = mnemon_node::Node::builder().name("shop1").start().await?;
//! assert_eq!(node.name(), "shop1");
//! node.shutdown().await;
//! # Ok(())
//! # }
//! # tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(demo()).unwrap();
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]
#![cfg_attr(
    not(feature = "http"),
    allow(dead_code, reason = "some things are noted for health checks and metrics alone")
)]

#[cfg(feature = "http")]
mod alarms;
#[cfg(feature = "http")]
mod answer_json;
mod backups;
#[cfg(feature = "resp")]
mod clients;
mod config;
mod disc;
mod disc_processes;
#[cfg(feature = "erlang")]
mod erlang;
mod error;
mod heartbeat;
mod lifecycle;
#[cfg(feature = "line")]
mod line;
mod loading;
mod maintenance;
#[cfg(feature = "http")]
mod metrics;
mod node;
#[cfg(feature = "http")]
mod node_monitor;
mod repair;
mod servers;
mod tree;
#[cfg(feature = "resp")]
mod users;

pub use config::NodeBuilder;
#[cfg(feature = "replication")]
pub use config::cluster::new_secret;
pub use error::NodeError;
pub use lifecycle::Lifecycle;
#[cfg(feature = "replication")]
pub use lifecycle::membership::MembershipError;
#[cfg(feature = "http")]
pub use mnemon_api::Failure;
pub use mnemon_backup::{BackupError, BackupReport, Backups, Mode, RestorePlan, Restored};
#[cfg(feature = "erlang")]
pub use mnemon_erlang::{Cookie, ErlangConfig, ErlangError, Functions, NodeName as ErlangName};
#[cfg(feature = "http")]
pub use mnemon_http::{
    AlarmLimit, AlarmLog, AlarmRecord, AlarmResponse, AlarmRule, CheckpointStatistics, DiscStatistics,
    Fetched, Fetcher, Fetching, LogBuffer, NotFetched, Role, RoleSpec,
};
#[cfg(feature = "resp")]
pub use mnemon_resp::{Bounds, ClientMemoryLimit, KeyspaceEvents, OutputLimit, TlsSettings, UserSpec};
pub use mnemon_store::memory::{MemoryGauge, ProcessMemory, SystemMemory};
pub use mnemon_store::{Durability, GroupId};
pub use mnemon_table::TableError;
pub use mnemon_table::schema::{Storage, parse_durability};
pub use node::Node;
pub use repair::replicas::{Remedy, ReplicaReport};
pub use repair::{RepairReport, TableReport, repair, repair_last_replicas};
