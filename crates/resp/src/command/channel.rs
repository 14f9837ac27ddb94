//! Publish/subscribe commands: `SUBSCRIBE`, `PUBLISH`, `PUBSUB` and related ones. The broker handles
//! delivery.

use mnemon_channels::{Audience as _, Kind};

use crate::answer::Answer;
use crate::client::{Client, table_of_channel};
use crate::command::argument::{arg, is};
use crate::command::entry::Subcommand;
use crate::command::subscription::subscribable_table;
use crate::error_reply;
use crate::executor::{Executor, Mode};
use crate::host::Host;
use crate::protocol::{Args, Reply};

/// The subcommands of `PUBSUB`.
pub(super) const PUBSUB_SUBCOMMANDS: &[Subcommand] = &[
    Subcommand { name: "channels", arity: -2 },
    Subcommand { name: "help", arity: 2 },
    Subcommand { name: "numpat", arity: 2 },
    Subcommand { name: "numsub", arity: -2 },
    Subcommand { name: "shardchannels", arity: -2 },
    Subcommand { name: "shardnumsub", arity: -2 },
];

const HELP: &[&str] = &[
    "PUBSUB <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CHANNELS [<pattern>]",
    "    Return the currently active channels matching a <pattern> (default: '*').",
    "NUMPAT",
    "    Return number of subscriptions to patterns.",
    "NUMSUB [<channel> ...]",
    "    Return the number of subscribers for the specified channels, excluding",
    "    pattern subscriptions(default: no channels).",
    "SHARDCHANNELS [<pattern>]",
    "    Return the currently active shard level channels matching a <pattern> (default: '*').",
    "SHARDNUMSUB [<shardchannel> ...]",
    "    Return the number of subscribers for the specified shard level channel(s)",
    "HELP",
    "    Prints this help.",
];

