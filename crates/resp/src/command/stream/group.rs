//! Consumer groups: `XGROUP`, `XACK`, `XPENDING`, `XCLAIM`, `XAUTOCLAIM`.

use mnemon_store::collection::{Claim, Group, Stream, StreamId};
use mnemon_store::op::{GroupStep, StreamStep};
use mnemon_store::{Op, OpError, Outcome};
use mnemon_table::Table;

use super::{bound, id_of, id_reply, ids, owned_entry_reply};
use crate::answer::Answer;
use crate::command::argument::{arg, bytes, integer, is};
use crate::command::channel::help;
use crate::command::collection::{finish_int, read, refused};
use crate::command::entry::Subcommand;
use crate::command::plan::{Context, Plan};
use crate::error_reply;
use crate::protocol::{Args, Reply};

/// The subcommands of `XGROUP`.
pub(in crate::command) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand { name: "create", arity: -5 },
    Subcommand { name: "createconsumer", arity: 5 },
    Subcommand { name: "delconsumer", arity: 5 },
    Subcommand { name: "destroy", arity: 4 },
    Subcommand { name: "help", arity: 2 },
    Subcommand { name: "setid", arity: -5 },
];

const HELP: &[&str] = &[
    "XGROUP <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CREATE <key> <groupname> <id|$> [option]",
    "    Create a new consumer group. Options are:",
    "    * MKSTREAM",
    "      Create the empty stream if it does not exist.",
    "    * ENTRIESREAD entries_read",
    "      Accepted but ignored; the count is computed from the stream.",
    "CREATECONSUMER <key> <groupname> <consumer>",
    "    Create a new consumer in the specified group.",
    "DELCONSUMER <key> <groupname> <consumer>",
    "    Remove the specified consumer.",
    "DESTROY <key> <groupname>",
    "    Remove the specified group.",
    "SETID <key> <groupname> <id|$> [ENTRIESREAD entries_read]",
    "    Set the current group ID.",
    "HELP",
    "    Prints this help.",
];

/// The `NOGROUP` error for a missing key or consumer group.
fn no_group(key: &[u8], group: &[u8]) -> Answer {
    Answer::RawError([b"NOGROUP No such key '", key, b"' or consumer group '", group, b"'"].concat())
}

/// Parses an ID. Returns `None` for `$`, which means the last ID.
fn last_id(text: &[u8]) -> Result<Option<StreamId>, Answer> {
    if text == b"$" { Ok(None) } else { id_of(text, 0).map(Some) }
}

fn parse_xgroup(args: Args<'_>) -> Result<GroupStep<'_>, Answer> {
    let subcommand = arg(args, 1);
    let mut with_stream = false;
    if is("CREATE", subcommand) || is("SETID", subcommand) {
        let mut place = 5;
        while let Some(option) = args.get(place) {
            match () {
                () if is("MKSTREAM", option) && is("CREATE", subcommand) => with_stream = true,
                () if is("ENTRIESREAD", option) && args.get(place + 1).is_some() => {
                    integer(arg(args, place + 1)).ok_or(error_reply::NOT_AN_INTEGER)?;
                    place += 1;
                }
                () => return Err(error_reply::SYNTAX),
            }
            place += 1;
        }
    }
    Ok(match () {
        () if is("CREATE", subcommand) => GroupStep::Create { last: last_id(arg(args, 4))?, with_stream },
        () if is("SETID", subcommand) => GroupStep::SetLast(match arg(args, 4) {
            b"-" => Some(StreamId::MIN),
            b"+" => Some(StreamId::MAX),
            id => last_id(id)?,
        }),
        () if is("DESTROY", subcommand) => GroupStep::Destroy,
        () if is("CREATECONSUMER", subcommand) => GroupStep::AddConsumer(bytes(args, 4)),
        () => GroupStep::RemoveConsumer(bytes(args, 4)),
    })
}

/// `XGROUP CREATE|SETID|DESTROY|CREATECONSUMER|DELCONSUMER|HELP`
pub(in crate::command) fn xgroup<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    if is("HELP", arg(args, 1)) {
        return help(HELP).into();
    }
    let step = match parse_xgroup(args) {
        Ok(step) => step,
        Err(refusal) => return refusal.into(),
    };
    let op = Op::ChangeStream {
        key: bytes(args, 2),
        step: Box::new(StreamStep::Group { name: bytes(args, 3), step }),
    };
    Plan::on_database(op, |_, args, outcome| match outcome {
        Ok(Outcome::Changed(changed)) if is("CREATE", arg(args, 1)) || is("SETID", arg(args, 1)) => {
            if changed { Answer::OK } else { Answer::ZERO }
        }
        Ok(Outcome::Changed(changed)) => changed.into(),
        Ok(Outcome::Int(count)) => Answer::Int(count),
        Ok(_) => Answer::ZERO,
        Err(OpError::GroupExists) => Answer::error("BUSYGROUP Consumer Group name already exists"),
        Err(OpError::Missing) => Answer::error(
            "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the \
             MKSTREAM option to create an empty stream automatically.",
        ),
        Err(OpError::NoGroup) => {
            let (key, group) = (arg(args, 2), arg(args, 3));
            Answer::RawError(
                [b"NOGROUP No such consumer group '", group, b"' for key name '", key, b"'"].concat(),
            )
        }
        Err(error) => refused(error),
    })
}

