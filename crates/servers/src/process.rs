//! The process of one key.
//!
//! It works in rounds. Each takes the waiting calls, then reads the mailbox, and handles the stored messages, the due
//! timers and the calls in that order. A call therefore follows every message that was sent before it, and neither kind
//! can starve the other.

use std::collections::VecDeque;
use std::sync::Arc;

use mnemon::Term;
use mnemon::otp::ExitReason;
use parking_lot::Mutex;

use crate::batch::{Batch, Job, Outcome};
use crate::behaviour::Fault;
use crate::host::{Activation, Host, Work};
use crate::wire::Response;

/// The number of messages in one transaction. More would lock whole tables after repeated conflicts.
const MAX_BATCH: usize = 64;

pub(crate) async fn run(mut activation: Activation) -> ExitReason {
    while let Some(work) = activation.next().await {
        // Boxed, so that an idle process is small.
        if let Some(panic) = Box::pin(round(&activation.host, &activation.key, work)).await {
            return panic;
        }
    }
    ExitReason::Normal
}

/// Returns the reason if a handler has panicked.
async fn round(host: &Arc<Host>, key: &Term, work: Work) -> Option<ExitReason> {
    let Work { calls, timers, permit: _permit } = work;
    let mut jobs =
        VecDeque::from_iter(timers.into_iter().map(Job::Stored).chain(calls.into_iter().map(Job::Call)));
    let (mut size, mut reads_mailbox) = (MAX_BATCH, true);
    let (mut stop, mut rejection, mut panic) = (None, None, None);
    while stop.is_none() && (reads_mailbox || !jobs.is_empty()) {
        size = size.min(jobs.len());
        let was_rejected = rejection.is_some();
        let rejections = Mutex::new(rejection.take().into_iter().map(|cause| (0, cause)).collect());
        let batch = Batch { host, key, jobs: &jobs.make_contiguous()[..size], reads_mailbox, rejections };
        let error = match batch.commit().await {
            Ok(Outcome { mailbox, .. }) if !mailbox.is_empty() => {
                mailbox.into_iter().rev().for_each(|id| jobs.push_front(Job::Stored(id)));
                (size, reads_mailbox) = (MAX_BATCH, false);
                continue;
            }
            Ok(Outcome { responses, stop: obstacle, panic: reason, .. }) => {
                reads_mailbox = false;
                jobs.drain(..responses.len())
                    .zip(responses)
                    .for_each(|(job, response)| job.respond(response));
                (size, stop, panic) = (MAX_BATCH.min(2 * size), obstacle, panic.or(reason));
                continue;
            }
            Err(error) => error,
        };
        match Fault::from(error.clone()) {
            Fault::Unavailable(error) if error.is_outcome_unknown() => {
                jobs.drain(..size).for_each(|job| job.respond(Some(Response::Unknown(error.to_string()))));
                stop = Some(Response::Refused(error.to_string()));
            }
            // The commit was refused as a whole, for example by a unique index. Find the message that caused it.
            Fault::Failed(_) if size > 1 => size = 1,
            Fault::Failed(cause) if !was_rejected && !error.is_retryable() => rejection = Some(cause),
            fault => {
                if !matches!(fault, Fault::Unavailable(_)) {
                    host.report_stuck(&fault.to_string());
                }
                // The obstacle may concern only a timer, which must not delay other messages.
                if jobs.range(..size).any(Job::is_timer) {
                    jobs.retain(|job| !job.is_timer());
                } else {
                    stop = Some(Response::Refused(fault.to_string()));
                }
            }
        }
    }
    // The scheduler offers the remaining stored messages again.
    jobs.into_iter().for_each(|job| job.respond(stop.clone()));
    panic
}
