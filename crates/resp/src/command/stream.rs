//! Streams: entries ordered by the time at which they were added.

pub(in crate::command) mod group;
pub(in crate::command) mod info;
pub(crate) mod read;

use mnemon_store::collection::{Stream, StreamEntry, StreamId, StreamMetadata, StreamTrim};
use mnemon_store::op::{Entry, NewId, StreamStep};
use mnemon_store::{Op, OpError, Outcome, Row, When};

use super::collection::{finish_int, number, of_row, read as read_collection};
use crate::answer::Answer;
use crate::command::argument::{arg, bytes, integer, is};
use crate::command::plan::{Context, Decision, Plan};
use crate::error_reply;
use crate::protocol::{Args, Reply};

const INVALID: Answer = Answer::error("ERR Invalid stream ID specified as stream command argument");

/// Parses an entry ID. `sequence` is the default if the ID has no sequence number.
fn id_of(text: &[u8], sequence: u64) -> Result<StreamId, Answer> {
    let number = |digits: &[u8]| -> Result<u64, Answer> {
        let digits = std::str::from_utf8(digits).ok().filter(|text| !text.starts_with('+'));
        digits.and_then(|digits| digits.parse().ok()).ok_or(INVALID)
    };
    match text.iter().position(|byte| *byte == b'-') {
        Some(dash) => Ok(StreamId { ms: number(&text[..dash])?, sequence: number(&text[dash + 1..])? }),
        None => Ok(StreamId { ms: number(text)?, sequence }),
    }
}

/// Parses all arguments as entry IDs.
fn ids(args: Args<'_>) -> Result<Vec<StreamId>, Answer> {
    args.iter().map(|id| id_of(id, 0)).collect()
}

/// Parses a range bound: `-`, `+`, an ID, or `(` followed by an exclusive ID.
fn bound(text: &[u8], is_end: bool) -> Result<StreamId, Answer> {
    const NO_END: Answer = Answer::error("ERR invalid end ID for the interval");
    const NO_START: Answer = Answer::error("ERR invalid start ID for the interval");
    let sequence = if is_end { u64::MAX } else { 0 };
    match text {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        [b'(', id @ ..] if is_end => id_of(id, sequence)?.previous().ok_or(NO_END),
        [b'(', id @ ..] => id_of(id, sequence)?.next().ok_or(NO_START),
        id => id_of(id, sequence),
    }
}

fn id_reply(id: StreamId) -> Reply {
    Reply::Bulk(id.to_string().into_bytes())
}

fn entry_reply(entry: &StreamEntry<'_>) -> Reply {
    Reply::Array(vec![id_reply(entry.id()), Reply::Array(entry.fields().map(Reply::bulk).collect())])
}

fn owned_entry_reply((id, fields): Entry) -> Reply {
    let bulk = |field: Box<[u8]>| Reply::Bulk(field.into());
    let fields =
        fields.map_or(Reply::NullArray, |fields| Reply::Array(fields.into_iter().map(bulk).collect()));
    Reply::Array(vec![id_reply(id), fields])
}

/// The error reply for a failed stream operation.
#[cold]
fn refused(error: OpError) -> Answer {
    match error {
        OpError::IdTooLow => {
            Answer::error("ERR The ID specified in XADD is equal or smaller than the target stream top item")
        }
        OpError::NoMoreIds => {
            Answer::error("ERR The stream has exhausted the last possible ID, unable to add more items")
        }
        other => super::collection::refused(other),
    }
}

fn change<'a>(args: Args<'a>, step: StreamStep<'a>) -> Op<'a> {
    Op::ChangeStream { key: bytes(args, 1), step: Box::new(step) }
}

