//! Unions, intersections and differences of sets.

use std::borrow::Cow;
use std::collections::BTreeMap;

use mnemon_store::collection::Set;
use mnemon_store::{KeyEvent, Row};
use mnemon_table::Table;

use crate::answer::Answer;
use crate::command::argument::{arg, integer, is};
use crate::command::collection::{finish_written, key_count, number, of_row, read_all, rows, written};
use crate::command::plan::{Context, Decision, Outcomes, Plan};
use crate::error_reply;
use crate::memory::row_bytes;
use crate::protocol::{Args, Reply};

/// An operation that combines several sets or sorted sets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::command) enum SetOperation {
    Union,
    Intersection,
    Difference,
}

impl SetOperation {
    /// The memory of the inputs that bound the size of the result.
    pub(in crate::command) fn input_bytes(self, rows: &[Option<Row>]) -> usize {
        let mut sizes = rows.iter().map(row_bytes);
        match self {
            // A key may be named several times.
            Self::Union => {
                BTreeMap::from_iter(rows.iter().flatten().map(|row| (row.key(), row.memory()))).values().sum()
            }
            Self::Intersection => sizes.min().unwrap_or(0),
            Self::Difference => sizes.next().unwrap_or(0),
        }
    }
}

/// Extracts the set from each row. Fails with `WRONGTYPE` if a row holds another type.
fn sets(rows: &[Option<Row>]) -> Result<Vec<Option<Cow<'_, Set>>>, Answer> {
    rows.iter().map(|row| of_row(row.as_ref())).collect()
}

/// The intersection, in the iteration order of the smallest set.
fn common<'s>(sets: &'s [Option<Cow<'_, Set>>]) -> impl Iterator<Item = Cow<'s, [u8]>> {
    let all: Option<Vec<&Set>> = sets.iter().map(Option::as_deref).collect();
    let mut others = all.unwrap_or_default();
    others.sort_by_key(|set| set.len());
    let smallest = (!others.is_empty()).then(|| others.remove(0));
    let members = smallest.into_iter().flat_map(Set::iter);
    members.filter(move |member| others.iter().all(|set| set.contains(member)))
}

fn joined(how: SetOperation, sets: &[Option<Cow<'_, Set>>]) -> Set {
    match how {
        SetOperation::Union => {
            let present = || sets.iter().filter_map(Option::as_deref);
            let largest = present().max_by_key(|set| set.len());
            // The clone shares its members with the largest set.
            let mut union = largest.cloned().unwrap_or_default();
            let others = present().filter(|set| largest.is_none_or(|largest| !std::ptr::eq(largest, *set)));
            for member in others.flat_map(Set::iter) {
                union.insert(&member);
            }
            union
        }
        SetOperation::Intersection => common(sets).collect(),
        SetOperation::Difference => {
            let [first, others @ ..] = sets else { return Set::default() };
            let is_left =
                |member: &Cow<'_, [u8]>| !others.iter().flatten().any(|other| other.contains(member));
            first.iter().flat_map(|first| first.iter()).filter(is_left).collect()
        }
    }
}

fn combined_reply(how: SetOperation, outcomes: &mut Outcomes<'_>) -> Answer {
    match sets(&rows(outcomes)) {
        Ok(sets) if how == SetOperation::Intersection => {
            Reply::Set(common(&sets).map(Reply::bulk).collect()).into()
        }
        Ok(sets) => Reply::Set(joined(how, &sets).iter().map(Reply::bulk).collect()).into(),
        Err(refusal) => refusal,
    }
}

/// `SUNION key [key ...]`
pub(in crate::command) fn sunion<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    read_all(context, args.skip(1).iter(), |_, _, outcomes| combined_reply(SetOperation::Union, outcomes))
}

/// `SINTER key [key ...]`
pub(in crate::command) fn sinter<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    read_all(context, args.skip(1).iter(), |_, _, outcomes| {
        combined_reply(SetOperation::Intersection, outcomes)
    })
}

/// `SDIFF key [key ...]`
pub(in crate::command) fn sdiff<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    read_all(context, args.skip(1).iter(), |_, _, outcomes| {
        combined_reply(SetOperation::Difference, outcomes)
    })
}

fn store<'a>(table: &Table, args: Args<'a>, rows: &[Option<Row>], how: SetOperation) -> Decision<'a> {
    let event = match how {
        SetOperation::Union => KeyEvent::Sunionstore,
        SetOperation::Intersection => KeyEvent::Sinterstore,
        SetOperation::Difference => KeyEvent::Sdiffstore,
    };
    match sets(rows) {
        Ok(sets) => Decision::reserving(table, how.input_bytes(rows), || {
            Decision::Commit(written(table, event, arg(args, 1), joined(how, &sets)), finish_written)
        }),
        Err(refusal) => Decision::Answered(refusal),
    }
}

/// `SUNIONSTORE destination key [key ...]`
pub(in crate::command) fn sunionstore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::Guarded(args.skip(2).iter().collect(), |table, args, rows| {
        store(table, args, rows, SetOperation::Union)
    })
}

/// `SINTERSTORE destination key [key ...]`
pub(in crate::command) fn sinterstore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::Guarded(args.skip(2).iter().collect(), |table, args, rows| {
        store(table, args, rows, SetOperation::Intersection)
    })
}

/// `SDIFFSTORE destination key [key ...]`
pub(in crate::command) fn sdiffstore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::Guarded(args.skip(2).iter().collect(), |table, args, rows| {
        store(table, args, rows, SetOperation::Difference)
    })
}

/// The keys and the `LIMIT` of `SINTERCARD` and `ZINTERCARD`.
pub(in crate::command) fn counted<'a>(
    keys: Args<'a>,
    options: Args<'a>,
) -> Result<(Args<'a>, usize), Answer> {
    const NEGATIVE: Answer = Answer::error("ERR LIMIT can't be negative");
    let limit = match options.len() {
        0 => 0,
        2 if is("LIMIT", arg(options, 0)) => {
            integer(arg(options, 1)).and_then(|limit| usize::try_from(limit).ok()).ok_or(NEGATIVE)?
        }
        _ => return Err(error_reply::SYNTAX),
    };
    Ok((keys, if limit == 0 { usize::MAX } else { limit }))
}

fn sintercard_options(args: Args<'_>) -> Result<(Args<'_>, usize), Answer> {
    let count = key_count(arg(args, 1))?;
    let keys = args.skip(2);
    if count > keys.len() {
        return Err(Answer::error("ERR Number of keys can't be greater than number of args"));
    }
    counted(keys.first(count), keys.skip(count))
}

/// `SINTERCARD numkeys key [key ...] [LIMIT limit]`
pub(in crate::command) fn sintercard<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let (keys, _) = match sintercard_options(args) {
        Ok(options) => options,
        Err(refusal) => return refusal.into(),
    };
    read_all(context, keys.iter(), |_, args, outcomes| {
        let limit = sintercard_options(args).map_or(usize::MAX, |(_, limit)| limit);
        match sets(&rows(outcomes)) {
            Ok(sets) => number(common(&sets).take(limit).count()),
            Err(refusal) => refusal,
        }
    })
}
