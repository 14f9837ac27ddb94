//! Clients that block until an element arrives under a key, such as a list element or a sorted set member.
//!
//! Clients with the same key and the same [`Demand`] form a line. Only the first client of a line gets a turn, and
//! the next one after it has left. A turn is not a guarantee, because a non-blocking command may take the element.
//! The client then keeps its place.
//!
//! A new client must join a line only while the line has a *blocked* client, meaning a client that was in the line
//! while the key had no element. Otherwise the line of a long list would never empty, and would serialize all pops.
//!
//! Invariant: every change that can end a wait notifies or dismisses the waiters, because they never poll.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::collection::Collection;
use crate::copy::TableReplica;
use crate::row::Row;

/// The kind of element that a client waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Demand {
    /// An element to pop from a list.
    ListElement,
    /// A member to pop from a sorted set.
    SortedSetMember,
    /// A stream entry that has not been delivered to this consumer group.
    GroupEntry(ByteBuf),
    /// A stream entry to read without consuming it.
    StreamEntry,
}

impl Demand {
    /// Whether an element serves only one client, so that clients must take turns.
    #[must_use]
    pub fn is_exclusive(&self) -> bool {
        *self != Self::StreamEntry
    }

    fn has_type_of(&self, row: &Row) -> bool {
        matches!(
            (self, row.as_collection().as_deref()),
            (Self::ListElement, Some(Collection::List(_)))
                | (Self::SortedSetMember, Some(Collection::SortedSet(_)))
                | (Self::GroupEntry(_) | Self::StreamEntry, Some(Collection::Stream(_)))
        )
    }
}

/// The keys and the kind of element that a client waits for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Awaited {
    /// The keys, in the order in which the client tries them.
    pub keys: Vec<ByteBuf>,
    /// The kind of element.
    pub demand: Demand,
}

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
    by_key: HashMap<Vec<u8>, BTreeMap<Demand, Line>>,
}

#[derive(Default)]
struct Line {
    tickets: BTreeSet<u64>,
    /// Clients with a lower ticket are blocked.
    blocked_below: u64,
}

struct Waiter {
    /// Whether the waiter has a notification that it has not consumed yet.
    is_notified: bool,
    /// Set while the waiter has nothing to try.
    waker: Option<Waker>,
}

