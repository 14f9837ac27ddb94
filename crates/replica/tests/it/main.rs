//! Groups of three copies in one process, whose messages go through memory.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod catching_up;
mod network;
mod transfers;
