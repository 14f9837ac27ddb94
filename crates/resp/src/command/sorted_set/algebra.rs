//! Unions, intersections and differences of sorted sets. A plain set counts as one in which every score is 1.

use std::collections::HashMap;

use mnemon_store::collection::{Collection, SortedSet};
use mnemon_store::{KeyEvent, Row, Value};
use mnemon_table::Table;

use super::{score, scored};
use crate::answer::Answer;
use crate::command::argument::{arg, integer, is};
use crate::command::collection::{finish_written, number, read_all, rows, written};
use crate::command::plan::{Context, Decide, Decision, FinishMany, Outcomes, Plan};
use crate::command::set::algebra::{SetOperation, counted};
use crate::error_reply;
use crate::protocol::{Args, Reply};

#[derive(Clone, Copy)]
enum Aggregate {
    Sum,
    Min,
    Max,
}

impl Aggregate {
    fn of(self, one: f64, other: f64) -> f64 {
        match self {
            // The sum of opposite infinities is 0, not NaN.
            Self::Sum if (one + other).is_nan() => 0.0,
            Self::Sum => one + other,
            Self::Min => one.min(other),
            Self::Max => one.max(other),
        }
    }
}

/// The options of a union, intersection or difference.
struct Join {
    weights: Vec<f64>,
    aggregate: Aggregate,
    with_scores: bool,
}

impl Join {
    /// Parses `numkeys key [key ...]` at index `at`, and the options that follow.
    fn parse(args: Args<'_>, at: usize, how: SetOperation) -> Result<Self, Answer> {
        let stores = at == 2;
        let keys = input_keys(args, at)?;
        let options = args.skip(at + 1 + keys.len());
        let mut join = Self { weights: Vec::new(), aggregate: Aggregate::Sum, with_scores: false };
        let mut place = 0;
        while let Some(option) = options.get(place) {
            place += 1;
            match () {
                () if how != SetOperation::Difference
                    && is("WEIGHTS", option)
                    && options.len() >= place + keys.len() =>
                {
                    let weights = options.skip(place).first(keys.len());
                    let weights = weights.iter().map(score).collect::<Option<Vec<f64>>>();
                    join.weights = weights.ok_or(Answer::error("ERR weight value is not a float"))?;
                    place += keys.len();
                }
                () if how != SetOperation::Difference && is("AGGREGATE", option) && place < options.len() => {
                    join.aggregate = match arg(options, place) {
                        word if is("SUM", word) => Aggregate::Sum,
                        word if is("MIN", word) => Aggregate::Min,
                        word if is("MAX", word) => Aggregate::Max,
                        _ => return Err(error_reply::SYNTAX),
                    };
                    place += 1;
                }
                () if !stores && is("WITHSCORES", option) => join.with_scores = true,
                () => return Err(error_reply::SYNTAX),
            }
        }
        Ok(join)
    }

    fn weigh(&self, place: usize, score: f64) -> f64 {
        let weighed = self.weights.get(place).map_or(score, |weight| weight * score);
        if weighed.is_nan() { 0.0 } else { weighed }
    }

    fn joined(&self, how: SetOperation, inputs: &[Input<'_>]) -> SortedSet {
        match how {
            SetOperation::Union => {
                let mut scores: HashMap<&[u8], f64> = HashMap::new();
                for (place, input) in inputs.iter().enumerate() {
                    input.each(&mut |member, score| {
                        let score = self.weigh(place, score);
                        let sum = scores.entry(member);
                        sum.and_modify(|sum| *sum = self.aggregate.of(*sum, score)).or_insert(score);
                    });
                }
                scores.into_iter().collect()
            }
            SetOperation::Intersection => {
                let mut common = SortedSet::default();
                let smallest = inputs.iter().min_by_key(|input| input.len());
                smallest.iter().for_each(|smallest| {
                    smallest.each(&mut |member, _| {
                        let scores = inputs
                            .iter()
                            .enumerate()
                            .map(|(place, input)| input.score(member).map(|score| self.weigh(place, score)));
                        let scores: Option<Vec<f64>> = scores.collect();
                        let sum = scores.and_then(|scores| {
                            scores.into_iter().reduce(|one, other| self.aggregate.of(one, other))
                        });
                        if let Some(sum) = sum {
                            common.insert(member, sum);
                        }
                    });
                });
                common
            }
            SetOperation::Difference => {
                let mut left = SortedSet::default();
                if let [first, others @ ..] = inputs {
                    first.each(&mut |member, score| {
                        if !others.iter().any(|other| other.score(member).is_some()) {
                            left.insert(member, score);
                        }
                    });
                }
                left
            }
        }
    }
}

fn input_keys(args: Args<'_>, at: usize) -> Result<Args<'_>, Answer> {
    let count = integer(arg(args, at)).ok_or(error_reply::NOT_AN_INTEGER)?;
    let Some(count) = usize::try_from(count).ok().filter(|count| *count > 0) else {
        let name = String::from_utf8_lossy(args.name()).to_ascii_lowercase();
        return Err(Answer::failure(format!("ERR at least 1 input key is needed for '{name}' command")));
    };
    let keys = args.skip(at + 1);
    if count > keys.len() { Err(error_reply::SYNTAX) } else { Ok(keys.first(count)) }
}

/// A set or sorted set; `None` if the key does not exist.
struct Input<'r>(Option<&'r Collection>);

impl<'r> Input<'r> {
    fn all(rows: &'r [Option<Row>]) -> Result<Vec<Self>, Answer> {
        let input = |row: &'r Option<Row>| match row.as_ref().map(Row::value) {
            None => Ok(Self(None)),
            Some(Value::Collection(set @ (Collection::Set(_) | Collection::SortedSet(_)))) => {
                Ok(Self(Some(set)))
            }
            Some(_) => Err(error_reply::WRONG_TYPE),
        };
        rows.iter().map(input).collect()
    }

