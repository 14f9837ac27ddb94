//! Limits the threads that long work occupies. Each kind has its own limit, so that it cannot hold up the others.
//!
//! Invariant: work waits here only before it takes any lock. Short work on blocking threads does not wait at all.

use std::sync::Arc;

use mnemon_table::CancelOnDrop;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::answer::Answer;

/// The limit for each kind, per I/O thread.
const THREADS: usize = 4;

/// The threads of a server.
pub(crate) struct LongWork {
    pub(crate) joins: Threads,
    pub(crate) searches: Threads,
    pub(crate) scripts: Threads,
}

impl LongWork {
    pub(crate) fn new(io_threads: usize) -> Self {
        let threads = || Threads(Arc::new(Semaphore::new(THREADS * io_threads.max(1))));
        Self { joins: threads(), searches: threads(), scripts: threads() }
    }
}

/// The threads for one kind of work.
#[derive(Clone)]
pub(crate) struct Threads(Arc<Semaphore>);

impl Threads {
    /// Waits for the right to use one thread.
    pub(crate) async fn reserve(&self) -> OwnedSemaphorePermit {
        self.0.clone().acquire_owned().await.expect("the semaphore is never closed")
    }

    /// Runs a read on one of the threads. Dropping the result stops it.
    pub(crate) async fn read(self, read: impl Future<Output = Answer> + Send + 'static) -> Answer {
        let (thread, cancel, runtime) = (self.reserve().await, CancelOnDrop::default(), Handle::current());
        let read = cancel.cover(read);
        aside(move || {
            let _thread = thread;
            mnemon_platform::block_on(&runtime, read)
        })
        .await
    }
}

/// Computes a reply on a blocking thread. Must be awaited inside a tokio runtime.
pub(crate) async fn aside(answer: impl FnOnce() -> Answer + Send + 'static) -> Answer {
    match mnemon_platform::spawn_blocking(answer).await {
        Ok(answer) => answer,
        Err(stopped) => Answer::failure(format!("ERR the query was aborted: {stopped}; retry it")),
    }
}
