//! Transaction requests whose total cost is linear in the size of the transaction.
//!
//! The client logs its steps in order: `{Table, Read, Token}` and `{Table, Write}`. A token is a fingerprint
//! of the result that the client saw, which includes its earlier writes. Any node can replay the log, and the
//! transaction is valid there if every read matches its token.
//!
//! `transaction_open` replays the log and leaves the attempt open, so `transaction_next` needs only the new
//! steps. If the attempt is gone or has conflicted, the reply is `not_open` and the client opens a new one,
//! on any node. `transaction_commit` replays the log once more and needs no open attempt.

use mnemon_table::Transaction;
use mnemon_term::Term;

use super::open::{OpenAttempt, Size};
use super::{MAX_STEPS, RollbackReason, Step, conflict, reply_after_rollback, step, too_many_steps};
use crate::answer::{Answer, ErrorReply};
use crate::encoding;
use crate::read::content_token;
use crate::reason::Reason;
use crate::reply::{Found, Reply};
use crate::tables::{Tables, is_long, split_request};

/// The maximum size of an attempt's ID. It is enough for any encoded Erlang reference.
const MAX_ID_BYTES: usize = 2_048;

/// An entry of the client's log.
enum Logged<'t> {
    Read(Step<'t>),
    Write(Step<'t>),
}

impl<'t> Logged<'t> {
    fn step(&self) -> &Step<'t> {
        match self {
            Self::Read(step) | Self::Write(step) => step,
        }
    }
}

/// A read, with the steps to replay before it.
struct ReadRequest<'t> {
    log: Vec<Logged<'t>>,
    wanted: Step<'t>,
    /// The size of `log` and `wanted` together.
    size: Size,
}

/// Handles `{transaction_open, Id, Steps, {Table, Read}}`. Replies `{ok, Result, Token}`.
pub(crate) async fn open(
    tables: &Tables,
    id: &Term,
    steps: &Term,
    wanted: &Term,
) -> Result<Reply, ErrorReply> {
    let id = parse_id(id)?;
    drop(tables.attempts.take(id));
    let request = &ReadRequest::parse(tables, steps, wanted)?;
    if let Some(attempt) = tables.attempts.begin(tables.catalog.clone()).await
        && let Some(reply) = request.run_and_store(tables, id, attempt).await?
    {
        return Ok(reply);
    }
    // The budget is exhausted or the attempt conflicted. Use an ordinary transaction, which retries and so
    // reports a conflict only if a token no longer matches.
    let body = |transaction: Transaction| async move {
        Err::<Reply, _>(RollbackReason::Read(request.run(tables, &transaction).await?))
    };
    reply_after_rollback(tables.catalog.transaction(body).await)
}

/// Handles `{transaction_next, Id, NewSteps, {Table, Read}}`. Replies `{ok, Result, Token}`. Any error closes
/// the attempt, because only some of the steps may have been applied to it.
pub(crate) async fn next(
    tables: &Tables,
    id: &Term,
    steps: &Term,
    wanted: &Term,
) -> Result<Reply, ErrorReply> {
    let not_open = || {
        let text = "the transaction is not open on this node; send all its steps with transaction_open";
        ErrorReply::new(Reason::NotOpen, text)
    };
    let id = parse_id(id)?;
    let attempt = tables.attempts.take(id).ok_or_else(not_open)?;
    let request = ReadRequest::parse(tables, steps, wanted)?;
    request.run_and_store(tables, id, attempt).await?.ok_or_else(not_open)
}

/// Handles `{transaction_close, Id}`.
pub(crate) fn close(tables: &Tables, id: &Term) -> Result<Reply, ErrorReply> {
    drop(tables.attempts.take(parse_id(id)?));
    Ok(Answer::ok().into())
}

