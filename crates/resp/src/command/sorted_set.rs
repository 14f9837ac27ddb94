//! Sorted sets: members in the order of their scores.

pub(in crate::command) mod algebra;
pub(in crate::command) mod pop;
pub(in crate::command) mod range;

use mnemon_store::collection::SortedSet;
use mnemon_store::op::{ScoreWhen, SortedSetStep};
use mnemon_store::{Op, OpError, Outcome, When};
use mnemon_table::Table;

use super::collection::{finish_int, number, read, refused};
use super::random_elements::RandomCount;
use super::scan::{page, page_reply, scan};
use crate::answer::Answer;
use crate::command::argument::{arg, bytes, is};
use crate::command::plan::{Context, Plan};
use crate::error_reply;
use crate::protocol::{Args, Reply};

/// Parses a score: a decimal number or an infinity.
fn score(text: &[u8]) -> Option<f64> {
    let number: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (!number.is_nan()).then_some(number)
}

fn change<'a>(args: Args<'a>, step: SortedSetStep<'a>) -> Op<'a> {
    Op::ChangeSortedSet { key: bytes(args, 1), step }
}

/// The options of `ZADD`.
struct ZaddOptions {
    when: When,
    score: ScoreWhen,
    counts_changed: bool,
    increments: bool,
    /// Index of the first score-member pair.
    first: usize,
}

impl ZaddOptions {
    fn parse(args: Args<'_>) -> Result<Self, Answer> {
        let (mut first, mut given) = (2, [false; 6]);
        let words = ["NX", "XX", "GT", "LT", "CH", "INCR"];
        while let Some(place) = words.iter().position(|word| is(word, arg(args, first))) {
            given[place] = true;
            first += 1;
        }
        let [only_new, only_present, higher, lower, counts_changed, increments] = given;
        let pairs = args.len() - first;
        if pairs == 0 || !pairs.is_multiple_of(2) {
            return Err(error_reply::SYNTAX);
        }
        if only_new && only_present {
            return Err(Answer::error("ERR XX and NX options at the same time are not compatible"));
        }
        if higher && lower || only_new && (higher || lower) {
            let text = "ERR GT, LT, and/or NX options at the same time are not compatible";
            return Err(Answer::error(text));
        }
        if increments && pairs > 2 {
            return Err(Answer::error("ERR INCR option supports a single increment-element pair"));
        }
        let when = match (only_new, only_present) {
            (true, _) => When::Absent,
            (_, true) => When::Present,
            _ => When::Always,
        };
        let score = match (higher, lower) {
            (true, _) => ScoreWhen::Higher,
            (_, true) => ScoreWhen::Lower,
            _ => ScoreWhen::Always,
        };
        Ok(Self { when, score, counts_changed, increments, first })
    }
}

/// `ZADD key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]`
pub(super) fn zadd<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let adding = match ZaddOptions::parse(args) {
        Ok(adding) => adding,
        Err(refusal) => return refusal.into(),
    };
    let ZaddOptions { when, score: score_when, .. } = adding;
    let pairs = (adding.first..args.len()).step_by(2);
    let members = pairs.map(|place| Some((score(arg(args, place))?, bytes(args, place + 1))));
    let Some(members) = members.collect::<Option<Vec<_>>>() else { return error_reply::NOT_A_FLOAT.into() };
    if adding.increments
        && let Some((by, member)) = members.first().cloned()
    {
        let step = SortedSetStep::Increment { member, by, when, score: score_when };
        return Plan::on_database(change(args, step), finish_score);
    }
    let step = SortedSetStep::Add { members, when, score: score_when };
    if adding.counts_changed {
        return Plan::on_database(change(args, step), |_, _, outcome| counted(outcome, true));
    }
    Plan::on_database(change(args, step), |_, _, outcome| counted(outcome, false))
}

fn counted(outcome: Result<Outcome, OpError>, with_changed: bool) -> Answer {
    match outcome {
        Ok(Outcome::Integers(counts)) => {
            Answer::Int(counts.into_iter().flatten().take(if with_changed { 2 } else { 1 }).sum())
        }
        Ok(_) => Answer::ZERO,
        Err(error) => refused(error),
    }
}

fn finish_score(_: &Table, _: Args<'_>, outcome: Result<Outcome, OpError>) -> Answer {
    match outcome {
        Ok(Outcome::Score(score)) => score.map_or(Reply::Null, Reply::Double).into(),
        Ok(_) => Answer::NULL,
        Err(error) => refused(error),
    }
}

