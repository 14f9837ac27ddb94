//! `COMMAND`: describes the supported commands to clients.

use mnemon_channels::glob;

use crate::answer::Answer;
use crate::command::argument::{arg, is};
use crate::command::entry::{Command, Family, MovableKeys, Subcommand, fits as fits_arity, flag};
use crate::command::lookup::find;
use crate::command::table::COMMANDS;
use crate::error_reply;
use crate::executor::Executor;
use crate::protocol::{Args, Reply};

/// The subcommands.
pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand { name: "count", arity: 2 },
    Subcommand { name: "docs", arity: -2 },
    Subcommand { name: "getkeys", arity: -4 },
    Subcommand { name: "info", arity: -2 },
    Subcommand { name: "list", arity: -2 },
];

/// `COMMAND`, `COMMAND COUNT|DOCS|GETKEYS|INFO|LIST`
pub(super) fn command(_: &mut Executor, args: Args<'_>) -> Answer {
    let Some(subcommand) = args.get(1) else {
        return Reply::Array(COMMANDS.iter().map(entry).collect()).into();
    };
    let rest = args.skip(2);
    if is("COUNT", subcommand) {
        return Answer::Int(i64::try_from(COMMANDS.len()).unwrap_or(i64::MAX));
    }
    if is("DOCS", subcommand) {
        return docs(rest);
    }
    if is("GETKEYS", subcommand) {
        return keys(rest);
    }
    if is("LIST", subcommand) {
        return list(rest);
    }
    if rest.is_empty() {
        return Reply::Array(COMMANDS.iter().map(entry).collect()).into();
    }
    Reply::Array(rest.iter().map(|name| named_entry(name).unwrap_or(Reply::Null)).collect()).into()
}

fn number(value: i16) -> Reply {
    Reply::Int(value.into())
}

fn entry(command: &Command) -> Reply {
    let (name, arity) = (Reply::StaticBulk(command.name), command.arity);
    let subcommands = command.subcommands.iter().map(|sub| subentry(command, sub)).collect();
    // For a command with subcommands, the keys are reported on the subcommands.
    let keys = if command.subcommands.is_empty() { command.keys } else { (0, 0, 0) };
    build_entry(command, name, arity, keys, subcommands)
}

/// The entry of a command, or of a subcommand as `config|get`.
fn named_entry(name: &[u8]) -> Option<Reply> {
    let mut words = name.splitn(2, |byte| *byte == b'|');
    let command = find(words.next()?)?;
    match words.next() {
        None => Some(entry(command)),
        Some(sub) => Some(subentry(command, command.subcommand(sub)?)),
    }
}

/// The `COMMAND INFO` entry of a subcommand. It inherits the command's key positions if it takes enough
/// arguments to include a key.
fn subentry(command: &Command, sub: &Subcommand) -> Reply {
    let keys = if has_keys(command, sub) { command.keys } else { (0, 0, 0) };
    build_entry(command, Reply::Bulk(full_name(command, sub)), sub.arity, keys, Vec::new())
}

fn has_keys(command: &Command, sub: &Subcommand) -> bool {
    command.keys.0 > 0 && i32::from(sub.arity.unsigned_abs()) > i32::from(command.keys.0)
}

fn full_name(command: &Command, sub: &Subcommand) -> Vec<u8> {
    format!("{}|{}", command.name, sub.name).into_bytes()
}

fn build_entry(
    command: &Command,
    name: Reply,
    arity: i16,
    keys: (i16, i16, i16),
    subcommands: Vec<Reply>,
) -> Reply {
    let (first, last, step) = keys;
    Reply::Array(vec![
        name,
        number(arity),
        Reply::Set(flags(command).map(Reply::simple).collect()),
        number(first),
        number(last),
        number(step),
        Reply::Set(categories(command).map(Reply::simple).collect()),
        Reply::Array(Vec::new()),
        Reply::Array(key_specs(command, keys).into_iter().chain(counted_spec(command)).collect()),
        Reply::Array(subcommands),
    ])
}

fn flags(command: &Command) -> impl Iterator<Item = &'static str> {
    let set = command.flags;
    flag::NAMES.into_iter().filter(move |(flag, _)| set & flag != 0).map(|(_, name)| name)
}

fn categories(command: &Command) -> impl Iterator<Item = &'static str> {
    let family = match command.family {
        Family::Generic => "@keyspace",
        Family::Hash => "@hash",
        Family::List => "@list",
        Family::Set => "@set",
        Family::SortedSet => "@sortedset",
        Family::Stream => "@stream",
        Family::HyperLogLog => "@hyperloglog",
        Family::Scripting => "@scripting",
        Family::Bitmap => "@bitmap",
        Family::String => "@string",
        Family::Connection => "@connection",
        Family::PubSub => "@pubsub",
        Family::Transactions => "@transaction",
        Family::Table => "@table",
        Family::Server => "",
    };
    let last = matches!(command.family, Family::Connection | Family::Transactions | Family::Scripting);
    let speed = if command.has(flag::FAST) { "@fast" } else { "@slow" };
    [
        (if command.family == Family::Generic { family } else { "" }, true),
        ("@read", command.has(flag::READONLY)),
        ("@write", command.has(flag::WRITE)),
        (family, !last && command.family != Family::Generic),
        (speed, true),
        ("@blocking", command.has(flag::BLOCKING)),
        ("@dangerous", command.has(flag::DANGEROUS)),
        (family, last),
    ]
    .into_iter()
    .filter(|(name, holds)| *holds && !name.is_empty())
    .map(|(name, _)| name)
}

