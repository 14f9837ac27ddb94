//! The job that keeps other changes away from a replicated table while it is restored. Its attempt only waits for a
//! verdict, because the restore does the work of all its tables itself.

use std::sync::Arc;

use mnemon_control::{AttemptId, JobId, Verdict};
use mnemon_store::SchemaJob;
use tokio::sync::oneshot;

use crate::admin::Admin;
use crate::admin::jobs::IfBusy;
use crate::admin::migration::staging::aborted;
use crate::error::TableError;

/// Dropping this fails the job. The default stands for a table that needs none.
#[derive(Default)]
pub(super) struct HeldJob(Option<Running>);

struct Running {
    table: String,
    id: JobId,
    verdict: oneshot::Sender<Result<(), TableError>>,
}

impl HeldJob {
    /// Also returns the job's only attempt, and the progress that it reports.
    pub(super) async fn start(
        admin: &Admin,
        table: &str,
        if_busy: IfBusy,
    ) -> Result<(Self, AttemptId, Arc<SchemaJob>), TableError> {
        let ((report, started), (verdict, awaited)) = (oneshot::channel(), oneshot::channel());
        let wait = |_: Arc<Admin>, attempt: AttemptId, progress: Arc<SchemaJob>| async move {
            drop(report.send((attempt, progress)));
            awaited.await.unwrap_or_else(|_| Err(aborted())).map(|()| Verdict::Done)
        };
        let id = admin.start_own_job(table, "restore".to_owned(), if_busy, wait).await?;
        let id = id.ok_or_else(|| TableError::Transforming(table.to_owned()))?;
        let mut job = Self(Some(Running { table: table.to_owned(), id, verdict }));
        match started.await {
            Ok((attempt, progress)) => Ok((job, attempt, progress)),
            Err(_) => Err(job.fail(admin, aborted()).await),
        }
    }

    /// Runs a step before the switch. If the step fails, so does the job. If the job ends, the step is dropped.
    pub(super) async fn run<T>(
        &mut self,
        admin: &Admin,
        step: impl Future<Output = Result<T, TableError>>,
    ) -> Result<T, TableError> {
        let Some(running) = &mut self.0 else { return step.await };
        let cause = tokio::select! {
            biased;
            () = running.verdict.closed() => aborted(),
            result = step => match result {
                Ok(value) => return Ok(value),
                Err(cause) => cause,
            },
        };
        Err(self.fail(admin, cause).await)
    }

    /// Returns the job's own error, because it may have been cancelled first.
    async fn fail(&mut self, admin: &Admin, cause: TableError) -> TableError {
        match self.end(admin, Err(cause.clone())).await {
            Ok(()) | Err(TableError::OutcomeUnknown(_)) => cause.before_switch(),
            Err(logged) => logged,
        }
    }

    /// Ends the job, unless it has ended already, and returns its outcome.
    pub(super) async fn end(
        &mut self,
        admin: &Admin,
        result: Result<(), TableError>,
    ) -> Result<(), TableError> {
        let Some(Running { table, id, verdict }) = self.0.take() else { return result };
        drop(verdict.send(result));
        admin.job_result(&table, id).await.map(drop)
    }

    /// Fails the job, unless the switch has completed it.
    pub(super) async fn abandon(mut self, admin: &Admin) {
        let Some(table) = self.0.as_ref().map(|running| running.table.clone()) else { return };
        drop(self.end(admin, Err(TableError::Cancelled(table))).await);
    }
}
