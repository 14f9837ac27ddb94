//! Running a transaction to its end: attempts and their commits.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_store::{Applied, CommitResult, StoreError};

use crate::catalog::Catalog;
use crate::error::TableError;
use crate::partitioned::Answering;
use crate::remote::Reply;
use crate::transaction::retry::Retry;
use crate::transaction::retry_queues::Contested;
use crate::transaction::{Phase, Transaction};

/// Between looks at a table that is being transformed.
const TRANSFORMATION_PAUSE: Duration = Duration::from_millis(5);

/// How a transaction runs.
#[derive(Clone, Copy, Debug)]
pub struct TransactionOptions {
    /// How long after its first conflict it may be run again before it is `Aborted`, in milliseconds. Default: 5,000.
    pub deadline_ms: u64,
    /// It only reads: it runs on a snapshot, once, and never conflicts. Default: no.
    pub read_only: bool,
}

impl Default for TransactionOptions {
    fn default() -> Self {
        Self { deadline_ms: 5_000, read_only: false }
    }
}

/// How an attempt stands when its closure has ended.
enum Ending {
    /// The closure's result counts: all was applied, or there was nothing to apply.
    Done,
    Lost,
    /// Boxed, so that the usual way copies little.
    Open(Box<Submitted>),
}

impl Catalog {
    /// Runs `body` as a transaction: all its reads are of one state, and its writes are applied together at one
    /// moment at which all it read still held (strict serializability), or not at all. `body` may run several times,
    /// so it must not do what may happen only once. An error that it returns aborts the transaction.
    ///
    /// # Errors
    /// `body`'s own; `Aborted` when the transaction lost against others until its deadline; `TooLarge`.
    pub async fn transaction<T, E, F, A>(&self, body: F) -> Result<T, E>
    where
        F: Fn(Transaction) -> A,
        A: Future<Output = Result<T, E>>,
        E: From<TableError>,
    {
        self.transaction_with(TransactionOptions::default(), body).await
    }

    /// As [`Catalog::transaction`], with options.
    ///
    /// # Errors
    /// As `transaction`.
    pub async fn transaction_with<T, E, F, A>(&self, options: TransactionOptions, body: F) -> Result<T, E>
    where
        F: Fn(Transaction) -> A,
        A: Future<Output = Result<T, E>>,
        E: From<TableError>,
    {
        let mut retry = Retry::new(&self.retry_queues, options.deadline_ms);
        loop {
            let handle = Transaction::begin(self.store(), options.read_only, options.deadline_ms);
            // Ends the handle even when this future is dropped while the closure waits.
            let mut attempt = EndOnDrop { handle: handle.clone(), ended: false };
            let answer =
                if retry.has_turn() { Box::pin(retry.run(body(handle))).await } else { body(handle).await };
            attempt.ended = true;
            let is_done = match self.end_attempt(&attempt.handle, answer.is_ok(), &retry) {
                Ending::Done => true,
                Ending::Lost => false,
                Ending::Open(submitted) => {
                    Box::pin(self.settle(&attempt.handle, *submitted, &mut retry)).await?
                }
            };
            if is_done {
                return answer;
            }
            // It may hold a lock that the transaction needs which has the turn.
            drop(answer);
            self.conflicts.fetch_add(1, Ordering::Relaxed);
            let (now_ms, touched) = (self.store().monotonic_ms(), attempt.handle.touched());
            Box::pin(retry.conflicted(now_ms, touched)).await?;
        }
    }

    /// Submits what an attempt has written, unless it is lost or its closure failed.
    fn end_attempt(&self, handle: &Transaction, has_succeeded: bool, retry: &Retry<'_>) -> Ending {
        let mut attempt = handle.0.attempt.lock();
        if std::mem::replace(&mut attempt.phase, Phase::Ended) == Phase::Lost {
            return Ending::Lost;
        }
        // All reads are of the state at the attempt's clock, so without writes there is nothing to validate.
        if !has_succeeded || !attempt.has_writes() {
            return Ending::Done;
        }
        let open = |submitted| Ending::Open(Box::new(submitted));
        let commit = attempt.commit(self.store().now_ms());
        if let Some(partition) = &attempt.partition {
            return open(Submitted::Elsewhere(partition.submit(&commit)));
        }
        if attempt.writes_to_locked() {
            return open(Submitted::WriteLocked);
        }
        if self.retry_queues.are_any_closed() {
            let closed = retry.closed_to(&attempt);
            if !closed.is_empty() {
                return open(Submitted::Closed(closed));
            }
        }
        match self.submit_commit(&commit) {
            CommitResult::Ready(Ok(_)) => Ending::Done,
            result => open(Submitted::Committed(result)),
        }
    }

    /// Waits until it is known whether an attempt was applied; `false`: it is to run again.
    async fn settle(
        &self,
        handle: &Transaction,
        submitted: Submitted,
        retry: &mut Retry<'_>,
    ) -> Result<bool, TableError> {
        let result = match submitted {
            Submitted::Elsewhere(committed) => {
                return match committed?.await {
                    Ok(_) => Ok(true),
                    // After `NoTable` the next run finds out whether the table was dropped or is no longer partitioned.
                    Err(TableError::Conflict | TableError::NoTable(_)) => Ok(false),
                    Err(TableError::Transforming(_)) => {
                        tokio::time::sleep(TRANSFORMATION_PAUSE).await;
                        Ok(false)
                    }
                    Err(other) => Err(other),
                };
            }
            Submitted::Committed(result) => result,
            Submitted::WriteLocked => {
                tokio::time::sleep(TRANSFORMATION_PAUSE).await;
                return Ok(false);
            }
            Submitted::Closed(rows) => {
                retry.queue_for(rows).await;
                // If what it has read has changed meanwhile it has the turn for its next run.
                self.submit_commit(&handle.0.attempt.lock().commit(self.store().now_ms()))
            }
        };
        match result.await {
            Ok(_) => Ok(true),
            Err(StoreError::WriteLocked(_)) => {
                // A transformation ends; until then, or until the deadline, the transaction waits for it.
                tokio::time::sleep(TRANSFORMATION_PAUSE).await;
                Ok(false)
            }
            // Its rows have moved, or it was dropped: the next run is told which.
            Err(StoreError::NoTable(_)) => Ok(false),
            Err(StoreError::Conflict { table, key }) => {
                handle.0.attempt.lock().conflicted_on = Some((table, key));
                Ok(false)
            }
            Err(other) => Err(self.explain(other)),
        }
    }
}

/// What has become of an attempt whose closure has ended well.
enum Submitted {
    Committed(CommitResult<Result<Applied, StoreError>>),
    /// The node that has its partition applies it.
    Elsewhere(Result<Answering<Reply>, TableError>),
    /// It writes to a table that takes no writes at present.
    WriteLocked,
    /// It writes rows that others have closed.
    Closed(BTreeSet<Contested>),
}

struct EndOnDrop {
    handle: Transaction,
    ended: bool,
}

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        if !self.ended {
            self.handle.0.attempt.lock().phase = Phase::Ended;
        }
    }
}
