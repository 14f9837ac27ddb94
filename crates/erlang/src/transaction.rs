//! Client-driven transactions with optimistic concurrency control: the writes are applied atomically if all
//! reads still return the same results.
//!
//! The caller runs the transaction function itself. For each read it sends `transaction_read` with all its
//! earlier reads and writes. The server validates those reads, applies the writes temporarily, performs the
//! new read and rolls back. Finally, `transaction` validates the reads once more and commits the writes. The
//! server holds no locks or state between requests, and each read is consistent with the earlier ones.
//!
//! The total cost of these two requests is quadratic in the number of reads. The Elixir client uses the
//! requests of [`incremental`] instead.

mod context;
pub(crate) mod incremental;
pub(crate) mod open;
mod retried;
mod retry_loop;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use mnemon_table::{Table, TableError, Transaction};
use mnemon_term::Term;

use crate::answer::{Answer, ErrorReply};
use crate::locks::{self, Lock};
use crate::read::{Read, token};
use crate::reason::Reason;
use crate::reply::{Found, Reply};
use crate::tables::{Tables, split_request, unknown_global};
use crate::write::Write;
use context::Context;

/// An operation on a table. It is parsed again on each attempt, because the schema may have changed.
struct Step<'t> {
    table: Arc<Table>,
    verb: &'t str,
    args: &'t [Term],
    /// For a read, the fingerprint of the result that it returned earlier in the transaction.
    token: &'t [u8],
}

/// The reason why the transaction of a read request is rolled back.
enum RollbackReason {
    Failed(ErrorReply),
    /// The read succeeded. The rollback discards the writes that were applied temporarily for it.
    Read(Reply),
}