/// `ZINCRBY key increment member`
pub(super) fn zincrby<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let Some(by) = score(arg(args, 2)) else { return error_reply::NOT_A_FLOAT.into() };
    let (when, score) = (When::Always, ScoreWhen::Always);
    let step = SortedSetStep::Increment { member: bytes(args, 3), by, when, score };
    Plan::on_database(change(args, step), finish_score)
}

/// `ZREM key member [member ...]`
pub(super) fn zrem<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let members = args.skip(2).iter().map(Into::into).collect();
    Plan::on_database(change(args, SortedSetStep::Remove(members)), finish_int)
}

/// `ZCARD key`
pub(super) fn zcard<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    read(arg(args, 1), |set: Option<&SortedSet>| number(set.map_or(0, SortedSet::len)))
}

/// `ZSCORE key member`
pub(super) fn zscore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let member = arg(args, 2).to_vec();
    read(arg(args, 1), move |set: Option<&SortedSet>| score_reply(set, &member).into())
}

fn score_reply(set: Option<&SortedSet>, member: &[u8]) -> Reply {
    set.and_then(|set| set.score(member)).map_or(Reply::Null, Reply::Double)
}

/// `ZMSCORE key member [member ...]`
pub(super) fn zmscore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let members: Vec<Vec<u8>> = args.skip(2).iter().map(<[u8]>::to_vec).collect();
    read(arg(args, 1), move |set: Option<&SortedSet>| {
        Reply::Array(members.iter().map(|member| score_reply(set, member)).collect()).into()
    })
}

fn rank<'a>(args: Args<'a>, reversed: bool) -> Plan<'a> {
    let with_score = match args.len() {
        3 => false,
        4 if is("WITHSCORE", arg(args, 3)) => true,
        4 => return error_reply::SYNTAX.into(),
        _ => return error_reply::arity(if reversed { "zrevrank" } else { "zrank" }).into(),
    };
    let member = arg(args, 2).to_vec();
    read(arg(args, 1), move |set: Option<&SortedSet>| {
        let rank = set.and_then(|set| {
            let rank = set.rank(&member)?;
            Some(if reversed { set.len() - 1 - rank } else { rank })
        });
        if !with_score {
            return rank.map_or(Answer::NULL, number);
        }
        let pair = |rank: usize| Reply::Array(vec![Reply::Int(rank as i64), score_reply(set, &member)]);
        rank.map_or(Reply::NullArray, pair).into()
    })
}

/// `ZRANK key member [WITHSCORE]`
pub(super) fn zrank<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    rank(args, false)
}

/// `ZREVRANK key member [WITHSCORE]`
pub(super) fn zrevrank<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    rank(args, true)
}

/// `ZRANDMEMBER key [count [WITHSCORES]]`
pub(super) fn zrandmember<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let draw = match RandomCount::read(args, Some("WITHSCORES"), context.rng.roll()) {
        Ok(draw) => draw,
        Err(refusal) => return refusal.into(),
    };
    read(arg(args, 1), move |set: Option<&SortedSet>| {
        let places = match draw.places(set.map_or(0, SortedSet::len), set.map_or(0, SortedSet::memory)) {
            Ok(places) => places,
            Err(refusal) => return refusal,
        };
        let mut members = places.iter().filter_map(|place| set?.get(*place));
        if draw.count.is_none() {
            return members.next().map_or(Reply::Null, |(member, _)| Reply::bulk(member)).into();
        }
        if draw.with_values {
            return scored(members).into();
        }
        Reply::Array(members.map(|(member, _)| Reply::bulk(member)).collect()).into()
    })
}

/// Members with their scores.
fn scored<M: AsRef<[u8]>>(members: impl Iterator<Item = (M, f64)>) -> Reply {
    Reply::Pairs(members.map(|(member, score)| (Reply::bulk(member), Reply::Double(score))).collect())
}

/// `ZSCAN key cursor [MATCH pattern] [COUNT count]`
pub(super) fn zscan<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    scan(args, |scan, set: &SortedSet| {
        // `ZSCAN` returns scores as strings, even in RESP3.
        let text = |score: f64| Reply::Bulk(crate::protocol::double_text(score));
        if let Some(fields) = set.as_fields() {
            return page(scan, fields, |member| {
                let score = set.score(member.field()).unwrap_or_default();
                vec![Reply::bulk(member.field()), text(score)]
            });
        }
        let wanted = set.iter().filter(|(member, _)| scan.matches_name(member));
        page_reply(0, wanted.flat_map(|(member, score)| [Reply::bulk(member), text(score)]).collect())
    })
}
