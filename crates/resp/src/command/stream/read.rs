//! `XREAD` and `XREADGROUP`: read new entries from several streams.

use mnemon_store::collection::{Stream, StreamId};
use mnemon_store::op::{GroupStep, StreamStep};
use mnemon_store::{Op, OpError, Outcome, Row, TableOp};
use mnemon_table::Table;

use super::{entry_reply, id_of, last_entry, owned_entry_reply};
use crate::answer::Answer;
use crate::command::START_IDS;
use crate::command::argument::{arg, integer, is};
use crate::command::collection::{of_row, read_all, refused, rows};
use crate::command::plan::{Context, Outcomes, Plan, Target};
use crate::error_reply;
use crate::operator::decoded;
use crate::protocol::{Args, ArgsBuf, Reply};

/// The parsed arguments of a stream read.
struct XreadArgs<'a> {
    group: Option<(&'a [u8], &'a [u8])>,
    count: usize,
    acknowledged: bool,
    keys: Args<'a>,
    ids: Args<'a>,
}

/// The index of the `BLOCK` timeout; `None` if the command does not block.
pub(crate) fn timeout_index(args: Args<'_>) -> Option<usize> {
    let streams = args.iter().position(|word| is("STREAMS", word))?;
    args.first(streams).iter().position(|word| is("BLOCK", word)).map(|place| place + 1)
}

/// The group of an `XREADGROUP` that reads only new entries. Any other read either consumes nothing or never blocks.
pub(crate) fn consuming_group(args: Args<'_>) -> Option<&[u8]> {
    let reading = XreadArgs::parse(args, true).ok()?;
    let (group, _) = reading.group?;
    reading.ids.iter().all(|id| id == b">").then_some(group)
}

impl<'a> XreadArgs<'a> {
    fn parse(args: Args<'a>, of_group: bool) -> Result<Self, Answer> {
        let mut reading = Self {
            group: None,
            count: usize::MAX,
            acknowledged: false,
            keys: args.first(0),
            ids: args.first(0),
        };
        let mut place = 1;
        loop {
            let value = || args.get(place + 1).ok_or(error_reply::SYNTAX);
            match args.get(place).ok_or(error_reply::SYNTAX)? {
                option if is("COUNT", option) => {
                    let count = integer(value()?).ok_or(error_reply::NOT_AN_INTEGER)?.max(0);
                    reading.count =
                        usize::try_from(count).ok().filter(|count| *count > 0).unwrap_or(usize::MAX);
                }
                option if is("BLOCK", option) => {
                    value()?;
                }
                option if of_group && is("NOACK", option) => {
                    reading.acknowledged = true;
                    place -= 1;
                }
                option if of_group && is("GROUP", option) && args.len() > place + 2 => {
                    reading.group = Some((arg(args, place + 1), arg(args, place + 2)));
                    place += 1;
                }
                option if is("STREAMS", option) => break,
                _ => return Err(error_reply::SYNTAX),
            }
            place += 2;
        }
        let rest = args.skip(place + 1);
        if rest.is_empty() || !rest.len().is_multiple_of(2) {
            let text =
                "ERR Unbalanced 'xread' list of streams: for each stream key an ID or '$' must be specified.";
            return Err(Answer::error(text));
        }
        if of_group && reading.group.is_none() {
            return Err(Answer::error("ERR Missing GROUP option for XREADGROUP"));
        }
        let half = rest.len() / 2;
        (reading.keys, reading.ids) = (rest.first(half), rest.skip(half));
        Ok(reading)
    }
}

/// Replies with the streams that have entries, or with null if none has any.
fn answer(keys: Args<'_>, entries: Vec<Option<Vec<Reply>>>) -> Answer {
    let found = keys
        .iter()
        .zip(entries)
        .filter_map(|(key, entries)| Some((Reply::bulk(key), Reply::Array(entries?))));
    let found: Vec<(Reply, Reply)> = found.collect();
    if found.is_empty() { Reply::NullArray.into() } else { Answer::Named(found) }
}

/// `XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]`
pub(in crate::command) fn xread<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let reading = match XreadArgs::parse(args, false) {
        Ok(reading) => reading,
        Err(refusal) => return refusal.into(),
    };
    for id in reading.ids.iter() {
        if id == b">" {
            let text = "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> \
                        option.";
            return Answer::error(text).into();
        }
        if !matches!(id, b"$" | b"+")
            && let Err(refusal) = id_of(id, 0)
        {
            return refusal.into();
        }
    }
    read_all(context, reading.keys.iter(), |_, args, outcomes| {
        let Ok(reading) = XreadArgs::parse(args, false) else { return error_reply::SYNTAX };
        let rows = rows(outcomes);
        let mut all = Vec::with_capacity(rows.len());
        for (row, id) in rows.iter().zip(reading.ids) {
            let stream = match of_row::<Stream>(row.as_ref()) {
                Ok(stream) => stream,
                Err(refusal) => return refusal,
            };
            let stream = stream.as_deref();
            let first = match id {
                b"+" => stream.and_then(last_entry).map(|entry| entry.id()),
                // `$` refers to the last entry, so there is nothing to read yet.
                _ => id_of(id, 0).ok().and_then(StreamId::next),
            };
            let entries: Vec<Reply> = stream
                .zip(first)
                .into_iter()
                .flat_map(|(stream, first)| stream.range(first..=StreamId::MAX))
                .take(reading.count)
                .map(|entry| entry_reply(&entry))
                .collect();
            all.push((!entries.is_empty()).then_some(entries));
        }
        answer(reading.keys, all)
    })
}

