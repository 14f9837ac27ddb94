//! The interface that a simulator implements in place of the operating system.
//!
//! A simulation is installed per thread, like a tokio runtime, so real nodes in the same program are not
//! affected. All simulated threads run on that one thread.

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};

/// A boxed future that can move between threads.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The operating system of one simulated process.
pub trait Simulation {
    /// Returns a future that runs `work` as a thread. The future is pending while `work` is inside
    /// [`Simulation::block_on`].
    fn thread(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()>;

    /// Suspends the calling simulated thread until `future` completes.
    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>);

    /// Opens a listening socket.
    ///
    /// # Errors
    /// `AddrInUse`.
    fn listen(&self, address: SocketAddr) -> io::Result<Arc<dyn Listener>>;

    /// Connects to a listening socket. The future is pending while the address is unreachable.
    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Connection>>;

    /// Resolves `host:port`.
    ///
    /// # Errors
    /// `InvalidInput` or `NotFound`.
    fn lookup_host(&self, name: &str) -> io::Result<Vec<SocketAddr>>;

    /// The time since the machine booted, including suspends.
    fn since_boot(&self) -> Duration;
}

/// A simulated listening socket. Dropping it closes the port.
pub trait Listener: Send + Sync {
    /// Takes the next connection from the backlog.
    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<Connection>;
}

/// A byte stream in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for S {}

/// One end of a simulated connection.
pub struct Connection {
    /// The bytes to and from the peer.
    pub stream: Box<dyn Stream>,
    /// The address of this end.
    pub local: SocketAddr,
    /// The address of the other end.
    pub peer: SocketAddr,
}

thread_local! {
    static CURRENT: RefCell<Option<Rc<dyn Simulation>>> = const { RefCell::new(None) };
}

/// Sets or clears the simulation of the calling thread.
pub fn set(simulation: Option<Rc<dyn Simulation>>) {
    CURRENT.set(simulation);
}

/// Whether the calling thread runs in a simulation.
#[must_use]
pub fn is_simulated() -> bool {
    current().is_some()
}

pub(crate) fn current() -> Option<Rc<dyn Simulation>> {
    // Destructors of other thread-local values may call this after `CURRENT` is gone.
    CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
}

/// Suspends the calling simulated thread until `future` completes, and returns its output.
pub(crate) fn wait<F: Future>(future: F) -> F::Output {
    let simulation = current().expect("a value created in a simulation is used only there");
    let mut output = None;
    simulation.block_on(pin!(async { output = Some(future.await) }));
    output.expect("`block_on` returns only when the future has completed")
}
