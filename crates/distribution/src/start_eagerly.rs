//! Starts a request eagerly, so that later messages cannot overtake it.

use std::task::{Context, Poll, Waker};

use crate::network::BoxFuture;

/// Runs `work` up to its first suspension point and returns the rest as a future.
pub(crate) fn start_eagerly<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<T> {
    let mut work: BoxFuture<T> = Box::pin(work);
    match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(done) => Box::pin(std::future::ready(done)),
        // Polling the returned future replaces the no-op waker with the caller's waker.
        Poll::Pending => work,
    }
}