/// The internal command [`START_IDS`]. Takes the arguments of `XREAD` and returns its IDs, each `$` replaced by the stream's last ID.
pub(in crate::command) fn start_ids<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let reading = match XreadArgs::parse(args, false) {
        Ok(reading) => reading,
        Err(refusal) => return refusal.into(),
    };
    read_all(context, reading.keys.iter(), |_, args, outcomes| {
        let Ok(reading) = XreadArgs::parse(args, false) else { return error_reply::SYNTAX };
        let resolve = |(row, id): (Option<Row>, &[u8])| {
            if id != b"$" {
                return Reply::bulk(id);
            }
            // Ignore a key of the wrong type here; the `XREAD` that follows reports it.
            let stream = of_row::<Stream>(row.as_ref()).ok().flatten();
            Reply::bulk(stream.map_or(StreamId::MIN, |stream| stream.facts().last).to_string())
        };
        Reply::Array(rows(outcomes).into_iter().zip(reading.ids).map(resolve).collect()).into()
    })
}

/// The [`START_IDS`] request for an `XREAD`; `None` if it has no `$`.
pub(crate) fn start_ids_request(args: Args<'_>) -> Option<ArgsBuf> {
    let has_dollar = XreadArgs::parse(args, false).ok()?.ids.iter().any(|id| id == b"$");
    has_dollar.then(|| std::iter::once(START_IDS.name.as_bytes()).chain(args.skip(1)).collect())
}

/// An `XREAD` with its IDs replaced by the reply to [`START_IDS`].
///
/// # Errors
/// Returns `reply` if it is an error.
pub(crate) fn with_start_ids(args: Args<'_>, reply: Answer) -> Result<ArgsBuf, Answer> {
    let Reply::Array(ids) = decoded(&reply) else { return Err(reply) };
    let options_and_keys = args.first(args.len().saturating_sub(ids.len()));
    let ids = ids.iter().filter_map(|id| if let Reply::Bulk(id) = id { Some(&id[..]) } else { None });
    Ok(options_and_keys.iter().chain(ids).collect())
}

/// `XREADGROUP GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] id [id ...]`
pub(in crate::command) fn xreadgroup<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let reading = match XreadArgs::parse(args, true) {
        Ok(reading) => reading,
        Err(refusal) => return refusal.into(),
    };
    let Some((group, consumer)) = reading.group else { return error_reply::SYNTAX.into() };
    let table = context.database.id();
    let mut ops = Vec::with_capacity(reading.keys.len());
    for (key, id) in reading.keys.iter().zip(reading.ids) {
        let behind = match id {
            b">" => None,
            b"$" | b"+" => {
                let id = id.escape_ascii();
                let text = format!(
                    "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history of \
                     this consumer by specifying a proper ID, or use the > ID to get new messages. The {id} ID \
                     would just return an empty result set."
                );
                return Answer::failure(text).into();
            }
            id => match id_of(id, 0) {
                Ok(id) => Some(id),
                Err(refusal) => return refusal.into(),
            },
        };
        let (count, acknowledged) = (reading.count as u64, reading.acknowledged);
        let step = if behind.is_none() && context.database.has_newest_ops() {
            GroupStep::Poll { consumer: consumer.into(), count, acknowledged }
        } else {
            GroupStep::Read { consumer: consumer.into(), behind, count, acknowledged }
        };
        let op = Op::ChangeStream {
            key: key.into(),
            step: Box::new(StreamStep::Group { name: group.into(), step }),
        };
        ops.push(TableOp { table, op });
    }
    Plan::Many(Target::Database, ops, finish_group)
}

fn finish_group(_: &Table, args: Args<'_>, outcomes: &mut Outcomes<'_>) -> Answer {
    let Ok(reading) = XreadArgs::parse(args, true) else { return error_reply::SYNTAX };
    let mut all = Vec::new();
    for ((outcome, key), id) in outcomes.zip(reading.keys).zip(reading.ids) {
        match outcome {
            Ok(Outcome::Entries(entries)) => {
                // A read of a consumer's history includes the stream even if there are no entries.
                let is_history = id != b">";
                let entries: Vec<Reply> = entries.into_iter().map(owned_entry_reply).collect();
                all.push((is_history || !entries.is_empty()).then_some(entries));
            }
            Err(OpError::Missing | OpError::NoGroup) => {
                let group = reading.group.map_or(&[][..], |(group, _)| group);
                let text = [b"NOGROUP No such key '", key, b"' or consumer group '", group].concat();
                return Answer::RawError([&text[..], b"' in XREADGROUP with GROUP option"].concat());
            }
            Err(error) => return refused(error),
            Ok(_) => {}
        }
    }
    answer(reading.keys, all)
}
