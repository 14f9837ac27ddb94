//! One-line error messages for an invalid command line or environment variable.
//!
//! Clap's error is printed without its usage text. An invalid value from the environment is attributed to its
//! variable, and for a Redis flag the Mnemon equivalent is suggested.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::layers;

/// Common Redis flags and their Mnemon equivalents.
const REDIS_FLAGS: [(&str, &str); 13] = [
    ("--port", "--resp 127.0.0.1:PORT"),
    ("--bind", "--resp HOST:PORT"),
    ("--dir", "--data DIR"),
    ("--requirepass", "--password"),
    ("--maxmemory", "--max-memory"),
    ("--maxclients", "--max-clients"),
    ("--appendonly", "--default-storage"),
    ("--appendfsync", "--default-durability"),
    ("--save", "--backup-every SECONDS; every write is logged regardless"),
    ("--daemonize", "a systemd unit"),
    ("--loglevel", "--log"),
    ("--timeout", "--client-timeout"),
    ("--replicaof", "--cluster and --join"),
];

/// Explains in one line why `program` rejected these arguments.
pub(crate) fn one_line_message(program: &Command, error: &clap::Error, words: &[OsString]) -> String {
    if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        return missing_command(program, words);
    }
    let text = first_paragraph(error);
    match offending_variable(program, error, words) {
        Some((argument, variable)) => {
            text.replacen(&format!("'{argument}'"), &format!("the environment variable {variable}"), 1)
        }
        None => text,
    }
}

/// The message for a command that was given without its required subcommand.
fn missing_command(program: &Command, words: &[OsString]) -> String {
    let mut command = program;
    for word in words {
        command = command.find_subcommand(word).unwrap_or(command);
    }
    let names: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
    format!("'{}' needs one of these subcommands: {}", command.get_name(), names.join(", "))
}

/// The invalid argument and its environment variable, if the value did not come from the command line.
fn offending_variable(
    program: &Command,
    error: &clap::Error,
    words: &[OsString],
) -> Option<(String, String)> {
    let Some(ContextValue::String(argument)) = error.get(ContextKind::InvalidArg) else { return None };
    let flag = argument.split_whitespace().next()?;
    let is_set_explicitly = |word: &OsString| {
        let rest = word.to_str().and_then(|word| word.strip_prefix(flag));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('='))
    };
    if words.iter().any(is_set_explicitly) {
        return None;
    }
    let variable = layers::variable_of(program, flag.strip_prefix("--")?)?;
    std::env::var_os(&variable).map(|_| (argument.clone(), variable))
}

/// Clap's error message in one line, without the usage text.
pub(crate) fn first_paragraph(error: &clap::Error) -> String {
    let text = error.render().to_string();
    let lines = text.lines().map(str::trim).take_while(|line| !line.is_empty());
    let text = lines.collect::<Vec<_>>().join(" ");
    let text = text.strip_prefix("error: ").unwrap_or(&text);
    let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let of_redis = flag.and_then(|flag| REDIS_FLAGS.iter().find(|(known, _)| *known == flag));
    match (of_redis, error.get(ContextKind::SuggestedArg)) {
        (Some((_, own)), _) => format!("{text} (try {own})"),
        (None, Some(similar)) => format!("{text} (try {similar})"),
        (None, None) => text.to_owned(),
    }
}
