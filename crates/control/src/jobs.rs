//! The replicated list of jobs. It is a deterministic state machine, which the main group applies.

use std::collections::BTreeMap;

use mnemon_store::TableId;
use serde::{Deserialize, Serialize};

use crate::job::{Attempt, AttemptId, Failure, Job, JobId, JobSpec, JobState, Outcome, Progress};

/// The number of ended jobs that are kept, so that their submitters can read the outcome.
const ENDED_MAX: usize = 64;

/// The unfinished jobs of a cluster, and the most recently ended ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jobs {
    unfinished: BTreeMap<JobId, Job>,
    /// In the order in which they ended.
    ended: Vec<Job>,
    last_job: u64,
    last_attempt: u64,
}

/// An entry in the log. Only append variants, because their positions are part of the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobChange {
    /// Adds a job, with a first attempt on the named node.
    Submit(JobSpec, String),
    /// Gives a queued job a new attempt on the named node.
    Assign(JobId, String),
    /// Starts an attempt. A second start interrupts it instead, because steps of the first may still be in flight.
    Start(AttemptId),
    /// Records an attempt's progress.
    Report(AttemptId, Progress),
    /// Ends an attempt.
    End(AttemptId, Verdict),
    /// Cancels a job, unless it has taken effect.
    Cancel(JobId),
    /// Precedes a final step that this log cannot reject. The job can then no longer be cancelled, and its attempts
    /// must not report [`Verdict::Failed`].
    Decide(AttemptId),
    /// Reverses `Decide`, so that the job can fail or be cancelled again.
    Undecide(AttemptId),
}

/// The result of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The goal is reached.
    Done,
    /// The job must continue on the named node.
    HandOver(String),
    /// Another attempt may succeed.
    Interrupted(Failure),
    /// No attempt can succeed.
    Failed(Failure),
}

impl Verdict {
    /// An interruption that the attempt has not reported itself.
    #[must_use]
    pub fn interrupted(message: impl Into<String>) -> Self {
        Self::Interrupted(Failure { message: message.into(), error: None })
    }
}

/// The result of a [`JobChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobReply {
    /// The change was applied.
    Applied,
    /// The job or attempt was no longer in the state that the change requires.
    Outdated,
    /// The job was added, with this first attempt.
    Submitted(JobId, AttemptId),
    /// The job was not added, because its table has this unfinished one.
    Busy(JobId),
}

impl Jobs {
    /// The queued and running jobs, oldest first.
    pub fn unfinished(&self) -> impl Iterator<Item = &Job> {
        self.unfinished.values()
    }

    /// The most recently ended jobs, in the order in which they ended.
    pub fn ended(&self) -> &[Job] {
        &self.ended
    }

    /// The number of jobs that have ever been submitted.
    #[must_use]
    pub fn submitted(&self) -> u64 {
        self.last_job
    }

    /// The current attempts of all jobs.
    pub fn attempts(&self) -> impl Iterator<Item = &Attempt> {
        self.unfinished().filter_map(Job::attempt)
    }

    /// Finds a job that is unfinished or has recently ended.
    #[must_use]
    pub fn get(&self, id: JobId) -> Option<&Job> {
        self.unfinished.get(&id).or_else(|| self.ended.iter().find(|job| job.id == id))
    }

    /// The unfinished job of a table.
    #[must_use]
    pub fn of_table(&self, table: &str) -> Option<&Job> {
        self.unfinished().find(|job| job.spec.table == table)
    }

    /// Whether an attempt can still take effect.
    #[must_use]
    pub fn is_current(&self, attempt: AttemptId) -> bool {
        self.attempts().any(|current| current.id == attempt)
    }

    /// Applies a change at the log's time `now_ms`.
    pub fn apply(&mut self, change: JobChange, now_ms: u64) -> JobReply {
        let applied = match change {
            JobChange::Submit(spec, node) => return self.submit(spec, node, now_ms),
            JobChange::Assign(job, node) => {
                let is_queued = self.unfinished.get(&job).is_some_and(|job| job.state == JobState::Queued);
                is_queued.then(|| self.assign(job, node))
            }
            JobChange::Start(attempt) => self.start(attempt),
            JobChange::Report(attempt, progress) => self.report(attempt, progress),
            JobChange::End(attempt, verdict) => self.end_attempt(attempt, verdict),
            JobChange::Decide(attempt) => self.job_mut(attempt).map(|job| job.is_decided = true),
            JobChange::Undecide(attempt) => self.job_mut(attempt).map(|job| job.is_decided = false),
            JobChange::Cancel(job) => {
                let is_undecided = self.unfinished.get(&job).is_some_and(|job| !job.is_decided);
                is_undecided.then(|| self.end(job, Outcome::Cancelled))
            }
        };
        applied.map_or(JobReply::Outdated, |()| JobReply::Applied)
    }

    /// Records the reservation of an attempt.
    pub fn reserved(&mut self, attempt: AttemptId, table: TableId) {
        if let Some(attempt) = self.attempt_mut(attempt) {
            attempt.reservation = Some(table);
        }
    }

