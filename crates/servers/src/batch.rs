//! Handles several messages of one key in one transaction.
//!
//! Each message has a savepoint, so a failure discards only its own writes.
//!
//! Invariants: a stored message is read and deleted by the transaction that handles it, and a call's reply is looked up
//! and recorded by it. Of two transactions for one message, at most one can therefore commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use mnemon::otp::ExitReason;
use mnemon::{Term, Transaction, TransactionOptions};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::dead_letters::{Failure, Sequel, record_failure};
use crate::entry::{Entry, EntryId};
use crate::fault::{Fault, guarded};
use crate::host::{Call, Host};
use crate::replies::{Deadline, Ledger, Place, Seen};
use crate::turn::{Delivery, Turn};
use crate::wire::Response;
use crate::{WorkKind, mailbox, timers};

/// How long the first message of a batch may wait for the others.
const MAX_DELAY: Duration = Duration::from_millis(100);
/// The sixth attempt of a transaction blocks the writers that it conflicts with.
const ATTEMPTS_TO_WIN: u32 = 6;

pub(crate) enum Job {
    Stored(EntryId),
    Call(Call),
}

impl Job {
    pub(crate) fn entry(&self) -> Option<&EntryId> {
        if let Self::Stored(id) = self { Some(id) } else { None }
    }

    pub(crate) fn message(&self) -> Option<&EntryId> {
        self.entry().filter(|id| !id.is_timer())
    }

    pub(crate) fn is_timer(&self) -> bool {
        self.entry().is_some_and(EntryId::is_timer)
    }

    pub(crate) fn respond(self, response: Option<Response>) {
        if let (Self::Call(mut call), Some(response)) = (self, response) {
            call.respond(response);
        }
    }
}

pub(crate) struct Batch<'a> {
    pub(crate) host: &'a Arc<Host>,
    pub(crate) key: &'a Term,
    pub(crate) jobs: &'a [Job],
    /// Whether to read the mailbox first, because its messages must precede the jobs.
    pub(crate) reads_mailbox: bool,
    /// The number of first jobs that may run although they are in doubt.
    pub(crate) admitted: usize,
    /// The jobs that fail without running, by position: their commit was refused, or they ran for too long.
    pub(crate) rejections: Mutex<BTreeMap<usize, String>>,
}

#[derive(Default)]
pub(crate) struct Outcome {
    /// The messages in the mailbox, if they are not those among the jobs. No job was then processed.
    pub(crate) mailbox: Option<Vec<EntryId>>,
    /// One element for each job that was processed.
    pub(crate) responses: Vec<Option<Response>>,
    /// The kind of each job that has succeeded, and when it became due.
    pub(crate) successes: Vec<(WorkKind, Option<u64>)>,
    pub(crate) failures: Vec<Failure>,
    /// The entries that have to wait, without losing an attempt.
    pub(crate) waiting: Vec<(EntryId, Fault)>,
    /// Whether the next job may run only after that has been [recorded](crate::crashes).
    pub(crate) is_in_doubt: bool,
    /// The response to all later calls, if a stored message has to wait.
    pub(crate) stop: Option<Response>,
    pub(crate) panic: Option<ExitReason>,
}

