//! Connected sockets.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::simulation::{self, Connection};

enum Kind<S> {
    Real(S),
    Simulated(Box<Connection>),
}

/// Like [`tokio::net::TcpStream`].
pub struct TcpStream(Kind<tokio::net::TcpStream>);

/// A connection that is being moved to another runtime.
pub struct DetachedStream(Kind<std::net::TcpStream>);

impl From<tokio::net::TcpStream> for TcpStream {
    fn from(stream: tokio::net::TcpStream) -> Self {
        Self(Kind::Real(stream))
    }
}

impl From<Connection> for TcpStream {
    fn from(connection: Connection) -> Self {
        Self(Kind::Simulated(Box::new(connection)))
    }
}

impl TcpStream {
    /// Opens a connection.
    ///
    /// # Errors
    /// `ConnectionRefused` if the host is reachable but nothing listens there; any other network error.
    pub async fn connect(address: SocketAddr) -> io::Result<Self> {
        match simulation::current().map(|simulation| simulation.connect(address)) {
            Some(connecting) => connecting.await.map(Self::from),
            None => tokio::net::TcpStream::connect(address).await.map(Self::from),
        }
    }

    /// The operating system's socket, for setting options. `None` in a simulation.
    #[must_use]
    pub fn socket(&self) -> Option<&tokio::net::TcpStream> {
        match &self.0 {
            Kind::Real(stream) => Some(stream),
            Kind::Simulated(_) => None,
        }
    }

    /// The address of this end.
    ///
    /// # Errors
    /// The socket is closed.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Kind::Real(stream) => stream.local_addr(),
            Kind::Simulated(connection) => Ok(connection.local),
        }
    }

    /// The address of the other end.
    ///
    /// # Errors
    /// The socket is closed.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Kind::Real(stream) => stream.peer_addr(),
            Kind::Simulated(connection) => Ok(connection.peer),
        }
    }

    /// Writes as much as fits without waiting.
    ///
    /// # Errors
    /// `WouldBlock`, or any network error.
    pub fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(socket) = self.socket() {
            // Unlike `poll_write`, this works when the task has used up its cooperative budget.
            return socket.try_write(bytes);
        }
        match Pin::new(self).poll_write(&mut Context::from_waker(Waker::noop()), bytes) {
            Poll::Ready(written) => written,
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    /// Removes the connection from its runtime.
    ///
    /// # Errors
    /// The socket cannot be deregistered.
    pub fn detach(self) -> io::Result<DetachedStream> {
        Ok(DetachedStream(match self.0 {
            Kind::Real(stream) => Kind::Real(stream.into_std()?),
            Kind::Simulated(connection) => Kind::Simulated(connection),
        }))
    }
}

impl DetachedStream {
    /// Registers the connection with the current runtime.
    ///
    /// # Errors
    /// The socket cannot be registered.
    pub fn attach(self) -> io::Result<TcpStream> {
        Ok(TcpStream(match self.0 {
            Kind::Real(stream) => Kind::Real(tokio::net::TcpStream::from_std(stream)?),
            Kind::Simulated(connection) => Kind::Simulated(connection),
        }))
    }
}

/// Calls a method of `AsyncRead` or `AsyncWrite` on the underlying stream.
macro_rules! delegate {
    ($self:ident.$method:ident($($argument:expr),*)) => {
        match &mut $self.get_mut().0 {
            Kind::Real(stream) => Pin::new(stream).$method($($argument),*),
            Kind::Simulated(connection) => Pin::new(&mut connection.stream).$method($($argument),*),
        }
    };
}

impl AsyncRead for TcpStream {
    #[inline]
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        delegate!(self.poll_read(cx, buf))
    }
}

impl AsyncWrite for TcpStream {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        delegate!(self.poll_write(cx, bytes))
    }

    #[inline]
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        delegate!(self.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.0 {
            Kind::Real(stream) => stream.is_write_vectored(),
            Kind::Simulated(connection) => connection.stream.is_write_vectored(),
        }
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.poll_shutdown(cx))
    }
}
