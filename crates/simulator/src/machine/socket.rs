//! A process's sockets. The kernel can close them without the cooperation of the process.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use mnemon_platform::simulation::{Connection, Listener};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::mpsc;

/// The size of a socket's send buffer, and of its receive buffer.
const BUFFER_BYTES: usize = 256 << 10;

type Shared = Mutex<Option<DuplexStream>>;

/// The process's end of a connection.
pub(super) struct Socket(Arc<Shared>);

/// The kernel's reference to a [`Socket`].
pub(super) struct Descriptor(Weak<Shared>);

/// Creates a socket, its descriptor, and the other end.
pub(super) fn pair() -> (Socket, Descriptor, DuplexStream) {
    let (own, other) = tokio::io::duplex(BUFFER_BYTES);
    let shared = Arc::new(Mutex::new(Some(own)));
    let descriptor = Descriptor(Arc::downgrade(&shared));
    (Socket(shared), descriptor, other)
}

impl Descriptor {
    pub(super) fn is_open(&self) -> bool {
        self.0.strong_count() > 0
    }

    pub(super) fn close(self) {
        drop(self.0.upgrade().and_then(|shared| shared.lock().take()));
    }
}

impl Socket {
    fn with<T>(&self, call: impl FnOnce(Pin<&mut DuplexStream>) -> T) -> T {
        call(Pin::new(self.0.lock().as_mut().expect("only the sockets of ended processes are closed")))
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.with(|stream| stream.poll_read(cx, buf))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.with(|stream| stream.poll_write(cx, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|stream| stream.poll_shutdown(cx))
    }
}

/// The connections that wait for a process to accept them.
pub(super) struct Backlog(pub(super) Mutex<mpsc::UnboundedReceiver<Connection>>);

impl Listener for Backlog {
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<Connection> {
        self.0
            .lock()
            .poll_recv(context)
            .map(|next| next.expect("only the ports of ended processes are closed"))
    }
}
