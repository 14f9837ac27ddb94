//! Runs the attempts that are assigned to this node.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use mnemon_store::{JobProgress, SchemaJob, StoreError};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::job::{AttemptId, Job, Progress};
use crate::job_log::JobLog;
use crate::jobs::{JobChange, JobReply, Verdict};

const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// Spawns `run` for each attempt on this node whose job has a goal. Dropping the future aborts these tasks.
///
/// # Panics
/// If one of the tasks panics, so that the caller's supervisor reports it.
pub async fn run_assigned<F>(
    log: &dyn JobLog,
    own_name: impl Fn() -> String,
    run: impl Fn(Job, AttemptId) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let (mut jobs, mut spawned, mut tasks) = (log.jobs(), BTreeSet::new(), JoinSet::new());
    loop {
        let node = own_name();
        spawned.retain(|attempt| jobs.borrow().is_current(*attempt));
        for job in jobs.borrow_and_update().unfinished().filter(|job| job.spec.goal.is_some()) {
            if let Some(attempt) = job.attempt().filter(|attempt| attempt.node == node)
                && spawned.insert(attempt.id)
            {
                tasks.spawn(run(job.clone(), attempt.id));
            }
        }
        tokio::select! {
            biased;
            Some(ended) = tasks.join_next() => if let Err(Ok(panic)) = ended.map_err(|of| of.try_into_panic()) {
                std::panic::resume_unwind(panic);
            },
            changed = jobs.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

/// Runs `work` as an attempt, and logs its progress and its verdict. Returns when the attempt has ended or the log
/// has closed. If the log ends the attempt first, `work` is dropped.
pub async fn run_attempt(
    log: &dyn JobLog,
    attempt: AttemptId,
    progress: &SchemaJob,
    work: impl Future<Output = Verdict>,
) {
    let run = async {
        // A node that replays old entries sees attempts that have long ended, so the log must confirm this one.
        let verdict = match log.change_job(JobChange::Start(attempt)).await {
            Ok(JobReply::Applied) => tokio::select! {
                biased;
                verdict = work => verdict,
                never = report(log, attempt, progress) => match never {},
            },
            Ok(_) => return,
            Err(cause) => Verdict::interrupted(cause.to_string()),
        };
        while let Err(cause) = log.change_job(JobChange::End(attempt, verdict.clone())).await
            && cause != StoreError::Closed
        {
            sleep(REPORT_INTERVAL).await;
        }
    };
    let mut jobs = log.jobs();
    tokio::select! {
        biased;
        () = async { drop(jobs.wait_for(|jobs| !jobs.is_current(attempt)).await) } => {}
        () = run => {}
    }
}

/// Logs the progress periodically. The reconciler takes these reports as heartbeats.
async fn report(log: &dyn JobLog, attempt: AttemptId, progress: &SchemaJob) -> Infallible {
    loop {
        sleep(REPORT_INTERVAL).await;
        drop(log.change_job(JobChange::Report(attempt, progress.progress().into())).await);
    }
}

impl From<JobProgress> for Progress {
    fn from(JobProgress { phase, done, total, .. }: JobProgress) -> Self {
        Self { phase: phase.to_owned(), done, total }
    }
}
