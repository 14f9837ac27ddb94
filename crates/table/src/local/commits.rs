//! Single operations: access checks and submission as a separate commit.

use std::sync::Arc;

use mnemon_store::call::CallResult;
use mnemon_store::receipts::{Receipt, RequestId};
use mnemon_store::{Commit, CommitResult, Expiry, Lease, Op, OpError, Outcome, Precondition, Unsynced, When};
use mnemon_term::RecordRef;

use super::{LocalTable, PendingOp, Submitted};
use crate::error::TableError;
use crate::prepared::Prepared;

/// The result of an operation. The inner error means that the operation was invalid for the stored value.
pub(super) type Answer = Result<Result<Outcome, OpError>, TableError>;

impl LocalTable {
    fn allows(&self, op: &Op<'_>) -> Result<(), TableError> {
        if op.is_read() {
            return self.check_exists();
        }
        match self.check_writable() {
            // A damaged table can be cleared, unless it is read-only.
            Err(TableError::Damaged { .. }) if matches!(op, Op::Clear) && !self.is_read_only() => Ok(()),
            answer => answer,
        }
    }

    /// Submits one operation as a separate commit, and evicts rows if the table exceeds its limits. If a
    /// repeatedly conflicting transaction is blocking writers of the row, the operation queues behind it and
    /// the result is deferred.
    ///
    /// # Errors
    /// `ReadOnly`, `NoTable`. The inner error is the operation's own, and means that it had no effect.
    pub fn submit(&self, op: &Op<'_>) -> CommitResult<Answer> {
        self.submit_at(self.store().now_ms(), op)
    }

    /// Like `submit`, but synchronous. It never queues behind transactions, and waits only until the operating system
    /// has the commit.
    ///
    /// # Errors
    /// Same as `submit`; `Unsupported`, without submitting, if the write needs agreement between replicas.
    pub fn submit_now(&self, op: &Op<'_>) -> Answer {
        self.submit_prepared_now(self.schema_epoch(), op)
    }

    #[inline]
    fn submit_prepared_now(&self, schema_epoch: u64, op: &Op<'_>) -> Answer {
        self.local_without_quorum()?;
        let given = Precondition::of_epoch(schema_epoch);
        let result = self.submit_with_precondition(given, self.store().time_for(self.copy(), op), op);
        result.written().expect("`answers_at_once` guarantees a ready result")
    }

    /// Like `submit`, but the caller supplies a recent reading of the table's time in `time_ms`. For
    /// pipelined operations.
    ///
    /// # Errors
    /// Same as `submit`.
    #[inline]
    pub fn submit_at(&self, time_ms: u64, op: &Op<'_>) -> CommitResult<Answer> {
        self.submit_prepared(self.schema_epoch(), time_ms, op)
    }

    /// Like `submit_at`, for an operation prepared against the table's schema. `schema_epoch` is the value of
    /// [`schema_epoch`](crate::TableVersion::schema_epoch) before it was prepared.
    ///
    /// # Errors
    /// Same as `submit`; `Transforming` if the table's shape has changed since.
    pub fn submit_prepared(&self, schema_epoch: u64, time_ms: u64, op: &Op<'_>) -> CommitResult<Answer> {
        if self.retry_queues.has_blocked_rows()
            && let Some(later) = self.submit_behind_transactions(schema_epoch, time_ms, op)
        {
            return later;
        }
        self.submit_with_precondition(Precondition::of_epoch(schema_epoch), time_ms, op)
    }

    /// Like `submit_prepared`, for pipelined operations, which are applied in call order. Returns `None`
    /// without submitting if the operation might have to queue behind a transaction, or to become one.
    pub fn submit_in_order(&self, given: Precondition<'_>, time_ms: u64, op: &Op<'_>) -> Option<Submitted> {
        if self.retry_queues.has_blocked_rows() || self.unique.is_some() {
            return None;
        }
        if let Err(error) = self.allows(op) {
            return Some(Submitted::Done(Err(error)));
        }
        Some(match self.replica().commit_prepared(self.copy(), given, time_ms, op) {
            CommitResult::Later(answer) => Submitted::Pending(PendingOp::new(self, op, answer)),
            CommitResult::Ready(answer) | CommitResult::Unsynced(Unsynced { answer, .. }) => {
                self.evict_if_over_limit(op.key());
                Submitted::Done(answer.map(|(_, outcome)| outcome).map_err(|error| self.explain(error)))
            }
        })
    }

    /// Has the group's leader run a [call](mnemon_store::call) on this table. If that leaves the table over its limits,
    /// evicts rows as after a write to `key`.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`.
    pub async fn call(&self, request: &[u8], key: &[u8]) -> Result<CallResult, TableError> {
        let result = self.replica().call(request).await.map_err(|error| self.explain(error))?;
        self.evict_if_over_limit(Some(key));
        Ok(result)
    }

