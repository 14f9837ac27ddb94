//! Transaction requests whose total cost is linear in the size of the transaction.
//!
//! The client logs its steps in order: `{Table, Read, Token}` and `{Table, Write}`. A token is a fingerprint
//! of the result that the client saw, which includes its earlier writes. Any node can replay the log, and the
//! transaction is valid there if every read matches its token.
//!
//! `transaction_open` replays the log and leaves the attempt open, so `transaction_next` needs only the new
//! steps. If the attempt is gone or has conflicted, the reply is `not_open` and the client opens a new one,
//! on any node. `transaction_commit` replays the log once more and needs no open attempt.

use mnemon_table::{TableError, Transaction};
use mnemon_term::Term;

use super::context::Context;
use super::open::{OpenAttempt, Size};
use super::{RollbackReason, Step, conflict, reply_after_rollback, retried, step};
use crate::answer::{Answer, ErrorReply};
use crate::encoding;
use crate::read::content_token;
use crate::reason::Reason;
use crate::reply::{Found, Reply};
use crate::tables::{Tables, is_long, split_request};

/// The maximum size of an attempt's ID. It is enough for any encoded Erlang reference.
const MAX_ID_BYTES: usize = 2_048;
/// How often a commit is tried if the lock that has excluded it is gone by the time it is looked for.
const COMMITS_AMONG_LOCKS: usize = 8;

/// An entry of the client's log.
pub(super) enum Logged<'t> {
    Read(Step<'t>),
    Write(Step<'t>),
}

impl<'t> Logged<'t> {
    pub(super) fn step(&self) -> &Step<'t> {
        match self {
            Self::Read(step) | Self::Write(step) => step,
        }
    }
}

/// Why steps could not be replayed.
pub(super) enum ReplayError {
    /// A read does not match its token. The attempt itself is still valid.
    Changed(ErrorReply),
    Failed(ErrorReply),
}

impl From<ErrorReply> for ReplayError {
    fn from(refusal: ErrorReply) -> Self {
        Self::Failed(refusal)
    }
}

impl From<TableError> for ReplayError {
    fn from(error: TableError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<ReplayError> for ErrorReply {
    fn from((ReplayError::Changed(refusal) | ReplayError::Failed(refusal)): ReplayError) -> Self {
        refusal
    }
}

/// A read, with the steps to replay before it.
pub(super) struct ReadRequest<'t> {
    log: Vec<Logged<'t>>,
    wanted: Step<'t>,
    /// The size of `log` and `wanted` together.
    size: Size,
}

/// Handles `{transaction_open, Id, Steps, {Table, Read}}`. Replies `{ok, Result, Token}`.
pub(super) async fn open(
    tables: &Tables,
    id: &Term,
    steps: &Term,
    wanted: &Term,
    context: &Context,
) -> Result<Reply, ErrorReply> {
    let id = parse_id(id)?;
    drop(tables.attempts.take(id));
    let request = &ReadRequest::parse(tables, steps, wanted)?;
    let reply = run_first(tables, id, request).await?;
    request.check_locks(tables, id, context).await.map(|()| reply)
}

async fn run_first(tables: &Tables, id: &[u8], request: &ReadRequest<'_>) -> Result<Reply, ErrorReply> {
    if let Some(attempt) = tables.attempts.begin(tables.catalog.clone()).await
        && let Some(reply) = request.run_and_store(tables, id, attempt).await?
    {
        return Ok(reply);
    }
    // The budget is exhausted or the attempt conflicted. Use an ordinary transaction, which retries and so
    // reports a conflict only if a token no longer matches.
    let body = |transaction: Transaction| async move {
        Err::<Reply, _>(RollbackReason::Read(
            request.run(tables, &transaction).await.map_err(ErrorReply::from)?.into(),
        ))
    };
    reply_after_rollback(tables.catalog.transaction(body).await)
}

/// Handles `{transaction_next, Id, NewSteps, {Table, Read}}`. Replies `{ok, Result, Token}`. Any error closes
/// the attempt, because only some of the steps may have been applied to it.
pub(super) async fn next(
    tables: &Tables,
    id: &Term,
    steps: &Term,
    wanted: &Term,
    context: &Context,
) -> Result<Reply, ErrorReply> {
    let id = parse_id(id)?;
    let attempt = tables.attempts.take(id).ok_or_else(not_open)?;
    let request = ReadRequest::parse(tables, steps, wanted)?;
    let reply = if attempt.retried.is_some() {
        retried::next(tables, (id, attempt), &request, (steps, wanted)).await?
    } else {
        request.run_and_store(tables, id, attempt).await?.ok_or_else(not_open)?
    };
    request.check_locks(tables, id, context).await.map(|()| reply)
}

pub(super) fn not_open() -> ErrorReply {
    let text = "the transaction is not open on this node; send all its steps with transaction_open or transaction_commit";
    ErrorReply::new(Reason::NotOpen, text)
}

/// Handles `{transaction_close, Id}`.
pub(super) fn close(tables: &Tables, id: &Term) -> Result<Reply, ErrorReply> {
    drop(tables.attempts.take(parse_id(id)?));
    Ok(Answer::ok().into())
}

/// Handles `{transaction_commit, Steps}`. Replies `{ok, Results}` with the results of the writes.
pub(super) async fn commit(tables: &Tables, steps: &Term, context: &Context) -> Result<Reply, ErrorReply> {
    let (log, _) = parse_log(tables, steps)?;
    let (log, steps) = (&log, &Vec::from_iter(log.iter().map(Logged::step)));
    let body = |transaction: Transaction| async move {
        context.check_groups(tables, steps).await?;
        let results = replay(&transaction, log).await?;
        context.prepare_commit(tables, &transaction, steps).await.map(|()| results)
    };
    for _ in 0..COMMITS_AMONG_LOCKS {
        match tables.catalog.transaction(body).await {
            Err(ErrorReply { reason: Reason::Locked, detail: None, .. }) => {
                Box::pin(context.locking.explain(&tables.catalog, steps)).await?;
            }
            Err(refusal) => return Err(refusal),
            Ok(results) => {
                context.finish(tables, steps).await;
                return Ok(Answer::value(&Term::List(results)).into());
            }
        }
    }
    Err(TableError::Conflict.into())
}

impl<'t> ReadRequest<'t> {
    fn parse(tables: &Tables, steps: &'t Term, wanted: &'t Term) -> Result<Self, ErrorReply> {
        let (log, log_size) = parse_log(tables, steps)?;
        let mut encoded = Vec::new();
        encoding::term(steps, &mut encoded);
        encoding::term(wanted, &mut encoded);
        let Term::Tuple(parts) = wanted else { return Err(malformed()) };
        let [table, request] = &**parts else { return Err(malformed()) };
        let wanted = step(tables.readable(table)?, request, &[])?;
        let rest = Size { steps: 1, encoded_bytes: encoded.len(), has_search: is_long(wanted.verb) };
        Ok(Self { log, wanted, size: log_size.plus(rest) })
    }

