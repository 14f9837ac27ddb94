//! The transaction loop: runs attempts and submits their commits.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_store::{Applied, CommitResult, StoreError};

use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::transaction::cross_group::CommitId;
use crate::transaction::retry::Retry;
use crate::transaction::retry_queues::ContestedRow;
use crate::transaction::{Phase, Transaction};

/// Pause before retrying on a table that is being transformed.
pub(super) const TRANSFORMATION_PAUSE: Duration = Duration::from_millis(5);

/// Options for a transaction.
#[derive(Clone, Copy, Debug)]
pub struct TransactionOptions {
    /// How long to keep retrying after the first conflict before failing with `Aborted`, in milliseconds.
    /// Default: 5,000.
    pub deadline_ms: u64,
    /// A read-only transaction runs on a snapshot. In a cluster it is repeated if it needs snapshots of further
    /// groups, or if a node that has one fails. Default: `false`.
    pub read_only: bool,
}

impl Default for TransactionOptions {
    fn default() -> Self {
        Self { deadline_ms: 5_000, read_only: false }
    }
}

/// The state of an attempt after its closure has returned.
enum AttemptEnd {
    /// The closure's result is final: its writes were applied, or there were none to apply.
    Done,
    Conflicted,
    /// The outcome of the commit is still pending. Boxed to keep the other variants cheap to move.
    Open(Box<Submitted>),
}

impl Catalog {
    /// Runs `body` as a strictly serializable transaction. Its reads see a consistent state, and its writes
    /// are applied atomically, only if everything it read is unchanged. `body` may run several times, so it
    /// must be safe to repeat. If it returns an error, the transaction is aborted.
    ///
    /// # Errors
    /// Any error returned by `body`; `Aborted` if conflicts continue until the deadline; `TooLarge`.
    pub async fn transaction<T, E, F, A>(&self, body: F) -> Result<T, E>
    where
        F: Fn(Transaction) -> A,
        A: Future<Output = Result<T, E>>,
        E: From<TableError>,
    {
        self.transaction_with(TransactionOptions::default(), body).await
    }

    /// Same as [`Catalog::transaction`], with options.
    ///
    /// # Errors
    /// Same as `transaction`.
    pub async fn transaction_with<T, E, F, A>(&self, options: TransactionOptions, body: F) -> Result<T, E>
    where
        F: Fn(Transaction) -> A,
        A: Future<Output = Result<T, E>>,
        E: From<TableError>,
    {
        let mut retry = Retry::new(self, options.deadline_ms);
        let mut handle = Transaction::begin(self.store(), options.read_only, options.deadline_ms);
        loop {
            // The guard ends the attempt even if this future is dropped while the closure is running.
            let mut attempt = EndOnDrop { handle: handle.clone(), ended: false };
            let traced_since = self.diagnostics.tracer.is_on().then(tokio::time::Instant::now);
            let answer =
                if retry.has_turn() { Box::pin(retry.run(body(handle))).await } else { body(handle).await };
            attempt.ended = true;
            let is_done = match self.end_attempt(&attempt.handle, answer.is_ok(), &mut retry) {
                AttemptEnd::Done => Ok(true),
                AttemptEnd::Conflicted => Ok(false),
                AttemptEnd::Open(submitted) => {
                    Box::pin(self.settle(&attempt.handle, *submitted, &mut retry)).await
                }
            };
            if let Some(began) = traced_since {
                attempt.handle.trace(self, began, &is_done, answer.is_ok());
            }
            if is_done? {
                return answer;
            }
            // Drop the result before waiting, because it may hold a lock that a transaction ahead in the
            // queue needs.
            drop(answer);
            handle = self.next_attempt(&attempt.handle, &mut retry).await?;
        }
    }

    /// Waits until a transaction should run again after a conflict.
    #[cold]
    fn next_attempt<'f>(&'f self, last: &'f Transaction, retry: &'f mut Retry<'_>) -> Boxed<'f, Transaction> {
        Box::pin(async move {
            self.conflicts.fetch_add(1, Ordering::Relaxed);
            let begin = || Transaction::begin(self.store(), last.0.read_only, last.0.deadline_ms);
            let mut touched = last.touched();
            let Some(catalog) =
                self.router.catalog().filter(|_| last.0.read_only && self.has_two_phase_commit())
            else {
                return retry.conflicted(touched).await.map(|()| begin());
            };
            loop {
                let known = retry.contention.tables().len();
                retry.record_rows(&mut touched);
                // An attempt that only lacked the snapshot of a further table has not conflicted.
                if retry.contention.tables().len() == known {
                    retry.count_conflict()?;
                }
                let mut tables = retry.contention.tables();
                tables.retain(|name| self.directory().is_transactional(name));
                if tables.is_empty() {
                    // The tables are moving or gone. Without a pause, the retries would block this thread.
                    tokio::time::sleep(TRANSFORMATION_PAUSE).await;
                    return Ok(begin());
                }
                let next = begin();
                match next.open_snapshots(catalog.clone(), tables).await {
                    Err(TableError::Conflict | TableError::Transforming(_)) => {
                        tokio::time::sleep(TRANSFORMATION_PAUSE).await
                    }
                    opened => return opened.map(|()| next),
                }
            }
        })
    }

