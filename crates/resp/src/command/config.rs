//! `CONFIG`: reads and changes the settings of a running server. The parameters are in `config/parameter.rs`.

mod parameter;
mod value;

pub(super) use value::bytes;

use crate::answer::Answer;
use crate::bounds::Bounds;
use crate::command::argument::{arg, is};
use crate::command::channel;
use crate::command::entry::Subcommand;
use crate::error_reply;
use crate::host::Host;
use crate::keyspace::KeyspaceEvents;
use crate::protocol::{Args, Reply};
use mnemon_channels::glob;
use parameter::{PARAMETERS, Parameter, Setter};

/// The subcommands.
pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand { name: "get", arity: -3 },
    Subcommand { name: "help", arity: 2 },
    Subcommand { name: "resetstat", arity: 2 },
    Subcommand { name: "rewrite", arity: 2 },
    Subcommand { name: "set", arity: -4 },
];

const HELP: &[&str] = &[
    "CONFIG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "GET <pattern>",
    "    Return parameters matching the glob-like <pattern> and their values.",
    "SET <directive> <value>",
    "    Set the configuration <directive> to <value>.",
    "RESETSTAT",
    "    Reset statistics reported by the INFO command.",
    "REWRITE",
    "    Rewrite the configuration file.",
    "HELP",
    "    Prints this help.",
];

/// `CONFIG GET|SET|RESETSTAT|REWRITE|HELP`
pub(super) fn config(host: &Host, args: Args<'_>) -> Answer {
    let subcommand = arg(args, 1);
    if is("GET", subcommand) {
        return get(host, args.skip(2));
    }
    if is("SET", subcommand) {
        return set(host, args.skip(2));
    }
    if is("RESETSTAT", subcommand) {
        host.stats.reset();
        return Answer::OK;
    }
    if is("REWRITE", subcommand) {
        return Answer::error("ERR The server is running without a config file");
    }
    channel::help(HELP)
}

fn get(host: &Host, patterns: Args<'_>) -> Answer {
    let bounds = host.bounds();
    let wanted = |name: &str| patterns.iter().any(|pattern| glob::matches(pattern, name.as_bytes()));
    let found = PARAMETERS.iter().filter(|parameter| wanted(parameter.name));
    let pairs = found
        .map(|parameter| (Reply::StaticBulk(parameter.name), Reply::bulk((parameter.get)(host, &bounds))));
    Reply::Map(pairs.collect()).into()
}

/// The index of the rejected parameter, and the reason.
type Failure = (usize, String);

/// Settings outside `Bounds`. They are applied only if the rest of the command is accepted.
#[derive(Default)]
struct PendingSettings {
    password: Option<String>,
    keyspace_events: Option<KeyspaceEvents>,
}

fn find(name: &[u8]) -> Option<&'static Parameter> {
    PARAMETERS.iter().find(|parameter| is(parameter.name, name))
}

/// Sets several parameters atomically.
fn set(host: &Host, pairs: Args<'_>) -> Answer {
    if !pairs.len().is_multiple_of(2) {
        return error_reply::SYNTAX;
    }
    let mut chosen: Vec<(usize, &'static Parameter)> = Vec::with_capacity(pairs.len().min(64) / 2);
    for place in (0..pairs.len()).step_by(2) {
        let name = arg(pairs, place);
        let Some(parameter) = find(name) else {
            let before = "ERR Unknown option or number of arguments for CONFIG SET - '";
            return error_reply::with_quoted_input(before, name, "'");
        };
        if chosen.iter().any(|(_, other)| other.name == parameter.name) {
            return failed(name, "duplicate parameter");
        }
        chosen.push((place, parameter));
    }
    let mut others = PendingSettings::default();
    let changed = host.tuning.change(|bounds| {
        let mut change = |place: usize, parameter: &Parameter| {
            apply(host, bounds, parameter, arg(pairs, place + 1), &mut others)
        };
        chosen.iter().try_for_each(|(place, parameter)| {
            change(*place, parameter).map_err(|cause| -> Failure { (*place, cause) })
        })
    });
    match changed {
        Ok(()) => {
            if let Some(password) = others.password {
                host.users.set_password(&password);
            }
            if let Some(events) = others.keyspace_events {
                host.set_keyspace_events(events);
            }
            host.check_max_memory();
            Answer::OK
        }
        Err((place, cause)) => failed(arg(pairs, place), &cause),
    }
}

fn apply(
    host: &Host,
    bounds: &mut Bounds,
    parameter: &Parameter,
    value: &[u8],
    others: &mut PendingSettings,
) -> Result<(), String> {
    let text = std::str::from_utf8(value).map_err(|_| "argument must be UTF-8 text".to_owned())?;
    match parameter.set {
        Setter::Bound(set) => set(bounds, text),
        Setter::Password => {
            others.password = Some(text.to_owned());
            Ok(())
        }
        Setter::KeyspaceEvents => {
            others.keyspace_events = Some(text.parse()?);
            Ok(())
        }
        Setter::Immutable => Err("can't set immutable config".to_owned()),
        Setter::Constant if (parameter.get)(host, bounds).eq_ignore_ascii_case(text) => Ok(()),
        Setter::Constant => {
            let value = (parameter.get)(host, bounds);
            Err(format!("Mnemon supports only the value '{value}' for this parameter"))
        }
    }
}

/// Sets a limit by name.
///
/// # Errors
/// Returns a message that describes the invalid name or value.
pub(crate) fn set_bound(bounds: &mut Bounds, name: &str, value: &str) -> Result<(), String> {
    match find(name.as_bytes()).map(|parameter| parameter.set) {
        Some(Setter::Bound(set)) => set(bounds, value),
        _ => Err(format!("{name:?} is not the name of a configurable limit")),
    }
}

fn failed(name: &[u8], cause: &str) -> Answer {
    error_reply::with_quoted_input(
        "ERR CONFIG SET failed (possibly related to argument '",
        name,
        &format!("') - {cause}"),
    )
}
