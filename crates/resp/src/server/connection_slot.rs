//! A connection's slot in the client count of its thread.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use crate::host::Host;
use crate::stats::ThreadStats;

/// Counts one connection towards its I/O thread's total until it is dropped.
pub(crate) struct ConnectionSlot {
    pub(crate) host: Arc<Host>,
    /// The index of the thread.
    pub(crate) number: usize,
    /// The client ID, which is never reused.
    pub(crate) client: u64,
}

impl ConnectionSlot {
    /// Takes a slot on the thread with this index.
    pub(crate) fn take(host: Arc<Host>, number: usize) -> Self {
        let thread = host.stats.thread(number);
        thread.connected.fetch_add(1, Relaxed);
        thread.accepted.fetch_add(1, Relaxed);
        let client = host.next_client();
        Self { host, number, client }
    }

    /// The counters of the thread.
    #[inline]
    pub(crate) fn stats(&self) -> &ThreadStats {
        self.host.stats.thread(self.number)
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        if self.stats().connected.fetch_sub(1, SeqCst) == 1 {
            self.host.emptied.notify_waiters();
        }
    }
}

impl Host {
    /// Waits until no client is connected.
    pub(crate) async fn wait_until_no_clients(&self) {
        loop {
            let mut emptied = pin!(self.emptied.notified());
            // Register before checking, so that no released slot is missed.
            emptied.as_mut().enable();
            if self.stats.threads().iter().all(|stats| stats.connected.load(SeqCst) == 0) {
                return;
            }
            emptied.await;
        }
    }
}
