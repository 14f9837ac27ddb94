//! `XINFO`: information about a stream, its groups and their consumers.

use std::sync::Arc;

use mnemon_store::collection::{Consumer, Group, Stream, StreamId};

use super::{entry_reply, id_reply};
use crate::answer::Answer;
use crate::command::argument::{arg, integer, is};
use crate::command::channel::help;
use crate::command::collection::read;
use crate::command::entry::Subcommand;
use crate::command::plan::{Context, Plan};
use crate::error_reply;
use crate::protocol::{Args, Reply};

/// The subcommands of `XINFO`.
pub(in crate::command) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand { name: "consumers", arity: 4 },
    Subcommand { name: "groups", arity: 3 },
    Subcommand { name: "help", arity: 2 },
    Subcommand { name: "stream", arity: -3 },
];

const HELP: &[&str] = &[
    "XINFO <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CONSUMERS <key> <groupname>",
    "    Show consumers of <groupname>.",
    "GROUPS <key>",
    "    Show the stream consumer groups.",
    "STREAM <key> [FULL [COUNT <count>]",
    "    Show information about the stream.",
    "HELP",
    "    Prints this help.",
];

/// Number of entries that `STREAM … FULL` returns by default.
const SHOWN: usize = 10;

fn count(number: usize) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

fn long(number: u64) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

fn map(facts: Vec<(&'static str, Reply)>) -> Reply {
    Reply::Map(facts.into_iter().map(|(name, fact)| (Reply::StaticBulk(name), fact)).collect())
}

/// Number of entries not yet delivered to a group.
fn lag(stream: &Stream, group: &Group) -> usize {
    group.last.next().map_or(0, |next| stream.len() - stream.place(next))
}

fn group_fields(stream: &Stream, name: &[u8], group: &Group) -> Vec<(&'static str, Reply)> {
    let lag = lag(stream, group);
    vec![
        ("name", Reply::bulk(name)),
        ("consumers", count(group.consumers().len())),
        ("pending", count(group.pending().len())),
        ("last-delivered-id", id_reply(group.last)),
        ("entries-read", long(stream.facts().added.saturating_sub(lag as u64))),
        ("lag", count(lag)),
    ]
}

fn stream_fields(stream: &Stream) -> Vec<(&'static str, Reply)> {
    let facts = stream.facts();
    vec![
        ("length", count(stream.len())),
        ("radix-tree-keys", Reply::Int(0)),
        ("radix-tree-nodes", Reply::Int(0)),
        ("last-generated-id", id_reply(facts.last)),
        ("max-deleted-entry-id", id_reply(facts.last_deleted)),
        ("entries-added", long(facts.added)),
        ("recorded-first-entry-id", id_reply(stream.nth(0).map_or(StreamId::MIN, |entry| entry.id()))),
    ]
}

fn brief(stream: &Stream) -> Reply {
    let entry = |place| stream.nth(place).map_or(Reply::Null, |entry| entry_reply(&entry));
    let mut facts = stream_fields(stream);
    facts.push(("groups", count(stream.groups().len())));
    facts.push(("first-entry", entry(0)));
    facts.push(("last-entry", entry(stream.len().wrapping_sub(1))));
    map(facts)
}

fn full(stream: &Stream, shown: usize) -> Reply {
    let entries = stream.range(StreamId::MIN..=StreamId::MAX).take(shown).map(|entry| entry_reply(&entry));
    let group = |(name, group): (&[u8], &Group)| {
        let pending = group.pending().iter().take(shown).map(|(id, pending)| {
            let facts = vec![
                id_reply(*id),
                Reply::bulk(&pending.consumer),
                long(pending.given_ms),
                long(pending.count),
            ];
            Reply::Array(facts)
        });
        let consumer = |(name, consumer): (&Arc<[u8]>, &Consumer)| {
            let pending = group.pending_of(name, ..).take(shown).map(|(id, pending)| {
                Reply::Array(vec![id_reply(*id), long(pending.given_ms), long(pending.count)])
            });
            map(vec![
                ("name", Reply::bulk(name)),
                ("seen-time", long(consumer.seen_ms)),
                ("active-time", consumer.active_ms.map_or(Reply::Int(-1), long)),
                ("pel-count", count(consumer.count_pending())),
                ("pending", Reply::Array(pending.collect())),
            ])
        };
        let lag = lag(stream, group);
        map(vec![
            ("name", Reply::bulk(name)),
            ("last-delivered-id", id_reply(group.last)),
            ("entries-read", long(stream.facts().added.saturating_sub(lag as u64))),
            ("lag", count(lag)),
            ("pel-count", count(group.pending().len())),
            ("pending", Reply::Array(pending.collect())),
            ("consumers", Reply::Array(group.consumers().iter().map(consumer).collect())),
        ])
    };
    let mut facts = stream_fields(stream);
    facts.push(("entries", Reply::Array(entries.collect())));
    facts.push(("groups", Reply::Array(stream.groups().map(group).collect())));
    map(facts)
}

fn consumers(group: &Group, now_ms: u64) -> Reply {
    let consumer = |(name, consumer): (&Arc<[u8]>, &Consumer)| {
        map(vec![
            ("name", Reply::bulk(name)),
            ("pending", count(consumer.count_pending())),
            ("idle", long(now_ms.saturating_sub(consumer.seen_ms))),
            ("inactive", consumer.active_ms.map_or(Reply::Int(-1), |ms| long(now_ms.saturating_sub(ms)))),
        ])
    };
    Reply::Array(group.consumers().iter().map(consumer).collect())
}

/// `XINFO STREAM key [FULL [COUNT count]]`, `XINFO GROUPS key`, `XINFO CONSUMERS key group`, `XINFO HELP`
pub(in crate::command) fn xinfo<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let subcommand = arg(args, 1);
    if is("HELP", subcommand) {
        return help(HELP).into();
    }
    let (of_groups, of_consumers) = (is("GROUPS", subcommand), is("CONSUMERS", subcommand));
    let is_full = is("FULL", arg(args, 3)) && !of_consumers;
    let shown = match args.len() {
        3 | 4 if args.len() == 3 || is_full || of_consumers => SHOWN,
        6 if is_full && is("COUNT", arg(args, 4)) => match integer(arg(args, 5)) {
            Some(0) => usize::MAX,
            Some(shown) => usize::try_from(shown).unwrap_or(SHOWN),
            None => return error_reply::NOT_AN_INTEGER.into(),
        },
        _ => return error_reply::SYNTAX.into(),
    };
    let (key, group, now_ms) = (arg(args, 2).to_vec(), arg(args, 3).to_vec(), context.now_ms());
    read(arg(args, 2), move |stream: Option<&Stream>| {
        let Some(stream) = stream else { return Answer::error("ERR no such key") };
        let reply = if of_groups {
            Reply::Array(
                stream.groups().map(|(name, group)| map(group_fields(stream, name, group))).collect(),
            )
        } else if of_consumers {
            match stream.group(&group) {
                Some(group) => consumers(group, now_ms),
                None => {
                    let text =
                        [b"NOGROUP No such consumer group '", &group[..], b"' for key name '", &key, b"'"];
                    return Answer::RawError(text.concat());
                }
            }
        } else if is_full {
            full(stream, shown)
        } else {
            brief(stream)
        };
        reply.into()
    })
}
