//! Runs blocking work for async code.
//!
//! The types of the work and of its result are erased, so that tokio's task code is compiled only once.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinHandle};

use crate::simulation;

pub(crate) type Erased = Box<dyn Any + Send>;
pub(crate) type Work = Box<dyn FnOnce() -> Erased + Send>;

pub(crate) fn erase<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Work {
    Box::new(|| Box::new(work()))
}

pub(crate) fn downcast<T: 'static>(result: Erased) -> T {
    *result.downcast().expect("a handle has the result type of its work")
}

/// The result of blocking work. The work continues if this is dropped.
#[derive(Debug)]
pub struct BlockingTask<T>(JoinHandle<Erased>, PhantomData<fn() -> T>);

impl<T: 'static> Future for BlockingTask<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_ok(downcast)
    }
}

/// Like [`tokio::task::spawn_blocking`].
///
/// # Panics
/// Outside of a tokio runtime.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> BlockingTask<T> {
    spawn_blocking_on(&Handle::current(), work)
}

/// Like [`Handle::spawn_blocking`].
pub fn spawn_blocking_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce() -> T + Send + 'static,
) -> BlockingTask<T> {
    BlockingTask(spawn_erased(runtime, erase(work)), PhantomData)
}

pub(crate) fn spawn_erased(runtime: &Handle, work: Work) -> JoinHandle<Erased> {
    let Some(simulation) = simulation::current() else { return runtime.spawn_blocking(work) };
    let (send, mut result) = oneshot::channel();
    let thread = simulation.thread(Box::new(move || drop(send.send(work()))));
    runtime.spawn(async move {
        thread.await;
        result.try_recv().expect("the thread has returned")
    })
}
