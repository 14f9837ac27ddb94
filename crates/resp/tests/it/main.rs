//! Tests of the crate from outside: the protocol alone, sessions without a socket, the server over real sockets.

#![allow(clippy::disallowed_methods, reason = "these tests do not run in the simulator")]
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says how to replay it"
)]

mod calls;
mod client;
mod clients;
mod cluster;
mod contention;
mod cross_group;
mod differential;
mod disc;
mod moves;
mod order;
mod protocol;
mod replica;
mod server;
mod session;
