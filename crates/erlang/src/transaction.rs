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

pub(crate) mod incremental;
pub(crate) mod open;
pub(crate) mod retried;
mod retry_loop;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use mnemon_table::{Table, TableError, Transaction};
use mnemon_term::Term;

use crate::answer::{Answer, ErrorReply};
use crate::read::{Read, token};
use crate::reason::Reason;
use crate::reply::{Found, Reply};
use crate::tables::{Tables, split_request};
use crate::write::Write;

/// The maximum number of reads and writes in a transaction.
const MAX_STEPS: usize = 10_000;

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

/// Handles `{transaction, [{Table, Request, Token}], [{Table, Request}]}`. Replies `{ok, Results}` with the
/// results of the writes.
pub(crate) async fn commit(tables: &Tables, reads: &Term, writes: &Term) -> Result<Answer, ErrorReply> {
    let (reads, writes) = (parse_reads(tables, reads)?, parse_writes(tables, writes)?);
    let body = |transaction: Transaction| {
        let (reads, writes) = (&reads, &writes);
        async move {
            check(&transaction, reads).await?;
            apply(tables, &transaction, writes).await
        }
    };
    let results = tables.catalog.transaction(body).await?;
    Ok(Answer::value(&Term::List(results)))
}

/// Handles `{transaction_read, Reads, Writes, {Table, Request}}`. Replies `{ok, Result, Token}` as seen after
/// these reads and writes.
pub(crate) async fn read(
    tables: &Tables,
    reads: &Term,
    writes: &Term,
    wanted: &Term,
) -> Result<Reply, ErrorReply> {
    let (reads, writes) = (parse_reads(tables, reads)?, parse_writes(tables, writes)?);
    let wanted = match wanted {
        Term::Tuple(parts) => match &**parts {
            [table, request] => step(tables.readable(table)?, request, &[])?,
            _ => return Err(malformed()),
        },
        _ => return Err(malformed()),
    };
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
                apply(tables, &transaction, writes).await?;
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
                format!("{} is not a valid read in a transaction; use read, index_read, match_object, select, page or all_keys", self.verb);
            ErrorReply::request(text)
        })
    }

    fn write(&self, tables: &Tables) -> Result<Write, ErrorReply> {
        tables.write(&self.table, self.verb, self.args)?.ok_or_else(|| {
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

async fn apply(
    tables: &Tables,
    transaction: &Transaction,
    writes: &[Step<'_>],
) -> Result<Vec<Term>, ErrorReply> {
    let mut results = Vec::with_capacity(writes.len());
    for step in writes {
        results.push(step.write(tables)?.run_in_transaction(transaction, &step.table).await?.into());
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
    if steps.len() > MAX_STEPS {
        return Err(too_many_steps());
    }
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

fn too_many_steps() -> ErrorReply {
    let text = format!("a transaction is limited to {MAX_STEPS} reads and as many writes; split it");
    ErrorReply::new(Reason::TooLarge, text)
}

fn malformed() -> ErrorReply {
    ErrorReply::request(
        "expected {transaction, [{Table, Read, Token}], [{Table, Write}]} or {transaction_read, Reads, Writes, {Table, Read}}",
    )
}
