//! Conflict handling. A transaction first simply retries. After more conflicts it queues behind other
//! contending transactions, and finally it blocks all other writers of its rows.

use std::collections::BTreeSet;

use super::Attempt;
use super::cross_group::{Contention, RowLock};
use super::retry_queues::{ContestedRow, RetryTurn, with_timeout};
use super::retry_time::RetryTime;
use crate::catalog::Catalog;
use crate::error::TableError;

/// Number of conflicts after which a transaction queues for the rows it conflicted on.
const CONFLICTS_BEFORE_QUEUEING: u32 = 2;
/// Number of conflicts after which a transaction blocks other writers of all rows that it has touched. This
/// is a last resort, because most transactions succeed without it.
const CONFLICTS_BEFORE_BLOCKING: u32 = 5;
/// Maximum number of rows to queue for individually. Above it, the transaction queues for whole tables.
pub(super) const ROWS_MAX: usize = 64;

/// The retry state of one transaction.
pub(super) struct Retry<'c> {
    catalog: &'c Catalog,
    time: RetryTime,
    conflicts: u32,
    rows: BTreeSet<ContestedRow>,
    turn: Option<RetryTurn>,
    /// The locks in the replicated groups. They are released before any wait for `turn`.
    pub(super) contention: Contention,
}

impl<'c> Retry<'c> {
    #[inline]
    pub(super) fn new(catalog: &'c Catalog, deadline_ms: u64) -> Self {
        let (rows, turn, contention) = Default::default();
        Self { catalog, time: RetryTime::new(deadline_ms), conflicts: 0, rows, turn, contention }
    }

    /// Whether other writers may be waiting for this transaction.
    #[inline]
    pub(super) fn has_turn(&self) -> bool {
        self.turn.is_some() || self.contention.has_locks()
    }

    fn release_turn(&mut self) {
        drop((self.contention.take_locks(), self.turn.take()));
    }

    /// Runs one attempt to completion. If the deadline passes first, the transaction gives up its turn in
    /// the retry queues, so that a slow attempt does not keep blocking other writers.
    pub(super) async fn run<F: Future>(&mut self, body: F) -> F::Output {
        let mut body = std::pin::pin!(body);
        match with_timeout(self.time.left(), body.as_mut()).await {
            Some(answer) => answer,
            None => {
                self.release_turn();
                body.await
            }
        }
    }

    /// Counts a conflict.
    ///
    /// # Errors
    /// `Aborted` when the deadline has passed.
    pub(super) fn count_conflict(&mut self) -> Result<(), TableError> {
        let now_ms = self.catalog.store().monotonic_ms();
        self.conflicts += 1;
        let conflicts = self.conflicts;
        let version = self.catalog.has_groups().then(|| *self.catalog.watch_tables().borrow());
        self.time.record_conflict(now_ms, version);
        if self.time.left().is_zero() {
            let waited_ms = self.time.used_ms();
            let cause =
                format!("it conflicted with other writers {conflicts} times in {waited_ms} ms; retry it");
            return Err(TableError::Aborted(cause));
        }
        Ok(())
    }

    /// Records the replicated rows of a failed attempt.
    pub(super) fn record_rows(&mut self, touched: &mut Touched) {
        let rows = touched.remote.as_mut().map(std::mem::take).unwrap_or_else(|| {
            touched.all.extend(touched.conflicted_on.clone());
            self.catalog.row_locks(&touched.all)
        });
        self.contention.record(rows);
    }

    /// Handles a conflict, and returns when the next attempt should start.
    ///
    /// # Errors
    /// Same as `count_conflict`.
    pub(super) async fn conflicted(&mut self, mut touched: Touched) -> Result<(), TableError> {
        self.count_conflict()?;
        self.record_rows(&mut touched);
        let conflicts = self.conflicts;
        if conflicts < CONFLICTS_BEFORE_QUEUEING {
            tokio::task::yield_now().await;
            return Ok(());
        }
        let mut rows: BTreeSet<ContestedRow> = touched.conflicted_on.into_iter().collect();
        if conflicts >= CONFLICTS_BEFORE_BLOCKING {
            rows.extend(touched.all);
        }
        let is_queued = self.turn.is_some() || self.rows.is_empty();
        // A turn on a whole table covers its rows. Queueing again would admit the writers that are waiting.
        let is_covered = |row: &ContestedRow| self.rows.contains(row) || self.rows.contains(&(row.0, None));
        if is_queued && rows.iter().all(is_covered) {
            tokio::task::yield_now().await;
        } else {
            self.queue_for(rows).await;
        }
        if conflicts >= CONFLICTS_BEFORE_BLOCKING
            && let Some(turn) = &mut self.turn
        {
            turn.close();
        }
        // An attempt in sessions costs about as much as its locks, so it takes them sooner.
        if (conflicts >= CONFLICTS_BEFORE_BLOCKING || touched.remote.is_some())
            && let Some(catalog) = self.catalog.router.catalog()
        {
            let left = self.time.left();
            self.contention.lock(&catalog, left).await;
        }
        Ok(())
    }

    /// Adds `rows` to the contested rows, and waits until this transaction is at the head of all their queues
    /// or the deadline passes.
    pub(super) async fn queue_for(&mut self, rows: BTreeSet<ContestedRow>) {
        // Release all rows and reacquire them in order. Waiting for one row while holding another could
        // deadlock.
        self.release_turn();
        self.rows.extend(rows);
        if self.rows.len() > ROWS_MAX {
            self.rows = self.rows.iter().map(|(table, _)| (*table, None)).collect();
        }
        if !self.rows.is_empty() {
            self.turn =
                with_timeout(self.time.left(), self.catalog.local.retry_queues.take(&self.rows)).await;
        }
    }

    /// The rows that the attempt writes and on which other transactions block writers.
    pub(super) fn rows_blocked_for(&self, attempt: &Attempt) -> BTreeSet<ContestedRow> {
        let written = attempt.written();
        let mut closed = self.catalog.local.retry_queues.blocked_among(&written);
        if self.turn.is_some() {
            closed.retain(|row| !self.rows.contains(row));
        }
        closed
    }
}

/// The rows involved in a conflicted attempt.
#[derive(Default)]
pub(super) struct Touched {
    /// The row or table that changed.
    pub(super) conflicted_on: Option<ContestedRow>,
    /// Everything that the attempt read or wrote.
    pub(super) all: Vec<ContestedRow>,
    /// The same rows by partition, if the attempt ran in sessions.
    pub(super) remote: Option<Vec<RowLock>>,
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use mnemon_store::SystemClock;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_transaction_over_many_rows_keeps_its_turn_after_a_conflict() {
        let catalog = Catalog::local(Box::new(SystemClock));
        let table = catalog.database(0).id();
        let row =
            |key: usize| -> ContestedRow { (table, Some(key.to_le_bytes().to_vec().into_boxed_slice())) };
        let touched =
            || Touched { conflicted_on: Some(row(0)), all: (0..=ROWS_MAX).map(row).collect(), remote: None };
        let queues = &catalog.local.retry_queues;
        let mut retry = Retry::new(&catalog, 60_000);
        for _ in 0..CONFLICTS_BEFORE_BLOCKING {
            retry.conflicted(touched()).await.unwrap();
        }
        let blocked = queues.blocked_among(&[(table, None)]);
        let mut writer = std::pin::pin!(queues.take(&blocked));
        assert!(writer.as_mut().now_or_never().is_none());
        retry.conflicted(touched()).await.unwrap();
        assert!(retry.has_turn() && writer.now_or_never().is_none());
    }
}
