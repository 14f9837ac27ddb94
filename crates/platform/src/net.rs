//! TCP sockets and name resolution.

mod listener;
mod reserved_port;
mod stream;

use std::io;
use std::net::SocketAddr;

pub use listener::{BoundListener, TcpListener};
pub use reserved_port::ReservedPort;
pub use stream::{DetachedStream, TcpStream};

use crate::simulation;

/// Resolves `host:port`.
///
/// # Errors
/// `InvalidInput` if `name` is not of that form; any error of the resolver.
pub async fn lookup_host(name: &str) -> io::Result<Vec<SocketAddr>> {
    if let Some(found) = simulation::current().map(|simulation| simulation.lookup_host(name)) {
        return found;
    }
    tokio::net::lookup_host(name).await.map(Iterator::collect)
}
