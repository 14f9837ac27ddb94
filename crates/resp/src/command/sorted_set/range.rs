//! Ranges of a sorted set: by rank, by score, or lexicographically when all scores are equal.

use std::ops::Range;

use mnemon_store::collection::{LexBound, ScoreBound, SortedSet, Span};
use mnemon_store::op::SortedSetStep;
use mnemon_store::{KeyEvent, Op};

use super::{change, score};
use crate::answer::{Answer, Elements};
use crate::command::argument::{arg, integer, is};
use crate::command::collection::{finish_int, finish_written, number, of_row, read, read_shared, written};
use crate::command::plan::{Context, Decision, Plan};
use crate::error_reply;
use crate::protocol::{Args, Reply};

const INVALID_SCORE_RANGE: Answer = Answer::error("ERR min or max is not a float");
const INVALID_LEX_RANGE: Answer = Answer::error("ERR min or max not valid string range item");

/// The kind of a range's bounds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RangeKind {
    Rank,
    Score,
    Member,
}

fn score_bound(text: &[u8]) -> Option<ScoreBound> {
    let (excluded, number) = match text {
        [b'(', number @ ..] => (true, number),
        number => (false, number),
    };
    // Redis uses C's `strtod`, which parses an empty string as zero.
    let score = if number.is_empty() { 0.0 } else { score(number)? };
    Some(ScoreBound { score, excluded })
}

fn member_bound(text: &[u8]) -> Option<LexBound> {
    match text {
        b"-" => Some(LexBound::Lowest),
        b"+" => Some(LexBound::Highest),
        [b'[', member @ ..] => Some(LexBound::At(member.to_vec())),
        [b'(', member @ ..] => Some(LexBound::Beyond(member.to_vec())),
        _ => None,
    }
}

fn span(by: RangeKind, min: &[u8], max: &[u8]) -> Result<Span, Answer> {
    match by {
        RangeKind::Rank => {
            let rank = |text| integer(text).ok_or(error_reply::NOT_AN_INTEGER);
            Ok(Span::Ranks(rank(min)?, rank(max)?))
        }
        RangeKind::Score => {
            let bounds = score_bound(min).zip(score_bound(max)).ok_or(INVALID_SCORE_RANGE)?;
            Ok(Span::Scores(bounds.0, bounds.1))
        }
        RangeKind::Member => {
            let bounds = member_bound(min).zip(member_bound(max)).ok_or(INVALID_LEX_RANGE)?;
            Ok(Span::Members(bounds.0, bounds.1))
        }
    }
}

/// A range query.
struct Query {
    span: Span,
    reversed: bool,
    /// The offset and count. A negative count means all.
    limit: Option<(i64, i64)>,
    with_scores: bool,
}

impl Query {
    /// Parses `min max` at index `at`, and the options that follow. `given` holds the range kind and whether
    /// the order is reversed, for commands whose name implies them, such as `ZREVRANGEBYSCORE`.
    fn parse(
        args: Args<'_>,
        at: usize,
        given: Option<(RangeKind, bool)>,
        may_have_scores: bool,
    ) -> Result<Self, Answer> {
        let (mut by, mut reversed) = given.unwrap_or((RangeKind::Rank, false));
        let (mut limit, mut with_scores) = (None, false);
        let mut place = at + 2;
        while let Some(option) = args.get(place) {
            place += 1;
            match () {
                () if may_have_scores && is("WITHSCORES", option) => with_scores = true,
                () if is("LIMIT", option) && place + 1 < args.len() => {
                    let number = |place| integer(arg(args, place)).ok_or(error_reply::NOT_AN_INTEGER);
                    limit = Some((number(place)?, number(place + 1)?));
                    place += 2;
                }
                () if given.is_none() && is("REV", option) => reversed = true,
                () if given.is_none() && is("BYLEX", option) => by = RangeKind::Member,
                () if given.is_none() && is("BYSCORE", option) => by = RangeKind::Score,
                () => return Err(error_reply::SYNTAX),
            }
        }
        // For a range of ranks, Redis accepts `LIMIT` only with a count of -1, and ignores it.
        if by == RangeKind::Rank && limit.take().is_some_and(|(_, wanted)| wanted != -1) {
            let text =
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX";
            return Err(Answer::error(text));
        }
        if with_scores && by == RangeKind::Member {
            let text = "ERR syntax error, WITHSCORES not supported in combination with BYLEX";
            return Err(Answer::error(text));
        }
        let (min, max) = if reversed && by != RangeKind::Rank { (at + 1, at) } else { (at, at + 1) };
        Ok(Self { span: span(by, arg(args, min), arg(args, max))?, reversed, limit, with_scores })
    }

