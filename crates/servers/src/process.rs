//! The process of one key.
//!
//! It works in rounds. Each takes the waiting calls, then reads the mailbox, and handles the stored messages, the due
//! timers and the calls in that order. A call therefore follows every message that was sent before it, and neither kind
//! can starve the other.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use mnemon::Term;
use mnemon::otp::ExitReason;
use parking_lot::Mutex;

use crate::batch::{Batch, Job, Outcome};
use crate::crashes;
use crate::entry::EntryId;
use crate::fault::Fault;
use crate::host::{Activation, Host, Work};
use crate::wire::Response;

/// The number of messages in one transaction. More would lock whole tables after repeated conflicts.
const MAX_BATCH: usize = 64;
/// The pauses while a sender waits for room. After the longest, only the scheduler retries.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(640);

/// `shutdown` completes when the process is asked to exit.
pub(crate) async fn run(mut activation: Activation, shutdown: impl Future<Output = ()>) -> ExitReason {
    let (host, mut recorded) = (activation.host.clone(), Vec::new());
    let reason = tokio::select! {
        biased;
        () = shutdown => ExitReason::Shutdown,
        reason = work(&mut activation, &mut recorded) => reason,
    };
    if !recorded.is_empty() {
        crashes::release(&host.service, &recorded).boxed().await;
    }
    reason
}

async fn work(activation: &mut Activation, recorded: &mut Vec<EntryId>) -> ExitReason {
    let (mut pause, mut retry) = (FIRST_PAUSE, None);
    while let Some(work) = activation.next(retry.take()).await {
        let Activation { host, key, .. } = &*activation;
        // Boxed, so that an idle process is small.
        let end = Round::new(host, key, recorded).run(work).boxed().await;
        if end.has_given_up {
            activation.give_up();
        }
        if let Some(panic) = end.panic {
            return panic;
        }
        if end.has_progressed {
            pause = FIRST_PAUSE;
        }
        match end.full {
            Some((timers, _)) if pause <= LONGEST_PAUSE => {
                (retry, pause) = (Some((pause, timers)), 2 * pause)
            }
            Some((_, fault)) => activation.host.waits.report(&fault),
            None => {}
        }
    }
    ExitReason::Normal
}

/// How a round has ended.
#[derive(Default)]
struct End {
    panic: Option<ExitReason>,
    has_progressed: bool,
    /// Whether stored work is left that another node might be able to do.
    has_given_up: bool,
    /// Set if stored work waits for room in a mailbox. Holds the timers among it.
    full: Option<(Vec<EntryId>, Fault)>,
}

struct Round<'a> {
    host: &'a Arc<Host>,
    key: &'a Term,
    /// The entries for which a run was recorded, and may still be.
    recorded: &'a mut Vec<EntryId>,
    jobs: VecDeque<Job>,
    /// The number of jobs in the next batch.
    size: usize,
    reads_mailbox: bool,
    /// The number of first jobs that need no further record of their run.
    admitted: usize,
    /// Held while the first job runs alone.
    alone: Option<tokio::sync::MutexGuard<'a, ()>>,
    /// Why the first job fails without running.
    rejection: Option<String>,
    /// The response to the remaining calls, once the round cannot continue.
    stop: Option<Response>,
    end: End,
}

impl<'a> Round<'a> {
    fn new(host: &'a Arc<Host>, key: &'a Term, recorded: &'a mut Vec<EntryId>) -> Self {
        Self {
            host,
            key,
            recorded,
            jobs: VecDeque::new(),
            size: MAX_BATCH,
            reads_mailbox: true,
            admitted: 0,
            alone: None,
            rejection: None,
            stop: None,
            end: End::default(),
        }
    }

    async fn run(mut self, Work { calls, message, timers, permit: _permit }: Work) -> End {
        let _activity = self.host.service.activity();
        self.jobs.extend(
            message.into_iter().chain(timers).map(Job::Stored).chain(calls.into_iter().map(Job::Call)),
        );
        while self.stop.is_none() && (self.reads_mailbox || !self.jobs.is_empty()) {
            let was_rejected = self.rejection.is_some();
            if let Err(error) = self.commit_batch().await {
                self.recover(error, was_rejected);
            }
        }
        self.alone = None;
        // The scheduler offers the remaining stored messages again.
        self.jobs.drain(..).for_each(|job| job.respond(self.stop.clone()));
        if !self.recorded.is_empty() {
            for ids in self.recorded.chunks(MAX_BATCH) {
                crashes::release(&self.host.service, ids).await;
            }
            self.recorded.clear();
        }
        self.end
    }

