//! The clients of an I/O thread that have queued messages and have not been woken yet.
//!
//! Waking a client on another thread costs a system call, and one message may have many recipients. The
//! publisher therefore adds them to a queue per thread and wakes one process there, which wakes the clients
//! in batches on their own thread. Between batches the thread polls its sockets, so other clients' commands
//! do not wait for a whole fan-out, and newly published messages are sent together with those already queued.
//!
//! Invariants: every queued client is woken, in FIFO order. Commands and messages may delay each other, but
//! neither is starved.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::client_handle::ClientHandle;

/// Minimum number of clients woken per batch.
const MIN_BATCH: usize = 8;
/// Each batch also wakes at least `1 / BATCH_DIVISOR` of the queue. However long the queue is, a client is therefore
/// woken again within about `BATCH_DIVISOR` batches, which bounds its backlog.
const BATCH_DIVISOR: usize = 8;
/// Capacity that an empty queue retains.
pub(crate) const RETAINED_CAPACITY: usize = 1_024;

/// The wakeup queue of one I/O thread. All threads write it, so it is aligned to avoid false sharing.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct WakeupQueue {
    waiting: Mutex<VecDeque<Arc<ClientHandle>>>,
    arrived: Notify,
}

impl WakeupQueue {
    /// Schedules wakeups for clients with queued messages.
    pub(crate) fn put(&self, clients: impl ExactSizeIterator<Item = Arc<ClientHandle>>) {
        let mut waiting = self.waiting.lock();
        let first = waiting.is_empty();
        if first && clients.len() == 1 {
            // A single client is woken directly.
            drop(waiting);
            return clients.for_each(|client| client.wake());
        }
        waiting.extend(clients);
        drop(waiting);
        if first {
            self.arrived.notify_one();
        }
    }

    /// Moves the next batch into the empty `next`, and returns whether more clients remain. `commands` is the
    /// number of commands run since the last call; the batch may be as large as that.
    pub(crate) fn take(&self, commands: usize, next: &mut Vec<Arc<ClientHandle>>) -> bool {
        let mut waiting = self.waiting.lock();
        let count = MIN_BATCH.max(waiting.len() / BATCH_DIVISOR).max(commands).min(waiting.len());
        next.extend(waiting.drain(..count));
        if waiting.is_empty() {
            waiting.shrink_to(RETAINED_CAPACITY);
        }
        !waiting.is_empty()
    }

    /// Waits until a client is queued. Returns immediately if one was queued since the last wait.
    pub(crate) async fn arrival(&self) {
        self.arrived.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;
    use crate::wakeup_counter::WakeupCounter;

    fn put(wakeup_queue: &WakeupQueue, ids: std::ops::Range<u64>) {
        wakeup_queue.put(ids.map(ClientHandle::numbered).collect::<Vec<_>>().into_iter());
    }

    /// The IDs of the next batch, and whether more clients remain.
    fn take(wakeup_queue: &WakeupQueue, commands: usize) -> (Vec<u64>, bool) {
        let mut next = Vec::new();
        let more = wakeup_queue.take(commands, &mut next);
        (next.iter().map(|client| client.id).collect(), more)
    }

    #[test]
    fn clients_are_woken_in_order_in_batches() {
        let wakeup_queue = WakeupQueue::default();
        put(&wakeup_queue, 0..20);
        put(&wakeup_queue, 20..21);
        assert_eq!(take(&wakeup_queue, 0), ((0..8).collect(), true));
        assert_eq!(take(&wakeup_queue, 12), ((8..20).collect(), true), "as many as there were commands");
        assert_eq!(take(&wakeup_queue, 100), (vec![20], false));
        assert_eq!(take(&wakeup_queue, 100), (vec![], false));
    }

    #[test]
    fn a_long_queue_is_woken_in_few_batches() {
        let wakeup_queue = WakeupQueue::default();
        put(&wakeup_queue, 0..10_000);
        for turn in 0..8 {
            // New messages requeue the woken clients after the others.
            let (woken, more) = take(&wakeup_queue, 1);
            assert!(woken.len() >= 1_000 && more, "{turn}");
            put(&wakeup_queue, woken[0]..woken[0] + woken.len() as u64);
        }
        assert!(take(&wakeup_queue, 1).0[0] < 1_250, "the first hears again");
    }

    #[test]
    fn a_single_client_is_woken_directly_if_the_queue_is_empty() {
        let (wakeup_queue, wakeups) = (WakeupQueue::default(), Arc::<WakeupCounter>::default());
        let client = ClientHandle::numbered(7);
        client.set_waker(&wakeups.waker());
        wakeup_queue.put(std::iter::once(client.clone()));
        assert_eq!((take(&wakeup_queue, 0), wakeups.take()), ((vec![], false), 1));
        put(&wakeup_queue, 0..2);
        wakeup_queue.put(std::iter::once(client));
        assert_eq!((take(&wakeup_queue, 0), wakeups.take()), ((vec![0, 1, 7], false), 0));
    }

    #[test]
    fn a_client_queued_before_the_wait_is_not_missed() {
        let wakeup_queue = WakeupQueue::default();
        let context = &mut Context::from_waker(Waker::noop());
        put(&wakeup_queue, 0..2);
        assert!(pin!(wakeup_queue.arrival()).poll(context).is_ready());
        take(&wakeup_queue, 0);
        let mut arrival = pin!(wakeup_queue.arrival());
        assert!(arrival.as_mut().poll(context).is_pending());
        put(&wakeup_queue, 2..4);
        assert!(arrival.poll(context).is_ready());
    }
}