    /// Records that a step of an attempt has taken effect.
    pub fn decided(&mut self, attempt: AttemptId) {
        if let Some(job) = self.job_mut(attempt) {
            job.is_decided = true;
        }
    }

    /// Completes the job that had reserved a table which has now opened.
    pub fn opened(&mut self, table: TableId) {
        debug_assert!(
            self.attempts().filter(|attempt| attempt.reservation == Some(table)).count() <= 1,
            "several attempts have reserved {table:?}"
        );
        self.end_attempts(|attempt| attempt.reservation == Some(table), &Verdict::Done);
    }

    /// Forgets a reservation that has ended. Its ID may be used again, because a database keeps its ID.
    pub fn released(&mut self, table: TableId) {
        for job in self.unfinished.values_mut() {
            if let JobState::Running(attempt) = &mut job.state {
                attempt.reservation.take_if(|reserved| *reserved == table);
            }
        }
    }

    /// Ends the job of a table that was dropped, so that it cannot affect a new table of that name.
    pub fn dropped(&mut self, table: &str) {
        if let Some(job) = self.of_table(table) {
            self.end(job.id, Outcome::Cancelled);
        }
    }

    /// Interrupts the attempts that a node had started before it restarted or was removed.
    pub fn node_lost(&mut self, node: &str) {
        let verdict = Verdict::interrupted(format!("node {node} has restarted or left the cluster"));
        self.end_attempts(|attempt| attempt.node == node && attempt.reports > 0, &verdict);
    }

    fn submit(&mut self, spec: JobSpec, node: String, since_ms: u64) -> JobReply {
        if let Some(other) = self.of_table(&spec.table) {
            return JobReply::Busy(other.id);
        }
        self.last_job += 1;
        let (id, state, progress) = (JobId(self.last_job), JobState::Queued, Progress::default());
        let job = Job {
            id,
            spec,
            since_ms,
            state,
            progress,
            is_decided: false,
            interruptions: 0,
            last_error: None,
        };
        self.unfinished.insert(id, job);
        self.assign(id, node);
        JobReply::Submitted(id, AttemptId(self.last_attempt))
    }

    fn assign(&mut self, job: JobId, node: String) {
        let Some(job) = self.unfinished.get_mut(&job) else { return };
        self.last_attempt += 1;
        let id = AttemptId(self.last_attempt);
        debug_assert!(
            job.attempt().is_none_or(|earlier| earlier.id.0 < id.0),
            "an attempt's ID is used again"
        );
        job.state = JobState::Running(Attempt { id, node, reports: 0, reservation: None });
    }

    fn start(&mut self, id: AttemptId) -> Option<()> {
        let attempt = self.attempt_mut(id)?;
        if attempt.reports == 0 {
            return self.report(id, Progress::default());
        }
        let verdict = Verdict::interrupted(format!("the job runner of node {} has restarted", attempt.node));
        self.end_attempt(id, verdict);
        None
    }

    fn report(&mut self, attempt: AttemptId, progress: Progress) -> Option<()> {
        self.attempt_mut(attempt)?.reports += 1;
        self.job_mut(attempt)?.progress = progress;
        Some(())
    }

    fn end_attempts(&mut self, selects: impl Fn(&Attempt) -> bool, verdict: &Verdict) {
        let selected: Vec<_> = self.attempts().filter(|attempt| selects(attempt)).map(|of| of.id).collect();
        for attempt in selected {
            self.end_attempt(attempt, verdict.clone());
        }
    }

    fn end_attempt(&mut self, attempt: AttemptId, verdict: Verdict) -> Option<()> {
        let job = self.job_mut(attempt)?;
        let id = job.id;
        match verdict {
            Verdict::Done => self.end(id, Outcome::Done),
            Verdict::HandOver(node) => self.assign(id, node),
            Verdict::Interrupted(failure) if job.spec.resumes => {
                (job.state, job.progress) = (JobState::Queued, Progress::default());
                job.interruptions = job.interruptions.saturating_add(1);
                job.last_error = Some(failure.message);
            }
            Verdict::Interrupted(failure) | Verdict::Failed(failure) => {
                self.end(id, Outcome::Failed(failure))
            }
        }
        Some(())
    }

    fn end(&mut self, id: JobId, outcome: Outcome) {
        let Some(mut job) = self.unfinished.remove(&id) else { return };
        debug_assert!(self.get(id).is_none(), "{id:?} has ended before");
        job.state = JobState::Ended(if job.is_decided { Outcome::Done } else { outcome });
        job.spec.goal = None;
        if self.ended.len() == ENDED_MAX {
            self.ended.remove(0);
        }
        self.ended.push(job);
    }

    fn job_mut(&mut self, attempt: AttemptId) -> Option<&mut Job> {
        self.unfinished.values_mut().find(|job| job.attempt().is_some_and(|current| current.id == attempt))
    }

    fn attempt_mut(&mut self, id: AttemptId) -> Option<&mut Attempt> {
        if let JobState::Running(attempt) = &mut self.job_mut(id)?.state { Some(attempt) } else { None }
    }
}

#[cfg(test)]
pub(crate) mod tests;