fn on_group<'a>(args: Args<'a>, step: GroupStep<'a>) -> Op<'a> {
    Op::ChangeStream { key: bytes(args, 1), step: Box::new(StreamStep::Group { name: bytes(args, 2), step }) }
}

/// `XACK key group id [id ...]`
pub(in crate::command) fn xack<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let ids = match ids(args.skip(3)) {
        Ok(ids) => ids,
        Err(refusal) => return refusal.into(),
    };
    Plan::on_database(on_group(args, GroupStep::Acknowledge(ids)), |table, args, outcome| match outcome {
        Err(OpError::Missing | OpError::NoGroup) => Answer::ZERO,
        outcome => finish_int(table, args, outcome),
    })
}

/// The options of `XPENDING` after the group name.
struct PendingFilter {
    idle_ms: u64,
    from: StreamId,
    to: StreamId,
    count: usize,
    consumer: Option<Vec<u8>>,
}

fn pending_filter(args: Args<'_>) -> Result<Option<PendingFilter>, Answer> {
    if args.len() == 3 {
        return Ok(None);
    }
    let (mut idle_ms, mut place) = (0, 3);
    if is("IDLE", arg(args, 3)) {
        let idle = integer(arg(args, 4)).ok_or(error_reply::NOT_AN_INTEGER)?;
        (idle_ms, place) = (u64::try_from(idle).unwrap_or(0), 5);
    }
    if args.len() < place + 3 || args.len() > place + 4 {
        return Err(error_reply::SYNTAX);
    }
    let count = integer(arg(args, place + 2)).ok_or(error_reply::NOT_AN_INTEGER)?.max(0);
    Ok(Some(PendingFilter {
        idle_ms,
        from: bound(arg(args, place), false)?,
        to: bound(arg(args, place + 1), true)?,
        count: usize::try_from(count).unwrap_or(usize::MAX),
        consumer: args.get(place + 3).map(<[u8]>::to_vec),
    }))
}

fn summary(group: &Group) -> Answer {
    let counts = group.consumers().iter().map(|(name, consumer)| (&**name, consumer.count_pending()));
    let id = |found: Option<(&StreamId, _)>| found.map_or(Reply::Null, |(id, _)| id_reply(*id));
    let count = |(name, count): (&[u8], usize)| {
        Reply::Array(vec![Reply::bulk(name), Reply::Bulk(count.to_string().into_bytes())])
    };
    let consumers = match group.pending().is_empty() {
        true => Reply::NullArray,
        false => Reply::Array(counts.filter(|(_, count)| *count > 0).map(count).collect()),
    };
    let len = Reply::Int(i64::try_from(group.pending().len()).unwrap_or(i64::MAX));
    Reply::Array(vec![
        len,
        id(group.pending().get_min().map(|(id, _)| (id, ()))),
        id(group.pending().get_max().map(|(id, _)| (id, ()))),
        consumers,
    ])
    .into()
}

/// `XPENDING key group [[IDLE min-idle-time] start end count [consumer]]`
pub(in crate::command) fn xpending<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let pending_filter = match pending_filter(args) {
        Ok(pending_filter) => pending_filter,
        Err(refusal) => return refusal.into(),
    };
    let (key, name, now_ms) = (arg(args, 1).to_vec(), arg(args, 2).to_vec(), context.now_ms());
    read(arg(args, 1), move |stream: Option<&Stream>| {
        let Some(group) = stream.and_then(|stream| stream.group(&name)) else { return no_group(&key, &name) };
        let Some(pending_filter) = pending_filter else { return summary(group) };
        if pending_filter.from > pending_filter.to {
            return Reply::Array(Vec::new()).into();
        }
        let ids = pending_filter.from..=pending_filter.to;
        let listed: &mut dyn Iterator<Item = _> = match &pending_filter.consumer {
            Some(consumer) => &mut group.pending_of(consumer, ids),
            None => &mut group.pending().range(ids),
        };
        let wanted =
            listed.filter(|(_, pending)| now_ms.saturating_sub(pending.given_ms) >= pending_filter.idle_ms);
        let number = |number: u64| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
        let entries = wanted.take(pending_filter.count).map(|(id, pending)| {
            Reply::Array(vec![
                id_reply(*id),
                Reply::bulk(&pending.consumer),
                number(now_ms.saturating_sub(pending.given_ms)),
                number(pending.count),
            ])
        });
        Reply::Array(entries.collect()).into()
    })
}

