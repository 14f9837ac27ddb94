//! Mnemon's Redis protocol front end. It parses commands, turns them into store operations, and encodes the
//! replies.
//!
//! | layer | responsibility |
//! |---|---|
//! | [`protocol`] | bytes ↔ arguments and replies; no I/O |
//! | `command` | the command table; each command *plans* store operations and turns their outcomes into an [`Answer`] |
//! | `executor` | runs commands and transactions for a user on a database; needs no client |
//! | [`Client`] | the state of one client, with its executor; independent of sockets |
//! | `connection` | one socket: reads, executes, and writes once per batch |
//! | [`Server`] | listener, I/O threads, limits, shutdown |
//!
//! Invariants: a command accesses rows only through table or catalog operations, so that `EXEC` is one
//! commit. Only the connection writes to the socket. No input can make the server panic, recurse, or allocate
//! based on an announced length. Rows, schemas and transactions are implemented by the lower-level crates.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]

mod answer;
mod bounds;
mod broker;
mod client;
mod client_handle;
mod coalescing;
mod command;
mod connection;
mod error;
mod error_reply;
mod eviction_policy;
mod executor;
mod failure;
mod host;
mod keyspace;
mod lanes;
mod limit;
mod long_work;
mod memory;
mod monitor;
mod operator;
mod pause;
pub mod protocol;
mod random_source;
mod routing;
mod script;
mod sentinel;
mod server;
mod slowlog;
mod stats;
mod subject;
mod syncing;
mod tracking;
mod tuning;
mod users;
#[cfg(test)]
mod wakeup_counter;
mod wakeup_queue;

pub use answer::{Answer, HashPart};
pub use bounds::{Bounds, ClientMemoryLimit, OutputLimit};
pub use client::Client;
pub use error::RespError;
pub use eviction_policy::EvictionPolicy;
pub use executor::{CatchUpFuture, Execution, PendingReply};
pub use failure::Failure;
pub use host::{ClientInfo, ClusterMap, ClusterNode, Host, Settings, Topology};
pub use keyspace::KeyspaceEvents;
pub use mnemon_tls::{TlsError, TlsSettings};
pub use sentinel::{Endpoint, SentinelSettings, SentinelView};
pub use server::{IoThreads, Server, ServerConfig};
pub use slowlog::SlowCommand;
pub use stats::{CommandTotals, FamilyLatency, Stats, Totals};
pub use users::{Grant, UserSpec};
