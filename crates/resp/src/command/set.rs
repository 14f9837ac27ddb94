//! Sets: unordered collections of unique members.

pub(in crate::command) mod algebra;

use mnemon_store::collection::Set;
use mnemon_store::op::SetStep;
use mnemon_store::{Op, Outcome, Row};

use super::collection::{finish_int, number, of_row, parse_pop_count, read, read_shared, refused};
use super::random_elements::RandomCount;
use super::scan::{page, page_reply, scan};
use crate::answer::{Answer, Elements};
use crate::command::argument::{arg, bytes};
use crate::command::plan::{Context, Decision, Plan};
use crate::error_reply;
use crate::protocol::{Args, Reply};

fn change<'a>(args: Args<'a>, step: SetStep<'a>) -> Op<'a> {
    Op::ChangeSet { key: bytes(args, 1), step }
}

/// `SADD key member [member ...]`
pub(super) fn sadd<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let members = args.skip(2).iter().map(Into::into).collect();
    Plan::on_database(change(args, SetStep::Add(members)), finish_int)
}

/// `SREM key member [member ...]`
pub(super) fn srem<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let members = args.skip(2).iter().map(Into::into).collect();
    Plan::on_database(change(args, SetStep::Remove(members)), finish_int)
}

/// `SCARD key`
pub(super) fn scard<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    read(arg(args, 1), |set: Option<&Set>| number(set.map_or(0, Set::len)))
}

/// `SISMEMBER key member`
pub(super) fn sismember<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::on_database(Op::Get { key: bytes(args, 1) }, |_, args, outcome| {
        let Ok(Outcome::Row(row)) = outcome else { return Answer::ZERO };
        match of_row::<Set>(row.as_ref()) {
            Ok(set) => set.is_some_and(|set| set.contains(arg(args, 2))).into(),
            Err(refusal) => refusal,
        }
    })
}

/// `SMISMEMBER key member [member ...]`
pub(super) fn smismember<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::on_database(Op::Get { key: bytes(args, 1) }, |_, args, outcome| {
        let Ok(Outcome::Row(row)) = outcome else { return Answer::ZERO };
        let set = match of_row::<Set>(row.as_ref()) {
            Ok(set) => set,
            Err(refusal) => return refusal,
        };
        let has = |member: &[u8]| set.as_ref().is_some_and(|set| set.contains(member));
        Reply::Array(args.skip(2).iter().map(|member| Reply::Int(has(member).into())).collect()).into()
    })
}

/// `SMEMBERS key`
pub(super) fn smembers<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    read_shared(arg(args, 1), Reply::Set(Vec::new()).into(), |_: &Set| Elements::Members)
}

/// `SPOP key [count]`
pub(super) fn spop<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    if args.len() > 3 {
        return error_reply::SYNTAX.into();
    }
    let count = match args.get(2).map(parse_pop_count).transpose() {
        Ok(count) => count.unwrap_or(1),
        Err(refusal) => return refusal.into(),
    };
    // The seed is chosen before the commit, so that all replicas pop the same members.
    let step = SetStep::Pop { count, seed: context.rng.roll() };
    Plan::on_database(change(args, step), |_, args, outcome| {
        let taken = match outcome {
            Ok(Outcome::Elements(taken)) => taken.unwrap_or_default().into_iter(),
            Ok(_) => return Answer::NULL,
            Err(error) => return refused(error),
        };
        let mut taken = taken.map(|member| Reply::Bulk(member.into()));
        if args.len() > 2 {
            Reply::Set(taken.collect()).into()
        } else {
            taken.next().unwrap_or(Reply::Null).into()
        }
    })
}

/// `SRANDMEMBER key [count]`
pub(super) fn srandmember<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let draw = match RandomCount::read(args, None, context.rng.roll()) {
        Ok(draw) => draw,
        Err(refusal) => return refusal.into(),
    };
    read(arg(args, 1), move |set: Option<&Set>| {
        let places = match draw.places(set.map_or(0, Set::len), set.map_or(0, Set::memory)) {
            Ok(places) => places,
            Err(refusal) => return refusal,
        };
        let members = places.iter().filter_map(|place| set?.nth(*place));
        let mut members = members.map(|member| Reply::Bulk(member.into()));
        match draw.count {
            None => members.next().unwrap_or(Reply::Null).into(),
            Some(_) => Reply::Array(members.collect()).into(),
        }
    })
}

/// `SSCAN key cursor [MATCH pattern] [COUNT count]`
pub(super) fn sscan<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    scan(args, |scan, set: &Set| match set.as_fields() {
        Some(fields) => page(scan, fields, |member| vec![Reply::bulk(member.field())]),
        None => {
            page_reply(0, set.iter().filter(|member| scan.matches_name(member)).map(Reply::bulk).collect())
        }
    })
}

/// `SMOVE source destination member`
pub(super) fn smove<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::Guarded(vec![arg(args, 1), arg(args, 2)], |_, args, rows| {
        decide_move(args, rows).unwrap_or_else(Decision::Answered)
    })
}

fn decide_move<'a>(args: Args<'a>, rows: &[Option<Row>]) -> Result<Decision<'a>, Answer> {
    let [source, destination] = rows else { return Err(Answer::ZERO) };
    let Some(source) = of_row::<Set>(source.as_ref())? else { return Err(Answer::ZERO) };
    of_row::<Set>(destination.as_ref())?;
    let member = arg(args, 3);
    if !source.contains(member) {
        return Err(Answer::ZERO);
    }
    if arg(args, 1) == arg(args, 2) {
        return Err(Answer::ONE);
    }
    let step = |key, step| Op::ChangeSet { key: bytes(args, key), step };
    let ops = vec![step(1, SetStep::Remove(vec![member.into()])), step(2, SetStep::Add(vec![member.into()]))];
    Ok(Decision::Commit(ops, |_, _, outcomes| {
        outcomes.for_each(drop);
        Answer::ONE
    }))
}