/// Parses `MAXLEN|MINID [=|~] threshold [LIMIT count]` at index `at`. Also returns the index of the next
/// argument.
fn trim_option(args: Args<'_>, at: usize) -> Result<(StreamTrim, usize), Answer> {
    let by_length = is("MAXLEN", arg(args, at));
    let is_near = arg(args, at + 1) == b"~";
    let mut place = if is_near || arg(args, at + 1) == b"=" { at + 2 } else { at + 1 };
    let threshold = args.get(place).ok_or(error_reply::SYNTAX)?;
    let trim = if by_length {
        let length = integer(threshold).ok_or(error_reply::NOT_AN_INTEGER)?;
        let length =
            u64::try_from(length).map_err(|_| Answer::error("ERR The MAXLEN argument must be >= 0."))?;
        StreamTrim::Length(length)
    } else {
        StreamTrim::Before(id_of(threshold, 0)?)
    };
    place += 1;
    if is("LIMIT", arg(args, place)) && args.get(place + 1).is_some() {
        let limit = integer(arg(args, place + 1)).ok_or(error_reply::NOT_AN_INTEGER)?;
        if limit < 0 {
            return Err(Answer::error("ERR The LIMIT argument must be >= 0."));
        }
        if !is_near {
            return Err(Answer::error("ERR syntax error, LIMIT cannot be used without the special ~ option"));
        }
        place += 2;
    }
    Ok((trim, place))
}

fn parse_xadd(args: Args<'_>) -> Result<StreamStep<'_>, Answer> {
    let (mut place, mut trim, mut when) = (2, None, When::Always);
    loop {
        match arg(args, place) {
            option if is("NOMKSTREAM", option) => {
                when = When::Present;
                place += 1;
            }
            option if is("MAXLEN", option) || is("MINID", option) => {
                if trim.is_some() {
                    let text =
                        "ERR syntax error, MAXLEN and MINID options at the same time are not compatible";
                    return Err(Answer::error(text));
                }
                let (found, behind) = trim_option(args, place)?;
                (trim, place) = (Some(found), behind);
            }
            _ => break,
        }
    }
    let id = match arg(args, place) {
        b"*" => NewId::Now,
        [ms @ .., b'-', b'*'] => NewId::At(id_of(ms, 0)?.ms),
        id => NewId::Given(id_of(id, 0)?),
    };
    let fields = args.skip(place + 1);
    if fields.is_empty() || !fields.len().is_multiple_of(2) {
        return Err(error_reply::arity("xadd"));
    }
    if id == NewId::Given(StreamId::MIN) {
        return Err(Answer::error("ERR The ID specified in XADD must be greater than 0-0"));
    }
    Ok(StreamStep::Add { id, fields: fields.iter().map(Into::into).collect(), trim, when })
}

/// `XADD key [NOMKSTREAM] [MAXLEN|MINID [=|~] threshold [LIMIT count]] *|id field value [field value ...]`
pub(super) fn xadd<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    match parse_xadd(args) {
        Ok(step) => Plan::on_database(change(args, step), |_, _, outcome| match outcome {
            Ok(Outcome::Id(id)) => id.map_or(Reply::Null, id_reply).into(),
            Ok(_) => Answer::NULL,
            Err(error) => refused(error),
        }),
        Err(refusal) => refusal.into(),
    }
}

/// `XLEN key`
pub(super) fn xlen<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    read_collection(arg(args, 1), |stream: Option<&Stream>| number(stream.map_or(0, Stream::len)))
}

fn range<'a>(args: Args<'a>, reversed: bool) -> Plan<'a> {
    let (first, last) = if reversed { (3, 2) } else { (2, 3) };
    let parse = || {
        let count = match args.len() {
            4 => None,
            6 if is("COUNT", arg(args, 4)) => {
                Some(integer(arg(args, 5)).ok_or(error_reply::NOT_AN_INTEGER)?.max(0))
            }
            _ => return Err(error_reply::SYNTAX),
        };
        let count = count.map_or(usize::MAX, |count| usize::try_from(count).unwrap_or(usize::MAX));
        Ok((bound(arg(args, first), false)?, bound(arg(args, last), true)?, count))
    };
    let (from, to, count) = match parse() {
        Ok(range) => range,
        Err(refusal) => return refusal.into(),
    };
    read_collection(arg(args, 1), move |stream: Option<&Stream>| {
        let Some(stream) = stream else { return Reply::Array(Vec::new()).into() };
        if count == 0 {
            return Reply::NullArray.into();
        }
        let entries: Vec<Reply> = if reversed {
            let (first, behind) =
                (stream.place(from), to.next().map_or(stream.len(), |next| stream.place(next)));
            stream.at(first..behind).rev().take(count).map(|entry| entry_reply(&entry)).collect()
        } else {
            stream.range(from..=to).take(count).map(|entry| entry_reply(&entry)).collect()
        };
        Reply::Array(entries).into()
    })
}

