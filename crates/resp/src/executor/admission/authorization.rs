//! Checks a user's permission to run a command.
//!
//! A command that reads rows needs read permission on their table, and one that writes needs write
//! permission. A command that does both, or returns previous values, needs both. Administrative commands are
//! restricted to `default` and to operators whose role allows them.

use mnemon_channels::Kind;
use mnemon_table::{DATABASES, SystemTable};

use crate::answer::Answer;
use crate::client::table_of_channel;
use crate::command::argument::{arg, integer, is};
use crate::command::{Command, Family, flag, joined_tables, table_backup};
use crate::executor::{Executor, Mode, Origin};
use crate::protocol::Args;

const NO_TABLE: Answer =
    Answer::error("NOPERM this user has no permissions to access one of the keys used as arguments");
const NO_CHANNEL: Answer =
    Answer::error("NOPERM this user has no permissions to access one of the channels used as arguments");

/// Blind writes: commands that write without returning previous values.
const BLIND_WRITES: &[&str] = &[
    "set",
    "setex",
    "psetex",
    "setnx",
    "mset",
    "msetnx",
    "del",
    "unlink",
    "expire",
    "pexpire",
    "expireat",
    "pexpireat",
    "persist",
    "hset",
    "hsetnx",
    "hmset",
    "hdel",
    "lpush",
    "rpush",
    "lpushx",
    "rpushx",
    "lset",
    "ltrim",
    "sadd",
    "srem",
    "zadd",
    "zrem",
    "flushdb",
    "flushall",
    "t.create",
    "t.drop",
    "t.addindex",
    "t.delindex",
    "t.access",
    "t.protect",
    "t.ttl",
    "t.history",
    "t.bounds",
    "t.transform",
    "t.cancel",
    "t.write",
    "t.delete",
    "t.deleteobject",
    "t.clear",
];

/// Commands that every user may run, even if they are in the server family.
const UNRESTRICTED_COMMANDS: &[&str] =
    &["time", "dbsize", "flushdb", "flushall", "swapdb", "command", "lolwut", "memory", "ping"];

/// Subcommands that affect other clients.
const ADMINISTRATION: &[(&str, &[&str])] = &[
    ("script", &["flush", "kill"]),
    ("client", &["kill", "list", "pause", "unpause", "unblock", "no-evict"]),
    ("acl", &["cat", "getuser", "list", "users", "log", "load", "save", "setuser", "deluser", "dryrun"]),
];

/// Subcommands that reveal data written to any table, or other users' credentials. Restricted to `default`,
/// even for administrators.
const RESERVED: &[(&str, &[&str])] = &[("acl", &["getuser", "list"]), ("slowlog", &["get"])];

impl Executor {
    /// The permission error for this command on database `selected`, or `None` if it is allowed.
    pub(crate) fn forbidden(&self, command: &Command, args: Args<'_>, selected: usize) -> Option<Answer> {
        if self.user.may_do_everything() || command.has(flag::NO_AUTH) {
            return None;
        }
        let subcommand = command.subcommand(arg(args, 1)).map(|sub| sub.name);
        let is_among = |list: &[(&str, &[&str])], name: &str| {
            list.iter().any(|(of, names)| *of == command.name && names.contains(&name))
        };
        let of_server = command.family == Family::Server && command.name != "acl";
        let administers = subcommand.is_some_and(|name| is_among(ADMINISTRATION, name))
            || of_server && !UNRESTRICTED_COMMANDS.contains(&command.name);
        let is_reserved = || {
            subcommand.is_some_and(|name| is_among(RESERVED, name))
                || command.name == "config" && args.iter().any(|name| is("REQUIREPASS", name))
        };
        if administers && (!matches!(self.origin, Origin::Server { administers: true }) || is_reserved()) {
            let name = subcommand.map_or(command.name.to_owned(), |sub| format!("{}|{sub}", command.name));
            return Some(Answer::failure(format!(
                "NOPERM this user has no permissions to run the '{name}' command"
            )));
        }
        // A consumer's position belongs to the readers of its table.
        if matches!(command.name, "t.ack" | "t.consumer") {
            return (!self.user.may_read(arg(args, 1))).then_some(NO_TABLE);
        }
        let writes = command.has(flag::WRITE);
        let returns = args.iter().skip(2).any(|option| match command.name {
            "set" => is("GET", option),
            "zadd" => is("INCR", option),
            _ => false,
        });
        let reads = !writes || returns || !BLIND_WRITES.contains(&command.name);
        let allowed =
            |table: &[u8]| (!reads || self.user.may_read(table)) && (!writes || self.user.may_write(table));
        let backs_up_all = command.name == "t.backup" && table_backup::parse(args).tables.is_none();
        if backs_up_all && !self.user.may_read_all()
            || !tables_of(command, args, selected).iter().all(|table| allowed(table.as_ref()))
        {
            return Some(NO_TABLE);
        }
        (command.family == Family::PubSub && !self.has_channels(command, args)).then_some(NO_CHANNEL)
    }