    pub(super) async fn run(&self, tables: &Tables, transaction: &Transaction) -> Result<Found, ReplayError> {
        replay(transaction, &self.log).await?;
        let (read, table) = (self.wanted.read()?, self.wanted.table.clone());
        let objects = read.run_in_transaction(transaction, &table).await?;
        let token = Some(content_token(&objects));
        Ok(Found { read, table, objects, token, max_bytes: tables.max_answer_bytes })
    }

    /// Closes the attempt if another transaction's lock excludes the read.
    async fn check_locks(&self, tables: &Tables, id: &[u8], context: &Context) -> Result<(), ErrorReply> {
        context.locking.check_read(tables, &self.wanted).await.inspect_err(|_| drop(tables.attempts.take(id)))
    }

    /// Adds the request's size and tables to an attempt. Returns `false` if a table was replaced.
    pub(super) fn admit(&self, attempt: &mut OpenAttempt) -> Result<bool, ErrorReply> {
        attempt.size = attempt.size.plus(self.size);
        attempt.size.check()?;
        Ok(attempt.record_tables(&self.log) && attempt.record_table(&self.wanted.table))
    }

    /// Runs the request in an open attempt, and stores the attempt for the next read. Returns `None` if the
    /// attempt conflicts. The transaction may still be valid then: an attempt's read set includes rows that
    /// a search examined but did not return.
    async fn run_and_store(
        &self,
        tables: &Tables,
        id: &[u8],
        mut attempt: OpenAttempt,
    ) -> Result<Option<Reply>, ErrorReply> {
        if !self.admit(&mut attempt)? {
            return Ok(None);
        }
        let transaction = attempt.transaction.clone();
        match self.run(tables, &transaction).await.map_err(ErrorReply::from) {
            Ok(found) => {
                tables.attempts.store(id, attempt);
                Ok(Some(found.into()))
            }
            Err(refusal) if refusal.reason == Reason::Conflict => Ok(None),
            Err(refusal) => Err(refusal),
        }
    }
}

/// Runs the steps in order and returns the results of the writes.
pub(super) async fn replay(transaction: &Transaction, log: &[Logged<'_>]) -> Result<Vec<Term>, ReplayError> {
    let mut results: Vec<Term> = Vec::new();
    for logged in log {
        match logged {
            Logged::Read(step) => {
                let found = step.read()?.run_in_transaction(transaction, &step.table).await?;
                if content_token(&found) != step.token {
                    return Err(ReplayError::Changed(conflict(&step.table)));
                }
            }
            Logged::Write(step) => {
                results.push(step.write()?.run_in_transaction(transaction, &step.table).await?.into());
            }
        }
    }
    Ok(results)
}

/// Parses a list of steps. The returned size does not include their encoded size.
pub(super) fn parse_log<'t>(tables: &Tables, steps: &'t Term) -> Result<(Vec<Logged<'t>>, Size), ErrorReply> {
    let Term::List(steps) = steps else { return Err(malformed()) };
    let (mut log, mut size) = (Vec::new(), Size { steps: steps.len(), ..Size::default() });
    for entry in steps {
        let Term::Tuple(parts) = entry else { return Err(malformed()) };
        match &**parts {
            [table, request, Term::Binary(token)] => {
                let read = step(tables.readable(table)?, request, token)?;
                size.has_search |= is_long(read.verb);
                log.push(Logged::Read(read));
            }
            [table, request] => {
                let table = tables.writable(table, split_request(request)?.0)?;
                log.push(Logged::Write(step(table, request, &[])?));
            }
            _ => return Err(malformed()),
        }
    }
    Ok((log, size))
}

/// Parses the ID that a client chose for an attempt or a subscription.
pub(crate) fn parse_id(id: &Term) -> Result<&[u8], ErrorReply> {
    match id {
        Term::Binary(id) if id.len() <= MAX_ID_BYTES => Ok(id.as_slice()),
        _ => Err(ErrorReply::request(format!(
            "an ID must be a binary of at most {MAX_ID_BYTES} bytes, such as term_to_binary(make_ref())"
        ))),
    }
}

fn malformed() -> ErrorReply {
    ErrorReply::request(
        "the steps of a transaction must be a list of {Table, Read, Token} and {Table, Write}, and the requested read must be {Table, Read}",
    )
}