/// Key specifications in the Redis 7 format.
fn key_specs(command: &Command, keys: (i16, i16, i16)) -> Vec<Reply> {
    let (first, last, step) = keys;
    if first == 0 {
        return Vec::new();
    }
    let map = |pairs: Vec<(&'static str, Reply)>| {
        Reply::Map(pairs.into_iter().map(|(name, value)| (Reply::StaticBulk(name), value)).collect())
    };
    let access = if command.has(flag::WRITE) { ["RW", "update"] } else { ["RO", "access"] };
    // Key specifications count relative to the first key.
    let last = if last < 0 { last } else { last - first };
    vec![map(vec![
        ("flags", Reply::Set(access.into_iter().map(Reply::simple).collect())),
        (
            "begin_search",
            map(vec![("type", Reply::StaticBulk("index")), ("spec", map(vec![("index", number(first))]))]),
        ),
        (
            "find_keys",
            map(vec![
                ("type", Reply::StaticBulk("range")),
                (
                    "spec",
                    map(vec![("lastkey", number(last)), ("keystep", number(step)), ("limit", number(0))]),
                ),
            ]),
        ),
    ])]
}

/// The key specification for keys that follow a `numkeys` argument.
fn counted_spec(command: &Command) -> Option<Reply> {
    let MovableKeys::Counted(place) = command.movable else { return None };
    let map = |pairs: Vec<(&'static str, Reply)>| {
        Reply::Map(pairs.into_iter().map(|(name, value)| (Reply::StaticBulk(name), value)).collect())
    };
    // If the command also has a fixed destination key, these keys are only read.
    let writes = command.has(flag::WRITE) && command.keys.0 == 0;
    let access = if writes { ["RW", "update"] } else { ["RO", "access"] };
    let index = Reply::Int(i64::try_from(place).unwrap_or_default());
    let find = vec![("keynumidx", number(0)), ("firstkey", number(1)), ("keystep", number(1))];
    Some(map(vec![
        ("flags", Reply::Set(access.into_iter().map(Reply::simple).collect())),
        (
            "begin_search",
            map(vec![("type", Reply::StaticBulk("index")), ("spec", map(vec![("index", index)]))]),
        ),
        ("find_keys", map(vec![("type", Reply::StaticBulk("keynum")), ("spec", map(find))])),
    ]))
}

fn docs(names: Args<'_>) -> Answer {
    let pairs = if names.is_empty() {
        COMMANDS.iter().map(docs_entry).collect()
    } else {
        names.iter().filter_map(find).map(docs_entry).collect()
    };
    Reply::Map(pairs).into()
}

fn docs_entry(command: &Command) -> (Reply, Reply) {
    let facts =
        [("summary", command.summary), ("group", command.family.name()), ("complexity", command.complexity)];
    let facts = facts.map(|(name, fact)| (Reply::StaticBulk(name), Reply::StaticBulk(fact)));
    let mut facts = Vec::from(facts);
    if !command.differs.is_empty() {
        facts.push((Reply::StaticBulk("differs"), Reply::StaticBulk(command.differs)));
    }
    if !command.subcommands.is_empty() {
        let group = || vec![(Reply::StaticBulk("group"), Reply::StaticBulk(command.family.name()))];
        let sub = |sub: &Subcommand| (Reply::Bulk(full_name(command, sub)), Reply::Map(group()));
        let subs = command.subcommands.iter().map(sub).collect();
        facts.push((Reply::StaticBulk("subcommands"), Reply::Map(subs)));
    }
    (Reply::StaticBulk(command.name), Reply::Map(facts))
}

fn keys(request: Args<'_>) -> Answer {
    const INVALID: Answer = Answer::error("ERR Invalid command specified");
    const NO_KEYS: Answer = Answer::error("ERR The command has no key arguments");
    let Some(command) = find(request.name()) else { return INVALID };
    let mut fits = command.takes(request.len());
    if !command.subcommands.is_empty()
        && let Some(name) = request.get(1)
    {
        let Some(sub) = command.subcommand(name) else { return INVALID };
        if !has_keys(command, sub) {
            return NO_KEYS;
        }
        fits = fits_arity(sub.arity, request.len());
    }
    if !command.has_keys() {
        return NO_KEYS;
    }
    if !fits {
        return Answer::error("ERR Invalid number of arguments specified for command");
    }
    Reply::Array(command.key_indexes(request).map(|place| Reply::bulk(arg(request, place))).collect()).into()
}

/// A `COMMAND LIST` filter. It receives a command and the name to list: the command's own or a subcommand's.
type CommandFilter<'a> = Box<dyn Fn(&Command, &[u8]) -> bool + 'a>;

/// `COMMAND LIST [FILTERBY MODULE name|ACLCAT category|PATTERN pattern]`
fn list(filter: Args<'_>) -> Answer {
    let wanted: CommandFilter<'_> = match filter.len() {
        0 => Box::new(|_, _| true),
        3 if is("FILTERBY", arg(filter, 0)) => {
            let what = arg(filter, 2);
            if is("MODULE", arg(filter, 1)) {
                Box::new(|_, _| false)
            } else if is("ACLCAT", arg(filter, 1)) {
                Box::new(move |command, _| {
                    categories(command).any(|category| is(category.trim_start_matches('@'), what))
                })
            } else if is("PATTERN", arg(filter, 1)) {
                Box::new(move |_, name| glob::matches(what, name))
            } else {
                return error_reply::SYNTAX;
            }
        }
        _ => return error_reply::SYNTAX,
    };
    let names = COMMANDS.iter().flat_map(|command| {
        let subcommands = command.subcommands.iter().map(|sub| full_name(command, sub));
        let names = std::iter::once(command.name.as_bytes().to_vec()).chain(subcommands);
        names.filter(|name| wanted(command, name)).map(Reply::Bulk).collect::<Vec<_>>()
    });
    Reply::Array(names.collect()).into()
}
