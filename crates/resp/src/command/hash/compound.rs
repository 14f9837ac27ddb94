//! The hash commands that combine two steps: `HSETEX`, `HGETEX` and `HGETDEL`.

use std::collections::BTreeSet;

use mnemon_store::collection::Hash;
use mnemon_store::collection::hash::MAX_FIELD_EXPIRY_MS;
use mnemon_store::op::FieldExpiryStep;
use mnemon_store::{ExpireWhen, Op, Outcome, Row, When};
use mnemon_table::{Table, router};

use super::{about, hash, read, value};
use crate::answer::Answer;
use crate::command::argument::{arg, bytes, integer, is};
use crate::command::collection;
use crate::command::expiry::{Time, parse_expire_time};
use crate::command::plan::{Context, Decision, Outcomes, Plan};
use crate::error_reply;
use crate::protocol::{Args, Reply};

const BAD_COUNT: Answer =
    Answer::error("ERR numfields should be greater than 0 and match the provided number of fields");

/// The options that a command accepts, in sets whose members exclude each other. Times exclude those of the last set.
const HSETEX_OPTIONS: [&[&str]; 3] = [&["NX", "XX"], &["FNX", "FXX"], &["KEEPTTL"]];
const HGETEX_OPTIONS: [&[&str]; 3] = [&[], &[], &["PERSIST"]];

/// The arguments after the key.
struct Request<'a> {
    /// The option that was given from each set.
    options: [Option<&'static str>; 3],
    time: Option<(Time, &'a [u8])>,
    /// The fields, for `HSETEX` each with its value.
    rest: Args<'a>,
}

impl<'a> Request<'a> {
    /// `width` is the number of arguments per field.
    fn parse(args: Args<'a>, known: [&[&'static str]; 3], width: usize) -> Result<Self, Answer> {
        let start = (2..args.len() - 1).find(|at| is("FIELDS", arg(args, *at))).ok_or(BAD_COUNT)?;
        let mut request = Self { options: [None; 3], time: None, rest: args.skip(start + 2) };
        let mut words = args.first(start).skip(2).iter();
        while let Some(word) = words.next() {
            let named = |(set, names): (usize, &&[&'static str])| {
                Some((set, *names.iter().find(|name| is(name, word))?))
            };
            let has_expiry = request.time.is_some() || request.options[2].is_some();
            match (Time::named(word), known.iter().enumerate().find_map(named)) {
                (Some(time), _) if !has_expiry && !known[2].is_empty() => {
                    request.time = Some((time, words.next().ok_or(error_reply::SYNTAX)?));
                }
                (_, Some((set, name))) if request.options[set].is_none() && !(set == 2 && has_expiry) => {
                    request.options[set] = Some(name);
                }
                _ => return Err(error_reply::SYNTAX),
            }
        }
        let count = integer(arg(args, start + 1)).ok_or(error_reply::NOT_AN_INTEGER)?;
        let words =
            usize::try_from(count).ok().filter(|count| *count > 0).and_then(|count| count.checked_mul(width));
        if words == Some(request.rest.len()) { Ok(request) } else { Err(BAD_COUNT) }
    }

    fn has(&self, option: &str) -> bool {
        self.options.contains(&Some(option))
    }

    /// The time at which the fields expire, if one was given.
    fn expires_at(&self, table: &Table, command: &str) -> Result<Option<u64>, Answer> {
        let Some((time, text)) = self.time else { return Ok(None) };
        let at_ms = parse_expire_time(table, command, text, time.unit(), time.from())?;
        if at_ms > MAX_FIELD_EXPIRY_MS || text.starts_with(b"-") {
            return Err(error_reply::expire_time(command));
        }
        // A time to live of 0 must delete the fields even if the commit gets an earlier time than this node's.
        Ok(Some(if text == b"0" { 0 } else { at_ms }))
    }
}

fn expire<'a>(args: Args<'a>, fields: impl IntoIterator<Item = &'a [u8]>, at_ms: u64) -> Op<'a> {
    let fields = fields.into_iter().map(Into::into).collect();
    Op::ChangeFieldExpiry {
        key: bytes(args, 1),
        step: FieldExpiryStep::Set { fields, at_ms, when: ExpireWhen::Always },
    }
}

/// Redis reports a wrong type before an invalid argument.
fn refuse(args: Args<'_>, refusal: Answer) -> Plan<'_> {
    collection::read(arg(args, 1), move |_: Option<&Hash>| refusal)
}

/// `HSETEX key [NX|XX] [FNX|FXX] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL] FIELDS numfields field value [field value ...]`
pub(in crate::command) fn hsetex<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let planned = Request::parse(args, HSETEX_OPTIONS, 2).and_then(|request| {
        let ops = set_fields(context.database, args, &request)?;
        Ok(match request.options {
            [None, None, None] => Plan::all_on_database(context, ops, finish_set),
            _ => Plan::Guarded(vec![arg(args, 1)], decide_set),
        })
    });
    planned.unwrap_or_else(|refusal| {
        if refusal.outcome() != router::Outcome::Done { refusal.into() } else { refuse(args, refusal) }
    })
}

