//! Commands that move or copy a value and its expiry to another key: `RENAME`, `RENAMENX`, `COPY`, `MOVE`.
//!
//! A rename within one replica moves the row. Otherwise the commit carries the value, which is copied if it is a string or
//! if the commit is logged. The new row gets a new version.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_store::op::PlannedRow;
use mnemon_store::{Cause, Expiry, KeyEvent, Op, Row, TableOp, When};
use mnemon_table::Table;

use crate::answer::Answer;
use crate::command::argument::{self, arg, is};
use crate::command::plan::{Context, Decision, Outcomes, Plan, TableKey};
use crate::error_reply;
use crate::protocol::Args;

const NO_SUCH_KEY: Answer = Answer::error("ERR no such key");
const SAME: Answer = Answer::error("ERR source and destination objects are the same");

/// The operation that writes a row's value and expiry under another key.
pub(in crate::command) fn copy_op<'a>(row: &Row, key: impl Into<Cow<'a, [u8]>>) -> Op<'a> {
    let key = key.into();
    let expiry = row.expires_at().map_or(Expiry::Never, Expiry::At);
    match row.to_collection() {
        Some(collection) => Op::PutCollection { key, collection, expiry },
        None => Op::Put {
            key,
            body: row.body().to_vec().into(),
            expiry,
            when: When::Always,
            over_bytes_only: false,
        },
    }
}

fn removed(key: &[u8]) -> Op<'_> {
    Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 }
}

fn done(outcomes: &mut Outcomes<'_>, answer: Answer) -> Answer {
    outcomes.for_each(drop);
    answer
}

/// `RENAME key newkey`
pub(in crate::command) fn rename<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::Guarded(args.skip(1).iter().collect(), |table, args, rows| decide_rename(table, args, rows, false))
}

/// `RENAMENX key newkey`
pub(in crate::command) fn renamenx<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::Guarded(args.skip(1).iter().collect(), |table, args, rows| decide_rename(table, args, rows, true))
}

fn decide_rename<'a>(table: &Table, args: Args<'a>, rows: &[Option<Row>], only_new: bool) -> Decision<'a> {
    let (from, to) = (arg(args, 1), arg(args, 2));
    let [Some(row), there] = rows else { return Decision::Answered(NO_SUCH_KEY) };
    if only_new && there.is_some() {
        return Decision::Answered(Answer::ZERO);
    }
    if from == to {
        return Decision::Answered(Answer::OK);
    }
    let can_reinsert = table.can_reinsert();
    Decision::reserving(table, if can_reinsert { 0 } else { row.body_len() }, || {
        let reinsert = || Op::Reinsert { key: to.into(), planned: PlannedRow(Some(row.clone())) };
        let ops = vec![
            table.with_event(KeyEvent::RenameFrom, removed(from)),
            table.with_event(KeyEvent::RenameTo, if can_reinsert { reinsert() } else { copy_op(row, to) }),
        ];
        if only_new {
            return Decision::Commit(ops, |_, _, outcomes| done(outcomes, Answer::ONE));
        }
        Decision::Commit(ops, |_, _, outcomes| done(outcomes, Answer::OK))
    })
}

/// `COPY source destination [DB destination-db] [REPLACE]`
pub(in crate::command) fn copy<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let to = match copy_options(context, args) {
        Ok((to, _)) => to,
        Err(refusal) => return refusal.into(),
    };
    let (from_key, to_key) = (arg(args, 1), arg(args, 2));
    if to.id() == context.database.id() && from_key == to_key {
        return SAME.into();
    }
    Plan::Across(vec![(context.database.clone(), from_key.into()), (to, to_key.into())], decide_copy)
}

fn copy_options(context: &Context<'_>, args: Args<'_>) -> Result<(Arc<Table>, bool), Answer> {
    let (mut to, mut replace) = (context.database.clone(), false);
    let mut place = 3;
    while let Some(option) = args.get(place) {
        place += 1;
        if is("REPLACE", option) {
            replace = true;
        } else if is("DB", option) && place < args.len() {
            to = context.numbered(argument::database(arg(args, place))?);
            place += 1;
        } else {
            return Err(error_reply::SYNTAX);
        }
    }
    Ok((to, replace))
}

/// Whether the options, already validated by the planner, include `REPLACE`.
fn replaces(args: Args<'_>) -> bool {
    args.skip(3).iter().any(|option| is("REPLACE", option))
}

/// Whether the destination key exists. A row outside the source's group is ignored, because its replica
/// may be stale. The commit is then rejected, and the command runs as a transaction over both groups if it can.
fn is_occupied(from: &Table, to: &Table, destination: Option<&Row>) -> bool {
    destination.is_some() && from.id().slot() == to.id().slot()
}

fn decide_copy<'a>(places: &[TableKey<'a>], args: Args<'a>, rows: &[Option<Row>]) -> Decision<'a> {
    let ([Some(row), there], [(from, _), (to, _)]) = (rows, places) else {
        return Decision::Answered(Answer::ZERO);
    };
    if is_occupied(from, to, there.as_ref()) && !replaces(args) {
        return Decision::Answered(Answer::ZERO);
    }
    Decision::reserving(from, row.body().len(), || {
        let ops =
            vec![TableOp { table: to.id(), op: to.with_event(KeyEvent::CopyTo, copy_op(row, arg(args, 2))) }];
        Decision::CommitAcross(ops, |_, _, outcomes| done(outcomes, Answer::ONE))
    })
}

/// `MOVE key db`
pub(in crate::command) fn move_key<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let to = match argument::database(arg(args, 2)) {
        Ok(number) => context.numbered(number),
        Err(refusal) => return refusal.into(),
    };
    if to.id() == context.database.id() {
        return SAME.into();
    }
    let key = arg(args, 1);
    Plan::Across(vec![(context.database.clone(), key.into()), (to, key.into())], |places, args, rows| {
        let ([Some(row), there], [(from, _), (to, _)]) = (rows, places) else {
            return Decision::Answered(Answer::ZERO);
        };
        if is_occupied(from, to, there.as_ref()) {
            return Decision::Answered(Answer::ZERO);
        }
        let key = arg(args, 1);
        Decision::reserving(from, row.body().len(), || {
            let ops = vec![
                TableOp { table: from.id(), op: from.with_event(KeyEvent::MoveFrom, removed(key)) },
                TableOp { table: to.id(), op: to.with_event(KeyEvent::MoveTo, copy_op(row, key)) },
            ];
            Decision::CommitAcross(ops, |_, _, outcomes| done(outcomes, Answer::ONE))
        })
    })
}
