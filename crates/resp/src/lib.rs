//! The Redis protocol as a front end of Mnemon: bytes to commands, commands to store operations, outcomes to replies.
//!
//! | layer | owns |
//! |---|---|
//! | [`protocol`] | bytes ↔ arguments and replies; pure |
//! | `command` | one table of commands; each *plans* store operations and turns their outcomes into an [`Answer`] |
//! | [`Session`] | the state of one client; runs commands and transactions; knows no socket |
//! | `connection` | one socket: reads, executes, writes once for each batch |
//! | [`Server`] | listener, I/O threads, limits, shutdown |
//!
//! What must stay true: a command never touches a row itself, it reaches rows only through operations of a table or of
//! the catalog, so that `EXEC` is one commit; only the connection writes; input never makes the server panic, recurse or
//! allocate from an announced length. Rows, schemas and transactions belong to the crates below.

mod answer;
mod bounds;
mod broker;
mod client_handle;
mod coalescing;
mod command;
mod connection;
mod error;
mod error_reply;
mod failure;
mod forwarding;
mod glob;
mod host;
mod keyspace;
mod limit;
mod memory;
mod operator;
mod pause;
pub mod protocol;
mod random_source;
mod script;
mod server;
mod session;
mod slowlog;
mod stats;
mod syncing;
mod tuning;
mod users;
#[cfg(test)]
mod wakeup_counter;
mod wakeup_queue;

pub use answer::{Answer, HashPart};
pub use bounds::{Bounds, ClientMemoryLimit, OutputLimit};
pub use error::RespError;
pub use failure::{Failure, Rejection};
pub use forwarding::{Forwarded, ForwardedReply};
pub use host::{ClientInfo, ClusterMap, ClusterNode, Host, Relay, Settings};
pub use keyspace::KeyspaceEvents;
pub use mnemon_tls::{TlsError, TlsSettings};
pub use server::{Server, ServerConfig};
pub use session::{Answering, CatchingUp, Execution, Session};
pub use stats::{CommandTotals, FamilyLatency, Stats, Totals};
pub use users::{Grant, UserSpec};
