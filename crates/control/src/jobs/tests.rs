//! Tests of the job state machine.

use super::*;

fn submission(table: &str, resumes: bool) -> JobChange {
    let spec =
        JobSpec { table: table.to_owned(), description: String::new(), goal: Some(Vec::new()), resumes };
    JobChange::Submit(spec, "n1".to_owned())
}

/// Submits a job, and starts it on `n1`.
pub(crate) fn start(jobs: &mut Jobs, table: &str, resumes: bool) -> (JobId, AttemptId) {
    let JobReply::Submitted(job, attempt) = jobs.apply(submission(table, resumes), 0) else { panic!("busy") };
    assert_eq!(jobs.apply(JobChange::Start(attempt), 0), JobReply::Applied);
    (job, attempt)
}

fn outcome(jobs: &Jobs, job: JobId) -> Option<&Outcome> {
    jobs.get(job)?.outcome()
}

#[test]
fn a_table_has_one_job_until_its_reservation_opens() {
    let mut jobs = Jobs::default();
    let (job, attempt) = start(&mut jobs, "t", true);
    jobs.reserved(attempt, TableId(7));
    jobs.opened(TableId(8));
    assert_eq!(jobs.apply(submission("t", true), 0), JobReply::Busy(job));
    jobs.opened(TableId(7));
    assert_eq!(jobs.apply(JobChange::Cancel(job), 0), JobReply::Outdated);
    assert_eq!(outcome(&jobs, job), Some(&Outcome::Done));
    assert!(start(&mut jobs, "t", true).0 > job);
}

#[test]
fn a_decided_job_cannot_be_cancelled_until_its_next_attempt_reverses_the_decision() {
    let mut jobs = Jobs::default();
    let (job, old) = start(&mut jobs, "t", true);
    jobs.apply(JobChange::Decide(old), 0);
    jobs.node_lost("n1");
    jobs.apply(JobChange::Assign(job, "n2".to_owned()), 0);
    jobs.apply(JobChange::Undecide(old), 0);
    assert_eq!(jobs.apply(JobChange::Cancel(job), 0), JobReply::Outdated);
    let new = jobs.attempts().next().unwrap().id;
    jobs.apply(JobChange::Undecide(new), 0);
    jobs.apply(JobChange::Cancel(job), 0);
    assert_eq!(outcome(&jobs, job), Some(&Outcome::Cancelled));
}

#[test]
fn a_replaced_attempt_cannot_affect_its_job() {
    let mut jobs = Jobs::default();
    let (job, old) = start(&mut jobs, "t", true);
    jobs.reserved(old, TableId(7));
    jobs.node_lost("n1");
    assert_eq!(jobs.apply(JobChange::Assign(job, "n2".to_owned()), 0), JobReply::Applied);
    let before = jobs.clone();
    for delayed in [
        JobChange::Start(old),
        JobChange::Report(old, Progress::default()),
        JobChange::End(old, Verdict::Done),
        JobChange::Decide(old),
        JobChange::Assign(job, "n3".to_owned()),
    ] {
        assert_eq!(jobs.apply(delayed, 0), JobReply::Outdated);
    }
    jobs.decided(old);
    jobs.opened(TableId(7));
    assert_eq!(jobs, before);
}

#[test]
fn an_attempt_starts_only_once() {
    let mut jobs = Jobs::default();
    let (job, attempt) = start(&mut jobs, "t", true);
    assert_eq!(jobs.apply(JobChange::Start(attempt), 0), JobReply::Outdated);
    assert_eq!(jobs.get(job).unwrap().state, JobState::Queued);
}

#[test]
fn a_job_that_does_not_resume_fails_with_its_node_unless_it_has_taken_effect() {
    let mut jobs = Jobs::default();
    let ((undecided, _), (decided, attempt)) = (start(&mut jobs, "a", false), start(&mut jobs, "b", false));
    jobs.decided(attempt);
    assert_eq!(jobs.apply(JobChange::Cancel(decided), 0), JobReply::Outdated);
    jobs.node_lost("n1");
    assert!(matches!(outcome(&jobs, undecided), Some(Outcome::Failed(_))));
    assert_eq!(outcome(&jobs, decided), Some(&Outcome::Done));
}

#[test]
fn the_most_recently_ended_jobs_are_kept() {
    let mut jobs = Jobs::default();
    let (oldest, _) = start(&mut jobs, "slow", true);
    for _ in 0..2 * ENDED_MAX {
        start(&mut jobs, "t", true);
        jobs.dropped("t");
    }
    jobs.dropped("slow");
    assert_eq!((outcome(&jobs, oldest), jobs.ended.len()), (Some(&Outcome::Cancelled), ENDED_MAX));
}
