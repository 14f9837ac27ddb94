//! The process on each I/O thread that wakes clients with queued messages.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::host::Host;
use crate::wakeup_queue::RETAINED_CAPACITY;

/// Wakes the clients of the thread with this index, indefinitely. Starts with any wakeups that are already
/// queued.
pub(super) async fn deliver(host: Arc<Host>, number: usize) {
    let thread = host.stats.thread(number);
    let commands = || thread.commands.load(Relaxed);
    let mut next = Vec::new();
    let mut seen = commands();
    loop {
        let now = commands();
        // Saturate, because `CONFIG RESETSTAT` may have reset the counter.
        let since = usize::try_from(now.saturating_sub(seen)).unwrap_or(usize::MAX);
        seen = now;
        let more = thread.wakeup_queue.take(since, &mut next);
        next.drain(..).for_each(|client| client.wake());
        next.shrink_to(RETAINED_CAPACITY);
        if more {
            // Before resuming, the runtime runs the woken tasks and polls the sockets.
            tokio::task::yield_now().await;
        } else {
            thread.wakeup_queue.arrival().await;
            // The size of the next batch of wakeups grows with the number of commands run. Commands that ran
            // while the queue was empty kept no wakeup waiting, so restart the count.
            seen = commands();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use mnemon_store::SystemClock;
    use mnemon_table::Catalog;

    use super::*;
    use crate::client_handle::ClientHandle;
    use crate::host::Settings;
    use crate::wakeup_counter::WakeupCounter;

    #[test]
    fn earlier_commands_do_not_enlarge_a_wakeup_batch() {
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        let host = Arc::new(Host::new(catalog, Settings::default()));
        let (thread, wakeups) = (host.stats.thread(0), Arc::<WakeupCounter>::default());
        let client = |id| {
            let client = ClientHandle::numbered(id);
            client.set_waker(&wakeups.waker());
            client
        };
        let mut delivering = pin!(deliver(host.clone(), 0));
        let mut turn = || {
            assert!(delivering.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            wakeups.take()
        };
        thread.commands.store(1_000, Relaxed);
        assert_eq!(turn(), 0);
        thread.commands.store(9_000, Relaxed);
        thread.wakeup_queue.put((0..80).map(client).collect::<Vec<_>>().into_iter());
        assert_eq!(turn(), 10, "an eighth");
        thread.commands.store(9_030, Relaxed);
        assert_eq!(turn(), 30, "as many as there were commands");
        // Reset the counter, as `CONFIG RESETSTAT` does.
        thread.commands.store(0, Relaxed);
        assert_eq!((turn(), turn(), turn(), turn()), (8, 8, 8, 8));
        assert_eq!(turn(), 8);
        assert_eq!(turn(), 0);
    }
}
