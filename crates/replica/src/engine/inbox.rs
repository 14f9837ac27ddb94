//! Delivers inputs to an engine's thread or to its task.

use std::sync::{Arc, OnceLock, Weak};
use std::task::Wake;

use mnemon_platform::channel::{Receiver, Sender, channel};

use super::{Driver, Input};

/// Inputs for an engine that has stopped are dropped. Callers learn of that from their results.
pub(crate) struct Inbox {
    thread: Sender<Input>,
    task: OnceLock<Weak<Driver>>,
}

impl Inbox {
    /// Also returns the receiver of the thread.
    pub(crate) fn new() -> (Arc<Self>, Receiver<Input>) {
        let (thread, receiver) = channel();
        (Arc::new(Self { thread, task: OnceLock::new() }), receiver)
    }

    pub(super) fn connect_task(&self, driver: &Arc<Driver>) {
        self.task.get_or_init(|| Arc::downgrade(driver));
    }

    /// Sends frames and requests to the task, if there is one, and other inputs to the thread.
    pub(crate) fn send(&self, input: Input) {
        match self.task.get().and_then(Weak::upgrade) {
            Some(task) if matches!(input, Input::Frame(_) | Input::CheckForWork) => task.queue(input),
            _ => self.send_to_thread(input),
        }
    }

    pub(crate) fn send_to_thread(&self, input: Input) {
        drop(self.thread.send(input));
    }
}

/// The log wakes the engine when a sync has completed.
impl Wake for Inbox {
    fn wake(self: Arc<Self>) {
        self.send(Input::CheckForWork);
    }
}
