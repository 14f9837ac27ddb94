//! In-process groups of three replicas with an in-memory transport.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod catching_up;
mod network;
mod transfers;
