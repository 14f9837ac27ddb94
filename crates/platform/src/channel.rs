//! An unbounded channel to a thread, like [`std::sync::mpsc::channel`].

use std::sync::Arc;
use std::sync::mpsc::{self, RecvError, RecvTimeoutError, SendError, TryRecvError};
use std::time::Duration;

use tokio::sync::Notify;

use crate::simulation::{self, is_simulated};

/// Creates a channel.
#[must_use]
pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let (sender, receiver) = mpsc::channel();
    let simulated: Option<Arc<Notify>> = is_simulated().then(Arc::default);
    (Sender { sender, simulated: Signal(simulated.clone()) }, Receiver { receiver, simulated })
}

/// The sending half.
#[derive(Debug)]
pub struct Sender<T> {
    sender: mpsc::Sender<T>,
    simulated: Signal,
}

/// Wakes a simulated receiver. Dropping the signal wakes the receiver too, because the channel may then be
/// disconnected.
#[derive(Clone, Debug)]
struct Signal(Option<Arc<Notify>>);

impl Signal {
    fn wake(&self) {
        if let Some(notify) = &self.0 {
            notify.notify_one();
        }
    }
}

impl Drop for Signal {
    fn drop(&mut self) {
        self.wake();
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self { sender: self.sender.clone(), simulated: self.simulated.clone() }
    }
}

impl<T> Sender<T> {
    /// Sends a value without blocking.
    ///
    /// # Errors
    /// The receiver was dropped.
    pub fn send(&self, value: T) -> Result<(), SendError<T>> {
        self.sender.send(value)?;
        self.simulated.wake();
        Ok(())
    }
}

/// The receiving half.
#[derive(Debug)]
pub struct Receiver<T> {
    receiver: mpsc::Receiver<T>,
    simulated: Option<Arc<Notify>>,
}

impl<T> Receiver<T> {
    /// Blocks until a value arrives.
    ///
    /// # Errors
    /// All senders were dropped.
    pub fn recv(&self) -> Result<T, RecvError> {
        match &self.simulated {
            Some(notify) => simulation::wait(self.next(notify)).ok_or(RecvError),
            None => self.receiver.recv(),
        }
    }

    /// Like [`recv`](Self::recv), with a timeout.
    ///
    /// # Errors
    /// `Timeout`, or `Disconnected` if all senders were dropped.
    pub fn recv_timeout(&self, timeout: Duration) -> Result<T, RecvTimeoutError> {
        let Some(notify) = &self.simulated else { return self.receiver.recv_timeout(timeout) };
        match simulation::wait(tokio::time::timeout(timeout, self.next(notify))) {
            Ok(value) => value.ok_or(RecvTimeoutError::Disconnected),
            Err(_) => Err(RecvTimeoutError::Timeout),
        }
    }

    /// Iterates over the values that have arrived, without blocking.
    pub fn try_iter(&self) -> impl Iterator<Item = T> {
        self.receiver.try_iter()
    }

    async fn next(&self, notify: &Notify) -> Option<T> {
        loop {
            match self.receiver.try_recv() {
                Ok(value) => return Some(value),
                Err(TryRecvError::Disconnected) => return None,
                Err(TryRecvError::Empty) => notify.notified().await,
            }
        }
    }
}
