//! Runs the table crate's retry loop for a transaction whose function runs on a client.
//!
//! A transaction that keeps conflicting therefore gets the same locks as one in Rust.
//!
//! Invariant: an attempt ends after [`ATTEMPT_LIMIT`], so a slow or dead client delays other writers only that long.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::StoreError;
use mnemon_table::{Catalog, TableError, Transaction, TransactionOptions};
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Less than the 4 seconds after which a write that waits for a lock fails.
pub(super) const ATTEMPT_LIMIT: Duration = Duration::from_secs(3);
/// How long the loop retries. A request may wait this long both for its turn on this node and for its locks, and must
/// still reply within the clients' timeout of 20 seconds.
const DEADLINE_MS: u64 = 7_000;

/// Receives the result of the transaction's function.
type Verdict = oneshot::Sender<Result<(), TableError>>;

/// The result of an attempt.
pub(super) enum AttemptEnd {
    Committed,
    /// It had no effect, and this is the next attempt.
    Retried(Transaction),
    /// It had no effect, and the loop has ended.
    Expired,
    Failed(TableError),
}

/// Dropping the loop releases its locks.
pub(super) struct RetryLoop {
    attempts: mpsc::Receiver<(Transaction, Verdict)>,
    current: Option<Verdict>,
    task: JoinSet<AttemptEnd>,
}

impl RetryLoop {
    /// Starts a loop that holds `permit` until it ends, and returns it with its first attempt.
    pub(super) async fn start(
        catalog: Arc<Catalog>,
        permit: OwnedSemaphorePermit,
    ) -> Option<(Self, Transaction)> {
        let ((sender, attempts), mut task) = (mpsc::channel(1), JoinSet::new());
        task.spawn(run(catalog, sender, permit));
        let mut this = Self { attempts, current: None, task };
        let AttemptEnd::Retried(first) = this.next().await else { return None };
        Some((this, first))
    }

    /// Whether the current attempt has reached its time limit.
    pub(super) fn has_expired(&self) -> bool {
        self.current.as_ref().is_none_or(Verdict::is_closed)
    }

    /// Ends the current attempt with the result of its function, and waits for any locks of the next one.
    pub(super) async fn end_attempt(&mut self, result: Result<(), TableError>) -> AttemptEnd {
        drop(self.current.take().map(|verdict| verdict.send(result)));
        self.next().await
    }

    async fn next(&mut self) -> AttemptEnd {
        if let Some((transaction, verdict)) = self.attempts.recv().await {
            self.current = Some(verdict);
            return AttemptEnd::Retried(transaction);
        }
        self.task.join_next().await.and_then(Result::ok).unwrap_or_else(|| {
            AttemptEnd::Failed(StoreError::OutcomeUnknown("the commit was interrupted".to_owned()).into())
        })
    }
}

async fn run(
    catalog: Arc<Catalog>,
    attempts: mpsc::Sender<(Transaction, Verdict)>,
    _permit: OwnedSemaphorePermit,
) -> AttemptEnd {
    let expired = &Notify::new();
    let body = |transaction| {
        let (verdict, result) = oneshot::channel();
        drop(attempts.try_send((transaction, verdict)));
        async move {
            if let Ok(Ok(result)) = timeout(ATTEMPT_LIMIT, result).await {
                return result;
            }
            // Returning an error would start another attempt if this one has conflicted.
            expired.notify_one();
            pending().await
        }
    };
    let options = TransactionOptions { deadline_ms: DEADLINE_MS, ..TransactionOptions::default() };
    tokio::select! {
        result = catalog.transaction_with(options, body) => {
            result.map_or_else(AttemptEnd::Failed, |()| AttemptEnd::Committed)
        }
        () = expired.notified() => AttemptEnd::Expired,
    }
}