/// Handles `{transaction_commit, Steps}`. Replies `{ok, Results}` with the results of the writes.
pub(crate) async fn commit(tables: &Tables, steps: &Term) -> Result<Reply, ErrorReply> {
    let (log, _) = parse_log(tables, steps)?;
    let log = &log;
    let body = |transaction: Transaction| async move { replay(tables, &transaction, log).await };
    let results = tables.catalog.transaction(body).await?;
    Ok(Answer::value(&Term::List(results)).into())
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
        let rest =
            Size { reads: 1, writes: 0, encoded_bytes: encoded.len(), has_search: is_long(wanted.verb) };
        Ok(Self { log, wanted, size: log_size.plus(rest) })
    }

    async fn run(&self, tables: &Tables, transaction: &Transaction) -> Result<Reply, ErrorReply> {
        replay(tables, transaction, &self.log).await?;
        let (read, table) = (self.wanted.read()?, self.wanted.table.clone());
        let objects = read.run_in_transaction(transaction, &table).await?;
        let token = Some(content_token(&objects));
        Ok(Found { read, table, objects, token, max_bytes: tables.max_answer_bytes }.into())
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
        attempt.size = attempt.size.plus(self.size);
        // As in `transaction_read`, the limit applies to the steps before the requested read.
        check_limits(attempt.size.reads - 1, attempt.size.writes)?;
        if !self.log.iter().all(|logged| attempt.record_table(&logged.step().table))
            || !attempt.record_table(&self.wanted.table)
        {
            return Ok(None);
        }
        let transaction = attempt.transaction.clone();
        match self.run(tables, &transaction).await {
            Ok(reply) => {
                tables.attempts.store(id, attempt);
                Ok(Some(reply))
            }
            Err(refusal) if refusal.reason == Reason::Conflict => Ok(None),
            Err(refusal) => Err(refusal),
        }
    }
}

/// Runs the steps in order and returns the results of the writes. Fails with `conflict` if a read does not
/// match its token.
async fn replay(
    tables: &Tables,
    transaction: &Transaction,
    log: &[Logged<'_>],
) -> Result<Vec<Term>, ErrorReply> {
    let mut results: Vec<Term> = Vec::new();
    for logged in log {
        match logged {
            Logged::Read(step) => {
                let found = step.read()?.run_in_transaction(transaction, &step.table).await?;
                if content_token(&found) != step.token {
                    return Err(conflict(&step.table));
                }
            }
            Logged::Write(step) => {
                results.push(step.write(tables)?.run_in_transaction(transaction, &step.table).await?.into());
            }
        }
    }
    Ok(results)
}

/// Parses a list of steps. The returned size does not include their encoded size.
fn parse_log<'t>(tables: &Tables, steps: &'t Term) -> Result<(Vec<Logged<'t>>, Size), ErrorReply> {
    let Term::List(steps) = steps else { return Err(malformed()) };
    let (mut log, mut size) = (Vec::new(), Size::default());
    for entry in steps {
        let Term::Tuple(parts) = entry else { return Err(malformed()) };
        match &**parts {
            [table, request, Term::Binary(token)] => {
                let read = step(tables.readable(table)?, request, token)?;
                size.reads += 1;
                size.has_search |= is_long(read.verb);
                log.push(Logged::Read(read));
            }
            [table, request] => {
                let table = tables.writable(table, split_request(request)?.0)?;
                size.writes += 1;
                log.push(Logged::Write(step(table, request, &[])?));
            }
            _ => return Err(malformed()),
        }
        check_limits(size.reads, size.writes)?;
    }
    Ok((log, size))
}

