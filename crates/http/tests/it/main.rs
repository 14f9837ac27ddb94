//! Tests of the HTTP server against a mock node with real tables.

#![allow(clippy::disallowed_methods, reason = "these tests do not run in the simulator")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod exports;
mod history;
mod limits;
mod logs;
mod openapi;
mod paths;
mod roles;
mod secure;
mod stand_in;