    /// Whether the user has the channels that a command names.
    fn has_channels(&self, command: &Command, args: Args<'_>) -> bool {
        let Some(rights) = self.user.rights() else { return true };
        let kind = match command.name {
            "publish" | "spublish" => return rights.may_publish(arg(args, 1)),
            // Clients subscribe to every event of a Sentinel. They still receive only their own channels.
            _ if self.mode == Mode::Sentinel => return true,
            "subscribe" => Kind::Channel,
            "psubscribe" => Kind::Pattern,
            "ssubscribe" => Kind::Shard,
            _ => return true,
        };
        args.iter().skip(1).all(|name| rights.may_subscribe(kind, name))
    }
}

/// The tables that a command accesses if database `selected` is selected.
pub(crate) fn tables_of(command: &Command, args: Args<'_>, selected: usize) -> Vec<Vec<u8>> {
    let database = |number: usize| format!("db{number}").into_bytes();
    // The command itself reports an invalid database number.
    let numbered = |text: &[u8]| usize::try_from(integer(text)?).ok().filter(|number| *number < DATABASES);
    if command.family == Family::Table {
        if matches!(command.name, "t.join" | "t.explain") {
            return joined_tables(args);
        }
        if command.name == "t.backup" {
            return table_backup::parse(args).tables.into_iter().flatten().map(String::into_bytes).collect();
        }
        if command.name == "t.ack" {
            return vec![SystemTable::CONSUMERS.name().into()];
        }
        if command.name == "t.wait" {
            return args.iter().skip(2).map(<[u8]>::to_vec).collect();
        }
        let named = !matches!(command.name, "t.list" | "t.changes" | "t.unsubscribe");
        let place = if command.name == "t.copy" { 2 } else { 1 };
        return if named { vec![arg(args, place).to_vec()] } else { Vec::new() };
    }
    match command.name {
        "subscribe" => args.iter().skip(1).filter_map(table_of_channel).map(<[u8]>::to_vec).collect(),
        "flushall" => (0..DATABASES).map(database).collect(),
        "swapdb" => args.iter().skip(1).filter_map(numbered).map(database).collect(),
        "move" => [Some(selected), numbered(arg(args, 2))].into_iter().flatten().map(database).collect(),
        "copy" => {
            // Check every `DB` option, because it may be repeated. Start after the keys, which may also
            // be named `DB`.
            let places = (3..args.len()).filter(|place| is("DB", arg(args, *place)));
            let others = places.filter_map(|place| numbered(arg(args, place + 1)));
            std::iter::once(selected).chain(others).map(database).collect()
        }
        // Scripts are kept by the node, not in a database.
        "script" => Vec::new(),
        "dbsize" | "flushdb" | "watch" | "memory" => vec![database(selected)],
        _ if matches!(
            command.family,
            Family::Connection | Family::PubSub | Family::Transactions | Family::Server
        ) =>
        {
            Vec::new()
        }
        _ => vec![database(selected)],
    }
}
