//! Transactions of callers: reads that must still give what they gave, and writes that are applied together if they do.
//!
//! A caller runs its function itself. Each read in it asks for `transaction_read` with all that it has read and written so far: what it has read is
//! looked at again, and its writes are made for the moment of the read and taken back. At the end `transaction` looks at the reads
//! once more and applies the writes. So nothing is locked or kept here between two requests, and each read is of one state with those
//! before it.

use std::sync::Arc;

use mnemon_table::{Table, TableError, Transaction};
use mnemon_term::Term;

use crate::answer::{Answer, ErrorReply};
use crate::read::{Read, token};
use crate::reply::{Found, Reply};
use crate::tables::{Tables, verb_of};
use crate::write::Write;

/// Most reads and writes of one transaction.
const MAX_STEPS: usize = 10_000;

/// What is done with a table. It is read anew in each run, as the table may have got another schema.
struct Step<'t> {
    table: Arc<Table>,
    verb: &'t str,
    args: &'t [Term],
    /// What a read has given before.
    token: &'t [u8],
}

/// Why a run that reads has no effect.
enum Ended {
    Failed(ErrorReply),
    /// The read was made; the writes before it are to be forgotten.
    Read(Reply),
}

impl From<TableError> for Ended {
    fn from(error: TableError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<ErrorReply> for Ended {
    fn from(refusal: ErrorReply) -> Self {
        Self::Failed(refusal)
    }
}

/// `{transaction, [{Table, Request, Token}], [{Table, Request}]}`: `{ok, Results}` of the writes.
pub(crate) async fn commit(tables: &Tables, reads: &Term, writes: &Term) -> Result<Answer, ErrorReply> {
    let (reads, writes) = (reads_of(tables, reads)?, writes_of(tables, writes)?);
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

/// `{transaction_read, Reads, Writes, {Table, Request}}`: `{ok, Result, Token}`, after these reads and writes.
pub(crate) async fn read(
    tables: &Tables,
    reads: &Term,
    writes: &Term,
    wanted: &Term,
) -> Result<Reply, ErrorReply> {
    let (reads, writes) = (reads_of(tables, reads)?, writes_of(tables, writes)?);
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
            let before = read.run_within(&transaction, &wanted.table).await?;
            let token = token(&before);
            let objects = if writes.is_empty() {
                before
            } else {
                apply(tables, &transaction, writes).await?;
                read.run_within(&transaction, &wanted.table).await?
            };
            let (table, token) = (wanted.table.clone(), Some(token));
            Err::<Reply, _>(Ended::Read(Found { read, table, objects, token, max_bytes }.into()))
        }
    };
    match tables.catalog.transaction(body).await {
        Ok(reply) | Err(Ended::Read(reply)) => Ok(reply),
        Err(Ended::Failed(refusal)) => Err(refusal),
    }
}

impl Step<'_> {
    fn read(&self) -> Result<Read, ErrorReply> {
        Read::parse(&self.table, self.verb, self.args)?.ok_or_else(|| {
            let text = format!("{} is no read that a transaction has; see the list of requests", self.verb);
            ErrorReply::request(text)
        })
    }

    fn write(&self, tables: &Tables) -> Result<Write, ErrorReply> {
        tables.write(&self.table, self.verb, self.args)?.ok_or_else(|| {
            let text = format!("{} is no write that a transaction has; see the list of requests", self.verb);
            ErrorReply::request(text)
        })
    }
}

/// Refuses to go on when a read gives something else than it gave before.
async fn check(transaction: &Transaction, reads: &[Step<'_>]) -> Result<(), ErrorReply> {
    for step in reads {
        let found = step.read()?.run_within(transaction, &step.table).await?;
        if token(&found) != step.token {
            let text = format!(
                "what was read of table {:?} has changed; run the transaction again",
                step.table.name()
            );
            return Err(ErrorReply::new("conflict", text));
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
        results.push(step.write(tables)?.run_within(transaction, &step.table).await?.into());
    }
    Ok(results)
}

fn reads_of<'t>(tables: &Tables, reads: &'t Term) -> Result<Vec<Step<'t>>, ErrorReply> {
    each(reads, |parts| match parts {
        [table, request, Term::Binary(token)] => step(tables.readable(table)?, request, token),
        _ => Err(malformed()),
    })
}

fn writes_of<'t>(tables: &Tables, writes: &'t Term) -> Result<Vec<Step<'t>>, ErrorReply> {
    each(writes, |parts| match parts {
        [table, request] => step(tables.writable(table, verb_of(request)?.0)?, request, &[]),
        _ => Err(malformed()),
    })
}

fn each<'t>(
    steps: &'t Term,
    read: impl Fn(&'t [Term]) -> Result<Step<'t>, ErrorReply>,
) -> Result<Vec<Step<'t>>, ErrorReply> {
    let Term::List(steps) = steps else { return Err(malformed()) };
    if steps.len() > MAX_STEPS {
        let text =
            format!("a transaction has at most {MAX_STEPS} reads and as many writes; make several of it");
        return Err(ErrorReply::new("too_large", text));
    }
    let read = |step: &'t Term| if let Term::Tuple(parts) = step { read(parts) } else { Err(malformed()) };
    steps.iter().map(read).collect()
}

fn step<'t>(table: Arc<Table>, request: &'t Term, token: &'t [u8]) -> Result<Step<'t>, ErrorReply> {
    let (verb, args) = verb_of(request)?;
    Ok(Step { table, verb, args, token })
}

fn malformed() -> ErrorReply {
    ErrorReply::request(
        "a transaction is {transaction, [{Table, Read, Token}], [{Table, Write}]}, a read in it {transaction_read, Reads, Writes, {Table, Read}}",
    )
}