impl Batch<'_> {
    pub(crate) async fn commit(&self) -> Result<Outcome, mnemon::Error> {
        let service = &self.host.service;
        let has_calls = self.jobs.iter().any(|job| matches!(job, Job::Call(_)));
        let deadline = match if has_calls { Deadline::start(service, self.key).await } else { Ok(None) } {
            // No call has run, so their outcome is known.
            Err(error) if error.is_outcome_unknown() => {
                return Ok(Outcome {
                    stop: Some(Response::Refused(error.to_string())),
                    ..Outcome::default()
                });
            }
            started => started?,
        };
        let attempts = AtomicU32::new(0);
        let attempt = |transaction| {
            attempts.fetch_add(1, Relaxed);
            self.attempt(transaction, deadline.as_ref())
        };
        match service.node.transaction(attempt).await {
            // The handlers are too slow for the default retry time.
            Err(mnemon::Error::Aborted(_)) if attempts.load(Relaxed) < ATTEMPTS_TO_WIN => {
                let retry_time = service.settings.handler_timeout.saturating_mul(ATTEMPTS_TO_WIN);
                let deadline_ms = retry_time.as_millis().try_into().unwrap_or(u64::MAX);
                service
                    .node
                    .transaction_with(TransactionOptions { deadline_ms, read_only: false }, attempt)
                    .await
            }
            result => result,
        }
    }

    async fn attempt(
        &self,
        transaction: Transaction,
        deadline: Option<&Deadline>,
    ) -> Result<Outcome, mnemon::Error> {
        let mut ledger = Ledger::new(&self.host.service, &transaction, deadline);
        if self.reads_mailbox {
            // Concurrent reads share one round trip to the leader.
            let look_up = async {
                match self.jobs.first() {
                    Some(Job::Call(Call { request, .. })) => {
                        ledger.look_up(&Place::of_call(request), request.sent_ms).await.map(drop)
                    }
                    Some(Job::Stored(id)) => {
                        transaction.get(&self.host.service.tables.inbox, id).await.map(drop)
                    }
                    None => Ok(()),
                }
            };
            let (mailbox, looked_up) = tokio::join!(mailbox::list(&self.host.service, self.key), look_up);
            let mailbox = looked_up.and(mailbox)?;
            if !self.jobs.iter().map_while(Job::message).eq(&mailbox) {
                return Ok(Outcome { mailbox: Some(mailbox), ..Outcome::default() });
            }
        }
        let mut attempt = Attempt { batch: self, transaction: &transaction, outcome: Outcome::default() };
        let mut first_done = None;
        for job in self.jobs {
            let response = match job {
                Job::Stored(id) => attempt.consume(id).await.map(|()| None)?,
                Job::Call(call) if call.is_awaited() => Some(attempt.answer(call, &mut ledger).await?),
                Job::Call(_) => None,
            };
            if attempt.outcome.is_in_doubt {
                break;
            }
            attempt.outcome.responses.push(response);
            if attempt.outcome.stop.is_some()
                || first_done.get_or_insert_with(Instant::now).elapsed() > MAX_DELAY
            {
                break;
            }
        }
        ledger.write().await?;
        Ok(attempt.outcome)
    }
}

struct Attempt<'a> {
    batch: &'a Batch<'a>,
    transaction: &'a Transaction,
    outcome: Outcome,
}

