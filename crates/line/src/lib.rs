//! The key-value line protocol: buckets of keys and values, with one request per line, for interactive use
//! with `nc`.
//!
//! ```text
//! CREATE shopping            OK
//! PUT shopping eggs 3        OK
//! GET shopping eggs          3, then OK
//! ```
//!
//! A bucket is an [`Agent`](mnemon_otp::Agent) under a dynamic supervisor or, if so configured, a local
//! table. It is looked up in a [`Registry`](mnemon_otp::Registry) without sending a message. An event manager
//! notifies listeners when a bucket is created or removed. Each client has a separate process. Invariants:
//!
//! - A client that crashes, stalls or floods the server affects nothing else: its line length, subscriptions
//!   and unsent replies are bounded.
//! - A bucket that exits is unregistered before its exit is announced.
//! - Every component is restarted if it is killed. A bucket is lost only with its own process or its
//!   supervisor.
//!
//! ```text
//! line                      one_for_one
//! ├── line.events           publishes bucket events
//! ├── line.buckets          dynamic: one process per bucket, temporary
//! ├── line.registry         creates buckets one at a time and monitors them
//! ├── line.clients          dynamic: one process per client, temporary
//! └── line.door             accepts clients
//! ```
//!
//! The protocol is documented in `docs/reference/line.md` in the repository.

mod acceptor;
mod bucket;
mod bucket_state;
mod buckets;
mod command;
mod connection;
mod error;
mod feed;
mod framing;
mod registrar;
mod server;

pub use buckets::{BucketEvent, Buckets, CreateError};
pub use error::LineError;
pub use server::{Backing, LineConfig, LineServer};
