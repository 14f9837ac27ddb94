//! The expiry of hash fields: `HEXPIRE`, `HTTL`, `HPERSIST` and their variants.

use mnemon_store::collection::Hash;
use mnemon_store::collection::hash::MAX_FIELD_EXPIRY_MS;
use mnemon_store::op::FieldExpiryStep;
use mnemon_store::{ExpireWhen, Op, OpError, Outcome};
use mnemon_table::Table;

use super::{about, read};
use crate::answer::Answer;
use crate::command::argument::{arg, bytes, integer, is, natural};
use crate::command::collection;
use crate::command::expiry::{From, Unit, parse_expire_time};
use crate::command::plan::{Context, Plan};
use crate::error_reply;
use crate::protocol::{Args, Reply};

const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const BAD_COUNT: &str = "ERR Number of fields must be a positive integer";
const CONDITIONS: [(&str, ExpireWhen); 4] = [
    ("NX", ExpireWhen::None),
    ("XX", ExpireWhen::Some),
    ("GT", ExpireWhen::Later),
    ("LT", ExpireWhen::Earlier),
];

/// Parses `FIELDS numfields field [field ...]`.
fn parse_fields<'a>(args: Args<'a>, bad_count: &'static str) -> Result<Args<'a>, Answer> {
    if !is("FIELDS", arg(args, 0)) {
        return Err(Answer::error("ERR Mandatory argument FIELDS is missing or not at the right position"));
    }
    let count = natural(arg(args, 1)).filter(|count| *count > 0).ok_or(Answer::error(bad_count))?;
    let fields = args.skip(2);
    if fields.len() as u64 != count {
        return Err(Answer::error("ERR The `numfields` parameter must match the number of arguments"));
    }
    Ok(fields)
}

fn parse_set<'a>(
    table: &Table,
    args: Args<'a>,
    command: &str,
    unit: Unit,
    from: From,
) -> Result<FieldExpiryStep<'a>, Answer> {
    if integer(arg(args, 2)).is_some_and(|time| time < 0) {
        return Err(Answer::error("ERR invalid expire time, must be >= 0"));
    }
    let at_ms = parse_expire_time(table, command, arg(args, 2), unit, from)?;
    if at_ms > MAX_FIELD_EXPIRY_MS {
        return Err(error_reply::expire_time(command));
    }
    let (when, rest) = match CONDITIONS.iter().find(|(name, _)| is(name, arg(args, 3))) {
        Some((_, when)) => (*when, args.skip(4)),
        None => (ExpireWhen::Always, args.skip(3)),
    };
    let fields = parse_fields(rest, "ERR Parameter `numFields` should be greater than 0")?;
    // A time to live of 0 must delete the fields even if the commit gets an earlier time than this node's.
    let at_ms = if arg(args, 2) == b"0" { 0 } else { at_ms };
    Ok(FieldExpiryStep::Set { fields: fields.iter().map(Into::into).collect(), at_ms, when })
}

fn change<'a>(args: Args<'a>, step: Result<FieldExpiryStep<'a>, Answer>) -> Plan<'a> {
    let step = match step {
        Ok(step) => step,
        // Redis reports a wrong type before an invalid argument.
        Err(refusal) => return collection::read(arg(args, 1), move |_: Option<&Hash>| refusal),
    };
    Plan::on_database(Op::ChangeFieldExpiry { key: bytes(args, 1), step }, |_, _, outcome| match outcome {
        Ok(Outcome::Integers(results)) => per_field(results.into_iter()),
        Ok(_) => Answer::NULL,
        Err(error) => error_reply::from_hash_error(error),
    })
}

fn per_field(results: impl Iterator<Item = Option<i64>>) -> Answer {
    Reply::Array(results.map(|result| Reply::Int(result.unwrap_or(NO_FIELD))).collect()).into()
}

/// Replies with the expiry time of each field, counted from `since_ms` and rounded up to a whole number of `unit_ms`.
fn times(args: Args<'_>, outcome: Result<Outcome, OpError>, since_ms: u64, unit_ms: u64) -> Answer {
    let convert =
        |at_ms: u64| i64::try_from(at_ms.saturating_sub(since_ms).div_ceil(unit_ms)).unwrap_or(i64::MAX);
    about(outcome, |hash| match parse_fields(args.skip(2), BAD_COUNT) {
        Ok(fields) => per_field(fields.iter().map(|field| {
            let hash = hash.filter(|hash| hash.get(field).is_some())?;
            Some(hash.expires_at(field).map_or(NO_EXPIRY, convert))
        })),
        Err(refusal) => refusal,
    })
}

/// `HPERSIST key FIELDS numfields field [field ...]`
pub(in crate::command) fn hpersist<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let fields = parse_fields(args.skip(2), BAD_COUNT);
    change(args, fields.map(|fields| FieldExpiryStep::Persist(fields.iter().map(Into::into).collect())))
}

/// `HEXPIRE key seconds [NX|XX|GT|LT] FIELDS numfields field [field ...]`
pub(in crate::command) fn hexpire<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    change(args, parse_set(context.database, args, "hexpire", Unit::Seconds, From::Now))
}

/// `HPEXPIRE key milliseconds [NX|XX|GT|LT] FIELDS numfields field [field ...]`
pub(in crate::command) fn hpexpire<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    change(args, parse_set(context.database, args, "hpexpire", Unit::Milliseconds, From::Now))
}

/// `HEXPIREAT key unix-time-seconds [NX|XX|GT|LT] FIELDS numfields field [field ...]`
pub(in crate::command) fn hexpireat<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    change(args, parse_set(context.database, args, "hexpireat", Unit::Seconds, From::Epoch))
}

/// `HPEXPIREAT key unix-time-milliseconds [NX|XX|GT|LT] FIELDS numfields field [field ...]`
pub(in crate::command) fn hpexpireat<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    change(args, parse_set(context.database, args, "hpexpireat", Unit::Milliseconds, From::Epoch))
}

/// `HTTL key FIELDS numfields field [field ...]`
pub(in crate::command) fn httl<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::on_database(read(args), |table, args, outcome| times(args, outcome, table.now_ms(), 1000))
}

/// `HPTTL key FIELDS numfields field [field ...]`
pub(in crate::command) fn hpttl<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::on_database(read(args), |table, args, outcome| times(args, outcome, table.now_ms(), 1))
}

/// `HEXPIRETIME key FIELDS numfields field [field ...]`
pub(in crate::command) fn hexpiretime<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::on_database(read(args), |_, args, outcome| times(args, outcome, 0, 1000))
}

/// `HPEXPIRETIME key FIELDS numfields field [field ...]`
pub(in crate::command) fn hpexpiretime<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::on_database(read(args), |_, args, outcome| times(args, outcome, 0, 1))
}
