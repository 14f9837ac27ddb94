//! Clients that block until an element arrives under a key, such as a list element or a sorted set member.
//!
//! The longest-waiting client is notified first, and the next one after it has taken its element and left.
//! Elements are therefore handed out in FIFO order, however many arrive at once. A notification is not a
//! guarantee, because another client may have taken the element. The client retries and, if it finds nothing,
//! keeps its place in the queue.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

use crate::copy::TableReplica;

/// The clients waiting for keys of one replica.
#[derive(Default)]
pub(crate) struct KeyWaiters {
    /// The number of waiters. If it is zero, commits check nothing else.
    count: AtomicUsize,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    next: u64,
    waiters: BTreeMap<u64, Waiter>,
    by_key: HashMap<Box<[u8]>, BTreeSet<u64>>,
}

struct Waiter {
    keys: Vec<Box<[u8]>>,
    /// Whether the waiter has a notification that it has not consumed yet.
    is_notified: bool,
    waker: Option<Waker>,
}

impl Waiter {
    fn notify(&mut self) {
        self.is_notified = true;
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

impl Queue {
    /// Notifies the first waiter for `key` whose queue number is at least `from`. If that waiter already has a
    /// pending notification, it finds the new element when it handles that one.
    fn notify(&mut self, key: &[u8], from: u64) {
        let first = self.by_key.get(key).and_then(|tickets| tickets.range(from..).next());
        first.and_then(|ticket| self.waiters.get_mut(ticket)).into_iter().for_each(Waiter::notify);
    }
}

impl KeyWaiters {
    /// Notifies the first waiter that an element has arrived. Call this after the change, with the row
    /// locked.
    #[inline]
    pub(crate) fn arrived(&self, key: &[u8]) {
        if self.count.load(Ordering::SeqCst) > 0 {
            self.queue.lock().notify(key, 0);
        }
    }

    /// Notifies all waiters, for data that every client can read, such as a stream entry.
    #[inline]
    pub(crate) fn notify_all_for_key(&self, key: &[u8]) {
        if self.count.load(Ordering::SeqCst) > 0 {
            let Queue { waiters, by_key, .. } = &mut *self.queue.lock();
            for ticket in by_key.get(key).into_iter().flatten() {
                waiters.get_mut(ticket).into_iter().for_each(Waiter::notify);
            }
        }
    }

    /// Notifies all waiters on all keys.
    pub(crate) fn notify_all_keys(&self) {
        if self.count.load(Ordering::SeqCst) > 0 {
            self.queue.lock().waiters.values_mut().for_each(Waiter::notify);
        }
    }

    pub(crate) fn expect(self: &Arc<Self>, mut keys: Vec<Box<[u8]>>) -> KeyWaiter {
        keys.sort_unstable();
        keys.dedup();
        let mut queue = self.queue.lock();
        let ticket = queue.next;
        queue.next += 1;
        for key in &keys {
            queue.by_key.entry(key.clone()).or_default().insert(ticket);
        }
        queue.waiters.insert(ticket, Waiter { keys, is_notified: false, waker: None });
        self.count.fetch_add(1, Ordering::SeqCst);
        KeyWaiter { arrivals: self.clone(), ticket }
    }
}

impl TableReplica {
    /// Joins the queue of clients that wait for elements under these keys.
    #[must_use]
    pub fn expect(&self, keys: Vec<Box<[u8]>>) -> KeyWaiter {
        self.arrivals.expect(keys)
    }

    /// The number of clients in the queue that are currently awaiting a notification.
    #[must_use]
    pub fn waiting_clients(&self) -> usize {
        self.arrivals.queue.lock().waiters.values().filter(|waiter| waiter.waker.is_some()).count()
    }

    /// Notifies all waiting clients, for example because the rows have moved.
    pub fn wake_waiters(&self) {
        self.arrivals.notify_all_keys();
    }
}

/// A place in the queue of waiters. It is notified of elements that arrive after it was created.
pub struct KeyWaiter {
    arrivals: Arc<KeyWaiters>,
    ticket: u64,
}

impl std::fmt::Debug for KeyWaiter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Expecting").field("ticket", &self.ticket).finish_non_exhaustive()
    }
}

impl KeyWaiter {
    /// Whether both waiters are in the same queue. A table gets a new queue when it is moved or restored.
    #[must_use]
    pub fn is_in_same_queue(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.arrivals, &other.arrivals)
    }

    /// Passes the notification to the next waiter, because this one cannot use what has arrived.
    pub fn pass_on(&self) {
        let mut queue = self.arrivals.queue.lock();
        let keys = queue.waiters.get(&self.ticket).map(|waiter| waiter.keys.clone()).unwrap_or_default();
        keys.iter().for_each(|key| queue.notify(key, self.ticket + 1));
    }

    /// Waits until something has arrived since the last call. This method is cancel safe.
    pub async fn arrived(&mut self) {
        poll_fn(|context| {
            let mut queue = self.arrivals.queue.lock();
            let Some(waiter) = queue.waiters.get_mut(&self.ticket) else { return Poll::Ready(()) };
            if std::mem::take(&mut waiter.is_notified) {
                return Poll::Ready(());
            }
            waiter.waker = Some(context.waker().clone());
            Poll::Pending
        })
        .await;
    }
}

impl Drop for KeyWaiter {
    fn drop(&mut self) {
        let mut queue = self.arrivals.queue.lock();
        let Some(waiter) = queue.waiters.remove(&self.ticket) else { return };
        self.arrivals.count.fetch_sub(1, Ordering::SeqCst);
        for key in &waiter.keys {
            if let Some(tickets) = queue.by_key.get_mut(key) {
                tickets.remove(&self.ticket);
                if tickets.is_empty() {
                    queue.by_key.remove(key);
                }
            }
            // Notify the next waiter, because this one may be leaving without having taken every available element.
            queue.notify(key, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_notified(expecting: &mut KeyWaiter) -> bool {
        let mut context = std::task::Context::from_waker(Waker::noop());
        std::pin::pin!(expecting.arrived()).poll(&mut context).is_ready()
    }

    #[test]
    fn waiters_are_notified_in_fifo_order() {
        let arrivals = Arc::new(KeyWaiters::default());
        let expect = |keys: &[&str]| arrivals.expect(keys.iter().map(|key| key.as_bytes().into()).collect());
        let (mut first, mut second, mut third) = (expect(&["a", "b"]), expect(&["a"]), expect(&["a"]));
        arrivals.arrived(b"a");
        arrivals.arrived(b"a");
        assert_eq!([&mut first, &mut second, &mut third].map(is_notified), [true, false, false]);
        drop(first);
        assert_eq!([&mut second, &mut third].map(is_notified), [true, false]);
        arrivals.notify_all_for_key(b"a");
        assert_eq!([&mut second, &mut third].map(is_notified), [true, true]);
        second.pass_on();
        assert_eq!([&mut second, &mut third].map(is_notified), [false, true]);
        arrivals.arrived(b"a");
        drop(second);
        assert!(is_notified(&mut third), "what one that leaves has not looked at is for the next");
        drop(third);
        assert!(arrivals.queue.lock().by_key.is_empty());
    }
}