fn count(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn confirmation(word: &'static str, name: Option<&[u8]>, left: usize) -> Answer {
    let name = name.map_or(Reply::Null, Reply::bulk);
    Reply::Push(vec![Reply::StaticBulk(word), name, Reply::Int(count(left))]).into()
}

/// The message sent to a client that was subscribed to the event channel of a dropped table.
pub(crate) fn channel_closed_message(channel: &[u8], left: usize) -> Answer {
    confirmation("unsubscribe", Some(channel), left)
}

fn join(client: &mut Client, kind: Kind, word: &'static str, names: Args<'_>) -> Answer {
    if !client.subscriptions.can_subscribe(kind, names) {
        // Send one error for the whole command, because clients treat an error as its last reply.
        return Answer::error(
            "TOOLARGE too many subscriptions on this connection; use a pattern or another connection",
        );
    }
    if kind == Kind::Channel
        && let Err(refused) = subscribe_to_tables(client, names)
    {
        return refused;
    }
    let confirm = |name| confirmation(word, Some(name), client.subscriptions.listen(kind, name));
    Answer::Several(names.iter().map(confirm).collect())
}

/// Subscribes to the table of each `__mnemon__:table:` channel among `channels`. If one table is invalid,
/// none is subscribed to, because the command can return only one error.
fn subscribe_to_tables(client: &mut Client, channels: Args<'_>) -> Result<(), Answer> {
    let tables = channels.iter().filter_map(|channel| Some((channel, table_of_channel(channel)?)));
    let found = tables.map(|(channel, name)| Ok((channel, subscribable_table(&client.executor, name)?)));
    for (channel, table) in found.collect::<Result<Vec<_>, Answer>>()? {
        client
            .subscriptions
            .subscribe_via_channel(channel, table)
            .map_err(|error| error_reply::from_table_error(&error))?;
    }
    Ok(())
}

fn part(client: &mut Client, kind: Kind, word: &'static str, names: Args<'_>) -> Answer {
    // Without names, unsubscribe from everything.
    let all = if names.is_empty() { client.subscriptions.subscribed_names(kind) } else { Vec::new() };
    let mut leave = |name: Option<&[u8]>| {
        let left = client.subscriptions.ignore(kind, name.unwrap_or_default());
        confirmation(word, name, left)
    };
    // Messages published earlier must be sent before the confirmation, and none after it.
    let farewells: Vec<Answer> = match &*all {
        [] if names.is_empty() => vec![leave(None)],
        [] => names.iter().map(|name| leave(Some(name))).collect(),
        all => all.iter().map(|name| leave(Some(name))).collect(),
    };
    let mut answers = client.subscriptions.take_messages();
    answers.extend(farewells);
    Answer::Several(answers)
}

/// `SUBSCRIBE channel [channel ...]`
pub(super) fn subscribe(client: &mut Client, args: Args<'_>) -> Answer {
    join(client, Kind::Channel, "subscribe", args.skip(1))
}

/// `UNSUBSCRIBE [channel ...]`
pub(super) fn unsubscribe(client: &mut Client, args: Args<'_>) -> Answer {
    part(client, Kind::Channel, "unsubscribe", args.skip(1))
}

/// `PSUBSCRIBE pattern [pattern ...]`
pub(super) fn psubscribe(client: &mut Client, args: Args<'_>) -> Answer {
    join(client, Kind::Pattern, "psubscribe", args.skip(1))
}

/// `PUNSUBSCRIBE [pattern ...]`
pub(super) fn punsubscribe(client: &mut Client, args: Args<'_>) -> Answer {
    part(client, Kind::Pattern, "punsubscribe", args.skip(1))
}

/// `SSUBSCRIBE shardchannel [shardchannel ...]`
pub(super) fn ssubscribe(client: &mut Client, args: Args<'_>) -> Answer {
    join(client, Kind::Shard, "ssubscribe", args.skip(1))
}

/// `SUNSUBSCRIBE [shardchannel ...]`
pub(super) fn sunsubscribe(client: &mut Client, args: Args<'_>) -> Answer {
    part(client, Kind::Shard, "sunsubscribe", args.skip(1))
}

/// `PUBLISH channel message`
pub(super) fn publish(host: &Host, args: Args<'_>) -> Answer {
    Answer::Int(count(host.channels().publish(Kind::Channel, arg(args, 1), arg(args, 2))))
}

/// `SPUBLISH shardchannel message`
pub(super) fn spublish(host: &Host, args: Args<'_>) -> Answer {
    Answer::Int(count(host.channels().publish(Kind::Shard, arg(args, 1), arg(args, 2))))
}

/// `PUBSUB CHANNELS|NUMSUB|NUMPAT|SHARDCHANNELS|SHARDNUMSUB|HELP`
pub(super) fn pubsub(executor: &mut Executor, args: Args<'_>) -> Answer {
    let host = &executor.host;
    // Redis Cluster clients ask every node and add up the replies.
    let remote = (executor.mode != Mode::Cluster).then_some(host.channels().remote());
    let names = |kind: Kind, pattern: Option<&[u8]>| {
        let mut names = host.channels().names(kind, pattern);
        names.extend(remote.into_iter().flat_map(|remote| remote.names(kind, pattern)));
        names.sort_unstable();
        names.dedup();
        names
    };
    let rights = executor.user.rights();
    let is_visible =
        |kind, channel: &[u8]| rights.as_ref().is_none_or(|rights| rights.may_subscribe(kind, channel));
    let subcommand = arg(args, 1);
    let (channels, shard_channels) = (is("CHANNELS", subcommand), is("SHARDCHANNELS", subcommand));
    if channels || shard_channels {
        if args.len() > 3 {
            let before = "ERR unknown subcommand or wrong number of arguments for '";
            return error_reply::with_quoted_input(before, subcommand, "'. Try PUBSUB HELP.");
        }
        let kind = if channels { Kind::Channel } else { Kind::Shard };
        let mut found = names(kind, args.get(2));
        found.retain(|channel| is_visible(kind, channel));
        return Reply::Array(found.into_iter().map(Reply::Bulk).collect()).into();
    }
    if is("NUMPAT", subcommand) {
        return Answer::Int(count(names(Kind::Pattern, None).len()));
    }
    if is("HELP", subcommand) {
        return help(HELP);
    }
    let kind = if is("NUMSUB", subcommand) { Kind::Channel } else { Kind::Shard };
    let number = |channel: &[u8]| {
        let elsewhere = remote.map_or(0, |remote| remote.listeners(kind, channel));
        let listeners = host.channels().listeners(kind, channel) + elsewhere;
        Reply::Int(if is_visible(kind, channel) { count(listeners) } else { 0 })
    };
    let pairs = args.skip(2).iter().flat_map(|channel| [Reply::bulk(channel), number(channel)]);
    Reply::Array(pairs.collect()).into()
}

/// The reply to `HELP`: one element per line.
pub(super) fn help(lines: &[&'static str]) -> Answer {
    Reply::Array(lines.iter().map(|line| Reply::simple(*line)).collect()).into()
}
