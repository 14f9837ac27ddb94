//! The sort bytes of IP and socket addresses: the version, the address, and then any port and scope.

use std::net::{IpAddr, SocketAddr};

use super::sort_bytes::plain;

pub(super) fn encode(text: &str, out: &mut Vec<u8>) -> Option<()> {
    let socket = text.parse::<SocketAddr>().ok();
    match socket.map(|socket| socket.ip()).or_else(|| text.parse().ok())? {
        // Numbers sort before binaries.
        IpAddr::V4(address) => plain(i64::from(address.to_bits()), out),
        IpAddr::V6(address) => plain(address.octets().as_slice(), out),
    }
    if let Some(socket) = socket {
        plain(i64::from(socket.port()), out);
    }
    if let Some(SocketAddr::V6(socket)) = socket {
        plain(i64::from(socket.scope_id()), out);
    }
    Some(())
}
