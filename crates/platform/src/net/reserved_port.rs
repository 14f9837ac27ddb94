//! Ports for servers that start later, or that restart.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};

/// A free TCP port on the loopback interface.
///
/// While this value exists, Linux does not assign the port to other sockets, but lets a server with `SO_REUSEADDR` listen
/// on it. Other systems would refuse that server, so there the port is only chosen.
#[derive(Debug)]
pub struct ReservedPort {
    address: SocketAddr,
    _socket: Option<Socket>,
}

impl ReservedPort {
    /// Lets the system choose a port.
    ///
    /// # Errors
    /// No port or no file descriptor is left.
    pub fn new() -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, Some(Protocol::TCP))?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
        let address = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
        Ok(Self { address, _socket: cfg!(target_os = "linux").then_some(socket) })
    }

    /// The loopback address with this port.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Keeps the port until the process ends.
    #[must_use]
    pub fn leak(self) -> SocketAddr {
        std::mem::ManuallyDrop::new(self).address
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::net::BoundListener;

    #[test]
    fn the_port_stays_taken_while_its_server_restarts() {
        let port = ReservedPort::new().unwrap();
        for _ in 0..2 {
            drop(BoundListener::bind(port.address()).unwrap());
            let other = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
            assert_eq!(other.bind(&port.address().into()).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        }
    }
}