impl Waiter {
    fn notify(&mut self) {
        self.is_notified = true;
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

impl Queue {
    fn line(&self, key: &[u8], demand: &Demand) -> Option<&Line> {
        self.by_key.get(key)?.get(demand)
    }

    /// Records that all clients of a line are blocked, if its first client has nothing to try.
    fn mark_blocked(&mut self, key: &[u8], demand: &Demand) {
        let Some(line) = self.by_key.get_mut(key).and_then(|lines| lines.get_mut(demand)) else { return };
        let first = line.tickets.first().and_then(|ticket| self.waiters.get(ticket));
        if first.is_some_and(|first| first.waker.is_some()) {
            line.blocked_below = self.next;
        }
    }

    /// Removes a client from a line. If it was the first, the next one gets its turn.
    fn leave(&mut self, key: &[u8], demand: &Demand, ticket: u64) {
        let Some(lines) = self.by_key.get_mut(key) else { return };
        let Some(line) = lines.get_mut(demand) else { return };
        line.tickets.remove(&ticket);
        match line.tickets.first().copied() {
            Some(next) if next > ticket && demand.is_exclusive() => {
                self.waiters.get_mut(&next).into_iter().for_each(Waiter::notify);
            }
            Some(_) => {}
            None => drop(lines.remove(demand)),
        }
        if lines.is_empty() {
            self.by_key.remove(key);
        }
    }
}

impl KeyWaiters {
    /// Notifies the first client of each line of a key, and all its stream readers. Call this after the change,
    /// with the row locked.
    #[inline]
    pub(crate) fn notify_key(&self, key: &[u8]) {
        if self.count.load(Ordering::SeqCst) > 0 {
            let Queue { waiters, by_key, .. } = &mut *self.queue.lock();
            for (demand, line) in by_key.get(key).into_iter().flatten() {
                for ticket in line.tickets.iter().take(if demand.is_exclusive() { 1 } else { usize::MAX }) {
                    waiters.get_mut(ticket).into_iter().for_each(Waiter::notify);
                }
            }
        }
    }

    /// Notifies all waiters on all keys. They still take turns.
    pub(crate) fn notify_all_keys(&self) {
        if self.count.load(Ordering::SeqCst) > 0 {
            self.queue.lock().waiters.values_mut().for_each(Waiter::notify);
        }
    }
}

impl TableReplica {
    /// Joins the line of each awaited key.
    #[must_use]
    pub fn expect(self: &Arc<Self>, awaited: Awaited) -> KeyWaiter {
        let mut queue = self.arrivals.queue.lock();
        let ticket = queue.next;
        queue.next += 1;
        for key in &awaited.keys {
            let lines = queue.by_key.entry(key.to_vec()).or_default();
            lines.entry(awaited.demand.clone()).or_default().tickets.insert(ticket);
        }
        // The keys may already have elements.
        queue.waiters.insert(ticket, Waiter { is_notified: true, waker: None });
        self.arrivals.count.fetch_add(1, Ordering::SeqCst);
        KeyWaiter { rows: self.clone(), awaited, ticket }
    }

    /// Whether a new client could overtake a blocked one if it did not wait for its turn.
    #[must_use]
    pub fn must_queue(&self, Awaited { keys, demand }: &Awaited) -> bool {
        if !demand.is_exclusive() || self.arrivals.count.load(Ordering::SeqCst) == 0 {
            return false;
        }
        let has_blocked = |line: &Line| line.tickets.first().is_some_and(|first| *first < line.blocked_below);
        let queue = self.arrivals.queue.lock();
        let is_contended = keys.iter().any(|key| queue.line(key, demand).is_some_and(has_blocked));
        drop(queue);
        // A command that finds a value of another type fails without taking anything.
        is_contended
            && keys.iter().find_map(|key| self.get(key).ok()?.0).is_none_or(|row| demand.has_type_of(&row))
    }

    /// Whether an attempt on a key may return an element or an error.
    fn may_end_wait(&self, key: &[u8], demand: &Demand) -> bool {
        // The wait of a consumer also ends if its stream is deleted.
        matches!(demand, Demand::GroupEntry(_))
            || self.damaged().is_some()
            || self.get(key).ok().is_none_or(|(row, _)| row.is_some_and(|row| demand.has_type_of(&row)))
    }

    /// The number of clients in the queue that are currently awaiting a notification.
    #[must_use]
    pub fn waiting_clients(&self) -> usize {
        self.arrivals.queue.lock().waiters.values().filter(|waiter| waiter.waker.is_some()).count()
    }

    /// Removes all clients from the queue, because this replica no longer receives the table's writes.
    pub fn dismiss_waiters(&self) {
        let mut queue = self.arrivals.queue.lock();
        queue.waiters.values_mut().for_each(Waiter::notify);
        queue.waiters.clear();
        queue.by_key.clear();
        self.arrivals.count.store(0, Ordering::SeqCst);
    }
}

/// A place in the queue of waiters. Dropping it gives the next client its turn.
pub struct KeyWaiter {
    rows: Arc<TableReplica>,
    awaited: Awaited,
    ticket: u64,
}

impl std::fmt::Debug for KeyWaiter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyWaiter").field("ticket", &self.ticket).finish_non_exhaustive()
    }
}

impl KeyWaiter {
    /// Waits until this client is first in line for a key that may have an element. Returns `false` if it was
    /// dismissed instead. Call this again only after an attempt has found nothing. This method is cancel safe.
    pub async fn turn(&self) -> bool {
        while let Some(keys) = poll_fn(|context| self.poll_notified(context)).await {
            // Rows are read without the queue's lock, because a commit takes that lock while it holds a row's.
            if keys.iter().any(|key| self.rows.may_end_wait(key, &self.awaited.demand)) {
                return true;
            }
        }
        false
    }

