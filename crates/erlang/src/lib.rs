//! Erlang's distribution protocol: to Erlang and Elixir nodes this one is a hidden node, whose tables are registered processes.
//!
//! ```text
//! gen_server:call({users, 'mnemon@127.0.0.1'}, {read, 1})     {ok, [{users, 1, <<"Ada">>}]}
//! rpc:call('mnemon@127.0.0.1', mnemon, read, [users, 1])      the same
//! ```
//!
//! | part | owns |
//! |---|---|
//! | `handshake`, `cookie`, `epmd`, `registration`, `acceptor`, `dialling` | who may connect, and how nodes find each other |
//! | `frames`, `signal`, `envelope`, `encoding` | bytes ↔ signals; identifiers of Erlang's are carried as the bytes they are |
//! | `connections`, `peer`, `queue`, `job`, `turns`, `outbox`, `monitors` | one connected node: who has asked for what, in which order, and who is told |
//! | `service`, `functions` | which names answer |
//! | `client`, `encoded` | the other direction: a program that asks an Erlang node, and its terms |
//! | `tables`, `read`, `write`, `search`, `transaction`, `schema`, `copies`, `answer`, `reply` | requests by Mnesia's names over a [`Catalog`](mnemon_table::Catalog) |
//!
//! What must stay true:
//!
//! - Nothing but the handshake is read from a node that does not know the cookie.
//! - Input never panics, recurses past the depth of terms, or allocates what has not arrived.
//! - Ticks are answered whatever the requests do: those that look at many records run on threads of their own, and no process waits for
//!   the request of another one.
//! - A term that Mnemon has no type for is refused by name.
//!
//! ```text
//! erlang                    one_for_one
//! ├── erlang.peers          dynamic: a process a connected node, temporary
//! ├── erlang.door           accepts nodes
//! ├── registration          keeps the node known to EPMD
//! └── dialling NODE         connects with a node that is to hear of this one
//! ```
//!
//! `docs/erlang.md` of the repository is the manual.

mod acceptor;
mod answer;
mod client;
mod connections;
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
mod job;
mod monitors;
mod node_name;
mod outbox;
mod peer;
mod permits;
mod queue;
mod read;
mod registration;
mod reply;
mod rights;
mod schema;
mod search;
mod server;
mod service;
mod signal;
mod tables;
mod transaction;
mod write;

pub use client::Client;
pub use cookie::Cookie;
pub use encoded::Encoded;
pub use error::ErlangError;
pub use functions::Functions;
pub use node_name::NodeName;
pub use rights::{Everything, Nothing, Rights};
pub use server::{ErlangConfig, ErlangServer};