fn set_fields<'a>(table: &Table, args: Args<'a>, request: &Request<'a>) -> Result<Vec<Op<'a>>, Answer> {
    let (fields, values) = (request.rest.iter().step_by(2), request.rest.iter().skip(1).step_by(2));
    let pairs = fields.zip(values).map(|(field, value)| (field.into(), value.into())).collect();
    let put = Op::FieldPut { key: bytes(args, 1), fields: pairs, when: When::Always };
    let at_ms = request.expires_at(table, "hsetex")?;
    Ok([put]
        .into_iter()
        .chain(at_ms.map(|at_ms| expire(args, request.rest.iter().step_by(2), at_ms)))
        .collect())
}

fn decide_set<'a>(table: &Table, args: Args<'a>, rows: &[Option<Row>]) -> Decision<'a> {
    let decide = || {
        let request = Request::parse(args, HSETEX_OPTIONS, 2)?;
        let row = rows.first().and_then(Option::as_ref);
        let stored = row.map(|row| hash(row).ok_or(error_reply::WRONG_TYPE)).transpose()?;
        let stored = stored.as_deref();
        let fields = || request.rest.iter().step_by(2);
        let exists = |field| stored.is_some_and(|hash| hash.get(field).is_some());
        if request.has(if stored.is_some() { "NX" } else { "XX" })
            || fields().any(|field| request.has(if exists(field) { "FNX" } else { "FXX" }))
        {
            return Err(Answer::ZERO);
        }
        let mut ops = set_fields(table, args, &request)?;
        if let Some(hash) = stored.filter(|_| request.has("KEEPTTL")) {
            let kept = fields().filter(|field| exists(field));
            let restored = kept.filter_map(|field| Some(expire(args, [field], hash.expires_at(field)?)));
            ops.extend(restored.map(|op| table.with_event(None, op)));
        }
        Ok(Decision::Commit(ops, finish_set))
    };
    decide().unwrap_or_else(Decision::Answered)
}

fn finish_set(_: &Table, _: Args<'_>, outcomes: &mut Outcomes<'_>) -> Answer {
    let first = outcomes.next();
    outcomes.for_each(drop);
    first.and_then(Result::err).map_or(Answer::ONE, error_reply::from_hash_error)
}

/// `HGETEX key [EX s|PX ms|EXAT s|PXAT ms|PERSIST] FIELDS numfields field [field ...]`
pub(in crate::command) fn hgetex<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let change = Request::parse(args, HGETEX_OPTIONS, 1).and_then(|request| {
        if request.has("PERSIST") {
            let step = FieldExpiryStep::Persist(request.rest.iter().map(Into::into).collect());
            return Ok(Some(Op::ChangeFieldExpiry { key: bytes(args, 1), step }));
        }
        Ok(request
            .expires_at(context.database, "hgetex")?
            .map(|at_ms| expire(args, request.rest.iter(), at_ms)))
    });
    match change {
        Ok(change) => Plan::all_on_database(context, [read(args)].into_iter().chain(change), finish_get),
        Err(refusal) if refusal.outcome() != router::Outcome::Done => refusal.into(),
        Err(refusal) => refuse(args, refusal),
    }
}

/// `HGETDEL key FIELDS numfields field [field ...]`
pub(in crate::command) fn hgetdel<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    match Request::parse(args, [&[]; 3], 1) {
        Ok(request) => {
            let delete = Op::FieldDelete {
                key: bytes(args, 1),
                fields: request.rest.iter().map(Into::into).collect(),
            };
            Plan::all_on_database(context, [read(args), delete], finish_get)
        }
        Err(refusal) => refuse(args, refusal),
    }
}

/// Replies with the values before the change. A field that was deleted has a value only the first time it is named.
fn finish_get(_: &Table, args: Args<'_>, outcomes: &mut Outcomes<'_>) -> Answer {
    let (Some(before), change) = (outcomes.next(), outcomes.next()) else { return Answer::NULL };
    let has_deleted = match change {
        Some(Ok(Outcome::Integers(results))) => results.contains(&Some(2)),
        Some(Ok(_)) => true,
        Some(Err(error)) => return error_reply::from_hash_error(error),
        None => false,
    };
    let mut seen = BTreeSet::new();
    about(before, |hash| match Request::parse(args, HGETEX_OPTIONS, 1) {
        Ok(request) => {
            let values = request
                .rest
                .iter()
                .map(|field| value(hash.filter(|_| !has_deleted || seen.insert(field)), field));
            Reply::Array(values.collect()).into()
        }
        Err(refusal) => refusal,
    })
}
