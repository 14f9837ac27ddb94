//! `DUMP` and `RESTORE`: values in Redis's serialization format.

use std::sync::Arc;

use mnemon_rdb::{RdbError, Value, decompressed_bytes, dump_collection, dump_string, restore};
use mnemon_store::{Cause, Expiry, KeyEvent, Op, OpError, Outcome, When};
use mnemon_table::Table;

use crate::answer::Answer;
use crate::command::argument::{arg, integer, is};
use crate::command::plan::{Context, Decision, Plan};
use crate::protocol::{Args, Reply};
use crate::{error_reply, memory};

/// A collection of short elements takes several times the size of its serialized form.
const COLLECTION_FACTOR: usize = 8;

const BUSY: Answer = Answer::error("BUSYKEY Target key name already exists.");
const BAD_TTL: Answer = Answer::error("ERR Invalid TTL value, must be >= 0");

/// `DUMP key`
pub(in crate::command) fn dump<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::Read(
        arg(args, 1),
        Box::new(|row| match row {
            None => Reply::Null.into(),
            Some(row) => Reply::bulk(match row.as_collection() {
                Some(collection) => dump_collection(&collection),
                None => dump_string(row.body()),
            })
            .into(),
        }),
    )
}

#[derive(Default)]
struct Options {
    replace: bool,
    is_absolute: bool,
}

/// Parses the options of `RESTORE`. `IDLETIME` and `FREQ` are accepted and ignored, because eviction keeps
/// its own statistics.
fn options(args: Args<'_>) -> Result<Options, Answer> {
    let mut options = Options::default();
    let mut place = 4;
    while let Some(option) = args.get(place) {
        place += 1;
        let (is_idle, is_frequency) = (is("IDLETIME", option), is("FREQ", option));
        if is("REPLACE", option) {
            options.replace = true;
        } else if is("ABSTTL", option) {
            options.is_absolute = true;
        } else if (is_idle || is_frequency) && place < args.len() {
            let number = integer(arg(args, place)).ok_or(error_reply::NOT_AN_INTEGER)?;
            if is_idle && number < 0 {
                return Err(Answer::error("ERR Invalid IDLETIME value, must be >= 0"));
            }
            if is_frequency && !(0..=255).contains(&number) {
                return Err(Answer::error("ERR Invalid FREQ value, must be >= 0 and <= 255"));
            }
            place += 1;
        } else {
            return Err(error_reply::SYNTAX);
        }
    }
    Ok(options)
}

/// `RESTORE key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]`
pub(in crate::command) fn restored<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let options = match options(args) {
        Ok(options) => options,
        Err(refusal) => return refusal.into(),
    };
    if !options.replace {
        return Plan::Guarded(vec![arg(args, 1)], |table, args, rows| match rows {
            [Some(_)] => Decision::Answered(BUSY),
            _ => match op(table, args) {
                Ok(op) => Decision::Commit(vec![op], |table, args, outcomes| {
                    outcomes.last().map_or(Answer::OK, |outcome| done(table, args, outcome))
                }),
                Err(refusal) => Decision::Answered(refusal),
            },
        });
    }
    match op(context.database, args) {
        Ok(op) => Plan::on_database(op, done),
        Err(refusal) => refusal.into(),
    }
}

fn done(_: &Table, _: Args<'_>, outcome: Result<Outcome, OpError>) -> Answer {
    outcome.map_or_else(error_reply::from_string_error, |_| Answer::OK)
}

/// The operation that stores the value. The options have already been validated.
fn op<'a>(table: &Table, args: Args<'a>) -> Result<Op<'a>, Answer> {
    let ttl = integer(arg(args, 2)).ok_or(error_reply::NOT_AN_INTEGER)?;
    let ttl = u64::try_from(ttl).map_err(|_| BAD_TTL)?;
    let is_absolute = args.skip(4).iter().any(|option| is("ABSTTL", option));
    let now_ms = table.now_ms();
    let at_ms = if is_absolute { ttl } else { now_ms.saturating_add(ttl) };
    let decompressed = usize::try_from(decompressed_bytes(arg(args, 3))).unwrap_or(usize::MAX);
    let is_string = arg(args, 3).first() == Some(&0);
    let factor = if is_string { 1 } else { COLLECTION_FACTOR };
    let _reservation =
        memory::reserve(table, decompressed.saturating_add(arg(args, 3).len()).saturating_mul(factor))?;
    let value = restore(arg(args, 3)).map_err(|cause| match cause {
        RdbError::Checksum => Answer::error("ERR DUMP payload version or checksum are wrong"),
        RdbError::Unsupported(_) => Answer::RawError(format!("ERR Bad data format: {cause}").into_bytes()),
        _ => Answer::error("ERR Bad data format"),
    })?;
    let key = arg(args, 1).into();
    if ttl > 0 && at_ms <= now_ms {
        return Ok(Op::Delete { key, cause: Cause::Delete, version: 0 });
    }
    let expiry = if ttl == 0 { Expiry::Never } else { Expiry::At(at_ms) };
    let put = match value {
        Value::String(string) => {
            Op::Put { key, body: string.into(), expiry, when: When::Always, over_bytes_only: false }
        }
        Value::Collection(collection) => Op::PutCollection { key, collection: Arc::new(collection), expiry },
    };
    Ok(table.with_event(KeyEvent::Restore, put))
}
