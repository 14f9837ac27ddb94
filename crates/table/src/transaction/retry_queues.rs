//! Retry queues. Transactions that conflict on the same rows queue for them, so that each commits
//! in turn.
//!
//! The first place in a row's queue does not block writers that do not queue, until its holder *closes* the row.
//! Every other writer of that row must then queue too. Places are taken in row order, which prevents deadlock. While
//! no row is closed, the cost to a writer is one memory load.

use std::collections::{BTreeSet, HashMap};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use mnemon_platform::waits::Wait;
use mnemon_store::{Applied, Commit, Replica, StoreError, TableId};
use parking_lot::Mutex;
use tokio::sync::{Mutex as Queue, OwnedMutexGuard};

/// A row that writers contend for, as a table and a key. A key of `None` means all rows of the table.
pub(crate) type ContestedRow = (TableId, Option<Box<[u8]>>);

/// How long a non-transactional write waits for a transaction that blocks its row. The limit is needed
/// because the transaction may itself be waiting for that write.
pub(super) const WRITER_WAIT: Duration = Duration::from_secs(1);

/// Awaits `work` with a timeout. Outside a tokio runtime there is no timer, so it waits indefinitely.
pub(super) async fn with_timeout<F: Future>(limit: Duration, work: F) -> Option<F::Output> {
    match tokio::runtime::Handle::try_current() {
        Ok(_) => tokio::time::timeout(limit, work).await.ok(),
        Err(_) => Some(work.await),
    }
}

/// A commit that is waiting in the retry queues.
pub(crate) type Queued = Pin<Box<dyn Future<Output = Result<Applied, StoreError>> + Send>>;

/// The queues of a catalog's rows.
#[derive(Default)]
pub(crate) struct RetryQueues {
    /// The number of rows on which a transaction blocks other writers.
    closed: AtomicUsize,
    rows: Mutex<HashMap<ContestedRow, RowQueue>>,
}

/// The queue of a row.
#[derive(Default)]
struct RowQueue {
    queue: Arc<Queue<()>>,
    /// The number of waiters, including the holder of the turn.
    count: usize,
    /// `Some` while a transaction blocks other writers of the row. The value is the longest that a
    /// non-transactional write waits.
    blocked_for: Option<Duration>,
}

/// The first place in the queue of each of these rows. Dropping it leaves those queues.
#[derive(Default)]
pub(crate) struct Place(Vec<QueueEntry>);

/// One waiter's entry in the queue of a row.
struct QueueEntry {
    retry_queues: Arc<RetryQueues>,
    row: ContestedRow,
    closes: bool,
    /// Whether another entry was ahead of this one.
    has_waited: bool,
    /// The queue's lock, held while this entry is first in the queue.
    first: Option<OwnedMutexGuard<()>>,
}

impl RetryQueues {
    /// Whether a transaction blocks other writers of any row.
    #[inline]
    pub(crate) fn has_blocked_rows(&self) -> bool {
        self.closed.load(Ordering::Relaxed) > 0
    }

    /// Returns the rows in `written` on which a transaction blocks other writers. A `None` key stands for the
    /// whole table.
    pub(crate) fn blocked_among(&self, written: &[(TableId, Option<&[u8]>)]) -> BTreeSet<ContestedRow> {
        let concerns = |(table, key): &ContestedRow| {
            let mut same_table = written.iter().filter(|(written, _)| written == table);
            same_table.any(|(_, written)| key.is_none() || written.is_none() || key.as_deref() == *written)
        };
        let rows = self.rows.lock();
        let closed = rows.iter().filter(|(_, queueing)| queueing.blocked_for.is_some()).map(|(row, _)| row);
        closed.filter(|row| concerns(row)).cloned().collect()
    }

    /// How long a non-transactional write waits for these rows.
    pub(super) fn writer_wait_limit(&self, closed: &BTreeSet<ContestedRow>) -> Duration {
        let rows = self.rows.lock();
        closed.iter().filter_map(|row| rows.get(row)?.blocked_for).max().unwrap_or(WRITER_WAIT)
    }

    /// Waits until the caller is at the head of the queues of all these rows. The queues are first-in,
    /// first-out.
    pub(crate) async fn take(self: &Arc<Self>, rows: &BTreeSet<ContestedRow>) -> Place {
        let mut turn = Place::default();
        for row in rows {
            let (mut place, queue) = self.enter(row);
            place.first = Some(Wait::Lock.during(std::pin::pin!(queue.lock_owned())).await);
            turn.0.push(place);
        }
        turn
    }

    fn enter(self: &Arc<Self>, row: &ContestedRow) -> (QueueEntry, Arc<Queue<()>>) {
        let mut rows = self.rows.lock();
        let queueing = rows.entry(row.clone()).or_default();
        queueing.count += 1;
        let place = QueueEntry {
            retry_queues: self.clone(),
            row: row.clone(),
            closes: false,
            has_waited: queueing.count > 1,
            first: None,
        };
        (place, queueing.queue.clone())
    }

