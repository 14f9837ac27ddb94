//! Tests the server with real Erlang nodes. Each test runs a private EPMD. The tests are skipped if Erlang is
//! not installed, unless `MNEMON_REQUIRE_PEERS` is set.

mod calls;
mod connections;
mod node;
mod requests;
mod rights;
mod terms;
mod transactions;
