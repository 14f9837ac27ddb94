//! The requests of a transaction that keeps conflicting, whose attempts belong to a [`RetryLoop`].
//!
//! The client starts each run with `transaction_begin`, and commits with `transaction_finish`. After a conflict, the
//! node replays the run's steps in the next attempt. The client runs its function again only if a token has changed.

use mnemon_table::{TableError, Transaction};
use mnemon_term::Term;

use super::context::Context;
use super::incremental::{Logged, ReadRequest, ReplayError, not_open, parse_id, parse_log, replay};
use super::open::{OpenAttempt, Size};
use super::retry_loop::{AttemptEnd, RetryLoop};
use crate::answer::{Answer, ErrorReply};
use crate::reason::Reason;
use crate::reply::Reply;
use crate::tables::Tables;

/// The state that outlasts the attempts of one transaction.
pub(super) struct Retried {
    retries: RetryLoop,
    /// The steps of the current run. `None` between two runs, so that steps of the earlier one are rejected.
    steps: Option<Vec<Term>>,
}

impl Retried {
    pub(super) fn new(retries: RetryLoop) -> Self {
        Self { retries, steps: None }
    }
}

/// Handles `{transaction_begin, Id}`. Continues the retry loop of this ID after a conflict, or starts a new one.
pub(super) async fn begin(tables: &Tables, id: &Term) -> Result<Reply, ErrorReply> {
    let id = parse_id(id)?;
    let awaits_run = |retried: &Retried| retried.steps.is_none() && !retried.retries.has_expired();
    let mut attempt = match tables.attempts.take(id).filter(|of| of.retried.as_ref().is_some_and(awaits_run))
    {
        Some(attempt) => attempt,
        None => tables.attempts.begin_retried(tables.catalog.clone()).await.ok_or_else(not_open)?,
    };
    attempt.retried.as_mut().ok_or_else(not_open)?.steps = Some(Vec::new());
    attempt.size = Size::default();
    tables.attempts.store(id, attempt);
    Ok(Answer::ok().into())
}

/// Handles `{transaction_finish, Id, NewSteps}`. Replies `{ok, Results}` with the results of the new writes.
pub(super) async fn finish(
    tables: &Tables,
    id: &Term,
    steps: &Term,
    context: &Context,
) -> Result<Reply, ErrorReply> {
    let id = parse_id(id)?;
    let mut attempt = tables.attempts.take(id).ok_or_else(not_open)?;
    let earlier = take_steps(&mut attempt)?;
    let (earlier_log, log) = (parse_log(tables, &earlier)?.0, parse_log(tables, steps)?.0);
    let all = Vec::from_iter(earlier_log.iter().chain(&log).map(Logged::step));
    let apply = |transaction: Transaction| {
        let (log, all) = (&log, &all);
        async move {
            context.check_groups(tables, all).await?;
            let results = replay(&transaction, log).await?;
            context.prepare_commit(tables, &transaction, all).await?;
            Ok(results)
        }
    };
    let (results, _) = run(tables, (id, attempt), (&earlier, &log), apply, true).await?;
    context.finish(tables, &all).await;
    Ok(Answer::value(&Term::List(results)).into())
}

/// Handles `transaction_next`. `request` is the parsed form of `steps` and `wanted`.
pub(super) async fn next(
    tables: &Tables,
    (id, mut attempt): (&[u8], OpenAttempt),
    request: &ReadRequest<'_>,
    (steps, wanted): (&Term, &Term),
) -> Result<Reply, ErrorReply> {
    let earlier = take_steps(&mut attempt)?;
    if !request.admit(&mut attempt)? {
        return Err(not_open());
    }
    let read = |transaction: Transaction| async move { request.run(tables, &transaction).await };
    let (found, mut attempt) = run(tables, (id, attempt), (&earlier, &[]), read, false).await?;
    if let (Term::List(mut all), Term::List(steps), Term::Tuple(wanted), Some(token), Some(retried)) =
        (earlier, steps, wanted, &found.token, &mut attempt.retried)
    {
        all.extend_from_slice(steps);
        all.push(Term::tuple(wanted.iter().cloned().chain([Term::Binary(token.clone())])));
        retried.steps = Some(all);
        tables.attempts.store(id, attempt);
    }
    Ok(found.into())
}

fn take_steps(attempt: &mut OpenAttempt) -> Result<Term, ErrorReply> {
    attempt.retried.as_mut().and_then(|retried| retried.steps.take()).map(Term::List).ok_or_else(not_open)
}

/// Runs `work`, which applies the `new` steps, in an attempt that has the `earlier` ones. Then commits it if `commits`.
/// Repeats this in further attempts until it succeeds or a token has changed.
async fn run<T, F: Future<Output = Result<T, ReplayError>>>(
    tables: &Tables,
    (id, mut attempt): (&[u8], OpenAttempt),
    (earlier, new): (&Term, &[Logged<'_>]),
    work: impl Fn(Transaction) -> F,
    commits: bool,
) -> Result<(T, OpenAttempt), ErrorReply> {
    let mut replayed = None;
    loop {
        let missing = replayed.as_deref().unwrap_or_default();
        if !attempt.record_tables(missing) || !attempt.record_tables(new) {
            return Err(not_open());
        }
        let (transaction, work) = (attempt.transaction.clone(), &work);
        let steps = |transaction: Transaction| async move {
            replay(&transaction, missing).await?;
            work(transaction).await
        };
        let outcome = transaction.nested(steps).await;
        let retries = &mut attempt.retried.as_mut().ok_or_else(not_open)?.retries;
        let result = match outcome {
            Ok(result) if !commits => return Ok((result, attempt)),
            Ok(result) => Some(result),
            Err(_) if retries.has_expired() => return Err(not_open()),
            Err(ReplayError::Failed(refusal)) if refusal.reason == Reason::Conflict => None,
            Err(ReplayError::Changed(conflict)) if replayed.is_some() => {
                // All writes of this run were rolled back, so the next run can use the attempt and its locks.
                tables.attempts.store(id, attempt);
                return Err(conflict);
            }
            Err(refusal) => return Err(refusal.into()),
        };
        match retries.end_attempt(result.as_ref().map(drop).ok_or(TableError::Conflict)).await {
            AttemptEnd::Committed => return result.map(|result| (result, attempt)).ok_or_else(not_open),
            AttemptEnd::Retried(next) => attempt.transaction = next,
            AttemptEnd::Expired | AttemptEnd::Failed(TableError::Aborted(_) | TableError::Locked) => {
                return Err(not_open());
            }
            AttemptEnd::Failed(cause) => return Err(cause.into()),
        }
        replayed = Some(parse_log(tables, earlier)?.0);
    }
}