    /// The receipt of a request that this table's replica has applied.
    #[must_use]
    pub fn receipt(&self, id: RequestId) -> Option<Receipt> {
        self.store().receipts.find(id).ok()
    }

    /// Queues the operation behind the transactions that have exclusive access to its row. Returns `None` if
    /// there are none, or if the operation would be rejected.
    #[cold]
    fn submit_behind_transactions(
        &self,
        epoch: u64,
        time_ms: u64,
        op: &Op<'_>,
    ) -> Option<CommitResult<Answer>> {
        self.allows(op).ok()?;
        let commit = Commit::of_op(self.id(), epoch, time_ms, op);
        let committed = self.retry_queues.submit_after(self.replica(), &commit)?;
        let current = self.kept();
        Some(CommitResult::Later(Box::pin(async move {
            let mut applied = committed.await.map_err(|error| current.explain(error))?;
            Ok(applied.outcomes.pop().unwrap_or(Ok(Outcome::Changed(false))))
        })))
    }

    #[inline]
    fn submit_with_precondition(
        &self,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Answer> {
        let allowed = self.allows(op);
        if let Err(error) = allowed {
            return CommitResult::Ready(Err(error));
        }
        match self.replica().commit_prepared(self.copy(), given, time_ms, op) {
            CommitResult::Ready(answer) => {
                self.evict_if_over_limit(op.key());
                CommitResult::Ready(answer.map(|(_, outcome)| outcome).map_err(|error| self.explain(error)))
            }
            CommitResult::Unsynced(Unsynced { answer, synced, .. }) => {
                self.evict_if_over_limit(op.key());
                let answer = answer.map(|(_, outcome)| outcome).map_err(|error| self.explain(error));
                CommitResult::Unsynced(Unsynced { answer, synced, failed: |cause| Err(cause.into()) })
            }
            CommitResult::Later(answer) => CommitResult::Later(Box::pin(PendingOp::new(self, op, answer))),
        }
    }

    /// Writes a record that was loaded for an absent key.
    ///
    /// # Errors
    /// `Conflict` if the key was written, deleted or cleared since the lease was taken, and the errors of a
    /// write.
    pub(crate) async fn fill(
        &self,
        lease: &Lease,
        Prepared { value: record, schema_epoch }: Prepared<RecordRef<'_>>,
        expiry: Expiry,
    ) -> Result<(), TableError> {
        let schema_epoch = self.schema_epoch().min(schema_epoch);
        let key = self.record_key(record)?;
        if !Arc::ptr_eq(lease.copy(), self.copy()) {
            // The rows have moved, and writes at the new location do not invalidate the lease.
            return Err(TableError::Conflict);
        }
        let (key, body) = ((&*key).into(), record.as_bytes().into());
        let put = Op::Put { key, body, expiry, when: When::Always, over_bytes_only: false };
        if let Some(unique) = &self.unique {
            self.allows(&put)?;
            let filled =
                Box::pin(unique.run(Commit::of_op(self.id(), schema_epoch, 0, &put), Some(lease))).await;
            self.evict_if_over_limit(put.key());
            return filled.map(drop).map_err(|error| self.explain(error));
        }
        let given = Precondition { schema_epoch, lease: Some(lease), ..Precondition::NONE };
        let result = self.submit_with_precondition(given, self.store().now_ms(), &put);
        self.flatten_op_error(result).await.map(drop)
    }

    /// Like `submit_prepared`, but converts the operation's own error to `Refused`.
    pub(crate) fn perform(
        &self,
        schema_epoch: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<Outcome, TableError>> {
        self.flatten_op_error(self.submit_prepared(schema_epoch, self.store().time_for(self.copy(), op), op))
    }

    /// The synchronous variant of `perform`.
    ///
    /// # Errors
    /// Same as `submit_now`.
    #[inline]
    pub(crate) fn perform_now(&self, schema_epoch: u64, op: &Op<'_>) -> Result<Outcome, TableError> {
        self.refusal(self.submit_prepared_now(schema_epoch, op))
    }

    fn flatten_op_error(&self, result: CommitResult<Answer>) -> CommitResult<Result<Outcome, TableError>> {
        match result {
            CommitResult::Ready(answer) => CommitResult::Ready(self.refusal(answer)),
            CommitResult::Unsynced(Unsynced { answer, synced, .. }) => CommitResult::Unsynced(Unsynced {
                answer: self.refusal(answer),
                synced,
                failed: |cause| Err(cause.into()),
            }),
            CommitResult::Later(answer) => {
                let name = self.name();
                CommitResult::Later(Box::pin(async move { refusal(&name, answer.await) }))
            }
        }
    }

    fn refusal(&self, answer: Answer) -> Result<Outcome, TableError> {
        match answer {
            Ok(Ok(outcome)) => Ok(outcome),
            other => refusal(&self.name(), other),
        }
    }
}

fn refusal(table: &str, answer: Answer) -> Result<Outcome, TableError> {
    answer?.map_err(|cause| TableError::Refused { table: table.to_owned(), cause })
}
