//! Listening sockets.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use socket2::{Domain, Protocol, Socket, Type};

use super::TcpStream;
use crate::simulation::{self, Listener};

const BACKLOG: i32 = 1024;

enum Kind<L> {
    Real(L),
    Simulated(Arc<dyn Listener>),
}

/// A listening socket that is not tied to a tokio runtime, so it can outlive the task that accepts connections.
/// While no task is accepting, connections wait in its backlog.
pub struct BoundListener {
    kind: Kind<std::net::TcpListener>,
    address: SocketAddr,
}

impl BoundListener {
    /// Listens on `address`. Port 0 selects a free port.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        if let Some(simulation) = simulation::current() {
            return Ok(Self { kind: Kind::Simulated(simulation.listen(address)?), address });
        }
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        // A restarted server must not wait for its old connections to leave `TIME_WAIT`.
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        socket.set_nonblocking(true)?;
        let listener = std::net::TcpListener::from(socket);
        Ok(Self { address: listener.local_addr()?, kind: Kind::Real(listener) })
    }

    /// The bound address.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Returns a handle that accepts connections on the current runtime. The port stays open until `self` and
    /// all handles are dropped.
    ///
    /// # Errors
    /// The socket cannot be duplicated or registered.
    pub fn register(&self) -> io::Result<TcpListener> {
        Ok(TcpListener(match &self.kind {
            Kind::Real(listener) => Kind::Real(tokio::net::TcpListener::from_std(listener.try_clone()?)?),
            Kind::Simulated(listener) => Kind::Simulated(listener.clone()),
        }))
    }
}

/// Accepts the connections of a [`BoundListener`].
pub struct TcpListener(Kind<tokio::net::TcpListener>);

impl TcpListener {
    /// Like [`tokio::net::TcpListener::poll_accept`].
    pub fn poll_accept(&self, context: &mut Context<'_>) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
        match &self.0 {
            Kind::Real(listener) => {
                listener.poll_accept(context).map_ok(|(stream, peer)| (stream.into(), peer))
            }
            Kind::Simulated(listener) => listener.poll_accept(context).map(|connection| {
                let peer = connection.peer;
                Ok((connection.into(), peer))
            }),
        }
    }

    /// Waits for the next connection, and returns it with the peer's address.
    ///
    /// # Errors
    /// Usually that the process has too many open files.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        std::future::poll_fn(|context| self.poll_accept(context)).await
    }
}