impl Attempt<'_> {
    async fn answer(&mut self, call: &Call, ledger: &mut Ledger<'_>) -> Result<Response, mnemon::Error> {
        let (host, request, place) = (self.batch.host, &call.request, Place::of_call(&call.request));
        match ledger.look_up(&place, request.sent_ms).await? {
            Seen::Replied { message: Some(first), reply } if first != request.message => {
                return Ok(match host.behaviour.check(&request.message) {
                    Err(unknown) => Response::Refused(unknown.to_string()),
                    Ok(()) if host.behaviour.are_equal(&first, &request.message) => Response::Reply(reply),
                    Ok(()) => Response::KeyReused,
                });
            }
            Seen::Replied { reply, .. } => return Ok(Response::Reply(reply)),
            Seen::Abandoned => {
                return Ok(Response::Refused("the call is too old by this node's clock".to_owned()));
            }
            Seen::New => {}
        }
        let stable_id = place.stable_id(&host.service);
        let turn = self.turn(Delivery { entry: None, stable_id, failures: 0, since_ms: request.sent_ms });
        let fault = match self.handle(turn, &request.message, None).await {
            Ok(reply) => {
                ledger.record(&place, &request.message, reply.clone(), Duration::ZERO);
                self.outcome.successes.push((WorkKind::Call, Some(request.sent_ms)));
                return Ok(Response::Reply(reply));
            }
            Err(Fault::Unavailable(error)) => return Err(error),
            Err(Fault::Stuck(cause)) => return Ok(Response::Refused(cause)),
            Err(full @ Fault::Full(_)) => return Ok(Response::Blocked(full.to_string())),
            Err(fault) => fault,
        };
        let (key, error) = (request.key.clone(), fault.to_string());
        self.outcome.failures.push(Failure {
            kind: WorkKind::Call,
            key,
            error,
            attempt: 1,
            sequel: Sequel::Report,
        });
        Ok(if let Fault::Panicked(reason) = fault {
            Response::Panicked(reason.to_string())
        } else {
            Response::Failed(fault.to_string())
        })
    }

    async fn consume(&mut self, id: &EntryId) -> Result<(), mnemon::Error> {
        let (host, service) = (self.batch.host, &self.batch.host.service);
        let Some(entry) = self.transaction.get(&service.tables.inbox, id).await? else { return Ok(()) };
        let obstacle = if entry.due_ms > service.now_ms() {
            entry.error.as_deref().map(blocked)
        } else if self.outcome.responses.len() >= self.batch.admitted
            && host.owners.is_in_doubt(service, &entry)
        {
            self.outcome.is_in_doubt = true;
            None
        } else {
            self.try_entry(entry).await?
        };
        // A waiting timer holds up nothing, so a later message can still cancel it.
        self.outcome.stop = obstacle.filter(|_| !id.is_timer());
        Ok(())
    }

    /// Returns the response to later calls if the entry remains.
    async fn try_entry(&mut self, mut entry: Entry) -> Result<Option<Response>, mnemon::Error> {
        let (host, since_ms) = (self.batch.host, entry.first_due_ms());
        let turn = self.turn(Delivery {
            entry: Some(entry.id.clone()),
            stable_id: entry.stable_id(),
            failures: entry.failures,
            since_ms: since_ms.unwrap_or_else(|| host.service.now_ms()),
        });
        let (response, fault) = match self.handle(turn.clone(), entry.content(), Some(&entry)).await {
            Ok(_) => {
                self.outcome.successes.push((entry.id.kind(), since_ms));
                return Ok(None);
            }
            Err(Fault::Unavailable(error)) => return Err(error),
            Err(fault @ Fault::Stuck(_)) => (Response::Refused(fault.to_string()), fault),
            Err(fault @ Fault::Full(_)) => {
                (Response::Blocked(format!("an earlier message is blocked: {fault}")), fault)
            }
            Err(fault) => {
                let failure = record_failure(host, self.transaction, entry, &fault).await?;
                let obstacle = (failure.sequel == Sequel::Retry).then(|| blocked(&failure.error));
                self.outcome.failures.push(failure);
                return Ok(obstacle);
            }
        };
        let wait = (Some(fault.to_string()), turn.full_mailbox.lock().take());
        if (&entry.error, &entry.waits_for) != (&wait.0, &wait.1) {
            (entry.error, entry.waits_for) = wait;
            self.transaction.write(&host.service.tables.inbox, &entry).await?;
        }
        self.outcome.waiting.push((entry.id, fault));
        Ok(Some(response))
    }

    fn turn(&self, message: Delivery) -> Arc<Turn> {
        let Batch { host, key, .. } = *self.batch;
        Arc::new(Turn::new(host.service.clone(), key.clone(), self.transaction.clone(), message))
    }

    /// Runs the handler in a savepoint, which also deletes the message's `entry`, or moves a schedule to its next run.
    async fn handle(
        &mut self,
        turn: Arc<Turn>,
        message: &Term,
        entry: Option<&Entry>,
    ) -> Result<Term, Fault> {
        let (Batch { host, rejections, .. }, position) = (self.batch, self.outcome.responses.len());
        if let Some(cause) = rejections.lock().get(&position) {
            return Err(Fault::Failed(cause.clone()));
        }
        let (service, transaction) = (&host.service, self.transaction);
        let run = |_| async move {
            // This comes first, because the handler of a timer may set it again, or cancel it.
            if let Some(entry) = entry {
                match timers::successor(service, entry).map_err(|cause| Fault::Stuck(cause.to_string()))? {
                    Some(next) => transaction.write(&service.tables.inbox, &next).await?,
                    None => transaction.remove(&service.tables.inbox, &entry.id).await?,
                }
            }
            guarded("handler_timeout", service.settings.handler_timeout, host.behaviour.handle(turn, message))
                .await
        };
        let result = transaction.nested(run).await;
        match &result {
            Err(Fault::Panicked(reason)) => self.outcome.panic = Some(reason.clone()),
            // Interrupting a read from another node makes the attempt conflict. The next one must not wait as long again.
            Err(fault @ Fault::TimedOut(..)) => drop(rejections.lock().insert(position, fault.to_string())),
            _ => {}
        }
        result
    }
}

fn blocked(cause: &str) -> Response {
    Response::Blocked(format!("an earlier message has failed, and will be retried: {cause}"))
}
