//! Named threads.

use std::any::Any;
use std::io;
use std::num::NonZero;

use tokio::task::JoinError;

use crate::runtime::spawn_blocking;
use crate::simulation::{self, is_simulated};

/// Starts a thread.
///
/// # Errors
/// The operating system cannot create it.
pub fn spawn<T: Send + 'static>(
    name: impl Into<String>,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    if is_simulated() {
        return Ok(JoinHandle(Kind::Simulated(spawn_blocking(work))));
    }
    std::thread::Builder::new().name(name.into()).spawn(work).map(|thread| JoinHandle(Kind::Real(thread)))
}

/// The number of threads that can run at the same time. It is 1 in a simulation, on every machine.
#[must_use]
pub fn parallelism() -> usize {
    if is_simulated() { 1 } else { std::thread::available_parallelism().map_or(1, NonZero::get) }
}

/// Like [`std::thread::JoinHandle`]. Dropping it detaches the thread.
#[derive(Debug)]
pub struct JoinHandle<T>(Kind<T>);

#[derive(Debug)]
enum Kind<T> {
    Real(std::thread::JoinHandle<T>),
    Simulated(tokio::task::JoinHandle<T>),
}

impl<T> JoinHandle<T> {
    /// Waits for the thread to exit.
    ///
    /// # Errors
    /// The payload of the thread's panic.
    pub fn join(self) -> Result<T, Box<dyn Any + Send>> {
        match self.0 {
            Kind::Real(thread) => thread.join(),
            Kind::Simulated(task) => simulation::wait(task).map_err(JoinError::into_panic),
        }
    }

    /// Whether the thread has returned or panicked.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        match &self.0 {
            Kind::Real(thread) => thread.is_finished(),
            Kind::Simulated(task) => task.is_finished(),
        }
    }

    /// Whether this is the calling thread, which cannot join itself.
    #[must_use]
    pub fn is_current(&self) -> bool {
        match &self.0 {
            Kind::Real(thread) => thread.thread().id() == std::thread::current().id(),
            Kind::Simulated(task) => tokio::task::try_id() == Some(task.id()),
        }
    }
}
