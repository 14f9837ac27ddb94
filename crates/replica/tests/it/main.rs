//! In-process groups of three replicas with an in-memory transport.

#![allow(clippy::disallowed_methods, reason = "these tests do not run in the simulator")]
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod catching_up;
mod network;
mod transfers;