    fn len(&self) -> usize {
        self.0.map_or(0, Collection::len)
    }

    fn score(&self, member: &[u8]) -> Option<f64> {
        match self.0? {
            Collection::Set(set) => set.contains(member).then_some(1.0),
            Collection::SortedSet(set) => set.score(member),
            _ => None,
        }
    }

    fn each(&self, visit: &mut dyn FnMut(&'r [u8], f64)) {
        match self.0 {
            Some(Collection::Set(set)) => set.iter().for_each(|member| visit(member, 1.0)),
            Some(Collection::SortedSet(set)) => set.iter().for_each(|(member, score)| visit(member, score)),
            _ => {}
        }
    }
}

// As in Redis, a key of the wrong type is reported before an invalid option.
fn plan_read<'a>(context: &Context<'_>, args: Args<'a>, finish: FinishMany) -> Plan<'a> {
    match input_keys(args, 1) {
        Ok(keys) => read_all(context, keys.iter(), finish),
        Err(refusal) => refusal.into(),
    }
}

fn combined_reply(args: Args<'_>, outcomes: &mut Outcomes<'_>, how: SetOperation) -> Answer {
    let rows = rows(outcomes);
    match Input::all(&rows).and_then(|inputs| Ok((inputs, Join::parse(args, 1, how)?))) {
        Ok((inputs, join)) => {
            let joined = join.joined(how, &inputs);
            if join.with_scores {
                return scored(joined.iter()).into();
            }
            Reply::Array(joined.iter().map(|(member, _)| Reply::bulk(member)).collect()).into()
        }
        Err(refusal) => refusal,
    }
}

/// `ZUNION numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]`
pub(in crate::command) fn zunion<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    plan_read(context, args, |_, args, outcomes| combined_reply(args, outcomes, SetOperation::Union))
}

/// `ZINTER numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]`
pub(in crate::command) fn zinter<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    plan_read(context, args, |_, args, outcomes| combined_reply(args, outcomes, SetOperation::Intersection))
}

/// `ZDIFF numkeys key [key ...] [WITHSCORES]`
pub(in crate::command) fn zdiff<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    plan_read(context, args, |_, args, outcomes| combined_reply(args, outcomes, SetOperation::Difference))
}

fn store<'a>(args: Args<'a>, decide: Decide) -> Plan<'a> {
    match input_keys(args, 2) {
        Ok(keys) => Plan::Guarded(keys.iter().collect(), decide),
        Err(refusal) => refusal.into(),
    }
}

fn stored<'a>(table: &Table, args: Args<'a>, rows: &[Option<Row>], how: SetOperation) -> Decision<'a> {
    let event = match how {
        SetOperation::Union => KeyEvent::Zunionstore,
        SetOperation::Intersection => KeyEvent::Zinterstore,
        SetOperation::Difference => KeyEvent::Zdiffstore,
    };
    match Input::all(rows).and_then(|inputs| Ok((inputs, Join::parse(args, 2, how)?))) {
        Ok((inputs, join)) => {
            // A member of a plain set is then stored twice, and a union also keeps a table of the scores.
            Decision::reserving(table, 3 * how.input_bytes(rows), || {
                Decision::Commit(
                    written(table, event, arg(args, 1), join.joined(how, &inputs)),
                    finish_written,
                )
            })
        }
        Err(refusal) => Decision::Answered(refusal),
    }
}

/// `ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX]`
pub(in crate::command) fn zunionstore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    store(args, |table, args, rows| stored(table, args, rows, SetOperation::Union))
}

/// `ZINTERSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX]`
pub(in crate::command) fn zinterstore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    store(args, |table, args, rows| stored(table, args, rows, SetOperation::Intersection))
}

/// `ZDIFFSTORE destination numkeys key [key ...]`
pub(in crate::command) fn zdiffstore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    store(args, |table, args, rows| stored(table, args, rows, SetOperation::Difference))
}

fn zintercard_options(args: Args<'_>) -> Result<(Args<'_>, usize), Answer> {
    let keys = input_keys(args, 1)?;
    counted(keys, args.skip(2 + keys.len()))
}

/// `ZINTERCARD numkeys key [key ...] [LIMIT limit]`
pub(in crate::command) fn zintercard<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    plan_read(context, args, |_, args, outcomes| {
        let rows = rows(outcomes);
        let found = Input::all(&rows).and_then(|inputs| Ok((inputs, zintercard_options(args)?)));
        let (inputs, (_, limit)) = match found {
            Ok(found) => found,
            Err(refusal) => return refusal,
        };
        let mut count = 0;
        if let Some(smallest) = inputs.iter().min_by_key(|input| input.len()) {
            smallest.each(&mut |member, _| {
                count += usize::from(inputs.iter().all(|input| input.score(member).is_some()));
            });
        }
        number(count.min(limit))
    })
}
