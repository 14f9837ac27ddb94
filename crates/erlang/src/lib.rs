//! The Erlang distribution protocol. Erlang and Elixir nodes see this node as a hidden node whose tables are
//! registered processes.
//!
//! ```text
//! gen_server:call({users, 'mnemon@127.0.0.1'}, {read, 1})     {ok, [{users, 1, <<"Ada">>}]}
//! rpc:call('mnemon@127.0.0.1', mnemon, read, [users, 1])      the same
//! ```
//!
//! | modules | responsibility |
//! |---|---|
//! | `handshake`, `cookie`, `epmd`, `registration`, `acceptor`, `dialling` | authentication and node discovery |
//! | `frames`, `signal`, `envelope`, `encoding` | bytes ↔ signals; Erlang identifiers are carried as opaque bytes |
//! | `connections`, `peer`, `queue`, `job`, `permits`, `outbox`, `monitors` | one connected node: its requests, their order, replies and monitors |
//! | `port` | the same for a VM that runs this process as a port program |
//! | `service`, `functions` | the registered names and callable functions |
//! | `client`, `encoded` | the other direction: a client that calls an Erlang node, and its terms |
//! | `tables`, `read`, `write`, `search`, `page`, `transaction`, `subscriptions`, `sweeper`, `schema`, `copies`, `answer`, `reply` | Mnesia-style requests on a [`Catalog`](mnemon_table::Catalog) |
//! | `locks`, `application_nodes` | state that the cluster keeps for the Erlang module |
//! | `conversation`, `snapshot` | requests that exchange many records with the client |
//!
//! Invariants:
//!
//! - Only the handshake is read from a node that has not proved that it has the cookie.
//! - Input never causes a panic, recursion beyond the term depth limit, or an allocation for data that has
//!   not arrived.
//! - Ticks are answered regardless of running requests. Requests that examine many records run on separate
//!   threads, and no process waits for another process's request.
//! - A stored term is returned as it was written, within the limits in `docs/reference/erlang-terms.md`.
//!
//! ```text
//! erlang                    one_for_one
//! ├── erlang.peers          dynamic: one temporary process per connected node
//! ├── erlang.door           accepts nodes
//! ├── registration          keeps the node registered with EPMD
//! ├── sweeper               drops the attempts, subscriptions and conversations of idle clients
//! └── dialling NODE         maintains a connection to a configured node
//! ```
//!
//! The manual is `docs/reference/erlang.md` in the repository.

mod acceptor;
mod answer;
mod application_nodes;
mod client;
mod connections;
mod conversation;
mod cookie;
mod copies;
mod dialling;
mod encoded;
mod encoding;
mod envelope;
mod epmd;
mod error;
mod frames;
mod functions;
mod handshake;
mod history;
mod job;
mod locks;
mod monitors;
mod node_name;
mod observation;
mod outbox;
mod own_epmd;
mod page;
mod peer;
mod permits;
mod port;
mod queue;
mod read;
mod reason;
mod registration;
mod reply;
mod restore;
mod rights;
mod schema;
mod search;
mod server;
mod service;
mod signal;
mod snapshot;
mod subscriptions;
mod sweeper;
mod tables;
mod transaction;
mod write;

pub use client::Client;
pub use cookie::Cookie;
pub use encoded::Encoded;
pub use error::ErlangError;
pub use functions::Functions;
pub use node_name::NodeName;
pub use port::serve_port;
pub use rights::{Everything, Nothing, Rights};
pub use server::{ErlangConfig, ErlangServer};
