//! `T.` commands on single records and whole tables. Each plans operations, so all of them work inside
//! `MULTI`.

use std::sync::Arc;

use mnemon_store::{Cause, Expiry, Op, OpError, Outcome, Row, TableOp, When};
use mnemon_table::{Table, TableError};
use mnemon_term::Term;

use crate::answer::Answer;
use crate::command::argument::{SeenOptions, arg, integer, is, natural};
use crate::command::plan::{Context, Outcomes, Plan, Target};
use crate::command::{ambiguity, record};
use crate::error_reply;
use crate::protocol::{Args, Reply};

/// The plan, or a plan that returns the error reply.
fn planned<'a>(plan: Result<Plan<'a>, Answer>) -> Plan<'a> {
    plan.unwrap_or_else(Plan::Answered)
}

fn several<'a>(
    table: Arc<Table>,
    ops: impl Iterator<Item = Op<'a>>,
    finish: crate::command::FinishMany,
) -> Plan<'a> {
    let id = table.id();
    let ops = ops.map(|op| TableOp { table: id, op }).collect();
    Plan::Many(Target::Table(table), ops, finish)
}

/// `T.READ table key [key ...]`: the records under the keys.
pub(super) fn read<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    planned(plan_read(context, args))
}

/// Reads each key, and then the strings that the keys [may stand for](ambiguity).
fn plan_read<'a>(context: &Context<'_>, args: Args<'a>) -> Result<Plan<'a>, Answer> {
    let (table, mut of_strings) = (record::table(context, arg(args, 1))?, Vec::new());
    let mut get = |text: &'a [u8]| -> Result<Op<'a>, Answer> {
        if table.is_database() {
            return Ok(Op::Get { key: text.into() });
        }
        let (key, stored) = record::key(&table, text)?;
        of_strings.extend(ambiguity::read_of_string(context, &table, text, (&key, &stored))?);
        Ok(Op::Get { key: stored.into() })
    };
    let first = get(arg(args, 2))?;
    let others: Vec<Op<'a>> = args.skip(3).iter().map(get).collect::<Result<_, _>>()?;
    if others.is_empty() && of_strings.is_empty() {
        return Ok(Plan::One(Target::Table(table), first, |table, _, outcome| match outcome {
            Ok(outcome) => records(table, row_of(outcome)),
            Err(error) => error_reply::from_op_error(&table.name(), error),
        }));
    }
    let ops = std::iter::once(first).chain(others).map(|op| TableOp { table: table.id(), op });
    let ops = ops.chain(of_strings).collect();
    Ok(Plan::Many(Target::Table(table), ops, finish_read))
}

fn finish_read(table: &Table, args: Args<'_>, outcomes: &mut Outcomes<'_>) -> Answer {
    let (keys, mut rows) = (args.skip(2), outcomes.map(|outcome| row_of(outcome.ok()?)));
    let found = Vec::from_iter(rows.by_ref().take(keys.len()));
    let strings = Vec::from_iter(rows.flatten());
    if keys.iter().zip(&found).any(|(text, row)| row.is_none() && ambiguity::hides(table, text, &strings)) {
        return ambiguity::AMBIGUOUS;
    }
    records(table, found.into_iter().flatten())
}

fn row_of(outcome: Outcome) -> Option<Row> {
    if let Outcome::Row(row) = outcome { row } else { None }
}

fn records(table: &Table, rows: impl IntoIterator<Item = Row>) -> Answer {
    let mut found = Vec::new();
    for row in rows {
        if let Err(error) = record::replies(table, &row, &mut found) {
            return error_reply::from_table_error(&error);
        }
    }
    Reply::Array(found).into()
}

/// `T.WRITE table record [NX] [TTL ms | KEEPTTL]`: returns `OK`, or null if `NX` is given and the key exists.
pub(super) fn write<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    planned(plan_write(context, args))
}

fn plan_write<'a>(context: &Context<'_>, args: Args<'a>) -> Result<Plan<'a>, Answer> {
    let table = record::writable_table(context, arg(args, 1))?;
    let options = write_options(args.skip(3))?;
    let (key, body) = record::parse(&table, arg(args, 2))?;
    let ttl_ms = options.ttl_ms.or(table.schema().ttl_ms());
    let expiry = match ttl_ms {
        _ if options.keeps_ttl => Expiry::Keep,
        Some(ttl_ms) => Expiry::At(table.now_ms().saturating_add(ttl_ms)),
        None => Expiry::Never,
    };
    let op =
        Op::Put { key: key.into(), body: body.into(), expiry, when: options.when, over_bytes_only: false };
    // Writing a record that a bag already contains stores nothing. Report that only if `NX` was given.
    let finish = if options.when == When::Absent { finish_new } else { finish_write };
    Ok(Plan::One(Target::Table(table), op, finish))
}

struct WriteOptions {
    when: When,
    ttl_ms: Option<u64>,
    keeps_ttl: bool,
}

