//! `T.JOIN`. The node that receives the command runs the join, on a blocking thread.

mod statement;

pub(super) use statement::is_join;
pub(crate) use statement::joined_tables;

use std::time::Duration;

use mnemon_table::join::{Method, Page, Row, Step};
use mnemon_table::{Catalog, TableError};
use mnemon_term::json;

use crate::answer::Answer;
use crate::command::plan::Context;
use crate::command::table_query::describe_access;
use crate::command::table_schema::SchemaFuture;
use crate::error_reply::from_table_error;
use crate::protocol::{Args, Reply, writer};
use statement::Statement;

/// Frees the thread of a join that multiplies its rows.
const TIME_LIMIT_MS: u64 = 60_000;

/// `T.JOIN table clause ...`
pub(super) fn join(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let statement = Statement::parse(context.catalog, args).map_err(|error| from_table_error(&error))?;
    Ok(Box::pin(context.long_work.joins.clone().read(async move { answer(&statement).await })))
}

/// `T.EXPLAIN table clause ...`
pub(super) fn explain(catalog: &Catalog, args: Args<'_>) -> Answer {
    match Statement::parse(catalog, args).and_then(|statement| statement.join.explain()) {
        Ok(steps) => Reply::Array(steps.into_iter().map(describe_step).collect()).into(),
        Err(error) => from_table_error(&error),
    }
}

fn describe_step(step: Step) -> Reply {
    let method = match step.method {
        Method::Outer => "outer",
        Method::Lookup => "lookup",
        Method::Hash => "hash",
    };
    let (access, index) = describe_access(step.access);
    let facts = [
        ("table", Reply::bulk(step.table)),
        ("method", Reply::StaticBulk(method)),
        ("access", Reply::StaticBulk(access)),
        ("index", index),
    ];
    Reply::Map(facts.map(|(name, fact)| (Reply::StaticBulk(name), fact)).into())
}

async fn answer(statement: &Statement) -> Answer {
    match tokio::time::timeout(Duration::from_millis(TIME_LIMIT_MS), encode(statement)).await {
        Ok(Ok(bytes)) => Answer::Encoded(bytes),
        Ok(Err(error)) => from_table_error(&error),
        Err(_) => Answer::failure(format!(
            "ERR the join did not finish within {TIME_LIMIT_MS} ms; narrow its conditions or add an index"
        )),
    }
}

/// Builds the whole reply, because a RESP array starts with its length.
async fn encode(statement: &Statement) -> Result<Vec<u8>, TableError> {
    let mut text = Vec::new();
    let add = |(reply, rows): &mut (Vec<u8>, usize), page: &Page| {
        for row in page.rows() {
            text.clear();
            write_row(statement, row, reply.len(), &mut text)?;
            writer::write_bulk(reply, &text);
            *rows += 1;
        }
        Ok(())
    };
    let (mut reply, rows) = statement.join.open(None)?.collect(add).await?;
    text.clear();
    writer::write_array_header(&mut text, rows);
    reply.splice(..0, text);
    Ok(reply)
}

/// Writes a row as a JSON object, unless that makes the reply too large.
fn write_row(
    statement: &Statement,
    row: Row<'_>,
    reply_bytes: usize,
    out: &mut Vec<u8>,
) -> Result<(), TableError> {
    for (column, name) in statement.names.iter().enumerate() {
        out.push(if column == 0 { b'{' } else { b',' });
        json::write(name.as_str(), out);
        out.push(b':');
        json::write(row.value(column), out);
        if reply_bytes + out.len() > statement.join.max_bytes {
            return Err(TableError::JoinTooLarge(statement.join.max_bytes));
        }
    }
    out.push(b'}');
    Ok(())
}