impl From<TableError> for RollbackReason {
    fn from(error: TableError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<ErrorReply> for RollbackReason {
    fn from(refusal: ErrorReply) -> Self {
        Self::Failed(refusal)
    }
}

/// Executes a request whose name begins with `transaction`.
pub(crate) async fn request(tables: &Tables, verb: &str, args: &[Term]) -> Result<Reply, ErrorReply> {
    let reply = match (verb, args) {
        ("transaction", [reads, writes]) => commit(tables, reads, writes).await.map(Reply::from),
        ("transaction_read", [reads, writes, wanted]) => read(tables, reads, writes, wanted).await,
        ("transaction_open", [id, steps, wanted, rest @ ..]) => {
            incremental::open(tables, id, steps, wanted, &Context::parse(rest)?).await
        }
        ("transaction_next", [id, steps, wanted, rest @ ..]) => {
            incremental::next(tables, id, steps, wanted, &Context::parse(rest)?).await
        }
        ("transaction_begin", [id]) => retried::begin(tables, id).await,
        ("transaction_finish", [id, steps, rest @ ..]) => {
            retried::finish(tables, id, steps, &Context::parse(rest)?).await
        }
        ("transaction_close", [id]) => incremental::close(tables, id),
        ("transaction_commit", [steps, rest @ ..]) => {
            incremental::commit(tables, steps, &Context::parse(rest)?).await
        }
        ("transaction_groups", [Term::List(names), rest @ ..]) => {
            Context::parse(rest)?.list_groups(tables, names).await.map(Reply::from)
        }
        ("transaction_outcome", [id]) => context::outcome(tables, id).await.map(Reply::from),
        _ => Err(unknown_global(verb, args.len())),
    };
    match reply {
        // A client that sends no context cannot queue for a lock, but it retries after a conflict.
        Err(ErrorReply { reason: Reason::Locked, detail: Some(access), .. })
            if !matches!(args.last(), Some(Term::Map(_))) =>
        {
            Box::pin(locks::await_release(tables, &Lock::parse(&access)?)).await?;
            Err(ErrorReply::new(
                Reason::Conflict,
                "another transaction has locked the data; retry the transaction",
            ))
        }
        reply => reply,
    }
}

/// Handles `{transaction, [{Table, Request, Token}], [{Table, Request}]}`. Replies `{ok, Results}` with the
/// results of the writes.
async fn commit(tables: &Tables, reads: &Term, writes: &Term) -> Result<Answer, ErrorReply> {
    let (reads, writes) = (parse_reads(tables, reads)?, parse_writes(tables, writes)?);
    let body = |transaction: Transaction| {
        let (reads, writes) = (&reads, &writes);
        async move {
            check(&transaction, reads).await?;
            let results = apply(&transaction, writes).await?;
            let steps = Vec::from_iter(reads.iter().chain(writes));
            Context::default().prepare_commit(tables, &transaction, &steps).await.map(|()| results)
        }
    };
    let results = tables.catalog.transaction(body).await?;
    Ok(Answer::value(&Term::List(results)))
}

/// Handles `{transaction_read, Reads, Writes, {Table, Request}}`. Replies `{ok, Result, Token}` as seen after
/// these reads and writes.
async fn read(tables: &Tables, reads: &Term, writes: &Term, wanted: &Term) -> Result<Reply, ErrorReply> {
    let (reads, writes) = (parse_reads(tables, reads)?, parse_writes(tables, writes)?);
    let wanted = match wanted {
        Term::Tuple(parts) => match &**parts {
            [table, request] => step(tables.readable(table)?, request, &[])?,
            _ => return Err(malformed()),
        },
        _ => return Err(malformed()),
    };
    Context::default().check_read(tables, &wanted).await?;
    let max_bytes = tables.max_answer_bytes;
    let body = |transaction: Transaction| {
        let (reads, writes, wanted) = (&reads, &writes, &wanted);
        async move {
            check(&transaction, reads).await?;
            let read = wanted.read()?;
            let before = read.run_in_transaction(&transaction, &wanted.table).await?;
            let token = token(&before);
            let objects = if writes.is_empty() {
                before
            } else {
                apply(&transaction, writes).await?;
                read.run_in_transaction(&transaction, &wanted.table).await?
            };
            let (table, token) = (wanted.table.clone(), Some(token));
            Err::<Reply, _>(RollbackReason::Read(Found { read, table, objects, token, max_bytes }.into()))
        }
    };
    reply_after_rollback(tables.catalog.transaction(body).await)
}

fn reply_after_rollback(outcome: Result<Reply, RollbackReason>) -> Result<Reply, ErrorReply> {
    match outcome {
        Ok(reply) | Err(RollbackReason::Read(reply)) => Ok(reply),
        Err(RollbackReason::Failed(refusal)) => Err(refusal),
    }
}

impl Step<'_> {
    fn read(&self) -> Result<Read, ErrorReply> {
        Read::parse(&self.table, self.verb, self.args)?.ok_or_else(|| {
            let text =
                format!("{} is not a valid read in a transaction; use read, read_many, index_read, match_object, select, page or all_keys", self.verb);
            ErrorReply::request(text)
        })
    }

    fn write(&self) -> Result<Write, ErrorReply> {
        Write::parse(&self.table, self.verb, self.args)?.ok_or_else(|| {
            let text =
                format!("{} is not a valid write in a transaction; use write, insert_new, delete, delete_object or update_counter", self.verb);
            ErrorReply::request(text)
        })
    }
}

/// Fails with `conflict` if the result of any read has changed.
async fn check(transaction: &Transaction, reads: &[Step<'_>]) -> Result<(), ErrorReply> {
    for step in reads {
        let found = step.read()?.run_in_transaction(transaction, &step.table).await?;
        if token(&found) != step.token {
            return Err(conflict(&step.table));
        }
    }
    Ok(())
}

async fn apply(transaction: &Transaction, writes: &[Step<'_>]) -> Result<Vec<Term>, ErrorReply> {
    let mut results = Vec::with_capacity(writes.len());
    for step in writes {
        results.push(step.write()?.run_in_transaction(transaction, &step.table).await?.into());
    }
    Ok(results)
}

fn parse_reads<'t>(tables: &Tables, reads: &'t Term) -> Result<Vec<Step<'t>>, ErrorReply> {
    each(reads, |parts| match parts {
        [table, request, Term::Binary(token)] => step(tables.readable(table)?, request, token),
        _ => Err(malformed()),
    })
}

fn parse_writes<'t>(tables: &Tables, writes: &'t Term) -> Result<Vec<Step<'t>>, ErrorReply> {
    each(writes, |parts| match parts {
        [table, request] => step(tables.writable(table, split_request(request)?.0)?, request, &[]),
        _ => Err(malformed()),
    })
}

fn each<'t>(
    steps: &'t Term,
    read: impl Fn(&'t [Term]) -> Result<Step<'t>, ErrorReply>,
) -> Result<Vec<Step<'t>>, ErrorReply> {
    let Term::List(steps) = steps else { return Err(malformed()) };
    let read = |step: &'t Term| if let Term::Tuple(parts) = step { read(parts) } else { Err(malformed()) };
    steps.iter().map(read).collect()
}

fn step<'t>(table: Arc<Table>, request: &'t Term, token: &'t [u8]) -> Result<Step<'t>, ErrorReply> {
    let (verb, args) = split_request(request)?;
    Ok(Step { table, verb, args, token })
}

fn conflict(table: &Table) -> ErrorReply {
    let text = format!("the data read from table {:?} has changed; retry the transaction", table.name());
    ErrorReply::new(Reason::Conflict, text)
}

fn malformed() -> ErrorReply {
    ErrorReply::request(
        "expected {transaction, [{Table, Read, Token}], [{Table, Write}]} or {transaction_read, Reads, Writes, {Table, Read}}",
    )
}
