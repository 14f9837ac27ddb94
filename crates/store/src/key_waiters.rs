//! Clients that wait until something arrives under a key: an element in a list, a member in a sorted set.
//!
//! The client that has waited longest is told first, and the next one when that has taken its element and left: so elements are
//! given out in the order of waiting however many arrive at once. Being told is no promise: another client may have taken the
//! element. So a client asks for it again, and waits on in its place if there is none.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

use crate::copy::TableReplica;

/// Those who wait for keys of one copy.
#[derive(Default)]
pub(crate) struct KeyWaiters {
    /// How many: commits look at this alone where nobody waits.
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
    /// It was told, and has not looked yet.
    is_told: bool,
    waker: Option<Waker>,
}

impl Waiter {
    fn tell(&mut self) {
        self.is_told = true;
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

impl Queue {
    /// Tells the first of those who wait for a key, from a ticket on. One that was told and has not looked yet will find this, too.
    fn tell(&mut self, key: &[u8], from: u64) {
        let first = self.by_key.get(key).and_then(|tickets| tickets.range(from..).next());
        first.and_then(|ticket| self.waiters.get_mut(ticket)).into_iter().for_each(Waiter::tell);
    }
}

impl KeyWaiters {
    /// Something to take has arrived under a key. To be called with the lock of its row held, after the change.
    #[inline]
    pub(crate) fn arrived(&self, key: &[u8]) {
        if self.count.load(Ordering::SeqCst) > 0 {
            self.queue.lock().tell(key, 0);
        }
    }

    /// The same for what is there for every client, as an entry of a stream is.
    #[inline]
    pub(crate) fn arrived_for_all(&self, key: &[u8]) {
        if self.count.load(Ordering::SeqCst) > 0 {
            let Queue { waiters, by_key, .. } = &mut *self.queue.lock();
            for ticket in by_key.get(key).into_iter().flatten() {
                waiters.get_mut(ticket).into_iter().for_each(Waiter::tell);
            }
        }
    }

    /// Anything may have arrived anywhere.
    pub(crate) fn all_arrived(&self) {
        if self.count.load(Ordering::SeqCst) > 0 {
            self.queue.lock().waiters.values_mut().for_each(Waiter::tell);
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
        queue.waiters.insert(ticket, Waiter { keys, is_told: false, waker: None });
        self.count.fetch_add(1, Ordering::SeqCst);
        KeyWaiter { arrivals: self.clone(), ticket }
    }
}

impl TableReplica {
    /// Takes a place among the clients that wait for elements under these keys.
    #[must_use]
    pub fn expect(&self, keys: Vec<Box<[u8]>>) -> KeyWaiter {
        self.arrivals.expect(keys)
    }
}

/// A place among those who wait for keys. What arrives after it was taken is told.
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
    /// Whether both are places in the same queue: a table that was moved or restored has another one.
    #[must_use]
    pub fn is_beside(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.arrivals, &other.arrivals)
    }

    /// Tells the next one behind this place: what has arrived is nothing for this one.
    pub fn pass_on(&self) {
        let mut queue = self.arrivals.queue.lock();
        let keys = queue.waiters.get(&self.ticket).map(|waiter| waiter.keys.clone()).unwrap_or_default();
        keys.iter().for_each(|key| queue.tell(key, self.ticket + 1));
    }

    /// Waits until something has arrived since the last call. Loses nothing when it is dropped half-way.
    pub async fn arrived(&mut self) {
        poll_fn(|context| {
            let mut queue = self.arrivals.queue.lock();
            let Some(waiter) = queue.waiters.get_mut(&self.ticket) else { return Poll::Ready(()) };
            if std::mem::take(&mut waiter.is_told) {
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
            // It may have left something, or not even have looked.
            queue.tell(key, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_told(expecting: &mut KeyWaiter) -> bool {
        let mut context = std::task::Context::from_waker(Waker::noop());
        std::pin::pin!(expecting.arrived()).poll(&mut context).is_ready()
    }

    #[test]
    fn the_longest_waiting_is_told_first_and_the_next_when_it_leaves() {
        let arrivals = Arc::new(KeyWaiters::default());
        let expect = |keys: &[&str]| arrivals.expect(keys.iter().map(|key| key.as_bytes().into()).collect());
        let (mut first, mut second, mut third) = (expect(&["a", "b"]), expect(&["a"]), expect(&["a"]));
        arrivals.arrived(b"a");
        arrivals.arrived(b"a");
        assert_eq!([&mut first, &mut second, &mut third].map(is_told), [true, false, false]);
        drop(first);
        assert_eq!([&mut second, &mut third].map(is_told), [true, false]);
        arrivals.arrived_for_all(b"a");
        assert_eq!([&mut second, &mut third].map(is_told), [true, true]);
        second.pass_on();
        assert_eq!([&mut second, &mut third].map(is_told), [false, true]);
        arrivals.arrived(b"a");
        drop(second);
        assert!(is_told(&mut third), "what one that leaves has not looked at is for the next");
        drop(third);
        assert!(arrivals.queue.lock().by_key.is_empty());
    }
}
