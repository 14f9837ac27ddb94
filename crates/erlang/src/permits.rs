//! Permits to compute for long requests, so that they leave some of it to all others.
//!
//! A request has a permit while it computes, and not while it waits for other nodes: those that wait hold up nobody.

use std::future::poll_fn;
use std::pin::pin;

use parking_lot::{Condvar, Mutex};

/// Requests that compute at the same time.
const AT_ONCE: usize = 4;

/// The permits that are free.
pub(crate) struct Permits {
    free: Mutex<usize>,
    freed: Condvar,
}

impl Default for Permits {
    fn default() -> Self {
        Self { free: Mutex::new(AT_ONCE), freed: Condvar::new() }
    }
}

/// Gives the permit back, also after a panic.
struct Permit<'t>(&'t Permits);

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *self.0.free.lock() += 1;
        self.0.freed.notify_one();
    }
}

impl Permits {
    /// Blocks the thread until a permit is free, whenever the work goes on: for threads that have nothing else to do.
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
    fn who_waits_has_no_permit() {
        let permits = Permits::default();
        let mut cx = Context::from_waker(Waker::noop());
        let mut waiting: Vec<_> =
            (0..AT_ONCE * 2).map(|_| Box::pin(permits.run(std::future::pending::<()>()))).collect();
        assert!(waiting.iter_mut().all(|work| work.as_mut().poll(&mut cx).is_pending()));
        let held: Vec<_> = (0..AT_ONCE).map(|_| permits.take()).collect();
        assert_eq!(*permits.free.lock(), 0);
        drop(held);
        assert_eq!(pin!(permits.run(async { 7 })).poll(&mut cx), Poll::Ready(7));
    }
}
