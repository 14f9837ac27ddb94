//! Runs a closure once for each attempt, and ends that attempt.

use std::collections::BTreeSet;
use std::pin::pin;

use mnemon_store::CommitResult;

use super::Transaction;
use super::remote::Remote;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::transaction::retry_queues::with_timeout;
use crate::transaction::{Again, Committing, Rejection, Retried, Stop, Turn, retry};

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
        let closure = Closure { catalog: self, options, body, snapshot_tables: BTreeSet::new() };
        retry(self, Turn::of_closure(options), closure).await?
    }
}

struct Closure<'c, F> {
    catalog: &'c Catalog,
    options: TransactionOptions,
    body: F,
    /// The tables that the earlier attempts of a read-only transaction have used.
    snapshot_tables: BTreeSet<String>,
}

impl<F: Fn(Transaction) -> A, A: Future<Output = Result<T, E>>, T, E> Retried for Closure<'_, F> {
    type Output = Result<T, E>;

    async fn attempt(&mut self, turn: Turn) -> Result<Self::Output, Rejection> {
        let (catalog, is_held) = (self.catalog, turn.is_held());
        // The guard ends the attempt even if this future is dropped while the closure is running.
        let mut guard =
            EndOnDrop { handle: Transaction::begin(catalog.store(), self.options, turn), has_ended: false };
        let handle = &guard.handle;
        if !self.snapshot_tables.is_empty() {
            handle.open_snapshots(catalog, &self.snapshot_tables).await?;
        }
        let traced_since = catalog.diagnostics.tracer.is_on().then(tokio::time::Instant::now);
        let answer = if is_held {
            Box::pin(handle.hold_turn_during((self.body)(handle.clone()))).await
        } else {
            (self.body)(handle.clone()).await
        };
        guard.has_ended = true;
        let ended = match handle.end(catalog, answer.is_ok(), &mut self.snapshot_tables) {
            None => Ok(()),
            Some(committing) => committing.await.map(drop),
        };
        if let Some(began) = traced_since {
            handle.trace(catalog, began, &ended, answer.is_ok());
        }
        ended.map(|()| answer)
    }
}

impl Transaction {
    /// Runs the closure. If the retry time passes first, releases the turn, so that a slow attempt does not keep blocking
    /// other writers.
    async fn hold_turn_during<F: Future>(&self, body: F) -> F::Output {
        let (mut body, left) = (pin!(body), self.0.state.lock().attempt.turn.time_left());
        match with_timeout(left, body.as_mut()).await {
            Some(answer) => answer,
            None => {
                self.0.state.lock().attempt.turn.stop_blocking();
                body.await
            }
        }
    }

    /// Submits the writes, unless the attempt has conflicted or its closure has failed. Returns `None` if the closure's
    /// result is final. The box keeps that case cheap to move.
    pub(super) fn end(
        &self,
        catalog: &Catalog,
        has_succeeded: bool,
        snapshot_tables: &mut BTreeSet<String>,
    ) -> Option<Box<Committing>> {
        let mut state = self.0.state.lock();
        state.has_ended = true;
        let remote = if state.remote_tables.is_empty() { None } else { self.end_remote(&mut state) };
        let stop = match state.attempt.again.clone() {
            Some(_) if self.0.options.read_only => {
                Some(next_snapshots(state.tables(catalog), snapshot_tables))
            }
            Some(again) => Some(again.into()),
            None if has_succeeded && state.scopes.has_bad_rollback => {
                Some(TableError::OverlappingSavepoint.into())
            }
            None => None,
        };
        if let Some(stop) = stop {
            state.report_conflict(catalog);
            return Some(Box::new(CommitResult::Ready(Err(state.attempt.reject(stop)))));
        }
        let attempt = &mut state.attempt;
        // All reads are of one state, so without writes there is nothing to validate.
        let depends_on_locks = || {
            attempt.groups().is_some_and(|of| of.depends_on_locks())
                || attempt.turn.lock_use().has_held_locks()
        };
        if !has_succeeded || !attempt.has_ops() && !depends_on_locks() {
            attempt.turn.release();
            return None;
        }
        match remote.as_deref() {
            Some(Remote::Eventual(rows)) => Some(Box::new(rows.commit(attempt))),
            _ => match attempt.commit(catalog, Vec::new()) {
                CommitResult::Ready(Ok(_)) => None,
                committing => Some(Box::new(committing)),
            },
        }
    }
}

/// Adds the tables of a read-only attempt to those whose snapshots the next one opens together, and returns the reason for
/// that attempt. No writer can make a snapshot conflict.
#[cold]
fn next_snapshots(used: BTreeSet<String>, tables: &mut BTreeSet<String>) -> Stop {
    let (first, has_new) = (used.first().cloned().unwrap_or_default(), !used.is_subset(tables));
    tables.extend(used);
    if has_new { Again::Unlocked } else { Again::Relocated(first) }.into()
}

struct EndOnDrop {
    handle: Transaction,
    has_ended: bool,
}

impl Drop for EndOnDrop {
    #[inline]
    fn drop(&mut self) {
        if !self.has_ended {
            let mut state = self.handle.0.state.lock();
            state.has_ended = true;
            state.attempt.turn.release();
            drop(self.handle.end_remote(&mut state));
        }
    }
}
