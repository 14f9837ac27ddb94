//! The reconciler, which keeps every unfinished job running on some node.
//!
//! It decides from the committed jobs, so a new leader continues where the last one stopped. A wrong suspicion costs
//! only time, because the log rejects the steps of an attempt that has ended.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::job::{Job, JobId, JobState};
use crate::job_log::JobLog;
use crate::jobs::{JobChange, Verdict};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long an attempt on an unreachable node may be silent.
const UNREACHABLE_LIMIT: Duration = Duration::from_secs(2);
/// How long an attempt on a reachable node may be silent, for example because its disk has stalled.
pub(crate) const SILENCE_LIMIT: Duration = Duration::from_secs(12);
/// How long a job's first fence may block writes. The limit then doubles, so that a slow cluster still finishes the job.
pub const FENCE_LIMIT: Duration = Duration::from_secs(2);
/// The pause before the next attempt doubles from the first value to the second.
const PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(4)];

/// Reconciles the jobs whenever this node is the leader. `reachable` returns the names of the nodes that are up.
pub async fn reconcile(log: &dyn JobLog, reachable: impl Fn() -> Vec<String>) {
    let (mut jobs, mut seen) = (log.jobs(), BTreeMap::<JobId, (Job, Instant)>::new());
    while jobs.wait_for(|jobs| jobs.unfinished().next().is_some()).await.is_ok() {
        sleep(CHECK_INTERVAL).await;
        let current: Vec<Job> = jobs.borrow().unfinished().filter(|_| log.is_leader()).cloned().collect();
        seen.retain(|_, (job, _)| current.contains(job));
        for job in current {
            let (job, since) = seen.entry(job.id).or_insert_with(|| (job, Instant::now()));
            let has_fence = job
                .attempt()
                .is_some_and(|attempt| log.fences().iter().any(|(_, fence)| attempt.id.owns_fence(fence.id)));
            if let Some(step) = next_step(job, since.elapsed(), has_fence, &reachable())
                && let Err(cause) = log.change_job(step).await
            {
                tracing::debug!(job = %job.id, %cause, "could not reassign a job; will retry");
            }
        }
    }
}

/// The step for a job whose state has not changed for the time `idle`.
fn next_step(job: &Job, idle: Duration, has_fence: bool, reachable: &[String]) -> Option<JobChange> {
    match &job.state {
        JobState::Queued => {
            let pause = PAUSES[0].saturating_mul(2_u32.saturating_pow(job.interruptions.saturating_sub(1)));
            // Rotate through the nodes, because the cause of the interruptions may be on one of them.
            let node = &reachable[(job.interruptions as usize).checked_rem(reachable.len())?];
            (idle >= pause.min(PAUSES[1])).then(|| JobChange::Assign(job.id, node.clone()))
        }
        JobState::Running(attempt) => {
            let limit = if !reachable.contains(&attempt.node) {
                UNREACHABLE_LIMIT
            } else if has_fence && job.spec.resumes {
                // A node that cannot report cannot lift its fence either.
                FENCE_LIMIT.saturating_mul(2_u32.saturating_pow(job.interruptions)).min(SILENCE_LIMIT)
            } else {
                SILENCE_LIMIT
            };
            let verdict = || Verdict::interrupted(format!("node {} stopped responding", attempt.node));
            (idle >= limit).then(|| JobChange::End(attempt.id, verdict()))
        }
        JobState::Ended(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::Jobs;
    use crate::jobs::tests::start;

    #[test]
    fn a_silent_attempt_with_a_fence_ends_early_only_if_its_job_resumes() {
        for (resumes, interruptions, limit) in [
            (true, 0, FENCE_LIMIT),
            (true, 1, FENCE_LIMIT * 2),
            (true, 99, SILENCE_LIMIT),
            (false, 0, SILENCE_LIMIT),
        ] {
            let mut jobs = Jobs::default();
            let (id, _) = start(&mut jobs, "t", resumes);
            let job = Job { interruptions, ..jobs.get(id).unwrap().clone() };
            let ends = |idle| next_step(&job, idle, true, &["n1".to_owned()]).is_some();
            assert!(ends(limit) && !ends(limit.saturating_sub(CHECK_INTERVAL)), "{job:?}");
        }
    }

    #[test]
    fn a_silent_attempt_is_replaced_on_each_reachable_node_in_turn() {
        let (mut jobs, reachable) = (Jobs::default(), ["n2", "n3"].map(str::to_owned));
        let (job, _) = start(&mut jobs, "t", true);
        let mut node_after = |idle| {
            if let Some(step) = next_step(jobs.get(job).unwrap(), idle, false, &reachable) {
                jobs.apply(step, 0);
            }
            jobs.attempts().next().map(|attempt| attempt.node.clone())
        };
        for (idle, node) in [
            (UNREACHABLE_LIMIT / 2, Some("n1")),
            (UNREACHABLE_LIMIT, None),
            (PAUSES[0], Some("n3")),
            (UNREACHABLE_LIMIT, Some("n3")),
            (SILENCE_LIMIT, None),
            (PAUSES[0], None),
            (PAUSES[0] * 2, Some("n2")),
        ] {
            assert_eq!(node_after(idle).as_deref(), node, "after {idle:?}");
        }
    }
}
