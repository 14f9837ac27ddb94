//! Addresses for the servers of tests that run in parallel.

use std::net::SocketAddr;

use mnemon_platform::net::ReservedPort;

/// A loopback address for a server that starts later. Its port stays reserved until the tests end.
#[must_use]
pub fn free_address() -> SocketAddr {
    ReservedPort::new().expect("a port is free").leak()
}
