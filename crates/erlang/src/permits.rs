//! CPU permits for long requests, which leave CPU time for all other requests.
//!
//! A request holds a permit only while it computes. It holds none while it waits for other nodes, so waiting
//! requests do not block others.

use std::future::poll_fn;
use std::pin::pin;

use parking_lot::{Condvar, Mutex};

/// The maximum number of requests that compute concurrently.
const MAX_CONCURRENT: usize = 4;

/// A blocking semaphore.
pub(crate) struct Permits {
    free: Mutex<usize>,
    freed: Condvar,
}

impl Default for Permits {
    fn default() -> Self {
        Self { free: Mutex::new(MAX_CONCURRENT), freed: Condvar::new() }
    }
}

/// Releases the permit on drop, including after a panic.
struct Permit<'t>(&'t Permits);

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *self.0.free.lock() += 1;
        self.0.freed.notify_one();
    }
}

impl Permits {
    /// Runs `work` and holds a permit during each poll. Blocks the thread until a permit is free, so use it
    /// only on a dedicated thread.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|cx| {
            let _permit = self.take();
            work.as_mut().poll(cx)
        })
        .await
    }

    fn take(&self) -> Permit<'_> {
        let mut free = self.free.lock();
        self.freed.wait_while(&mut free, |free| *free == 0);
        *free -= 1;
        Permit(self)
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn a_waiting_request_holds_no_permit() {
        let permits = Permits::default();
        let mut cx = Context::from_waker(Waker::noop());
        let mut waiting: Vec<_> =
            (0..MAX_CONCURRENT * 2).map(|_| Box::pin(permits.run(std::future::pending::<()>()))).collect();
        assert!(waiting.iter_mut().all(|work| work.as_mut().poll(&mut cx).is_pending()));
        let held: Vec<_> = (0..MAX_CONCURRENT).map(|_| permits.take()).collect();
        assert_eq!(*permits.free.lock(), 0);
        drop(held);
        assert_eq!(pin!(permits.run(async { 7 })).poll(&mut cx), Poll::Ready(7));
    }
}