    /// Queues a non-transactional commit behind the transactions that block writers of its rows. Returns
    /// `None` if there are no such transactions.
    #[cold]
    pub(crate) fn submit_after(
        self: &Arc<Self>,
        replica: &Arc<dyn Replica>,
        commit: &Commit<'_>,
    ) -> Option<Queued> {
        let writes = commit.ops.iter().filter(|op| !op.op.is_read());
        let written: Vec<_> = writes.map(|op| (op.table, op.op.key())).collect();
        let rows = self.blocked_among(&written);
        if rows.is_empty() {
            return None;
        }
        // The commit borrows from the caller, which returns immediately, so encode it to get an owned copy.
        let bytes = commit.encode().ok()?;
        let (retry_queues, replica, limit) = (self.clone(), replica.clone(), self.writer_wait_limit(&rows));
        Some(Box::pin(async move {
            let turn = with_timeout(limit, retry_queues.take(&rows)).await;
            let result = {
                let mut commit = Commit::decode(&bytes)?;
                commit.time_ms = replica.store().now_ms();
                replica.commit(&commit)
            };
            // The commit is applied. The next writer need not wait for it to be durable.
            drop(turn);
            result.await
        }))
    }
}

impl Place {
    /// Whether another transaction was ahead in one of the queues.
    pub(super) fn has_waited(&self) -> bool {
        self.0.iter().any(|entry| entry.has_waited)
    }

    /// Closes these rows. Writes that are not part of a closure wait for them up to `limit`.
    pub(super) fn block_writers_for(&mut self, limit: Duration) {
        for place in self.0.iter_mut().filter(|place| !place.closes) {
            place.closes = true;
            if let Some(queueing) = place.retry_queues.rows.lock().get_mut(&place.row) {
                queueing.blocked_for = Some(limit);
            }
            place.retry_queues.closed.fetch_add(1, Ordering::SeqCst);
        }
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        let mut rows = self.retry_queues.rows.lock();
        if let Some(queueing) = rows.get_mut(&self.row) {
            queueing.count -= 1;
            if self.closes {
                queueing.blocked_for = None;
                self.retry_queues.closed.fetch_sub(1, Ordering::SeqCst);
            }
            if queueing.count == 0 {
                rows.remove(&self.row);
            }
        }
        // Release the queue's lock last, because the next waiter may start blocking the row's writers as soon
        // as it gets the lock.
        drop(self.first.take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(key: u8) -> ContestedRow {
        (TableId(1), Some(Box::new([key])))
    }

    #[test]
    fn outside_of_a_runtime_there_is_no_timer() {
        let mut work = std::pin::pin!(with_timeout(Duration::ZERO, std::future::ready(1)));
        let context = &mut std::task::Context::from_waker(std::task::Waker::noop());
        assert_eq!(work.as_mut().poll(context), std::task::Poll::Ready(Some(1)));
    }

    #[tokio::test]
    async fn a_blocked_row_is_released_with_its_turn() {
        let retry_queues = Arc::new(RetryQueues::default());
        let rows = BTreeSet::from([row(1), row(2)]);
        let mut turn = retry_queues.take(&rows).await;
        assert!(!retry_queues.has_blocked_rows());
        turn.block_writers_for(WRITER_WAIT);
        turn.block_writers_for(WRITER_WAIT);
        let written = |key: &'static [u8]| retry_queues.blocked_among(&[(TableId(1), Some(key))]);
        assert_eq!((written(&[1]), written(&[3])), (BTreeSet::from([row(1)]), BTreeSet::new()));
        assert_eq!(retry_queues.blocked_among(&[(TableId(1), None)]), rows);
        assert!(retry_queues.blocked_among(&[(TableId(2), None)]).is_empty());
        drop(turn);
        assert!(!retry_queues.has_blocked_rows() && retry_queues.rows.lock().is_empty());
    }

    #[tokio::test]
    async fn a_cancelled_wait_leaves_the_queue() {
        let retry_queues = Arc::new(RetryQueues::default());
        let rows = BTreeSet::from([row(1)]);
        let turn = retry_queues.take(&rows).await;
        let waiting = with_timeout(Duration::from_millis(1), retry_queues.take(&rows)).await;
        assert!(waiting.is_none());
        assert_eq!(retry_queues.rows.lock().get(&row(1)).map(|queueing| queueing.count), Some(1));
        drop(turn);
        retry_queues.take(&rows).await;
        assert!(retry_queues.rows.lock().is_empty());
    }

    #[tokio::test]
    async fn turns_over_several_rows_are_taken_in_one_order() {
        let retry_queues = Arc::new(RetryQueues::default());
        let tasks = (0..50u8).map(|number| {
            let retry_queues = retry_queues.clone();
            tokio::spawn(async move {
                let rows = BTreeSet::from([row(number % 3), row(number % 5), row(number % 7)]);
                let turn = retry_queues.take(&rows).await;
                tokio::task::yield_now().await;
                drop(turn);
            })
        });
        for task in tasks.collect::<Vec<_>>() {
            task.await.unwrap();
        }
        assert!(retry_queues.rows.lock().is_empty());
    }
}
