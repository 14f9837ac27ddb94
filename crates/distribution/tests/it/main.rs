//! Tests of remote functions and servers, with several nodes in one program and a network that can be
//! partitioned.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod calls;
mod groups;
mod names;
mod net;
mod servers;
