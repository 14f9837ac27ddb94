//! Proposes the steps of two-phase commits, and the schema changes that must wait for them.

use std::time::Duration;

use mnemon_store::two_phase::{Step, StepResult};
use mnemon_store::{CommitResult, GuardedChange, SchemaChange, StoreError, TableId};

use crate::entry::Body;
use crate::proposals::Answer;
use crate::raft_replica::{RaftReplica, ended};
use crate::shared::Shared;

/// How long a fence waits for transactions. This covers the recovery from a failed coordinator.
const FINISH_WITHIN_MS: u64 = 4_000;
const POLL_INTERVAL: Duration = Duration::from_millis(2);

impl RaftReplica {
    pub(crate) fn propose_step(&self, step: Step) -> CommitResult<Result<StepResult, StoreError>> {
        let proposed = self.propose(self.applied(), &Body::Transaction(step));
        CommitResult::Later(Box::pin(async move {
            match proposed?.await {
                Ok(Answer::Step(result)) => Ok(result),
                Ok(Answer::Commit(applied)) => applied.map(|applied| Some(applied.stamp)),
                Ok(Answer::Failed(cause)) => Err(cause),
                _ => Err(ended()),
            }
        }))
    }

    /// Proposes a schema change. One that blocks a table's writes completes only when its rows are final.
    pub(crate) fn propose_change(&self, change: &Body<'_>) -> CommitResult<Result<(), StoreError>> {
        let (applied, shared) = (self.propose_and_wait(change), self.shared.clone());
        match *change {
            Body::Guarded(GuardedChange::Fence { table, .. })
            | Body::Schema(SchemaChange::Version { table, sealed: true, .. }) => {
                CommitResult::Later(Box::pin(async move {
                    applied.await?;
                    shared.await_transactions(table).await
                }))
            }
            _ => CommitResult::Later(Box::pin(applied)),
        }
    }
}

impl Shared {
    /// Waits for the prepared transactions on a table, and also for the decided ones: a group without tables may
    /// lose its last node, and its decisions with it.
    async fn await_transactions(&self, table: TableId) -> Result<(), StoreError> {
        let until_ms = self.store.monotonic_ms() + FINISH_WITHIN_MS;
        while self.unfinished.lock().iter().any(|(_, tables)| tables.contains(&table)) {
            if self.store.monotonic_ms() >= until_ms {
                return Err(StoreError::lock_timeout());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
