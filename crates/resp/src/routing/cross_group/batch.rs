//! Commits the transactions of a [lane](crate::lanes) across groups, with one two-phase commit per batch.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use mnemon_table::router::Outcome;

use super::commit_together;
use super::forwarding::NOT_RUN;
use crate::answer::Answer;
use crate::lanes::{Lane, Queued};
use crate::routing::RoutedTransaction;

/// The most jobs in one commit. Its rows stay locked while each of them fetches what it has not declared.
const JOBS_MAX: usize = 32;
/// A script that needs longer, including its fetches, leaves the batch.
const RUN_TIME_MAX: Duration = Duration::from_millis(250);

/// Its reply is the array of its commands' replies, or a refusal.
type Job = Queued<Arc<RoutedTransaction>>;

pub(super) async fn drive(mut lane: Lane<Arc<RoutedTransaction>>) {
    while let Some(mut waiting) = lane.next_batch(JOBS_MAX) {
        while !waiting.is_empty() {
            // A commit leaves receipts in only one group.
            let group_of = |queued: &Job| queued.job.tracked.map(|call| call.table.slot());
            let group = waiting.iter().find_map(group_of);
            let jobs = waiting.extract_if(.., |queued| group_of(queued).or(group) == group).collect();
            if let Break(failed) = commit(jobs).await {
                return failed.into_iter().chain(waiting).chain(lane.dissolve()).for_each(leave);
            }
        }
    }
}

/// After a failure, returns the jobs that must run alone.
async fn commit(mut jobs: Vec<Job>) -> ControlFlow<Vec<Job>> {
    while !jobs.is_empty() {
        let transactions = jobs.iter().map(|queued| queued.job.clone()).collect();
        match commit_together(transactions, Some(&jobs[0].footprint), RUN_TIME_MAX).await {
            Ok(replies) => {
                for (queued, answers) in jobs.drain(..).zip(replies) {
                    drop(queued.reply.send(Answer::All(answers)));
                }
            }
            Err((Some(culprit), Some(refusal))) => drop(jobs.remove(culprit).reply.send(refusal)),
            Err((Some(culprit), None)) => leave(jobs.remove(culprit)),
            Err((None, refusal)) => {
                // One job may have caused the rejection, so each is retried separately.
                let is_shared = |refusal: &Answer| jobs.len() == 1 || refusal.outcome() == Outcome::Unknown;
                if let Some(refusal) = refusal.filter(is_shared) {
                    jobs.drain(..).for_each(|queued| drop(queued.reply.send(refusal.clone())));
                }
                return Break(jobs);
            }
        }
    }
    Continue(())
}

/// Lets a job continue alone, on the node of its client.
fn leave(Queued { job, reply, .. }: Job) {
    if job.tracked.is_some() {
        return drop(reply.send(NOT_RUN));
    }
    tokio::spawn(async move {
        drop(reply.send(job.commit_alone().await.map_or_else(|refusal| refusal, Answer::All)))
    });
}
