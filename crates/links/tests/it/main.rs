//! Links between nodes of one process, over real sockets on this machine.

#![allow(clippy::disallowed_methods, reason = "these tests do not run in the simulator")]

mod calls;
mod failures;
mod messages;
mod nodes;
mod trust;
mod workers;