fn check_limits(reads: usize, writes: usize) -> Result<(), ErrorReply> {
    if reads.max(writes) > MAX_STEPS { Err(too_many_steps()) } else { Ok(()) }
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnemon_etf::{Limits, Reader};
    use mnemon_store::SystemClock;
    use mnemon_table::Catalog;
    use mnemon_table::schema::Schema;

    use super::*;
    use crate::rights::Everything;
    use crate::transaction::open::{IDLE_SWEEPS, OpenAttempts};

    const T: Term = Term::atom("t");

    /// A server with the records `{t, 1, 0}` and `{t, 2, 0}`, whose budget fits one small attempt.
    async fn server() -> Tables {
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        catalog.create(Schema::builder("t").build().unwrap()).await.unwrap();
        let attempts = Arc::new(OpenAttempts::with_budget(100 << 10));
        let tables = Tables {
            catalog,
            rights: Arc::new(Everything),
            max_answer_bytes: 1 << 20,
            attempts,
            subscriptions: Arc::default(),
        };
        assert!(commit(&tables, &Term::list([write(1, 0), write(2, 0)])).await.is_ok());
        tables
    }

    fn id(number: u8) -> Term {
        Term::Binary(vec![number])
    }

    fn record(key: i64, value: i64) -> Term {
        Term::tuple([T, Term::Int(key), Term::Int(value)])
    }

    fn write(key: i64, value: i64) -> Term {
        Term::tuple([T, Term::tuple([Term::atom("write"), record(key, value)])])
    }

    fn read(key: i64) -> Term {
        Term::tuple([T, Term::tuple([Term::atom("read"), Term::Int(key)])])
    }

    fn no_steps() -> Term {
        Term::List(Vec::new())
    }

    /// The result of the read of `key`, and its log entry.
    fn found(key: i64, reply: Result<Reply, ErrorReply>) -> (Term, Term) {
        let answer = reply.unwrap().encode();
        let reply = Reader::new(answer.as_bytes(), Limits::default()).term().unwrap();
        let Term::Tuple(parts) = reply else { panic!("{answer:?}") };
        let request = Term::tuple([Term::atom("read"), Term::Int(key)]);
        (parts[1].clone(), Term::tuple([T, request, parts[2].clone()]))
    }

    fn reason(reply: Result<Reply, ErrorReply>) -> &'static str {
        reply.map_or_else(|refusal| refusal.reason.atom(), |_| "ok")
    }

    async fn open_empty(tables: &Tables, number: u8) -> Term {
        found(1, open(tables, &id(number), &no_steps(), &read(1)).await).1
    }

    async fn read_next(tables: &Tables, number: u8) -> &'static str {
        reason(next(tables, &id(number), &no_steps(), &read(2)).await)
    }

    #[tokio::test]
    async fn a_transaction_continues_from_its_log_after_its_attempt_is_lost() {
        let tables = server().await;
        let first = open_empty(&tables, 1).await;
        let (own, second) = found(1, next(&tables, &id(1), &Term::list([write(1, 7)]), &read(1)).await);
        assert_eq!(own, Term::list([record(1, 7)]));
        assert_eq!(reason(close(&tables, &id(1))), "ok");
        assert_eq!(read_next(&tables, 1).await, "not_open");

        let log = Term::list([first, write(1, 7), second]);
        assert_eq!(found(1, open(&tables, &id(2), &log, &read(1)).await).0, own);
        // The commit finds the first read unchanged, so the open attempts have written nothing.
        assert_eq!(reason(commit(&tables, &log).await), "ok");
        assert_eq!(reason(commit(&tables, &log).await), "conflict");
    }

    #[tokio::test]
    async fn a_read_never_sees_part_of_another_commit() {
        let tables = server().await;
        let log = Term::list([open_empty(&tables, 1).await]);
        assert_eq!(reason(commit(&tables, &Term::list([write(1, 5), write(2, 5)])).await), "ok");
        assert_eq!(read_next(&tables, 1).await, "not_open");
        assert_eq!(reason(open(&tables, &id(2), &log, &read(2)).await), "conflict");
    }

    #[tokio::test]
    async fn an_attempt_does_not_continue_on_a_recreated_table() {
        let tables = server().await;
        open_empty(&tables, 1).await;
        tables.catalog.drop_table("t").await.unwrap();
        tables.catalog.create(Schema::builder("t").build().unwrap()).await.unwrap();
        assert_eq!(read_next(&tables, 1).await, "not_open");
    }

    #[tokio::test]
    async fn open_attempts_are_limited_in_memory_and_idle_time() {
        let tables = server().await;
        open_empty(&tables, 1).await;
        open_empty(&tables, 2).await;
        assert_eq!(read_next(&tables, 2).await, "not_open");
        for _ in 0..2 {
            (0..IDLE_SWEEPS).for_each(|_| tables.attempts.sweep());
            assert_eq!(read_next(&tables, 1).await, "ok");
        }
        (0..=IDLE_SWEEPS).for_each(|_| tables.attempts.sweep());
        assert_eq!(read_next(&tables, 1).await, "not_open");

        // The budget is free again, until this attempt outgrows it.
        open_empty(&tables, 2).await;
        let many = Term::list((10..1_000).map(|key| write(key, 0)));
        assert_eq!(reason(next(&tables, &id(2), &many, &read(1)).await), "ok");
        assert_eq!(read_next(&tables, 2).await, "not_open");
    }
}