    /// Commits an attempt that this node has run in a session. Returns `false` if it must be retried.
    pub(super) async fn commit_attempt(&self, handle: &Transaction) -> Result<bool, TableError> {
        let mut retry = Retry::new(self, handle.0.deadline_ms);
        match self.end_attempt(handle, true, &mut retry) {
            AttemptEnd::Done => Ok(true),
            AttemptEnd::Conflicted => Ok(false),
            AttemptEnd::Open(submitted) => self.settle(handle, *submitted, &mut retry).await,
        }
    }

    /// Submits an attempt's writes, unless it conflicted or its closure failed.
    fn end_attempt(&self, handle: &Transaction, has_succeeded: bool, retry: &mut Retry<'_>) -> AttemptEnd {
        let mut attempt = handle.0.attempt.lock();
        let has_conflicted = std::mem::replace(&mut attempt.phase, Phase::Ended) == Phase::Conflicted;
        let open = |submitted| AttemptEnd::Open(Box::new(submitted));
        if attempt.scopes.has_bad_rollback && has_succeeded && !has_conflicted {
            if let Some(remote) = &mut attempt.remote {
                drop(remote.end(false, None, None));
            }
            return open(Submitted::Refused(TableError::OverlappingSavepoint));
        }
        let (commits, id) = (has_succeeded && !has_conflicted, attempt.commit_id.take());
        if let Some(remote) = &mut attempt.remote
            && let Some(commit) = remote.end(commits, retry.contention.take_locks(), id.clone())
        {
            return open(Submitted::Elsewhere(commit));
        }
        if has_conflicted {
            attempt.report_conflict(self);
            return AttemptEnd::Conflicted;
        }
        // All reads are of the state at the attempt's clock, so without writes there is nothing to validate.
        if !has_succeeded || !attempt.has_writes() {
            return AttemptEnd::Done;
        }
        let mut commit = attempt.commit();
        if attempt.writes_to_locked_table() {
            return open(Submitted::WriteLocked);
        }
        if id.as_ref().is_some_and(|id| id.add_to(self, &mut commit).is_err()) {
            return AttemptEnd::Conflicted;
        }
        if let Some(locks) = retry.contention.take_locks()
            && let Some(committed) = locks.commit_local(&commit)
        {
            return open(Submitted::Elsewhere(committed));
        }
        if self.local.retry_queues.has_blocked_rows() {
            let closed = retry.rows_blocked_for(&attempt);
            if !closed.is_empty() {
                return open(Submitted::Closed(closed, id));
            }
        }
        match self.submit_commit(&mut commit) {
            CommitResult::Ready(Ok(_)) => AttemptEnd::Done,
            result => open(Submitted::Committed(result)),
        }
    }

    /// Waits for an attempt's outcome. Returns `false` if it must be retried.
    async fn settle(
        &self,
        handle: &Transaction,
        submitted: Submitted,
        retry: &mut Retry<'_>,
    ) -> Result<bool, TableError> {
        let result = match submitted {
            Submitted::Elsewhere(committed) => {
                match committed.await {
                    Err(TableError::Transforming(_)) => tokio::time::sleep(TRANSFORMATION_PAUSE).await,
                    Err(TableError::Conflict) => {}
                    committed => return committed.map(|()| true),
                }
                return Ok(false);
            }
            Submitted::Committed(result) => result,
            Submitted::Refused(cause) => return Err(cause),
            Submitted::WriteLocked => {
                tokio::time::sleep(TRANSFORMATION_PAUSE).await;
                return Ok(false);
            }
            Submitted::Closed(rows, id) => {
                retry.queue_for(rows).await;
                // If the read set changed during the wait, this commit conflicts. The transaction keeps its
                // place at the head of the queues for its next attempt.
                let attempt = handle.0.attempt.lock();
                let mut commit = attempt.commit();
                if id.is_some_and(|id| id.add_to(self, &mut commit).is_err()) {
                    return Ok(false);
                }
                self.submit_commit(&mut commit)
            }
        };
        match result.await {
            Ok(_) => Ok(true),
            Err(StoreError::WriteLocked(_)) => {
                // Wait for the transformation to finish, or for the deadline.
                tokio::time::sleep(TRANSFORMATION_PAUSE).await;
                Ok(false)
            }
            // The table was moved or dropped. The next attempt finds out which.
            Err(StoreError::NoTable(_)) => Ok(false),
            Err(StoreError::Conflict { table, key }) => {
                self.diagnostics.record_conflict(table, key.as_deref());
                handle.0.attempt.lock().conflicted_on = Some((table, key));
                Ok(false)
            }
            Err(other) => Err(self.explain(other)),
        }
    }
}

/// The submission state of an attempt whose closure succeeded.
enum Submitted {
    Committed(CommitResult<Result<Applied, StoreError>>),
    /// A session or a coordinator runs the commit.
    Elsewhere(Boxed<'static, ()>),
    /// The attempt writes to a table that is currently write-locked.
    WriteLocked,
    /// The attempt writes rows on which other transactions block writers.
    Closed(BTreeSet<ContestedRow>, Option<Box<CommitId>>),
    /// The attempt must not commit, and a retry would not help.
    Refused(TableError),
}

struct EndOnDrop {
    handle: Transaction,
    ended: bool,
}

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        if !self.ended {
            let mut attempt = self.handle.0.attempt.lock();
            (attempt.phase, attempt.remote) = (Phase::Ended, None);
        }
    }
}
