//! Admission checks for commands: user permissions and available memory.
//!
//! A command that reads rows needs read permission on their table, and one that writes needs write
//! permission. A command that does both, or returns previous values, needs both. Administrative commands are
//! restricted to `default` and to operators whose role allows them.

use mnemon_channels::Kind;
use mnemon_table::DATABASES;

use crate::answer::Answer;
use crate::client::{Client, table_of_channel};
use crate::command::argument::{arg, integer, is};
use crate::command::script::parse_script_call;
use crate::command::{Command, Family, Found, Run, flag, joined_tables, table_backup};
use crate::host::Host;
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
    &["time", "dbsize", "flushdb", "flushall", "swapdb", "command", "lolwut", "ping"];

/// Subcommands that affect other clients.
const ADMINISTRATION: &[(&str, &[&str])] = &[
    ("script", &["flush", "kill"]),
    ("client", &["kill", "list", "pause", "unpause", "unblock", "no-evict"]),
    ("acl", &["cat", "getuser", "list", "users", "log", "load", "save", "setuser", "deluser", "dryrun"]),
];

/// Subcommands that reveal data written to any table, or other users' credentials. Restricted to `default`,
/// even for administrators.
const RESERVED: &[(&str, &[&str])] = &[("acl", &["getuser", "list"]), ("slowlog", &["get"])];

impl Client {
    /// The permission error for this command, or `None` if it is allowed.
    pub(crate) fn forbidden(&self, command: &Command, args: Args<'_>) -> Option<Answer> {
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
        if administers && (!self.administers || is_reserved()) {
            let name = subcommand.map_or(command.name.to_owned(), |sub| format!("{}|{sub}", command.name));
            return Some(Answer::failure(format!(
                "NOPERM this user has no permissions to run the '{name}' command"
            )));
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
            || !self.touched(command, args).iter().all(|table| allowed(table.as_ref()))
        {
            return Some(NO_TABLE);
        }
        (command.family == Family::PubSub && !has_channels(self, command, args)).then_some(NO_CHANNEL)
    }

    /// The tables that a command accesses.
    pub(crate) fn touched(&self, command: &Command, args: Args<'_>) -> Vec<Vec<u8>> {
        tables_of(command, args, self.planned_database())
    }

    /// The out-of-memory error, if the command allocates and memory is short.
    pub(super) fn oom_error(&self, command: &Command) -> Option<Answer> {
        let demands = |command: &Command| command.has(flag::DENYOOM);
        let needs =
            || demands(command) || command.name == "exec" && self.queues(|command, _| demands(command));
        let refusal = (self.host.is_over_memory() && needs()).then(|| self.host.oom_error())??;
        self.host.stats.limits.hit(
            crate::limit::Limit::Memory,
            &self.client_handle.peer,
            self.host.heartbeat_ms(),
        );
        Some(refusal)
    }

    /// Whether the command must wait for the end of a pause. O(queued commands) for `EXEC`.
    #[cold]
    pub(crate) fn must_wait(&self, args: Args<'_>) -> bool {
        if self.host.pause.left_ms(self.host.monotonic_ms()) == 0 {
            return false;
        }
        let Some(command) = crate::command::find(args.name()) else {
            return self.host.pause.pauses_all_commands();
        };
        let executes =
            || command.name == "exec" && self.queues(|command, args| may_write(&self.host, command, args));
        self.host.pause.pauses_all_commands() || may_write(&self.host, command, args) || executes()
    }
}

/// Whether running this command now may change data. O(queued commands) for `EXEC`.
#[inline]
pub(crate) fn may_change_data(client: &Client, found: Found) -> bool {
    found.is_some_and(|(_, command)| match client.queue {
        None => command.may_write(),
        Some(_) => command.name == "exec" && client.queues(|queued, _| queued.may_write()),
    })
}

/// Whether the user has the channels that a command names.
fn has_channels(client: &Client, command: &Command, args: Args<'_>) -> bool {
    let Some(rights) = client.user.rights() else { return true };
    let kind = match command.name {
        "publish" | "spublish" => return rights.may_publish(arg(args, 1)),
        // Clients subscribe to every event of a Sentinel. They still receive only their own channels.
        _ if client.is_sentinel => return true,
        "subscribe" => Kind::Channel,
        "psubscribe" => Kind::Pattern,
        "ssubscribe" => Kind::Shard,
        _ => return true,
    };
    args.iter().skip(1).all(|name| rights.may_subscribe(kind, name))
}

fn may_write(host: &Host, command: &Command, args: Args<'_>) -> bool {
    match command.run {
        // An unknown script fails at once.
        Run::Script(_) if command.takes(args.len()) => {
            parse_script_call(host, args).is_ok_and(|call| call.may_write && call.known.script.writes())
        }
        _ => command.may_write() || matches!(command.name, "publish" | "spublish"),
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