    async fn commit_batch(&mut self) -> Result<(), mnemon::Error> {
        self.size = self.size.min(if self.alone.is_some() { 1 } else { self.jobs.len() });
        let batch = Batch {
            host: self.host,
            key: self.key,
            jobs: &self.jobs.make_contiguous()[..self.size],
            reads_mailbox: self.reads_mailbox,
            admitted: self.admitted,
            rejections: Mutex::new(self.rejection.take().into_iter().map(|cause| (0, cause)).collect()),
        };
        let outcome = batch.commit().boxed().await?;
        self.reads_mailbox = false;
        if let Some(mailbox) = outcome.mailbox {
            self.jobs.pop_front_if(|job| job.message().is_some());
            mailbox.into_iter().rev().for_each(|id| self.jobs.push_front(Job::Stored(id)));
            self.size = MAX_BATCH;
            return Ok(());
        }
        let is_in_doubt = outcome.is_in_doubt;
        self.finish_batch(outcome);
        if is_in_doubt { self.record_runs().boxed().await } else { Ok(()) }
    }

    fn finish_batch(&mut self, outcome: Outcome) {
        let Outcome { responses, successes, failures, waiting, stop, panic, .. } = outcome;
        let (service, count) = (&self.host.service, responses.len());
        self.end.has_progressed |= successes.iter().any(|(kind, _)| *kind != crate::WorkKind::Call);
        successes.into_iter().for_each(|(kind, since_ms)| service.count_success(kind, since_ms));
        failures.iter().for_each(|failure| failure.report(service));
        for (job, response) in self.jobs.drain(..count).zip(responses) {
            if let Job::Stored(id) = &job
                && waiting.iter().all(|(other, _)| other != id)
            {
                self.recorded.retain(|other| other != id);
            }
            job.respond(response);
        }
        for (id, fault) in waiting {
            if matches!(fault, Fault::Full(_)) {
                self.end.full.get_or_insert((Vec::new(), fault)).0.extend(id.is_timer().then_some(id));
            } else {
                self.host.waits.report(&fault);
                self.end.has_given_up = true;
            }
        }
        (self.admitted, self.alone) = (self.admitted.saturating_sub(count), None);
        (self.size, self.stop) = (MAX_BATCH.min(2 * self.size), stop);
        self.end.panic = self.end.panic.take().or(panic);
    }

    /// Records a run for the first stored jobs.
    async fn record_runs(&mut self) -> Result<(), mnemon::Error> {
        let mut ids = Vec::from_iter(self.jobs.iter().take(MAX_BATCH).map_while(Job::entry).cloned());
        // A refusal is then attributed to the first job, and ends the round if it happens again.
        self.size = 1;
        self.recorded
            .extend(ids.iter().filter(|id| !self.recorded.contains(id)).cloned().collect::<Vec<_>>());
        self.admitted = crashes::record(self.host, &ids, false).await?;
        if self.admitted == 0 {
            ids.truncate(1);
            self.alone = Some(self.host.service.run_alone(&ids[0]).await);
            self.admitted = crashes::record(self.host, &ids, true).await?;
        }
        self.size = self.admitted;
        Ok(())
    }

    /// Continues after a transaction has failed as a whole.
    fn recover(&mut self, error: mnemon::Error, was_rejected: bool) {
        match Fault::from(error.clone()) {
            Fault::Unavailable(error) if error.is_outcome_unknown() => {
                self.jobs
                    .drain(..self.size)
                    .for_each(|job| job.respond(Some(Response::Unknown(error.to_string()))));
                self.stop = Some(Response::Refused(error.to_string()));
                self.end.has_given_up = true;
            }
            // The commit was refused as a whole, for example by a unique index. Find the message that caused it.
            Fault::Failed(_) if self.size > 1 => self.size = 1,
            Fault::Failed(cause) if !was_rejected && !error.is_retryable() => self.rejection = Some(cause),
            fault => {
                self.host.waits.report(&fault);
                self.end.has_given_up = true;
                // The obstacle may concern only a timer, which must not delay other messages.
                if self.jobs.range(..self.size).any(Job::is_timer) {
                    self.jobs.retain(|job| !job.is_timer());
                    (self.admitted, self.alone) = (0, None);
                } else {
                    self.stop = Some(Response::Refused(fault.to_string()));
                }
            }
        }
    }
}