/// `XRANGE key start end [COUNT count]`
pub(super) fn xrange<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    range(args, false)
}

/// `XREVRANGE key end start [COUNT count]`
pub(super) fn xrevrange<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    range(args, true)
}

/// `XDEL key id [id ...]`
pub(super) fn xdel<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    match ids(args.skip(2)) {
        Ok(ids) => Plan::on_database(change(args, StreamStep::Delete(ids)), finish_int),
        Err(refusal) => refusal.into(),
    }
}

/// `XTRIM key MAXLEN|MINID [=|~] threshold [LIMIT count]`
pub(super) fn xtrim<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    if !is("MAXLEN", arg(args, 2)) && !is("MINID", arg(args, 2)) {
        return error_reply::SYNTAX.into();
    }
    match trim_option(args, 2) {
        Ok((trim, behind)) if behind == args.len() => {
            Plan::on_database(change(args, StreamStep::Trim(trim)), finish_int)
        }
        Ok(_) => error_reply::SYNTAX.into(),
        Err(refusal) => refusal.into(),
    }
}

/// `XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]`
pub(super) fn xsetid<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    Plan::Guarded(vec![arg(args, 1)], |_, args, rows| {
        let step = match new_metadata(args, rows.first().and_then(Option::as_ref)) {
            Ok(metadata) => StreamStep::SetMetadata(metadata),
            Err(refusal) => return Decision::Answered(refusal),
        };
        Decision::Commit(vec![change(args, step)], |_, _, outcomes| match outcomes.last() {
            Some(Err(error)) => refused(error),
            _ => Answer::OK,
        })
    })
}

/// Validates the arguments of `XSETID` against the stream in `row`.
fn new_metadata(args: Args<'_>, row: Option<&Row>) -> Result<StreamMetadata, Answer> {
    let (last, mut added, mut last_deleted) = (id_of(arg(args, 2), 0)?, None, StreamId::MIN);
    for place in (3..args.len()).step_by(2) {
        let value = args.get(place + 1).ok_or(error_reply::SYNTAX)?;
        match arg(args, place) {
            option if is("ENTRIESADDED", option) => {
                let count = u64::try_from(integer(value).ok_or(error_reply::NOT_AN_INTEGER)?);
                added = Some(count.map_err(|_| Answer::error("ERR entries_added must be positive"))?);
            }
            option if is("MAXDELETEDID", option) => last_deleted = id_of(value, 0)?,
            _ => return Err(error_reply::SYNTAX),
        }
    }
    if last < last_deleted {
        let text = "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id";
        return Err(Answer::error(text));
    }
    let stream = of_row::<Stream>(row)?.ok_or(Answer::error("ERR no such key"))?;
    if last_entry(&stream).is_some_and(|entry| last < entry.id()) {
        return Err(Answer::error(
            "ERR The ID specified in XSETID is smaller than the target stream top item",
        ));
    }
    if added.is_some_and(|added| added < stream.len() as u64) {
        let text = "ERR The entries_added specified in XSETID is smaller than the target stream length";
        return Err(Answer::error(text));
    }
    let mut metadata = StreamMetadata { last, ..stream.facts() };
    metadata.added = added.unwrap_or(metadata.added);
    if last_deleted != StreamId::MIN {
        metadata.last_deleted = last_deleted;
    }
    Ok(metadata)
}

fn last_entry(stream: &Stream) -> Option<StreamEntry<'_>> {
    stream.nth(stream.len().checked_sub(1)?)
}
