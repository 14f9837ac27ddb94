//! Builds a command's reply from the outcomes of its operations, immediately or when they arrive.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;

use mnemon_store::{CommitResult, Outcome};
use mnemon_table::Table;

use crate::command::{FinishMany, FinishOne, Outcomes};
use crate::error_reply;
use crate::executor::Execution;
use crate::protocol::Args;

/// The result of one operation.
type OneResult = Result<Result<Outcome, mnemon_store::OpError>, mnemon_table::TableError>;

pub(crate) fn settle_one(
    table: Arc<Table>,
    args: Args<'_>,
    result: CommitResult<OneResult>,
    finish: FinishOne,
) -> Execution {
    match result.applied() {
        CommitResult::Ready(Ok(outcome)) => Execution::Done(finish(&table, args, outcome)),
        CommitResult::Ready(Err(error)) => Execution::Done(error_reply::from_table_error(&error)),
        later => settle_pending(table, args, later, finish),
    }
}

/// Like `settle_one`, for a result that has not arrived yet.
pub(crate) fn settle_pending(
    table: Arc<Table>,
    args: Args<'_>,
    mut pending: impl Future<Output = OneResult> + Unpin + Send + 'static,
    finish: FinishOne,
) -> Execution {
    let args = args.to_buf();
    // An async block would hold a second copy of `pending`.
    Execution::Later(Box::pin(poll_fn(move |context| {
        Pin::new(&mut pending).poll(context).map(|result| match result {
            Ok(outcome) => finish(&table, args.as_args(), outcome),
            Err(error) => error_reply::from_table_error(&error),
        })
    })))
}

/// The result of several operations.
type ManyResults = CommitResult<Result<mnemon_store::Applied, mnemon_table::TableError>>;

pub(crate) fn settle_many(
    table: Arc<Table>,
    args: Args<'_>,
    result: ManyResults,
    finish: FinishMany,
) -> Execution {
    let done = move |table: &Table, args: Args<'_>, applied: Result<mnemon_store::Applied, _>| match applied {
        Ok(applied) => {
            let mut outcomes = applied.outcomes.into_iter();
            let outcomes: &mut Outcomes<'_> = &mut outcomes;
            finish(table, args, outcomes)
        }
        Err(error) => error_reply::from_table_error(&error),
    };
    match result.applied() {
        CommitResult::Ready(applied) => Execution::Done(done(&table, args, applied)),
        later => {
            let args = args.to_buf();
            Execution::Later(Box::pin(async move { done(&table, args.as_args(), later.await) }))
        }
    }
}