    fn ranks(&self, set: &SortedSet) -> Range<usize> {
        let mut ranks = set.ranks(&self.span);
        if self.reversed && matches!(self.span, Span::Ranks(..)) {
            ranks = set.len() - ranks.end..set.len() - ranks.start;
        }
        let Some((passed, wanted)) = self.limit else { return ranks };
        let Ok(passed) = usize::try_from(passed) else { return 0..0 };
        let passed = passed.min(ranks.len());
        let wanted = usize::try_from(wanted).unwrap_or(usize::MAX).min(ranks.len() - passed);
        if self.reversed {
            let end = ranks.end - passed;
            return end - wanted..end;
        }
        let start = ranks.start + passed;
        start..start + wanted
    }
}

fn ask<'a>(args: Args<'a>, given: Option<(RangeKind, bool)>) -> Plan<'a> {
    let query = match Query::parse(args, 2, given, true) {
        Ok(query) => query,
        Err(refusal) => return refusal.into(),
    };
    read_shared(arg(args, 1), Reply::Array(Vec::new()).into(), move |set: &SortedSet| Elements::Ranks {
        ranks: query.ranks(set),
        reversed: query.reversed,
        with_scores: query.with_scores,
    })
}

/// `ZRANGE key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`
pub(in crate::command) fn zrange<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    ask(args, None)
}

/// `ZREVRANGE key start stop [WITHSCORES]`
pub(in crate::command) fn zrevrange<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    ask(args, Some((RangeKind::Rank, true)))
}

/// `ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]`
pub(in crate::command) fn zrangebyscore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    ask(args, Some((RangeKind::Score, false)))
}

/// `ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]`
pub(in crate::command) fn zrevrangebyscore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    ask(args, Some((RangeKind::Score, true)))
}

/// `ZRANGEBYLEX key min max [LIMIT offset count]`
pub(in crate::command) fn zrangebylex<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    ask(args, Some((RangeKind::Member, false)))
}

/// `ZREVRANGEBYLEX key max min [LIMIT offset count]`
pub(in crate::command) fn zrevrangebylex<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    ask(args, Some((RangeKind::Member, true)))
}

/// `ZRANGESTORE destination source min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]`
pub(in crate::command) fn zrangestore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    if let Err(refusal) = Query::parse(args, 3, None, false) {
        return refusal.into();
    }
    Plan::Guarded(vec![arg(args, 2)], |table, args, rows| {
        let found = of_row::<SortedSet>(rows.first().and_then(Option::as_ref));
        match found.and_then(|set| Ok((set, Query::parse(args, 3, None, false)?))) {
            Ok((set, query)) => {
                let members = || set.iter().flat_map(|set| set.range(query.ranks(set)));
                // A sorted set stores each member twice, with its score.
                let bytes = members().map(|member| 2 * (member.0.len() + size_of_val(&member))).sum();
                Decision::reserving(table, bytes, || {
                    let stored = members().collect::<SortedSet>();
                    Decision::Commit(
                        written(table, KeyEvent::Zrangestore, arg(args, 1), stored),
                        finish_written,
                    )
                })
            }
            Err(refusal) => Decision::Answered(refusal),
        }
    })
}

fn count<'a>(args: Args<'a>, by: RangeKind) -> Plan<'a> {
    match span(by, arg(args, 2), arg(args, 3)) {
        Ok(span) => read(arg(args, 1), move |set: Option<&SortedSet>| {
            number(set.map_or(0, |set| set.ranks(&span).len()))
        }),
        Err(refusal) => refusal.into(),
    }
}

/// `ZCOUNT key min max`
pub(in crate::command) fn zcount<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    count(args, RangeKind::Score)
}

/// `ZLEXCOUNT key min max`
pub(in crate::command) fn zlexcount<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    count(args, RangeKind::Member)
}

fn remove<'a>(args: Args<'a>, by: RangeKind) -> Plan<'a> {
    let op: Result<Op<'a>, Answer> =
        span(by, arg(args, 2), arg(args, 3)).map(|span| change(args, SortedSetStep::RemoveSpan(span)));
    match op {
        Ok(op) => Plan::on_database(op, finish_int),
        Err(refusal) => refusal.into(),
    }
}

/// `ZREMRANGEBYRANK key start stop`
pub(in crate::command) fn zremrangebyrank<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    remove(args, RangeKind::Rank)
}

/// `ZREMRANGEBYSCORE key min max`
pub(in crate::command) fn zremrangebyscore<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    remove(args, RangeKind::Score)
}

/// `ZREMRANGEBYLEX key min max`
pub(in crate::command) fn zremrangebylex<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    remove(args, RangeKind::Member)
}
