//! Generates `docs/reference/commands.md` from the command table and a guide. Test code only.
//!
//! `MNEMON_BLESS=1 cargo test -p mnemon-resp docs` writes the page. Without the variable, the test fails if
//! the page is stale.

use std::fmt::Write;
use std::path::Path;

use crate::command::entry::{Command, Family};
use crate::command::table::COMMANDS;

/// The part of the page that is not generated: table commands in detail, databases, transactions, events and
/// errors.
const GUIDE: &str = include_str!("docs/guide.md");

/// Unsupported Redis 7.0 commands from families that are otherwise supported.
const ABSENT: &[(Family, &[&str])] = &[
    (Family::Generic, &["migrate", "restore-asking"]),
    (Family::HyperLogLog, &["pfdebug", "pfselftest"]),
    (
        Family::Server,
        &[
            "bgrewriteaof",
            "bgsave",
            "failover",
            "lastsave",
            "psync",
            "replconf",
            "replicaof",
            "save",
            "shutdown",
            "slaveof",
            "sync",
        ],
    ),
];

const INTRODUCTION: &str = "# Commands

This page is generated from the command table and its guide. Edit those, then regenerate it.

Supported commands have the same replies and error messages as in Redis 7.0, over RESP2 and RESP3, except that scores
have their shortest form, as in Redis 7.2. The last column lists any other differences. Unsupported commands are marked `no`. The databases `db0` to
`db15` hold strings, hashes, lists, sets, sorted sets and streams; everything else is a [table](#tables).

These families are not supported at all:

| family | commands | supported |
|---|---|---|
| geospatial indexes | `GEOADD`, `GEODIST`, `GEOHASH`, `GEOPOS`, `GEORADIUS`, `GEORADIUS_RO`, `GEORADIUSBYMEMBER`, `GEORADIUSBYMEMBER_RO`, `GEOSEARCH`, `GEOSEARCHSTORE` | no |
| functions | `FCALL`, `FCALL_RO`, `FUNCTION DELETE`, `FUNCTION DUMP`, `FUNCTION FLUSH`, `FUNCTION HELP`, `FUNCTION KILL`, `FUNCTION LIST`, `FUNCTION LOAD`, `FUNCTION RESTORE`, `FUNCTION STATS` | no; use [scripts](../how-to/redis.md#scripts) |
";

fn title(family: Family) -> &'static str {
    match family {
        Family::String => "Strings",
        Family::Bitmap => "Bits",
        Family::Generic => "Keys",
        Family::Hash => "Hashes",
        Family::List => "Lists",
        Family::Set => "Sets",
        Family::SortedSet => "Sorted sets",
        Family::Stream => "Streams",
        Family::HyperLogLog => "HyperLogLog",
        Family::Scripting => "Scripts",
        Family::Connection => "Connection",
        Family::PubSub => "Channels",
        Family::Server => "Server",
        Family::Transactions => "Transactions",
        Family::Table => "Tables at a glance",
    }
}

fn row(page: &mut String, name: &str, supported: &str, complexity: &str, differs: &str) {
    let cell = |text: &str| text.replace('|', "\\|");
    let (complexity, differs) = (cell(complexity), cell(differs));
    writeln!(page, "| `{}` | {supported} | {complexity} | {differs} |", name.to_ascii_uppercase())
        .expect("writing to a String cannot fail");
}

fn full_name(command: &Command) -> String {
    let subcommands: Vec<&str> = command.subcommands.iter().map(|sub| sub.name).collect();
    if subcommands.is_empty() {
        return command.name.to_owned();
    }
    format!("{} {}", command.name, subcommands.join("\\|"))
}

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for family in Family::ALL {
        write!(
            page,
            "\n## {}\n\n| command | supported | time | how it differs from Redis 7.0 |\n|---|---|---|---|\n",
            title(family)
        )
        .expect("writing to a String cannot fail");
        for command in COMMANDS.iter().filter(|command| command.family == family) {
            row(&mut page, &full_name(command), "yes", command.complexity, command.differs);
        }
        let absent = ABSENT.iter().filter(|(of, _)| *of == family).flat_map(|(_, names)| *names);
        absent.for_each(|name| row(&mut page, name, "no", "", ""));
    }
    page.push('\n');
    page.push_str(GUIDE);
    page
}

#[test]
fn every_command_documents_its_complexity() {
    for command in COMMANDS {
        assert!(!command.complexity.is_empty(), "{} has no complexity", command.name);
        assert!(command.differs.is_empty() || command.differs.ends_with('.'), "{}", command.name);
    }
}

#[test]
fn no_command_is_supported_and_absent() {
    for name in ABSENT.iter().flat_map(|(_, names)| *names) {
        assert!(COMMANDS.iter().all(|command| command.name != *name), "{name} is supported");
    }
}

#[test]
fn the_guide_mentions_every_table_command() {
    for command in COMMANDS.iter().filter(|command| command.family == Family::Table) {
        let name = command.name.to_ascii_uppercase();
        assert!(GUIDE.contains(&format!("`{name}")), "the guide does not mention {name}");
    }
}

#[test]
fn the_page_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/commands.md");
    let page = page();
    if std::env::var_os("MNEMON_BLESS").is_some_and(|value| value == "1") {
        std::fs::write(&path, &page).unwrap();
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    let differs = found.lines().zip(page.lines()).position(|(one, other)| one != other);
    let line = differs.unwrap_or_else(|| found.lines().count().min(page.lines().count())) + 1;
    assert!(
        found == page,
        "docs/reference/commands.md is stale from line {line} on: write it with `MNEMON_BLESS=1 cargo test -p mnemon-resp docs`"
    );
}
