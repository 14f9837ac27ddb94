//! Pops from the ends of sorted sets: `ZPOPMIN`, `ZPOPMAX`, `ZMPOP` and their blocking variants.

use mnemon_store::collection::{End, SortedSet};
use mnemon_store::op::SortedSetStep;
use mnemon_store::{Op, Outcome};

use super::scored;
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::collection::{parse_pop_count, refused};
use crate::command::plan::{Context, Plan};
use crate::command::pop::{Ordered, pop_one, pop_several};
use crate::error_reply;
use crate::protocol::{Args, Reply};

impl Ordered for SortedSet {
    const ENDS: [&'static str; 2] = ["MIN", "MAX"];

    fn popped(key: &[u8], end: End, count: u64) -> Op<'_> {
        Op::ChangeSortedSet { key: key.into(), step: SortedSetStep::Pop { end, count } }
    }

    fn taken(outcome: Outcome) -> Option<Vec<Vec<Reply>>> {
        let Outcome::Members(members) = outcome else { return None };
        (!members.is_empty()).then(|| members.into_iter().map(|member| parts(member).into()).collect())
    }
}

fn parts((member, score): (Box<[u8]>, f64)) -> [Reply; 2] {
    [Reply::Bulk(member.into()), Reply::Double(score)]
}

fn pop<'a>(args: Args<'a>, end: End) -> Plan<'a> {
    if args.len() > 3 {
        return error_reply::SYNTAX.into();
    }
    let count = match args.get(2).map(parse_pop_count).transpose() {
        Ok(count) => count.unwrap_or(1),
        Err(refusal) => return refusal.into(),
    };
    Plan::on_database(SortedSet::popped(arg(args, 1), end, count), |_, args, outcome| match outcome {
        Ok(Outcome::Members(members)) if args.len() > 2 => scored(members.into_iter()).into(),
        Ok(Outcome::Members(members)) => Reply::Array(members.into_iter().flat_map(parts).collect()).into(),
        Ok(_) => Answer::NULL,
        Err(error) => refused(error),
    })
}

/// `ZPOPMIN key [count]`
pub(in crate::command) fn zpopmin<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop(args, End::First)
}

/// `ZPOPMAX key [count]`
pub(in crate::command) fn zpopmax<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop(args, End::Last)
}

/// `ZMPOP numkeys key [key ...] MIN|MAX [COUNT count]`
pub(in crate::command) fn zmpop<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop_several::<SortedSet, 1>(args)
}

/// `BZMPOP timeout numkeys key [key ...] MIN|MAX [COUNT count]`: one attempt; the client does the blocking.
pub(in crate::command) fn bzmpop<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop_several::<SortedSet, 2>(args)
}

/// `BZPOPMIN key [key ...] timeout`: one attempt; the client does the blocking.
pub(in crate::command) fn bzpopmin<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop_one::<SortedSet, false>(args)
}

/// `BZPOPMAX key [key ...] timeout`: one attempt; the client does the blocking.
pub(in crate::command) fn bzpopmax<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop_one::<SortedSet, true>(args)
}
