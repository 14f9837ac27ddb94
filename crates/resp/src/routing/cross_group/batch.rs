//! Commits the scripts and pops of a [lane](crate::lanes) across groups, with one two-phase commit per batch.

use std::sync::Arc;
use std::time::Duration;

use mnemon_table::router::Outcome;

use super::{Replies, commit_together};
use crate::answer::Answer;
use crate::lanes::{Lane, Queued};
use crate::routing::RoutedTransaction;

/// The most commands in one transaction. Its rows stay locked while each of them fetches what it has not declared.
const COMMANDS_MAX: usize = 32;
/// A script that needs longer, including its fetches, leaves the batch.
const RUN_TIME_MAX: Duration = Duration::from_millis(250);

/// A transaction with one command.
type Job = Queued<Arc<RoutedTransaction>>;

pub(super) async fn drive(mut lane: Lane<Arc<RoutedTransaction>>) {
    while let Some(mut jobs) = lane.next_batch(COMMANDS_MAX) {
        while !jobs.is_empty() {
            let transactions = jobs.iter().map(|queued| queued.job.clone()).collect();
            match commit_together(transactions, Some(&jobs[0].footprint), RUN_TIME_MAX).await {
                Ok(replies) => {
                    for (queued, answers) in jobs.drain(..).zip(replies) {
                        drop(queued.reply.send(only_reply(Ok(answers))));
                    }
                }
                Err((Some(culprit), Some(refusal))) => drop(jobs.remove(culprit).reply.send(refusal)),
                Err((Some(culprit), None)) => leave(jobs.remove(culprit)),
                Err((None, refusal)) => {
                    // One job may have caused the rejection, so each is retried separately.
                    let is_shared =
                        |refusal: &Answer| jobs.len() == 1 || refusal.outcome() == Outcome::Unknown;
                    if let Some(refusal) = refusal.filter(is_shared) {
                        jobs.drain(..).for_each(|queued| drop(queued.reply.send(refusal.clone())));
                    }
                    return jobs.into_iter().chain(lane.dissolve()).for_each(leave);
                }
            }
        }
    }
}

/// Lets a job continue alone.
fn leave(Queued { job, reply, .. }: Job) {
    tokio::spawn(async move { drop(reply.send(only_reply(job.commit_alone().await))) });
}

pub(super) fn only_reply(replies: Replies) -> Answer {
    replies.map_or_else(|refusal| refusal, |mut answers| answers.pop().unwrap_or(Answer::NULL))
}
