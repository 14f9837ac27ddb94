//! Commands on whole databases: size, flush and swap.

use mnemon_store::{Op, TableOp};
use mnemon_table::{Catalog, TableError};

use crate::answer::Answer;
use crate::command::argument::{self, arg, integer, is};
use crate::command::plan::{Context, Plan, Target};
use crate::command::string::finish_int;
use crate::error_reply;
use crate::protocol::Args;

/// `DBSIZE`
pub(super) fn dbsize<'a>(_: &Context<'_>, _: Args<'a>) -> Plan<'a> {
    Plan::on_database(Op::Count, finish_int)
}

/// Whether the arguments are valid: none, `ASYNC` or `SYNC`. Both options clear immediately and free memory
/// after the commit.
fn has_valid_flush_args(args: Args<'_>) -> bool {
    args.len() == 1 || (args.len() == 2 && (is("ASYNC", arg(args, 1)) || is("SYNC", arg(args, 1))))
}

/// `FLUSHDB [ASYNC|SYNC]`
pub(super) fn flushdb<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    if !has_valid_flush_args(args) {
        return error_reply::SYNTAX.into();
    }
    if let Err(refusal) = context.database.check_unprotected() {
        return error_reply::from_table_error(&refusal).into();
    }
    Plan::on_database(Op::Clear, |_, _, outcome| {
        outcome.map_or_else(error_reply::from_string_error, |_| Answer::OK)
    })
}

/// `SWAPDB index1 index2`: swaps the contents of two databases in O(1).
pub(super) fn swapdb<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    const FIRST: Answer = Answer::error("ERR invalid first DB index");
    const SECOND: Answer = Answer::error("ERR invalid second DB index");
    let number = |place| integer(arg(args, place)).filter(|number| i32::try_from(*number).is_ok());
    let (Some(one), Some(other)) = (number(1), number(2)) else {
        return if number(1).is_none() { FIRST.into() } else { SECOND.into() };
    };
    let (one, other) = match (argument::database(arg(args, 1)), argument::database(arg(args, 2))) {
        (Ok(_), Ok(_)) if one == other => return Answer::OK.into(),
        (Ok(one), Ok(other)) => (context.catalog.database(one), context.catalog.database(other)),
        (Err(refusal), _) | (_, Err(refusal)) => return refusal.into(),
    };
    if let Err(refusal) = one.check_unprotected().and_then(|()| other.check_unprotected()) {
        return error_reply::from_table_error(&refusal).into();
    }
    if let Some(shared) = [one, other].into_iter().find(|database| database.is_shared()) {
        let cause = "the database is replicated, and SWAPDB works only on local databases";
        return error_reply::from_table_error(&TableError::Unsupported { table: shared.name(), cause })
            .into();
    }
    let swap = TableOp { table: one.id(), op: Op::Swap { with: other.id() } };
    Plan::Many(Target::Table(one.clone()), vec![swap], |_, _, outcomes| {
        outcomes.for_each(drop);
        Answer::OK
    })
}

/// Checks all databases, so that a refused `FLUSHALL` clears none.
pub(crate) fn check_none_protected(catalog: &Catalog) -> Result<(), TableError> {
    catalog.databases().try_for_each(|(_, database)| database.check_unprotected())
}

/// `FLUSHALL [ASYNC|SYNC]`: clears all numbered databases, but not named tables.
pub(super) fn flushall<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    if !has_valid_flush_args(args) {
        return error_reply::SYNTAX.into();
    }
    if let Err(refusal) = check_none_protected(context.catalog) {
        return error_reply::from_table_error(&refusal).into();
    }
    // The router handles remote databases. If one has just left this node, its clear must fail instead of being skipped.
    let clear = context.catalog.databases().map(|(_, table)| TableOp { table: table.id(), op: Op::Clear });
    Plan::Many(Target::Database, clear.collect(), |_, _, outcomes| {
        outcomes.for_each(drop);
        Answer::OK
    })
}
