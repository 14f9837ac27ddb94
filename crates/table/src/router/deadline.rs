//! The time limit of a request, and the pauses between its attempts.

use std::time::Duration;

use mnemon_platform::waits::Wait;
use tokio::time::{Instant, sleep};

/// How long a request waits for rows that are moving.
pub(super) const MOVE_WAIT: Duration = Duration::from_secs(10);
/// The pause between attempts doubles from the first value to the second.
pub(super) const PAUSES: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(100)];

tokio::task_local! {
    /// The deadline of the request that the task is preparing again.
    static ENCLOSING: Deadline;
}

/// The time limit of a whole request, including all its parts and retries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline {
    /// The limit while no quorum of replicas is reachable.
    pub(super) quorum: Instant,
    /// The limit while the rows are moving. It is never earlier than `quorum`.
    pub(super) last: Instant,
    next_pause: Duration,
}

impl Deadline {
    /// The deadline of a request that started at `began`, unless it is [part of another](Self::cover).
    pub(super) fn new(began: Instant, quorum_wait: Duration) -> Self {
        ENCLOSING.try_get().unwrap_or_else(|_| Self {
            quorum: began + quorum_wait,
            last: began + quorum_wait.max(MOVE_WAIT),
            next_pause: PAUSES[0],
        })
    }

    /// Waits before the next attempt. Returns `false` at once if that attempt would start too late.
    pub(super) async fn pause(&mut self) -> bool {
        if Instant::now() + self.next_pause > self.last {
            return false;
        }
        Wait::Leader.during(std::pin::pin!(sleep(self.next_pause))).await;
        self.next_pause = PAUSES[1].min(self.next_pause * 2);
        true
    }

    /// Applies this deadline to all requests that `work` routes.
    pub(super) fn cover<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        ENCLOSING.scope(self, work)
    }
}
