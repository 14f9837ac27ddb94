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
use crate::transaction::{Attempt, Phase, Transaction};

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

/// How one attempt ended.
enum Ended<T> {
    Done(T),
    Lost,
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
            let body = body(handle);
            let answer = if retry.has_turn() { Box::pin(retry.run(body)).await } else { body.await };
            // `finish` ends it before it waits for anything.
            attempt.ended = true;
            match self.finish(&attempt.handle, answer, &mut retry).await? {
                Ended::Done(answer) => return Ok(answer),
                Ended::Lost => {}
            }
            self.conflicts.fetch_add(1, Ordering::Relaxed);
            let (now_ms, touched) = (self.store().monotonic_ms(), attempt.handle.touched());
            retry.conflicted(now_ms, touched).await?;
        }
    }

    /// Commits what an attempt has written, unless it is lost or its closure failed.
    async fn finish<T, E>(
        &self,
        handle: &Transaction,
        answer: Result<T, E>,
        retry: &mut Retry<'_>,
    ) -> Result<Ended<T>, E>
    where
        E: From<TableError>,
    {
        let (submitted, answer) = {
            let mut attempt = handle.0.attempt.lock();
            let lost = attempt.phase == Phase::Lost;
            attempt.phase = Phase::Ended;
            if lost {
                return Ok(Ended::Lost);
            }
            let answer = answer?;
            if !attempt.has_writes() {
                // All reads are of the state at the attempt's clock, so there is nothing to validate.
                return Ok(Ended::Done(answer));
            }
            (self.submit_attempt(&attempt, retry)?, answer)
        };
        let result = match submitted {
            Submitted::Elsewhere(committed) => {
                return match committed.await {
                    Ok(_) => Ok(Ended::Done(answer)),
                    Err(TableError::Conflict) => Ok(Ended::Lost),
                    Err(TableError::Transforming(_)) => {
                        tokio::time::sleep(TRANSFORMATION_PAUSE).await;
                        Ok(Ended::Lost)
                    }
                    Err(other) => Err(other.into()),
                };
            }
            Submitted::Committed(result) => result,
            Submitted::WriteLocked => {
                tokio::time::sleep(TRANSFORMATION_PAUSE).await;
                return Ok(Ended::Lost);
            }
            Submitted::Closed(rows) => {
                Box::pin(retry.queue_for(rows)).await;
                // If what it has read has changed meanwhile it has the turn for its next run.
                self.submit_commit(&handle.0.attempt.lock().commit(self.store().now_ms()))
            }
        };
        match result.await {
            Ok(_) => Ok(Ended::Done(answer)),
            Err(StoreError::WriteLocked(_)) => {
                // A transformation ends; until then, or until the deadline, the transaction waits for it.
                tokio::time::sleep(TRANSFORMATION_PAUSE).await;
                Ok(Ended::Lost)
            }
            // Its rows have moved, or it was dropped: the next run is told which.
            Err(StoreError::NoTable(_)) => Ok(Ended::Lost),
            Err(StoreError::Conflict { table, key }) => {
                handle.0.attempt.lock().conflicted_on = Some((table, key));
                Ok(Ended::Lost)
            }
            Err(other) => Err(self.explain(other).into()),
        }
    }

    fn submit_attempt(&self, attempt: &Attempt, retry: &Retry<'_>) -> Result<Submitted, TableError> {
        if let Some(partition) = &attempt.partition {
            return partition.submit(&attempt.commit(self.store().now_ms())).map(Submitted::Elsewhere);
        }
        if attempt.writes_to_locked() {
            return Ok(Submitted::WriteLocked);
        }
        if self.retry_queues.are_any_closed() {
            let closed = retry.closed_to(attempt);
            if !closed.is_empty() {
                return Ok(Submitted::Closed(closed));
            }
        }
        Ok(Submitted::Committed(self.submit_commit(&attempt.commit(self.store().now_ms()))))
    }
}

/// What has become of an attempt whose closure has ended well.
enum Submitted {
    Committed(CommitResult<Result<Applied, StoreError>>),
    /// The node that has its partition applies it.
    Elsewhere(Answering<Reply>),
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
