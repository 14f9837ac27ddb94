//! Matches refused commands to the conformance suite's [`limitations`].
//!
//! A refusal is expected only if the placement, the commands and the error all match one limitation.

use mnemon_resp::protocol::Reply;
use mnemon_testkit::conformance::{Placement, limitations};

use super::Command;
use super::commands::{TAGS, called};

/// Whether `reply` is a documented refusal of `commands`: one command, or a transaction with its `MULTI`.
pub(super) fn is_documented(placement: Placement, commands: &[&Command], reply: &Reply) -> bool {
    let Reply::Error(text) = reply else { return false };
    let any = |condition: fn(&Command) -> bool| commands.iter().copied().any(condition);
    let applies = |title| limitations::affects(title, placement);
    let is_unsupported = text.starts_with("ERR operation not supported on table");
    let is_cross_slot = text.starts_with("CROSSSLOT ");
    if is_cross_slot && applies("Spans partitions") && spans_partitions(commands) {
        return true;
    }
    if placement.is_eventual() && text.starts_with("TOOLARGE ") {
        // An eventual table replicates the resulting value, and checks its size first.
        return any(|command| is_one_of(command, &["SETRANGE", "SETBIT"]));
    }
    if is_unsupported && text.contains("cannot merge concurrent writes") {
        return applies("No merge rule") && any(has_no_merge_rule);
    }
    if is_unsupported && text.contains("it is eventually consistent") {
        // A command such as `LMOVE` may be refused for its read before its type is checked.
        return applies("Needs agreement") && (any(needs_agreement) || any(has_no_merge_rule));
    }
    let is_across = is_cross_slot && placement.is_partitioned() || text.starts_with("CROSSGROUP ");
    (is_unsupported || is_across)
        && (applies("Local databases only") && any(swaps)
            || applies("Spans databases") && any(uses_two_databases))
}

fn name(command: &Command) -> String {
    String::from_utf8_lossy(&command[0]).to_ascii_uppercase()
}

fn is_one_of(command: &Command, names: &[&str]) -> bool {
    names.contains(&name(command).as_str())
}

fn has_option(command: &Command, option: &str) -> bool {
    command.iter().skip(2).any(|word| word.eq_ignore_ascii_case(option.as_bytes()))
}

fn has_tag(command: &Command, tag: &str) -> bool {
    command.iter().any(|word| word.windows(tag.len()).any(|part| part == tag.as_bytes()))
}

/// "Spans partitions": the keys are in different partitions, a script uses the whole database, or a transaction has
/// a command without keys.
fn spans_partitions(commands: &[&Command]) -> bool {
    let has_several = TAGS.iter().all(|tag| commands.iter().any(|command| has_tag(command, tag)));
    if let [only] = commands {
        let is_on_all_keys = called(only)
            .is_some_and(|called| is_one_of(&called, &["DBSIZE", "KEYS", "SCAN", "RANDOMKEY", "FLUSHDB"]));
        return is_on_all_keys
            || has_several && !is_one_of(only, &["MGET", "DEL", "UNLINK", "EXISTS", "TOUCH"]);
    }
    let is_keyless = |command: &Command| {
        !is_one_of(command, &["MULTI", "PING", "ECHO"]) && !TAGS.iter().any(|tag| has_tag(command, tag))
    };
    has_several || commands.iter().copied().any(is_keyless)
}

/// "Needs agreement": the command writes depending on what it has read, or makes its transaction do so.
fn needs_agreement(command: &Command) -> bool {
    match name(command).as_str() {
        "SETNX" | "MSETNX" | "HSETNX" | "WATCH" | "EVAL" | "GETDEL" | "GETEX" | "RENAME" | "RENAMENX"
        | "COPY" | "MOVE" | "SMOVE" | "BITOP" | "SORT" | "SORT_RO" => true,
        "SET" => has_option(command, "NX"),
        "EXPIRE" | "PEXPIRE" | "EXPIREAT" | "PEXPIREAT" => {
            has_option(command, "XX") && has_option(command, "LT")
        }
        other => other.ends_with("STORE"),
    }
}

/// "No merge rule": the command is one of those for lists, sorted sets or streams, or may create one.
fn has_no_merge_rule(command: &Command) -> bool {
    let name = name(command);
    match name.as_str() {
        "LCS" => false,
        "EVAL" => true,
        "SORT" => has_option(command, "STORE"),
        _ => ["L", "RP", "BL", "BR", "BZ", "Z", "X"].into_iter().any(|prefix| name.starts_with(prefix)),
    }
}

/// Only local databases can be swapped.
fn swaps(command: &Command) -> bool {
    name(called(command).as_ref().unwrap_or(command)) == "SWAPDB"
}

/// The partitions of two databases are in different groups.
fn uses_two_databases(command: &Command) -> bool {
    let called = called(command);
    let command = called.as_ref().unwrap_or(command);
    name(command) == "MOVE" || name(command) == "COPY" && has_option(command, "DB")
}

#[test]
fn a_refusal_is_expected_only_for_its_placement_and_commands() {
    const CROSS_SLOT: &str = "CROSSSLOT the command's keys are in different partitions";
    const AGREEMENT: &str = "ERR operation not supported on table \"db2\": it is eventually consistent";
    for (placement, commands, error, is_expected) in [
        (Placement::EventualPartitioned, "MSET k{a} 1 k{b} 2", CROSS_SLOT, true),
        (Placement::EventualPartitioned, "MSET k{a} 1 j{a} 2", CROSS_SLOT, false),
        (Placement::EventualPartitioned, "MGET k{a} k{b}", CROSS_SLOT, false),
        (Placement::Partitioned, "MSET k{a} 1 k{b} 2", CROSS_SLOT, false),
        (Placement::EventualPartitioned, "MULTI;GET k{a};GET k{b}", CROSS_SLOT, true),
        (Placement::EventualPartitioned, "MULTI;GET k{a};PING", CROSS_SLOT, false),
        (Placement::Eventual, "SET k 1 NX", AGREEMENT, true),
        (Placement::Eventual, "SET k 1", AGREEMENT, false),
        (Placement::AllNodes, "SET k 1 NX", AGREEMENT, false),
        (Placement::SomeNodes, "MOVE k 1", "CROSSGROUP table", false),
        (Placement::SomeNodes, "WATCH k", "NOCOPY table", false),
    ] {
        let parsed: Vec<Command> =
            commands.split(';').map(|command| command.split(' ').map(Vec::from).collect()).collect();
        let parsed: Vec<&Command> = parsed.iter().collect();
        assert_eq!(is_documented(placement, &parsed, &Reply::error(error)), is_expected, "{commands}");
    }
}
