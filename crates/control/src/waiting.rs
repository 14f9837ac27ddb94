//! Waits for a job on behalf of a command.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::job::{JobId, Outcome, Progress};
use crate::job_log::JobLog;
use crate::reconciler::SILENCE_LIMIT;

/// How long a command waits for a job that is interrupted repeatedly.
const RETRY_LIMIT: Duration = Duration::from_secs(10);
/// How long the log may be idle before this node checks that it still reaches a quorum.
const IDLE_LIMIT: Duration = Duration::from_secs(1);

/// Waits until a job ends, and returns its outcome and final progress. There is no time limit while an attempt is running.
///
/// # Errors
/// The cause, if the job keeps being interrupted or this node cannot follow it. The job may still take effect.
pub async fn wait(log: &dyn JobLog, id: JobId) -> Result<(Outcome, Progress), String> {
    let (mut jobs, began) = (log.jobs(), Instant::now());
    loop {
        let job =
            jobs.borrow_and_update().get(id).cloned().ok_or("this node has missed the end of the job")?;
        if let Some(outcome) = job.outcome() {
            return Ok((outcome.clone(), job.progress));
        }
        if job.attempt().is_none() && job.interruptions > 1 && began.elapsed() >= RETRY_LIMIT {
            return Err(job.last_error.unwrap_or_default());
        }
        if !matches!(timeout(IDLE_LIMIT, jobs.changed()).await, Ok(Ok(()))) {
            let read = timeout(SILENCE_LIMIT, log.read()).await;
            read.map_err(|_| "this node has fallen behind its cluster")?
                .map_err(|cause| cause.to_string())?;
        }
    }
}
