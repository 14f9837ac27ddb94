//! The addresses that nodes send to each other.

use std::net::SocketAddr;

/// Replaces an unspecified IP with the IP that the address was sent from. A node that listens on all interfaces
/// does not know which of its addresses the receiver can reach.
#[must_use]
pub fn replace_unspecified_ip(address: String, from: SocketAddr) -> String {
    match address.parse::<SocketAddr>() {
        Ok(named) if named.ip().is_unspecified() => {
            SocketAddr::new(from.ip().to_canonical(), named.port()).to_string()
        }
        _ => address,
    }
}