fn write_options(options: Args<'_>) -> Result<WriteOptions, Answer> {
    let mut read = WriteOptions { when: When::Always, ttl_ms: None, keeps_ttl: false };
    let mut once = SeenOptions::default();
    let mut place = 0;
    while let Some(option) = options.get(place) {
        once.insert_unique(option)?;
        if is("NX", option) {
            read.when = When::Absent;
            place += 1;
        } else if is("KEEPTTL", option) && read.ttl_ms.is_none() {
            read.keeps_ttl = true;
            place += 1;
        } else if is("TTL", option) && !read.keeps_ttl && place + 1 < options.len() {
            let ttl_ms = natural(arg(options, place + 1)).filter(|ttl_ms| *ttl_ms > 0);
            let refused = Answer::error("ERR TTL takes a number of milliseconds above 0");
            read.ttl_ms = Some(ttl_ms.ok_or(refused)?);
            place += 2;
        } else {
            return Err(error_reply::with_quoted_input(
                "ERR unknown or incomplete option '",
                option,
                "'; usage: T.WRITE table record [NX] [TTL ms | KEEPTTL]",
            ));
        }
    }
    Ok(read)
}

fn finish_write(table: &Table, _: Args<'_>, outcome: Result<Outcome, OpError>) -> Answer {
    outcome.map_or_else(|error| error_reply::from_op_error(&table.name(), error), |_| Answer::OK)
}

fn finish_new(table: &Table, args: Args<'_>, outcome: Result<Outcome, OpError>) -> Answer {
    match outcome {
        Ok(Outcome::Put { stored: false, .. }) => Answer::NULL,
        other => finish_write(table, args, other),
    }
}

/// `T.DELETE table key [key ...]`: returns the number of keys that had records.
pub(super) fn delete<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    planned(record::writable_table(context, arg(args, 1)).and_then(|table| {
        let delete = |text: &'a [u8]| {
            let key = record::checked_key_bytes(context, &table, text)?;
            Ok(Op::Delete { key, cause: Cause::Delete, version: 0 })
        };
        let ops: Vec<Op<'a>> = args.skip(2).iter().map(delete).collect::<Result<_, Answer>>()?;
        Ok(several(table, ops.into_iter(), |_, _, outcomes| {
            let gone = outcomes.filter(|outcome| matches!(outcome, Ok(Outcome::Removed(Some(_)))));
            Answer::Int(i64::try_from(gone.count()).unwrap_or(i64::MAX))
        }))
    }))
}

/// `T.DELETEOBJECT table record [record ...]`: returns the number of matching records deleted.
pub(super) fn delete_object<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    planned(record::writable_table(context, arg(args, 1)).and_then(|table| {
        let delete = |text: &'a [u8]| {
            let (key, body) = record::parse(&table, text)?;
            Ok(Op::DeleteObject { key: key.into(), body: body.into() })
        };
        let ops: Vec<Op<'a>> = args.skip(2).iter().map(delete).collect::<Result<_, Answer>>()?;
        Ok(several(table, ops.into_iter(), |table, _, outcomes| {
            let mut gone = 0;
            for outcome in outcomes {
                match outcome {
                    Ok(outcome) => gone += i64::from(matches!(outcome, Outcome::Changed(true))),
                    Err(error) => return error_reply::from_op_error(&table.name(), error),
                }
            }
            Answer::Int(gone)
        }))
    }))
}

/// `T.COUNTER table key attribute increment`: returns the new value.
pub(super) fn counter<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    planned(plan_counter(context, args))
}

fn plan_counter<'a>(context: &Context<'_>, args: Args<'a>) -> Result<Plan<'a>, Answer> {
    let table = record::writable_table(context, arg(args, 1))?;
    let by = integer(arg(args, 4)).ok_or(error_reply::NOT_AN_INTEGER)?;
    let (key, attribute) = (arg(args, 2), arg(args, 3));
    let op = if table.is_database() {
        if attribute != b"value" {
            return Err(error_reply::with_quoted_input(
                "ERR unknown counter attribute '",
                attribute,
                "'; in the databases db0 to db15, the only counter attribute is 'value'",
            ));
        }
        Op::Increment { key: key.into(), by }
    } else {
        let (key, _) = record::checked_key(context, &table, key)?;
        counter_op(&table, &key, attribute, by).map_err(|error| error_reply::from_table_error(&error))?
    };
    Ok(Plan::One(Target::Table(table), op, finish_count))
}

fn counter_op(table: &Table, key: &Term, attribute: &[u8], by: i64) -> Result<Op<'static>, TableError> {
    let schema = table.schema();
    let place = std::str::from_utf8(attribute).ok().and_then(|name| schema.place_of(name));
    let Some(place) = place.filter(|place| *place > 0) else {
        let name = String::from_utf8_lossy(attribute);
        let known = schema.attribute_names().split_off(1).join(", ");
        let cause = format!("cannot use {name:?} as a counter attribute; the non-key attributes are {known}");
        return Err(TableError::BadRecord { table: table.name(), cause });
    };
    table.counter_op(key, place, by)
}

fn finish_count(table: &Table, _: Args<'_>, outcome: Result<Outcome, OpError>) -> Answer {
    match outcome {
        Ok(Outcome::Int(number)) => Answer::Int(number),
        Ok(_) => Answer::ZERO,
        Err(error) => error_reply::from_op_error(&table.name(), error),
    }
}

/// `T.CLEAR table`: returns the number of records deleted.
pub(super) fn clear<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    planned(record::writable_table(context, arg(args, 1)).and_then(|table| {
        table.check_unprotected().map_err(|refusal| error_reply::from_table_error(&refusal))?;
        Ok(Plan::One(Target::Table(table), Op::Clear, finish_count))
    }))
}
