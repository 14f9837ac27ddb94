//! Lists: elements in insertion order.

pub(in crate::command) mod transfer;

use mnemon_store::collection::{End, List, positions};
use mnemon_store::op::ListStep;
use mnemon_store::{Op, OpError, Outcome, When};
use mnemon_table::Table;

use crate::answer::{Answer, Elements};
use crate::command::argument::{arg, bytes, integer, is};
use crate::command::collection::{finish_int, number, parse_pop_count, read, read_shared, refused};
use crate::command::plan::{Context, Plan};
use crate::error_reply;
use crate::protocol::{Args, Reply};

fn change<'a>(args: Args<'a>, step: ListStep<'a>) -> Op<'a> {
    Op::ChangeList { key: bytes(args, 1), step }
}

fn push<'a>(args: Args<'a>, end: End, when: When) -> Plan<'a> {
    let elements = args.skip(2).iter().map(Into::into).collect();
    Plan::on_database(change(args, ListStep::Push { end, elements, when }), finish_int)
}

/// `LPUSH key element [element ...]`
pub(super) fn lpush<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    push(args, End::First, When::Always)
}

/// `RPUSH key element [element ...]`
pub(super) fn rpush<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    push(args, End::Last, When::Always)
}

/// `LPUSHX key element [element ...]`
pub(super) fn lpushx<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    push(args, End::First, When::Present)
}

/// `RPUSHX key element [element ...]`
pub(super) fn rpushx<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    push(args, End::Last, When::Present)
}

fn pop<'a>(args: Args<'a>, end: End) -> Plan<'a> {
    if args.len() > 3 {
        return error_reply::arity(&String::from_utf8_lossy(args.name()).to_ascii_lowercase()).into();
    }
    let count = match args.get(2).map(parse_pop_count).transpose() {
        Ok(count) => count.unwrap_or(1),
        Err(refusal) => return refusal.into(),
    };
    Plan::on_database(change(args, ListStep::Pop { end, count }), |_, args, outcome| match outcome {
        Ok(Outcome::Elements(taken)) if args.len() > 2 => match taken {
            Some(taken) => bulks(taken).into(),
            None => Reply::NullArray.into(),
        },
        Ok(Outcome::Elements(taken)) => taken
            .into_iter()
            .flatten()
            .next()
            .map_or(Reply::Null, |element| Reply::Bulk(element.into()))
            .into(),
        Ok(_) => Answer::NULL,
        Err(error) => refused(error),
    })
}

/// Popped elements as an array reply.
pub(super) fn bulks(elements: Vec<Box<[u8]>>) -> Reply {
    Reply::Array(elements.into_iter().map(|element| Reply::Bulk(element.into())).collect())
}

/// `LPOP key [count]`
pub(super) fn lpop<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop(args, End::First)
}

/// `RPOP key [count]`
pub(super) fn rpop<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    pop(args, End::Last)
}

/// `LLEN key`
pub(super) fn llen<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    read(arg(args, 1), |list: Option<&List>| number(list.map_or(0, List::len)))
}

/// `LINDEX key index`
pub(super) fn lindex<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let position = integer(arg(args, 2));
    read(arg(args, 1), move |list: Option<&List>| match (list, position) {
        (None, _) => Answer::NULL,
        (Some(_), None) => error_reply::NOT_AN_INTEGER,
        (Some(list), Some(position)) => list.get(position).map_or(Reply::Null, Reply::bulk).into(),
    })
}

/// Parses the `start` and `stop` arguments of a range.
pub(super) fn range(args: Args<'_>) -> Result<(i64, i64), Answer> {
    let position = |place| integer(arg(args, place)).ok_or(error_reply::NOT_AN_INTEGER);
    Ok((position(2)?, position(3)?))
}

/// `LRANGE key start stop`
pub(super) fn lrange<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let (start, stop) = match range(args) {
        Ok(range) => range,
        Err(refusal) => return refusal.into(),
    };
    read_shared(arg(args, 1), Reply::Array(Vec::new()).into(), move |list: &List| {
        Elements::Positions(positions(list.len(), start, stop))
    })
}

fn finish_ok(_: &Table, _: Args<'_>, outcome: Result<Outcome, OpError>) -> Answer {
    outcome.map_or_else(refused, |_| Answer::OK)
}

