//! Unions, intersections and differences of sorted sets. A plain set counts as one in which every score is 1.

use std::borrow::Cow;
use std::collections::HashMap;

use mnemon_store::collection::{Collection, SortedSet};
use mnemon_store::{KeyEvent, Row};
use mnemon_table::Table;

use super::{score, scored};
use crate::answer::Answer;
use crate::command::argument::{arg, integer, is};
use crate::command::collection::{finish_written, number, read_all, rows, written};
use crate::command::plan::{Context, Decide, Decision, FinishMany, Outcomes, Plan};
use crate::command::set::algebra::{SetOperation, counted};
use crate::error_reply;
use crate::protocol::{Args, Reply};

type Scored<'m> = (Cow<'m, [u8]>, f64);

#[derive(Clone, Copy, Default)]
enum Aggregate {
    #[default]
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
#[derive(Default)]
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
        let mut join = Self::default();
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
        let mut members: Vec<Scored<'_>> = match how {
            SetOperation::Union => {
                let mut scores = HashMap::new();
                for (place, input) in inputs.iter().enumerate() {
                    for (member, score) in input.iter() {
                        let score = self.weigh(place, score);
                        let sum = scores.entry(member);
                        sum.and_modify(|sum| *sum = self.aggregate.of(*sum, score)).or_insert(score);
                    }
                }
                scores.into_iter().collect()
            }
            SetOperation::Intersection => self.common(inputs).collect(),
            SetOperation::Difference => {
                let [first, others @ ..] = inputs else { return SortedSet::default() };
                first
                    .iter()
                    .filter(|(member, _)| others.iter().all(|other| other.score(member).is_none()))
                    .collect()
            }
        };
        // A sorted set is built fastest in its own order.
        members.sort_unstable_by(|one, other| one.1.total_cmp(&other.1).then_with(|| one.0.cmp(&other.0)));
        members.iter().map(|(member, score)| (&**member, *score)).collect()
    }

    /// The intersection, in the iteration order of the smallest input.
    fn common<'i>(&self, inputs: &'i [Input<'_>]) -> impl Iterator<Item = Scored<'i>> {
        let smallest = inputs.iter().enumerate().min_by_key(|(_, input)| input.len());
        let members =
            smallest.into_iter().flat_map(|(at, input)| input.iter().map(move |member| (at, member)));
        members.filter_map(|(at, (member, own))| {
            let mut sum = None;
            for (place, input) in inputs.iter().enumerate() {
                let score = self.weigh(place, if place == at { own } else { input.score(&member)? });
                sum = Some(sum.map_or(score, |sum| self.aggregate.of(sum, score)));
            }
            Some((member, sum?))
        })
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
struct Input<'r>(Option<Cow<'r, Collection>>);

impl<'r> Input<'r> {
    fn all(rows: &'r [Option<Row>]) -> Result<Vec<Self>, Answer> {
        let is_set =
            |value: &Cow<'_, Collection>| matches!(**value, Collection::Set(_) | Collection::SortedSet(_));
        let set = |row: &'r Row| row.as_collection().filter(is_set).ok_or(error_reply::WRONG_TYPE);
        let input = |row: &'r Option<Row>| row.as_ref().map(set).transpose().map(Self);
        rows.iter().map(input).collect()
    }

    fn len(&self) -> usize {
        self.0.as_deref().map_or(0, Collection::len)
    }

    fn score(&self, member: &[u8]) -> Option<f64> {
        match self.0.as_deref()? {
            Collection::Set(set) => set.contains(member).then_some(1.0),
            Collection::SortedSet(set) => set.score(member),
            _ => None,
        }
    }

    fn iter(&self) -> Box<dyn Iterator<Item = Scored<'_>> + '_> {
        match self.0.as_deref() {
            Some(Collection::Set(set)) => Box::new(set.iter().map(|member| (member, 1.0))),
            Some(Collection::SortedSet(set)) => {
                Box::new(set.iter().map(|(member, score)| (member.into(), score)))
            }
            _ => Box::new(std::iter::empty()),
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
        number(Join::default().common(&inputs).take(limit).count())
    })
}