fn finish_claim(_: &Table, args: Args<'_>, outcome: Result<Outcome, OpError>) -> Answer {
    let only_ids = args.iter().any(|option| is("JUSTID", option));
    let show = |(id, fields)| if only_ids { id_reply(id) } else { owned_entry_reply((id, fields)) };
    match outcome {
        Ok(Outcome::Entries(entries)) => Reply::Array(entries.into_iter().map(show).collect()).into(),
        Ok(Outcome::Claimed(claimed)) => Reply::Array(vec![
            id_reply(claimed.next),
            Reply::Array(claimed.entries.into_iter().map(show).collect()),
            Reply::Array(claimed.deleted.into_iter().map(id_reply).collect()),
        ])
        .into(),
        Ok(_) => Reply::Array(Vec::new()).into(),
        Err(OpError::Missing | OpError::NoGroup) => no_group(arg(args, 1), arg(args, 2)),
        Err(error) => refused(error),
    }
}

/// Parses an `XCLAIM` idle time. Negative values become 0.
fn idle(text: &[u8]) -> Result<u64, Answer> {
    const NO_TIME: Answer = Answer::error("ERR Invalid min-idle-time argument for XCLAIM");
    Ok(u64::try_from(integer(text).ok_or(NO_TIME)?).unwrap_or(0))
}

fn claim_step<'a>(context: &Context<'_>, args: Args<'a>) -> Result<GroupStep<'a>, Answer> {
    let mut claim =
        Claim { idle_ms: idle(arg(args, 4))?, given_ms: None, count: None, force: false, only_ids: false };
    let named = args.skip(5).iter().take_while(|id| id.first().is_some_and(u8::is_ascii_digit)).count();
    let ids = ids(args.skip(5).first(named))?;
    let (mut place, mut last) = (5 + named, None);
    while let Some(option) = args.get(place) {
        let value = || args.get(place + 1).ok_or(error_reply::SYNTAX);
        let natural = |text| {
            integer(text).map(|number| u64::try_from(number).unwrap_or(0)).ok_or(error_reply::NOT_AN_INTEGER)
        };
        place += match () {
            () if is("FORCE", option) => {
                claim.force = true;
                1
            }
            () if is("JUSTID", option) => {
                claim.only_ids = true;
                1
            }
            () if is("IDLE", option) => {
                claim.given_ms = Some(context.now_ms().saturating_sub(natural(value()?)?));
                2
            }
            () if is("TIME", option) => {
                claim.given_ms = Some(natural(value()?)?.min(context.now_ms()));
                2
            }
            () if is("RETRYCOUNT", option) => {
                claim.count = Some(natural(value()?)?);
                2
            }
            () if is("LASTID", option) => {
                last = Some(id_of(value()?, 0)?);
                2
            }
            () if option.first().is_some_and(u8::is_ascii_digit) => return Err(super::INVALID),
            () => {
                return Err(error_reply::with_quoted_input("ERR Unrecognized XCLAIM option '", option, "'"));
            }
        };
    }
    Ok(GroupStep::Claim { consumer: bytes(args, 3), ids, claim, last })
}

/// `XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms] [TIME ms] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]`
pub(in crate::command) fn xclaim<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    match claim_step(context, args) {
        Ok(step) => Plan::on_database(on_group(args, step), finish_claim),
        Err(refusal) => refusal.into(),
    }
}

fn claim_any_step(args: Args<'_>) -> Result<GroupStep<'_>, Answer> {
    /// The largest `COUNT` that Redis accepts.
    const MAX_COUNT: u64 = (1 << 59) - 1;
    let (mut count, mut only_ids, mut place) = (100, false, 6);
    while let Some(option) = args.get(place) {
        if is("JUSTID", option) {
            only_ids = true;
        } else if is("COUNT", option) && args.get(place + 1).is_some() {
            let wanted = integer(arg(args, place + 1)).and_then(|count| u64::try_from(count).ok());
            count = wanted
                .filter(|count| (1..=MAX_COUNT).contains(count))
                .ok_or(Answer::error("ERR COUNT must be > 0"))?;
            place += 1;
        } else {
            return Err(error_reply::SYNTAX);
        }
        place += 1;
    }
    let idle_ms =
        idle(arg(args, 4)).map_err(|_| Answer::error("ERR Invalid min-idle-time argument for XAUTOCLAIM"))?;
    let claim = Claim { idle_ms, given_ms: None, count: None, force: false, only_ids };
    let (consumer, from) = (bytes(args, 3), bound(arg(args, 5), false)?);
    Ok(GroupStep::AutoClaim { consumer, from, count, claim })
}

/// `XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]`
pub(in crate::command) fn xautoclaim<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    match claim_any_step(args) {
        Ok(step) => Plan::on_database(on_group(args, step), finish_claim),
        Err(refusal) => refusal.into(),
    }
}
