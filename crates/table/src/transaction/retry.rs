//! What a transaction that conflicts does until it gets through: it runs again, then queues for its turn, then closes its rows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::error::TableError;
use crate::transaction::Attempt;
use crate::transaction::retry_queues::{Contested, RetryQueues, RetryTurn, within};

/// Conflicts after which a transaction queues for a turn over the rows that it conflicted over.
const CONFLICTS_BEFORE_TURN: u32 = 2;
/// Conflicts after which it closes all rows that it has touched. A few more than above: most transactions get through without, and
/// other writers go on meanwhile.
const CONFLICTS_BEFORE_CLOSING: u32 = 5;
/// Rows that it queues for one by one; beyond, for their tables.
pub(super) const ROWS_MAX: usize = 64;

/// The conflicts of one transaction.
pub(super) struct Retry<'c> {
    retry_queues: &'c Arc<RetryQueues>,
    deadline_ms: u64,
    /// Asked at the first conflict: most transactions have none, and the clock costs a part of them.
    first_ms: Option<u64>,
    waited_ms: u64,
    conflicts: u32,
    rows: BTreeSet<Contested>,
    turn: Option<RetryTurn>,
}

impl<'c> Retry<'c> {
    #[inline]
    pub(super) fn new(retry_queues: &'c Arc<RetryQueues>, deadline_ms: u64) -> Self {
        let (first_ms, rows, turn) = (None, BTreeSet::new(), None);
        Self { retry_queues, deadline_ms, first_ms, waited_ms: 0, conflicts: 0, rows, turn }
    }

    /// Whether others wait for this transaction.
    pub(super) fn has_turn(&self) -> bool {
        self.turn.is_some()
    }

    /// Runs a closure that others wait for. They wait no longer than until the deadline.
    pub(super) async fn run<F: Future>(&mut self, body: F) -> F::Output {
        let mut body = std::pin::pin!(body);
        match within(self.left(), body.as_mut()).await {
            Some(answer) => answer,
            None => {
                self.turn = None;
                body.await
            }
        }
    }

    /// An attempt has conflicted. Returns when the next one should begin.
    ///
    /// # Errors
    /// `Aborted` when the deadline has passed.
    pub(super) async fn conflicted(&mut self, now_ms: u64, touched: Touched) -> Result<(), TableError> {
        self.conflicts += 1;
        let conflicts = self.conflicts;
        self.waited_ms = now_ms.saturating_sub(*self.first_ms.get_or_insert(now_ms));
        if self.waited_ms >= self.deadline_ms {
            let waited_ms = self.waited_ms;
            let cause =
                format!("it conflicted with other writers {conflicts} times in {waited_ms} ms; try again");
            return Err(TableError::Aborted(cause));
        }
        if conflicts < CONFLICTS_BEFORE_TURN {
            tokio::task::yield_now().await;
            return Ok(());
        }
        let mut rows: BTreeSet<Contested> = touched.conflicted_on.into_iter().collect();
        if conflicts >= CONFLICTS_BEFORE_CLOSING {
            rows.extend(touched.all);
        }
        let is_queued = self.turn.is_some() || self.rows.is_empty();
        if is_queued && rows.is_subset(&self.rows) {
            tokio::task::yield_now().await;
        } else {
            self.queue_for(rows).await;
        }
        if conflicts >= CONFLICTS_BEFORE_CLOSING
            && let Some(turn) = &mut self.turn
        {
            turn.close();
        }
        Ok(())
    }

    /// Waits for the turn over these rows as well, until the deadline.
    pub(super) async fn queue_for(&mut self, rows: BTreeSet<Contested>) {
        // All are taken anew, in their order: two that wait for a row and hold another might wait for each other.
        self.turn = None;
        self.rows.extend(rows);
        if self.rows.len() > ROWS_MAX {
            self.rows = self.rows.iter().map(|(table, _)| (*table, None)).collect();
        }
        if !self.rows.is_empty() {
            self.turn = within(self.left(), self.retry_queues.take(&self.rows)).await;
        }
    }

    fn left(&self) -> Duration {
        Duration::from_millis(self.deadline_ms.saturating_sub(self.waited_ms))
    }

    /// Rows which others have closed, and that the attempt writes.
    pub(super) fn closed_to(&self, attempt: &Attempt) -> BTreeSet<Contested> {
        let written = attempt.written();
        let mut closed = self.retry_queues.closed_among(&written);
        if self.turn.is_some() {
            closed.retain(|row| !self.rows.contains(row));
        }
        closed
    }
}

/// What an attempt that has conflicted had to do with.
#[derive(Default)]
pub(super) struct Touched {
    /// What had changed.
    pub(super) conflicted_on: Option<Contested>,
    /// All that it had read or written.
    pub(super) all: Vec<Contested>,
}
