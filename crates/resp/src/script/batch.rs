//! Runs the scripts of a [lane](crate::lanes) in order on one overlay, and proposes their effects as one commit.
//!
//! On a replicated database, a commit takes a round trip, during which every other script on its keys would conflict.
//!
//! Invariants: no reply is sent before the batch has committed. A script that cannot share a commit leaves the batch
//! without any effect and continues alone, and the others run again.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use mnemon_platform::since_boot;
use mnemon_store::{Applied, CommitResult};
use mnemon_table::router::Outcome;
use mnemon_table::{Contender, TableError};
use parking_lot::Mutex;

use super::pending_commit::PendingCommit;
use super::run::{ATTEMPTS, Attempt, MAX_INLINE_RUN_TIME, MAX_RUN_TIME, Run};
use super::workspace::{Messages, Workspace};
use crate::answer::Answer;
use crate::host::Host;
use crate::lanes::{Footprint, Lane, Lanes, Place, Queued};
use crate::protocol::ArgsBuf;
use crate::session::{PendingReply, too_many_conflicts};

/// The most scripts in one commit.
const SCRIPTS_MAX: usize = 128;
/// A batch ends with the script that takes its writes beyond this size.
const BYTES_MAX: usize = 1 << 20;
/// A batch takes no more scripts after this time. A script that exceeds it runs separately.
const RUN_TIME_MAX: Duration = Duration::from_millis(20);
/// How long after a conflict the scripts on its keys are sent to one node.
const CONTENDED_FOR: Duration = Duration::from_secs(1);

/// A script, or another command that reads before it writes.
pub(crate) struct Job {
    run: Run<'static>,
    request: ArgsBuf,
}

/// The batches of one node.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    lanes: Lanes<Job>,
    /// The time since boot of the last conflict on each database and slot.
    conflicts: Mutex<BTreeMap<Place, Duration>>,
}

impl Batches {
    /// Whether a batch on these keys is running.
    pub(crate) fn is_busy(&self, footprint: &Footprint) -> bool {
        self.lanes.is_busy(footprint)
    }

    /// Whether a batch on these keys has recently lost to another writer.
    pub(crate) fn is_contended(&self, footprint: &Footprint) -> bool {
        self.contended_place(footprint).is_some()
    }

    pub(crate) fn contended_place(&self, footprint: &Footprint) -> Option<Place> {
        let conflicts = self.conflicts.lock();
        footprint
            .places()
            .find(|place| conflicts.get(place).is_some_and(|time| since_boot() < *time + CONTENDED_FOR))
    }

    pub(crate) fn record_conflict(&self, footprint: &Footprint) {
        footprint.places().take(1).for_each(|place| self.record_conflict_at(place));
    }

    pub(crate) fn record_conflict_at(&self, place: Place) {
        self.conflicts.lock().insert(place, since_boot());
    }
}

impl Run<'_> {
    /// Runs the work in the next batch on its keys.
    pub(crate) fn in_batch(self, request: ArgsBuf, footprint: Footprint) -> PendingReply {
        let run = self.into_owned();
        let (host, job) = (Arc::clone(&run.host), Job { run, request });
        Box::pin(
            async move { host.batches.lanes.run(job, footprint, |lane| drive(host.clone(), lane)).await },
        )
    }
}

async fn drive(host: Arc<Host>, mut lane: Lane<Job>) {
    // An older replica would keep only the first receipt of a commit.
    while let Some(mut jobs) = lane.next_batch(if host.catalog.has_batches() { SCRIPTS_MAX } else { 1 }) {
        while !jobs.is_empty() {
            let contender = Contender::new(host.catalog.clone(), MAX_RUN_TIME);
            match (Batch { jobs, postponed: Vec::new(), contender }).commit(&host).await {
                Continue(postponed) => jobs = postponed,
                Break(failed) => {
                    return failed.into_iter().chain(lane.dissolve()).for_each(|queued| leave(queued, None));
                }
            }
        }
    }
}

