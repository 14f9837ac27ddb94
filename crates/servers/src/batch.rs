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

use crate::behaviour::{Fault, guarded};
use crate::context::Turn;
use crate::dead_letters::record_failure;
use crate::host::{Call, Host};
use crate::inbox::{self, Entry, EntryId};
use crate::replies::{Deadline, Ledger, Seen};
use crate::wire::Response;

/// How long the first message of a batch may wait for the others.
const MAX_DELAY: Duration = Duration::from_millis(100);
/// The sixth attempt of a transaction blocks the writers that it conflicts with.
const ATTEMPTS_TO_WIN: u32 = 6;

pub(crate) enum Job {
    Stored(EntryId),
    Call(Call),
}

impl Job {
    pub(crate) fn is_timer(&self) -> bool {
        matches!(self, Self::Stored(id) if id.is_timer())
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
    /// The jobs that fail without running, by position: their commit was refused, or they ran for too long.
    pub(crate) rejections: Mutex<BTreeMap<usize, String>>,
}

#[derive(Default)]
pub(crate) struct Outcome {
    /// The messages that were found in the mailbox. If there are any, no job was processed.
    pub(crate) mailbox: Vec<EntryId>,
    /// One element for each job that was processed.
    pub(crate) responses: Vec<Option<Response>>,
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
                let Some(Job::Call(first)) = self.jobs.first() else { return Ok(()) };
                ledger.look_up(&first.request).await.map(drop)
            };
            let (mailbox, looked_up) = tokio::join!(inbox::mailbox(&self.host.service, self.key), look_up);
            let mailbox = looked_up.and(mailbox)?;
            if !mailbox.is_empty() {
                return Ok(Outcome { mailbox, ..Outcome::default() });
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
        match ledger.look_up(&call.request).await? {
            Seen::Replied(reply) => return Ok(Response::Reply(reply)),
            Seen::Abandoned => {
                return Ok(Response::Refused("the call is too old by this node's clock".to_owned()));
            }
            Seen::New => {}
        }
        Ok(match self.handle(&call.request.message, None).await {
            Ok(reply) => {
                ledger.record(&call.request, reply.clone());
                Response::Reply(reply)
            }
            Err(Fault::Unavailable(error)) => return Err(error),
            Err(Fault::Stuck(cause)) => Response::Refused(cause),
            Err(fault @ (Fault::Failed(_) | Fault::TimedOut(_))) => Response::Failed(fault.to_string()),
            Err(Fault::Panicked(reason)) => Response::Panicked(reason.to_string()),
        })
    }

    async fn consume(&mut self, id: &EntryId) -> Result<(), mnemon::Error> {
        let (host, transaction) = (self.batch.host, self.transaction);
        let Some(entry) = transaction.get(&host.service.tables.inbox, id).await? else { return Ok(()) };
        let blocked = |cause: &str| {
            Response::Blocked(format!("an earlier message has failed, and will be retried: {cause}"))
        };
        let obstacle = if entry.due_ms > host.service.now_ms() {
            entry.error.as_deref().map(blocked)
        } else {
            match self.handle(&entry.payload, Some(&entry)).await {
                Ok(_) => None,
                Err(Fault::Unavailable(error)) => return Err(error),
                Err(Fault::Stuck(cause)) => {
                    host.report_stuck(&cause);
                    Some(Response::Refused(cause))
                }
                Err(fault) => {
                    let is_retried =
                        record_failure(&host.service, transaction, entry, fault.to_string()).await?;
                    is_retried.then(|| blocked(&fault.to_string()))
                }
            }
        };
        // A waiting timer holds up nothing, so a later message can still cancel it.
        self.outcome.stop = obstacle.filter(|_| !id.is_timer());
        Ok(())
    }

    /// Runs the handler in a savepoint, which also deletes the message's `entry`.
    async fn handle(&mut self, message: &Term, entry: Option<&Entry>) -> Result<Term, Fault> {
        let (Batch { host, key, rejections, .. }, position) = (self.batch, self.outcome.responses.len());
        if let Some(cause) = rejections.lock().get(&position) {
            return Err(Fault::Failed(cause.clone()));
        }
        let (service, transaction, failures) =
            (&host.service, self.transaction, entry.map_or(0, |entry| entry.failures));
        let turn = Turn {
            service: service.clone(),
            key: (*key).clone(),
            transaction: transaction.clone(),
            failures,
        };
        let run = |_| async move {
            // This comes first, because the handler of a timer may set it again.
            if let Some(entry) = entry {
                inbox::consume(transaction, service, &entry.id).await?;
            }
            guarded(service.settings.handler_timeout, host.behaviour.handle(turn, message)).await
        };
        let result = transaction.nested(run).await;
        match &result {
            Err(Fault::Panicked(reason)) => self.outcome.panic = Some(reason.clone()),
            // Interrupting a read from another node makes the attempt conflict. The next one must not wait as long again.
            Err(fault @ Fault::TimedOut(_)) => drop(rejections.lock().insert(position, fault.to_string())),
            _ => {}
        }
        result
    }
}
