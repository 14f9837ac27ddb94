//! Commands that pop from one of several lists or move an element between lists: `LMPOP`, `LMOVE` and their
//! blocking variants.

use mnemon_store::collection::{End, List};
use mnemon_store::op::ListStep;
use mnemon_store::{Op, Outcome, Row, When};
use mnemon_table::Table;

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::collection::of_row;
use crate::command::plan::{Context, Decision, Outcomes, Plan};
use crate::command::pop::{Ordered, end, pop_one, pop_several};
use crate::protocol::{Args, Reply};

impl Ordered for List {
    const ENDS: [&'static str; 2] = ["LEFT", "RIGHT"];

    fn popped(key: &[u8], end: End, count: u64) -> Op<'_> {
        Op::ChangeList { key: key.into(), step: ListStep::Pop { end, count } }
    }

    fn taken(outcome: Outcome) -> Option<Vec<Vec<Reply>>> {
        let Outcome::Elements(taken) = outcome else { return None };
        Some(taken?.into_iter().map(|element| vec![Reply::Bulk(element.into())]).collect())
    }
}

/// `LMPOP numkeys key [key ...] LEFT|RIGHT [COUNT count]`
pub(in crate::command) fn lmpop<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop_several::<List, 1>(args)
}

/// `BLMPOP timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]`: one attempt; the client does the
/// blocking.
pub(in crate::command) fn blmpop<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop_several::<List, 2>(args)
}

/// `BLPOP key [key ...] timeout`: one attempt; the client does the blocking.
pub(in crate::command) fn blpop<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop_one::<List, false>(args)
}

/// `BRPOP key [key ...] timeout`: one attempt; the client does the blocking.
pub(in crate::command) fn brpop<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop_one::<List, true>(args)
}

/// `LMOVE source destination LEFT|RIGHT LEFT|RIGHT`, or one non-blocking attempt of `BLMOVE`.
pub(in crate::command) fn lmove<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    if let Err(refusal) = ends(args) {
        return refusal.into();
    }
    plan_move(args, |_, args, rows| match ends(args) {
        Ok((from, to)) => decide_move(args, rows, from, to),
        Err(refusal) => Decision::Answered(refusal),
    })
}

/// Parses the `LEFT|RIGHT` arguments for the source and the destination.
fn ends(args: Args<'_>) -> Result<(End, End), Answer> {
    Ok((end::<List>(arg(args, 3))?, end::<List>(arg(args, 4))?))
}

/// `RPOPLPUSH source destination`, or one non-blocking attempt of `BRPOPLPUSH`.
pub(in crate::command) fn rpoplpush<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    plan_move(args, |_, args, rows| decide_move(args, rows, End::Last, End::First))
}

fn plan_move<'a>(args: Args<'a>, decide: crate::command::Decide) -> Plan<'a> {
    Plan::Guarded(vec![arg(args, 1), arg(args, 2)], decide)
}

fn decide_move<'a>(args: Args<'a>, rows: &[Option<Row>], from: End, to: End) -> Decision<'a> {
    let [source, destination] = rows else { return Decision::Answered(Answer::NULL) };
    let list = of_row::<List>(source.as_ref());
    let element = match &list {
        Ok(None) => return Decision::Answered(Answer::NULL),
        Ok(Some(list)) => list.get(if from == End::First { 0 } else { -1 }),
        Err(refusal) => return Decision::Answered(refusal.clone()),
    };
    if let Err(refusal) = of_row::<List>(destination.as_ref()) {
        return Decision::Answered(refusal);
    }
    let elements = element.map(|element| element.to_vec().into()).into_iter().collect();
    let step = ListStep::Push { end: to, elements, when: When::Always };
    let push = Op::ChangeList { key: arg(args, 2).into(), step };
    // Push first, as Redis does. If the source is also the destination, it then never becomes empty and loses its TTL.
    Decision::Commit(vec![push, List::popped(arg(args, 1), from, 1)], finish_move)
}

fn finish_move(_: &Table, _: Args<'_>, outcomes: &mut Outcomes<'_>) -> Answer {
    let elements = |outcome| if let Ok(Outcome::Elements(taken)) = outcome { taken } else { None };
    let mut taken = outcomes.filter_map(elements).flatten();
    taken.next().map_or(Reply::Null, |element| Reply::Bulk(element.into())).into()
}