/// `LSET key index element`
pub(super) fn lset<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let Some(position) = integer(arg(args, 2)) else {
        // Redis reports a missing list before an invalid index.
        return read(arg(args, 1), |list: Option<&List>| {
            if list.is_some() { error_reply::NOT_AN_INTEGER } else { refused(OpError::Missing) }
        });
    };
    Plan::on_database(change(args, ListStep::Set { position, element: bytes(args, 3) }), finish_ok)
}

/// `LTRIM key start stop`
pub(super) fn ltrim<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    match range(args) {
        Ok((start, stop)) => Plan::on_database(change(args, ListStep::Trim { start, stop }), finish_ok),
        Err(refusal) => refusal.into(),
    }
}

/// `LINSERT key BEFORE|AFTER pivot element`
pub(super) fn linsert<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let before = is("BEFORE", arg(args, 2));
    if !before && !is("AFTER", arg(args, 2)) {
        return error_reply::SYNTAX.into();
    }
    let step = ListStep::Insert { pivot: bytes(args, 3), before, element: bytes(args, 4) };
    Plan::on_database(change(args, step), finish_int)
}

/// `LREM key count element`
pub(super) fn lrem<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let Some(count) = integer(arg(args, 2)) else { return error_reply::NOT_AN_INTEGER.into() };
    Plan::on_database(change(args, ListStep::Remove { count, element: bytes(args, 3) }), finish_int)
}

/// The arguments of `LPOS`.
struct Search {
    element: Vec<u8>,
    /// The first match to return. Negative values search from the tail.
    rank: i64,
    /// Number of matches to return; 0 means all. `None` returns one match, not wrapped in an array.
    count: Option<u64>,
    /// Maximum number of elements to examine; 0 means all.
    longest: u64,
}

impl Search {
    fn parse(args: Args<'_>) -> Result<Self, Answer> {
        let mut search = Self { element: arg(args, 2).to_vec(), rank: 1, count: None, longest: 0 };
        let mut place = 3;
        while let Some(option) = args.get(place) {
            let Some(value) = args.get(place + 1) else { return Err(error_reply::SYNTAX) };
            let natural = |refused| integer(value).and_then(|value| u64::try_from(value).ok()).ok_or(refused);
            if is("RANK", option) {
                search.rank = integer(value).ok_or(error_reply::NOT_AN_INTEGER)?;
                if search.rank == 0 {
                    let text = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or \
                                use negative to start from the end of the list";
                    return Err(Answer::error(text));
                }
            } else if is("COUNT", option) {
                search.count = Some(natural(Answer::error("ERR COUNT can't be negative"))?);
            } else if is("MAXLEN", option) {
                search.longest = natural(Answer::error("ERR MAXLEN can't be negative"))?;
            } else {
                return Err(error_reply::SYNTAX);
            }
            place += 2;
        }
        Ok(search)
    }

    fn answer(&self, list: Option<&List>) -> Answer {
        let found = list.map(|list| self.find(list)).unwrap_or_default();
        match self.count {
            Some(_) => Reply::Array(found.into_iter().map(Reply::Int).collect()).into(),
            None => found.first().map_or(Answer::NULL, |place| Answer::Int(*place)),
        }
    }

    fn find(&self, list: &List) -> Vec<i64> {
        let limit =
            |count: u64| if count == 0 { usize::MAX } else { usize::try_from(count).unwrap_or(usize::MAX) };
        let passed = usize::try_from(self.rank.unsigned_abs() - 1).unwrap_or(usize::MAX);
        let wanted = self.count.map_or(1, limit);
        let end = if self.rank > 0 { End::First } else { End::Last };
        let places = list.find(end, limit(self.longest), &self.element).skip(passed).take(wanted);
        places.map(|place| i64::try_from(place).unwrap_or(i64::MAX)).collect()
    }
}

/// `LPOS key element [RANK rank] [COUNT count] [MAXLEN len]`
pub(super) fn lpos<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    match Search::parse(args) {
        Ok(search) => read(arg(args, 1), move |list: Option<&List>| search.answer(list)),
        Err(refusal) => refusal.into(),
    }
}
