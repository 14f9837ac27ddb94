//! Runs the scripts of a [lane](crate::lanes) in order on one overlay, and proposes their effects as one commit.
//!
//! On a replicated database, a commit takes a round trip, during which every other script on its keys would conflict.
//!
//! Invariants: no reply is sent before the batch has committed. A script that cannot share a commit leaves the batch
//! without any effect and continues alone, and the others run again.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use mnemon_platform::since_boot;
use mnemon_table::router::Outcome;
use mnemon_table::{Committing, Rejection, Retried, TableError, Turn, retry};
use parking_lot::Mutex;

use super::pending_commit::PendingCommit;
use super::run::{MAX_INLINE_RUN_TIME, Run, Tried};
use super::workspace::{Messages, Workspace};
use crate::answer::Answer;
use crate::executor::PendingReply;
use crate::host::Host;
use crate::lanes::{Footprint, Lane, Lanes, Place, Queued};
use crate::protocol::ArgsBuf;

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
    while let Some(mut jobs) = lane.next_batch(SCRIPTS_MAX) {
        while !jobs.is_empty() {
            let is_inline = matches!(&jobs[..], [only] if !only.job.run.is_long());
            let mut batch = Batch { jobs, postponed: Vec::new(), is_inline };
            let committed = retry(&host.catalog, Turn::default(), &mut batch).await;
            if let Err(cause) = committed {
                // One job may have caused the rejection, so each is retried separately.
                let is_shared = batch.jobs.len() == 1
                    || Outcome::of(&cause) == Outcome::Unknown
                    || matches!(cause, TableError::Aborted(_));
                for queued in batch.jobs {
                    leave(queued, if is_shared { Tried::failed(cause.clone()) } else { Tried::TooLong });
                }
                return batch
                    .postponed
                    .into_iter()
                    .chain(lane.dissolve())
                    .for_each(|queued| leave(queued, Tried::TooLong));
            }
            jobs = batch.postponed;
        }
    }
}

#[derive(Default)]
struct Batch {
    /// The jobs that have no reply yet.
    jobs: Vec<Queued<Job>>,
    /// The jobs that did not fit.
    postponed: Vec<Queued<Job>>,
    /// Whether it runs on an I/O thread.
    is_inline: bool,
}

enum Executed {
    /// The commit, with the reply and the messages of each job.
    Submitted(Committing, Vec<(Answer, Messages)>),
    /// The job at this position cannot be part of the commit.
    Interrupted(usize, Tried, Turn),
}

impl Retried for &mut Batch {
    type Output = ();

    async fn attempt(&mut self, mut turn: Turn) -> Result<(), Rejection> {
        let (commit, replies) = loop {
            if self.jobs.is_empty() {
                return Ok(());
            }
            turn = match self.execute_on_fitting_thread(turn).await? {
                Executed::Submitted(commit, replies) => break (commit, replies),
                Executed::Interrupted(_, Tried::TooLong, turn) if std::mem::take(&mut self.is_inline) => turn,
                Executed::Interrupted(index, tried, turn) => {
                    leave(self.jobs.remove(index), tried);
                    turn
                }
            };
        };
        let host = Arc::clone(&self.jobs[0].job.run.host);
        if let Err(rejection) = commit.await {
            if rejection.is_conflict() {
                self.jobs.iter().for_each(|queued| host.batches.record_conflict(&queued.footprint));
            }
            return Err(Rejection::failed(rejection.unless_conflict()?));
        }
        for (queued, (answer, messages)) in self.jobs.drain(..).zip(replies) {
            messages.publish(&host);
            drop(queued.reply.send(answer));
        }
        Ok(())
    }
}

impl Batch {
    async fn execute_on_fitting_thread(&mut self, turn: Turn) -> Result<Executed, Rejection> {
        if self.is_inline {
            return Ok(self.execute(turn, MAX_INLINE_RUN_TIME));
        }
        let mut batch = std::mem::take(self);
        let running = mnemon_platform::spawn_blocking(move || (batch.execute(turn, RUN_TIME_MAX), batch));
        let executed;
        (executed, *self) =
            running.await.map_err(|stopped| Rejection::failed(TableError::Aborted(stopped.to_string())))?;
        Ok(executed)
    }

    /// Runs the jobs once, each for at most `within`.
    fn execute(&mut self, turn: Turn, within: Duration) -> Executed {
        let first = &self.jobs[0].job.run;
        let (database, catalog) = (&first.base.database, first.host.catalog.clone());
        let (mut commit, began) =
            (PendingCommit::on_replica(turn, database, database.now_ms()), since_boot());
        let (mut replies, mut receipts, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (index, Queued { job: Job { run, request, .. }, .. }) in self.jobs.iter().enumerate() {
            let mut workspace = Workspace::new(&run.host, &run.base, commit);
            let ended = match run.execute(request.as_args(), &mut workspace, within) {
                Continue(answer) => workspace
                    .conclude(|| answer.clone())
                    .map(|receipt| (answer, receipt))
                    .map_err(Tried::failed),
                Break(tried) => Err(tried),
            };
            bytes += workspace.written_bytes();
            let messages = workspace.take_messages();
            commit = workspace.into_commit();
            match ended {
                Ok((answer, receipt)) => {
                    receipts.extend(receipt);
                    replies.push((answer, messages));
                }
                Err(tried) => return Executed::Interrupted(index, tried, commit.attempt.into_turn()),
            }
            if bytes > BYTES_MAX || since_boot().saturating_sub(began) > RUN_TIME_MAX {
                break;
            }
        }
        self.postponed.splice(..0, self.jobs.drain(replies.len()..));
        Executed::Submitted(commit.attempt.commit(&catalog, receipts).applied(), replies)
    }
}

/// Lets a job continue alone, after the given attempt.
fn leave(Queued { job, reply, .. }: Queued<Job>, tried: Tried) {
    tokio::spawn(async move { drop(reply.send(job.run.finish(job.request, tried).await)) });
}
