//! A one-shot channel for the reply to a request.
//!
//! The reply bypasses the mailbox, so it needs no selective receive, cannot be confused with another reply
//! and does not count against the capacity. A reply is dropped if the requester is no longer waiting.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use crate::sync::Mutex;

enum State<T> {
    Empty(Option<Waker>),
    Full(T),
    /// No reply will be sent.
    Abandoned,
    /// The receiver is no longer waiting.
    Closed,
}

/// The state shared by both ends.
struct Slot<T>(Mutex<State<T>>);

/// The sending end. Any clone can reply; the first reply wins.
pub(crate) struct ReplySender<T>(Arc<Slot<T>>);

/// A sending end that marks the slot as abandoned if it is dropped without a reply.
pub(crate) struct Guard<T>(Option<ReplySender<T>>);

/// The receiving end.
pub(crate) struct ReplyReceiver<T> {
    slot: Arc<Slot<T>>,
    done: bool,
}

/// Creates a slot and returns both ends.
pub(crate) fn slot<T>() -> (Guard<T>, ReplyReceiver<T>) {
    let slot = Arc::new(Slot(Mutex::new(State::Empty(None))));
    (Guard(Some(ReplySender(slot.clone()))), ReplyReceiver { slot, done: false })
}

impl<T> Clone for ReplySender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> ReplySender<T> {
    /// Sends the reply. Returns `false` if the receiver is gone or a reply was already sent.
    pub(crate) fn fill(&self, value: T) -> bool {
        self.resolve(State::Full(value))
    }

    /// Whether the receiver is still waiting for a reply.
    pub(crate) fn is_awaited(&self) -> bool {
        matches!(*self.0.0.lock(), State::Empty(_))
    }

    fn resolve(&self, to: State<T>) -> bool {
        let mut state = self.0.0.lock();
        let State::Empty(waker) = &mut *state else {
            return false;
        };
        let waker = waker.take();
        *state = to;
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        true
    }
}

impl<T> Guard<T> {
    /// Sends the reply and consumes the guard.
    pub(crate) fn fill(mut self, value: T) -> bool {
        self.0.take().is_some_and(|sender| sender.fill(value))
    }

    /// Returns the cloneable sender.
    pub(crate) fn sender(&self) -> Option<&ReplySender<T>> {
        self.0.as_ref()
    }
}

impl<T> Drop for Guard<T> {
    fn drop(&mut self) {
        if let Some(sender) = &self.0 {
            sender.resolve(State::Abandoned);
        }
    }
}

impl<T> ReplyReceiver<T> {
    /// Polls for the reply, which is `None` if the slot was abandoned. Must not be polled after it is ready.
    pub(crate) fn poll_take(&mut self, cx: &mut Context<'_>) -> Poll<Option<T>> {
        let mut state = self.slot.0.lock();
        if let State::Empty(waker) = &mut *state {
            if !waker.as_ref().is_some_and(|known| known.will_wake(cx.waker())) {
                *waker = Some(cx.waker().clone());
            }
            return Poll::Pending;
        }
        self.done = true;
        match std::mem::replace(&mut *state, State::Closed) {
            State::Full(value) => Poll::Ready(Some(value)),
            _ => Poll::Ready(None),
        }
    }
}

impl<T> Drop for ReplyReceiver<T> {
    fn drop(&mut self) {
        if !self.done {
            // Drop the old value after the lock is released, because its destructor may run arbitrary code.
            let _unwanted = std::mem::replace(&mut *self.slot.0.lock(), State::Closed);
        }
    }
}
