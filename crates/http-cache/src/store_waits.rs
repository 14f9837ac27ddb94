//! Time limits for the store operations of a request. A store that does not respond, such as one without a
//! quorum, must leave the request enough time to reach the origin.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::{Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::error::FetchError;
use crate::origin::Deadline;

/// How long a store counts as stalled after an operation has timed out.
const STALL_TIME: Duration = Duration::from_secs(10);
/// The time limit for an operation on a stalled store.
const STALLED_LIMIT: Duration = Duration::from_millis(250);

/// Limits how long the requests of one cache wait for its store.
#[derive(Default)]
pub(crate) struct StoreWaits {
    stalled_until: Mutex<Option<Instant>>,
    /// Has one receiver for each write that continues in the background.
    late_writes: watch::Sender<()>,
}

impl StoreWaits {
    /// Runs an operation, and cancels it after a third of the request's timeout or half of its remaining time.
    pub(crate) async fn limit<T>(
        &self,
        until: Deadline,
        operation: impl Future<Output = Result<T, FetchError>>,
    ) -> Result<T, FetchError> {
        let mut operation = pin!(operation);
        // A hit in a local table needs neither a timer nor the lock.
        if let Poll::Ready(done) = poll_fn(|context| Poll::Ready(operation.as_mut().poll(context))).await {
            return done;
        }
        let (now, full_limit) = (Instant::now(), until.within / 3);
        let mut limit = full_limit.min(until.at.saturating_duration_since(now) / 2);
        if self.is_stalled(now) {
            limit = limit.min(STALLED_LIMIT);
        }
        timeout(limit, operation).await.unwrap_or_else(|_| {
            if limit == full_limit {
                *self.stalled_until.lock().unwrap_or_else(PoisonError::into_inner) =
                    Some(Instant::now() + STALL_TIME);
            }
            Err(FetchError::Store(format!("no reply within {limit:?}")))
        })
    }

    fn is_stalled(&self, now: Instant) -> bool {
        self.stalled_until.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|end| now < end)
    }

    /// Like [`limit`](Self::limit), but a late operation continues in the background. A cancelled write could
    /// still reach the store, without the check for a concurrent invalidation that follows it.
    pub(crate) async fn limit_write<T: Send + 'static>(
        &self,
        until: Deadline,
        operation: impl Future<Output = Result<T, FetchError>> + Send + 'static,
    ) -> Result<T, FetchError> {
        let mut task = tokio::spawn(operation);
        let joined = self.limit(until, async { Ok((&mut task).await) }).await;
        if joined.is_err() {
            let pending = self.late_writes.subscribe();
            tokio::spawn(async move {
                drop(task.await);
                drop(pending);
            });
        }
        joined?.unwrap_or(Err(FetchError::Stopped))
    }

    /// Waits for the writes that continue in the background.
    pub(crate) async fn finish(&self) {
        self.late_writes.closed().await;
    }
}
