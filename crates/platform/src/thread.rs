//! Named threads.

use std::any::Any;
use std::io;
use std::marker::PhantomData;
use std::num::NonZero;

use tokio::runtime::Handle;
use tokio::task::JoinError;

use crate::blocking::{Erased, Work, downcast, erase, spawn_erased};
use crate::simulation::{self, is_simulated};

/// Starts a thread.
///
/// # Errors
/// The operating system cannot create it.
pub fn spawn<T: Send + 'static>(
    name: impl Into<String>,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    Ok(JoinHandle(start(name.into(), erase(work))?, PhantomData))
}

fn start(name: String, work: Work) -> io::Result<Kind> {
    if is_simulated() {
        return Ok(Kind::Simulated(spawn_erased(&Handle::current(), work)));
    }
    std::thread::Builder::new().name(name).spawn(work).map(Kind::Real)
}

/// The number of threads that can run at the same time. It is 1 in a simulation, on every machine.
#[must_use]
pub fn parallelism() -> usize {
    if is_simulated() { 1 } else { std::thread::available_parallelism().map_or(1, NonZero::get) }
}

/// Like [`std::thread::JoinHandle`]. Dropping it detaches the thread.
#[derive(Debug)]
pub struct JoinHandle<T>(Kind, PhantomData<fn() -> T>);

#[derive(Debug)]
enum Kind {
    Real(std::thread::JoinHandle<Erased>),
    Simulated(tokio::task::JoinHandle<Erased>),
}

impl<T: 'static> JoinHandle<T> {
    /// Waits for the thread to exit.
    ///
    /// # Errors
    /// The payload of the thread's panic.
    pub fn join(self) -> Result<T, Box<dyn Any + Send>> {
        match self.0 {
            Kind::Real(thread) => thread.join().map(downcast),
            Kind::Simulated(task) => simulation::wait(task).map(downcast).map_err(JoinError::into_panic),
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