struct Batch {
    jobs: Vec<Queued<Job>>,
    /// The jobs that did not fit.
    postponed: Vec<Queued<Job>>,
    contender: Contender,
}

enum Executed {
    /// The commit, with the reply and the messages of each job.
    Submitted(CommitResult<Result<Applied, TableError>>, Vec<(Answer, Messages)>),
    /// The job at this position cannot be part of the commit.
    Interrupted(usize, Attempt),
}

impl Batch {
    /// Returns the jobs that have no reply yet. After a failure, they must run alone.
    async fn commit(mut self, host: &Host) -> ControlFlow<Vec<Queued<Job>>, Vec<Queued<Job>>> {
        let mut is_inline = matches!(&self.jobs[..], [only] if !only.job.run.is_long());
        for _ in 0..ATTEMPTS {
            if self.jobs.is_empty() {
                return Continue(self.postponed);
            }
            let executed = if is_inline {
                self.execute(MAX_INLINE_RUN_TIME)
            } else {
                let running = mnemon_platform::spawn_blocking(move || (self.execute(RUN_TIME_MAX), self));
                let Ok((executed, batch)) = running.await else { return Break(Vec::new()) };
                self = batch;
                executed
            };
            match executed {
                Executed::Interrupted(_, Attempt::TooLong) if is_inline => is_inline = false,
                Executed::Interrupted(index, attempt) => leave(self.jobs.remove(index), Some(attempt)),
                Executed::Submitted(commit, replies) => match commit.await {
                    Err(TableError::Conflict) => {
                        self.jobs.iter().for_each(|queued| host.batches.record_conflict(&queued.footprint));
                        self.contender.conflicted().await;
                    }
                    Ok(_) => {
                        for (queued, (answer, messages)) in self.jobs.into_iter().zip(replies) {
                            messages.publish(host);
                            drop(queued.reply.send(answer));
                        }
                        return Continue(self.postponed);
                    }
                    Err(cause) => {
                        // One job may have caused the rejection, so each is retried separately.
                        let is_shared = self.jobs.len() == 1 || Outcome::of(&cause) == Outcome::Unknown;
                        for queued in self.jobs {
                            leave(queued, is_shared.then(|| Attempt::failed(cause.clone())));
                        }
                        return Break(self.postponed);
                    }
                },
            }
        }
        self.jobs.into_iter().for_each(|queued| drop(queued.reply.send(too_many_conflicts())));
        Break(self.postponed)
    }

    /// Runs the jobs once, each for at most `within`.
    fn execute(&mut self, within: Duration) -> Executed {
        let first = &self.jobs[0].job.run;
        let (database, catalog) = (&first.base.database, first.host.catalog.clone());
        let (mut commit, began) = (PendingCommit::new(database, database.now_ms()), since_boot());
        let (mut replies, mut receipts, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (index, Queued { job: Job { run, request, .. }, .. }) in self.jobs.iter().enumerate() {
            let mut workspace = Workspace::continuing(&run.host, &run.base, commit);
            let answer = match run.execute(request.as_args(), &mut workspace, within) {
                Continue(answer) => answer,
                Break(attempt) => return Executed::Interrupted(index, attempt),
            };
            match workspace.conclude(|| answer.clone()) {
                Ok(receipt) => receipts.extend(receipt),
                Err(cause) => return Executed::Interrupted(index, Attempt::failed(cause)),
            }
            bytes += workspace.written_bytes();
            replies.push((answer, workspace.take_messages()));
            commit = workspace.into_commit();
            if bytes > BYTES_MAX || since_boot().saturating_sub(began) > RUN_TIME_MAX {
                break;
            }
        }
        self.postponed.splice(..0, self.jobs.drain(replies.len()..));
        Executed::Submitted(commit.submit(&catalog, Some(&mut self.contender), receipts), replies)
    }
}

/// Lets a job continue alone, after the given attempt.
fn leave(Queued { job, reply, .. }: Queued<Job>, attempt: Option<Attempt>) {
    tokio::spawn(async move { drop(reply.send(job.run.finish(job.request, attempt).await)) });
}