    /// Consumes a notification, and returns the keys for which this client is first; `None` if it was dismissed.
    fn poll_notified(&self, context: &Context<'_>) -> Poll<Option<Vec<&ByteBuf>>> {
        let Awaited { keys, demand } = &self.awaited;
        let mut queue = self.rows.arrivals.queue.lock();
        let Some(waiter) = queue.waiters.get_mut(&self.ticket) else { return Poll::Ready(None) };
        if std::mem::take(&mut waiter.is_notified) {
            let is_first = |line: &Line| !demand.is_exclusive() || line.tickets.first() == Some(&self.ticket);
            let own = keys.iter().filter(|key| queue.line(key, demand).is_some_and(is_first)).collect();
            return Poll::Ready(Some(own));
        }
        waiter.waker = Some(context.waker().clone());
        for key in keys {
            queue.mark_blocked(key, demand);
        }
        Poll::Pending
    }
}

impl Drop for KeyWaiter {
    fn drop(&mut self) {
        let mut queue = self.rows.arrivals.queue.lock();
        if queue.waiters.remove(&self.ticket).is_some() {
            self.rows.arrivals.count.fetch_sub(1, Ordering::SeqCst);
            for key in &self.awaited.keys {
                queue.leave(key, &self.awaited.demand, self.ticket);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collection::End;
    use crate::copy::TableOptions;
    use crate::kind::Kind;
    use crate::op::ListStep;
    use crate::{ManualClock, Op, Store, StoreConfig, TableId, When};

    fn table() -> (Store, Arc<TableReplica>) {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
        let copy = store.create(TableId(3), TableOptions::new(Kind::Set)).unwrap();
        (store, copy)
    }

    fn push(store: &Store, copy: &Arc<TableReplica>) {
        let step = ListStep::Push { end: End::Last, elements: vec![b"x"[..].into()], when: When::Always };
        store.commit_one(copy, 1, &Op::ChangeList { key: b"q"[..].into(), step }).unwrap().1.unwrap();
    }

    fn awaited(demand: Demand) -> Awaited {
        Awaited { keys: vec![ByteBuf::from(b"q".to_vec())], demand }
    }

    /// The result of `turn`, or `None` if the client must keep waiting.
    fn turn(waiter: &KeyWaiter) -> Option<bool> {
        match std::pin::pin!(waiter.turn()).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(has_turn) => Some(has_turn),
            Poll::Pending => None,
        }
    }

    #[test]
    fn new_clients_queue_only_behind_blocked_ones() {
        let ((store, copy), pop) = (table(), awaited(Demand::ListElement));
        let other_type = copy.expect(awaited(Demand::SortedSetMember));
        let [first, second] = [(); 2].map(|()| copy.expect(pop.clone()));
        assert_eq!([&other_type, &first, &second].map(turn), [None; 3]);
        push(&store, &copy);
        assert!(copy.must_queue(&pop));
        assert!(!copy.must_queue(&awaited(Demand::SortedSetMember)), "that command fails at once");
        let late = copy.expect(pop.clone());
        assert_eq!([&late, &second, &first, &other_type].map(turn), [None, None, Some(true), None]);
        drop(first);
        assert_eq!([&late, &second].map(turn), [None, Some(true)]);
        assert!(copy.must_queue(&pop));
        drop(second);
        assert!(!copy.must_queue(&pop), "the remaining client has never found the list empty");
        assert_eq!(turn(&late), Some(true));
        drop((late, other_type));
        assert!(copy.arrivals.queue.lock().by_key.is_empty());
    }

    #[test]
    fn stream_readers_never_queue() {
        let (_store, copy) = table();
        let reader = copy.expect(awaited(Demand::StreamEntry));
        assert_eq!(turn(&reader), None);
        assert!(!copy.must_queue(&awaited(Demand::StreamEntry)));
    }

    #[test]
    fn loading_clearing_and_dismissal_wake_waiters() {
        let (store, copy) = table();
        let group = awaited(Demand::GroupEntry(ByteBuf::new()));
        let [first, second] = [(); 2].map(|()| copy.expect(group.clone()));
        assert_eq!([&first, &first, &second].map(turn), [Some(true), None, None]);
        copy.begin_load(0);
        copy.end_load();
        assert_eq!([&second, &first, &first].map(turn), [None, Some(true), None]);
        store.commit_one(&copy, 1, &Op::Clear).unwrap().1.unwrap();
        assert_eq!([&second, &first, &first].map(turn), [None, Some(true), None]);
        copy.dismiss_waiters();
        assert_eq!([&first, &second].map(turn), [Some(false); 2]);
    }
}
