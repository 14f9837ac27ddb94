//! Client-driven transactions with optimistic concurrency control: the writes are applied atomically if all
//! reads still return the same results.
//!
//! The caller runs the transaction function itself, and sends its steps. [`incremental`] describes the requests.

mod context;
pub(crate) mod incremental;
mod locking;
pub(crate) mod open;
mod retried;
mod retry_loop;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use mnemon_table::{Table, TableError};
use mnemon_term::Term;

use crate::answer::ErrorReply;
use crate::locks::{Lock, level_18};
use crate::read::Read;
use crate::reason::Reason;
use crate::reply::Reply;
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
        // At format level 18, a client that sends no context cannot queue for a lock, but it retries after a conflict.
        Err(ErrorReply { reason: Reason::Locked, detail: Some(access), .. })
            if !matches!(args.last(), Some(Term::Map(_))) =>
        {
            Box::pin(level_18::await_release(tables, &Lock::parse(&access)?)).await?;
            Err(ErrorReply::new(
                Reason::Conflict,
                "another transaction has locked the data; retry the transaction",
            ))
        }
        reply => reply,
    }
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

fn step<'t>(table: Arc<Table>, request: &'t Term, token: &'t [u8]) -> Result<Step<'t>, ErrorReply> {
    let (verb, args) = split_request(request)?;
    Ok(Step { table, verb, args, token })
}

fn conflict(table: &Table) -> ErrorReply {
    let text = format!("the data read from table {:?} has changed; retry the transaction", table.name());
    ErrorReply::new(Reason::Conflict, text)
}
