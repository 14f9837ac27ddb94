//! A bounded stream of events.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::{EventHandler, Handled};
use crate::context::Me;

/// A stream of a manager's events.
#[derive(Debug)]
pub struct EventStream<E> {
    events: Receiver<E>,
    missed: Arc<AtomicU64>,
}

/// An item of an event stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Streamed<E> {
    /// An event.
    Event(E),
    /// The number of events dropped since the last `Lagged` because the buffer was full. They are newer than
    /// the events already received and older than the newest event.
    Lagged(u64),
}

impl<E> EventStream<E> {
    /// Returns the next event, or `None` once the manager has exited and the buffer is drained.
    pub async fn next(&mut self) -> Option<Streamed<E>> {
        match self.missed.swap(0, Ordering::Relaxed) {
            0 => self.events.recv().await.map(Streamed::Event),
            missed => Some(Streamed::Lagged(missed)),
        }
    }
}

struct StreamHandler<E> {
    events: Sender<E>,
    missed: Arc<AtomicU64>,
}

impl<E: Clone + Send + 'static> EventHandler<E> for StreamHandler<E> {
    fn handle_event(&mut self, event: &E, _: &Me) -> Handled {
        match self.events.try_send(event.clone()) {
            Ok(()) => Handled::Keep,
            Err(TrySendError::Full(_)) => {
                self.missed.fetch_add(1, Ordering::Relaxed);
                Handled::Keep
            }
            Err(TrySendError::Closed(_)) => Handled::Remove,
        }
    }
}

/// Creates a stream and the event handler that feeds it.
pub(crate) fn pair<E: Clone + Send + 'static>(capacity: usize) -> (impl EventHandler<E>, EventStream<E>) {
    // tokio's `channel` panics if the capacity is zero or exceeds `MAX_PERMITS`.
    let (sender, events) = channel(capacity.clamp(1, tokio::sync::Semaphore::MAX_PERMITS));
    let missed = Arc::new(AtomicU64::new(0));
    (StreamHandler { events: sender, missed: missed.clone() }, EventStream { events, missed })
}
