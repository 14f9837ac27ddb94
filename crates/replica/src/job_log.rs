//! The main group's replica as the log of the cluster's jobs and deletions.

use std::sync::Arc;

use mnemon_control::{AttemptId, Deletions, FormatLevel, GarbageLog, JobChange, JobLog, JobReply, Jobs};
use mnemon_store::{CommitResult, NewTable, StoreError, TableId};
use tokio::sync::watch;

use crate::entry::{Body, JobStep};
use crate::proposals::Answer;
use crate::raft_replica::{RaftReplica, ended};

impl JobLog for RaftReplica {
    fn jobs(&self) -> watch::Receiver<Jobs> {
        self.shared.jobs.subscribe()
    }

    fn change_job(&self, change: JobChange) -> CommitResult<Result<JobReply, StoreError>> {
        let proposed = self.propose(self.applied(), &Body::Job(change));
        CommitResult::Later(Box::pin(async move {
            match proposed?.await {
                Ok(Answer::Job(reply)) => Ok(reply),
                Ok(Answer::Failed(cause)) => Err(cause),
                _ => Err(ended()),
            }
        }))
    }

    fn reserve_for(&self, attempt: AttemptId, table: NewTable) -> CommitResult<Result<TableId, StoreError>> {
        let proposed = self.propose(self.applied(), &Body::JobStep(attempt, JobStep::Reserve(table)));
        CommitResult::Later(Box::pin(async move {
            match proposed?.await {
                Ok(Answer::Table(reserved)) => reserved,
                Ok(Answer::Failed(cause)) => Err(cause),
                _ => Err(ended()),
            }
        }))
    }
}

impl GarbageLog for RaftReplica {
    fn deletions(&self) -> Arc<Deletions> {
        self.shared.deletions.borrow().clone()
    }

    fn report_collected(&self, placeholders: Vec<TableId>) -> CommitResult<Result<(), StoreError>> {
        debug_assert!(
            self.shared.status.borrow().level >= FormatLevel::SAFE_DEFAULTS,
            "`Collected` is proposed before its format level is committed"
        );
        CommitResult::Later(Box::pin(self.propose_and_wait(&Body::Collected(placeholders))))
    }
}
