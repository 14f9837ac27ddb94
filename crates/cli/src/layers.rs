//! Merges the sources of settings. In order of precedence: flags, the environment, the configuration file, defaults.
//!
//! The flags are the only list of settings. A key in the file is a flag name with `_` for `-`, and its value
//! is parsed like the flag's. Invariant: an invalid key or value in the file is rejected with its line
//! number, even if another source overrides it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::error::CliError;

/// The setting that names the file. It is not allowed in the file itself.
const FILE: &str = "config";
/// The maximum size of a configuration file.
const FILE_MAX: u64 = 1 << 20;

/// Where a value came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    /// A flag of the command line.
    Flag(String),
    /// A variable of the environment.
    Environment(String),
    /// A line of the configuration file.
    File { path: PathBuf, line: usize },
    /// The setting was not given.
    Default,
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Flag(flag) => write!(f, "flag --{flag}"),
            Self::Environment(name) => write!(f, "environment {name}"),
            Self::File { path, line } => write!(f, "file {}:{line}", path.display()),
            Self::Default => f.write_str("default"),
        }
    }
}

/// The effective value of a setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Effective {
    /// The name as written in the configuration file.
    pub(crate) name: String,
    /// The value as text. Secrets are hidden.
    pub(crate) value: String,
    pub(crate) source: Source,
}

/// The placeholder for a secret.
const HIDDEN: &str = "(hidden)";

/// An entry of the file.
struct Entry {
    line: usize,
    /// The equivalent command-line arguments: several for a list, none for `false`.
    words: Vec<OsString>,
}

/// Returns the command line extended with the arguments from the configuration file, and the source of every
/// setting. `command` is the root command, and `path` names the subcommand that has the settings.
///
/// # Errors
/// `Usage` if the command line is invalid; `File` if the configuration file is.
pub(crate) fn resolve(
    command: &Command,
    path: &[String],
    words: Vec<OsString>,
) -> Result<(Vec<OsString>, Vec<Effective>), ResolveError> {
    let reading = ignore_empty_variables(command.clone());
    let matches = parse_leniently(&reading, &words).map_err(ResolveError::Usage)?;
    let (target, supplied) = descend(command, &matches, path);
    let file = supplied.try_get_one::<PathBuf>(FILE).ok().flatten().cloned();
    let entries = match &file {
        None => BTreeMap::new(),
        Some(file) => read(file, target)?,
    };
    let mut all = words;
    for (id, entry) in &entries {
        if !is_set_explicitly(supplied, id) {
            all.extend(entry.words.iter().cloned());
        }
    }
    let matches = reading.try_get_matches_from(&all).map_err(ResolveError::Usage)?;
    let (_, resolved) = descend(command, &matches, path);
    let effective = settings(target).map(|arg| {
        let id = arg.get_id().as_str();
        let source = match (supplied.value_source(id), entries.get(id), &file) {
            (Some(ValueSource::CommandLine), ..) => Source::Flag(arg.get_long().unwrap_or(id).to_owned()),
            (Some(ValueSource::EnvVariable), ..) => Source::Environment(variable(arg)),
            (_, Some(entry), Some(path)) => Source::File { path: path.clone(), line: entry.line },
            _ => Source::Default,
        };
        Effective { name: id.to_owned(), value: shown(arg, resolved), source }
    });
    Ok((all, effective.collect()))
}

/// Makes the command treat empty environment variables as unset, because containers and systemd units often
/// define them.
pub(crate) fn ignore_empty_variables(command: Command) -> Command {
    let heeded = |arg: Arg| {
        let is_empty = arg.get_env().and_then(std::env::var_os).is_some_and(|value| value.is_empty());
        if is_empty { arg.env(clap::builder::Resettable::Reset) } else { arg }
    };
    command.mut_args(heeded).mut_subcommands(ignore_empty_variables)
}

/// Parses the command line and the environment. Missing required settings are tolerated, because the file may
/// supply them.
fn parse_leniently(command: &Command, words: &[OsString]) -> Result<ArgMatches, clap::Error> {
    match command.clone().try_get_matches_from(words) {
        Err(error) if error.kind() == ErrorKind::MissingRequiredArgument => {
            command.clone().ignore_errors(true).try_get_matches_from(words)
        }
        parsed => parsed,
    }
}

/// Why settings could not be read.
#[derive(Debug)]
pub(crate) enum ResolveError {
    /// An invalid command line or environment, or a request for help.
    Usage(clap::Error),
    /// The configuration file is unreadable or invalid.
    File(CliError),
}

/// The subcommand at `path` and its matches.
fn descend<'a>(
    command: &'a Command,
    matches: &'a ArgMatches,
    path: &[String],
) -> (&'a Command, &'a ArgMatches) {
    path.iter().fold((command, matches), |(command, matches), name| {
        let below = command.find_subcommand(name).unwrap_or(command);
        (below, matches.subcommand_matches(name).unwrap_or(matches))
    })
}

/// The arguments of a subcommand that are settings, meaning that they have an environment variable.
fn settings(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| arg.get_env().is_some())
}

fn variable(arg: &Arg) -> String {
    arg.get_env().unwrap_or_default().to_string_lossy().into_owned()
}

/// The environment variable for a long flag of the command or one of its subcommands.
pub(crate) fn variable_of(command: &Command, long: &str) -> Option<String> {
    let own = settings(command).find(|arg| arg.get_long() == Some(long)).map(variable);
    own.or_else(|| command.get_subcommands().find_map(|below| variable_of(below, long)))
}

fn is_set_explicitly(supplied: &ArgMatches, id: &str) -> bool {
    matches!(supplied.value_source(id), Some(ValueSource::CommandLine | ValueSource::EnvVariable))
}

/// Formats a value for display.
fn shown(arg: &Arg, matches: &ArgMatches) -> String {
    let id = arg.get_id().as_str();
    if matches!(arg.get_action(), ArgAction::SetTrue | ArgAction::SetFalse) {
        return matches.get_flag(id).to_string();
    }
    let values: Vec<String> = matches
        .get_raw(id)
        .map(|values| values.map(|value| value.to_string_lossy().into_owned()).collect())
        .unwrap_or_default();
    match (values.is_empty(), arg.is_hide_env_values_set()) {
        (true, _) => default_text(arg),
        (false, true) => HIDDEN.to_owned(),
        (false, false) => values.join(", "),
    }
}

/// The help's description of a computed default, such as `[default: half the cores]`.
fn default_text(arg: &Arg) -> String {
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let text = help.split_once("[default: ").and_then(|(_, rest)| rest.split_once(']'));
    text.map_or_else(|| "(none)".to_owned(), |(text, _)| format!("({text})"))
}

/// Reads the file and validates every entry against the flag of the same name.
fn read(file: &Path, target: &Command) -> Result<BTreeMap<String, Entry>, ResolveError> {
    let refuse = |cause: String| ResolveError::File(CliError::ConfigFile { path: file.to_owned(), cause });
    let size = std::fs::metadata(file).map_err(|cause| refuse(cause.to_string()))?.len();
    if size > FILE_MAX {
        return Err(refuse(format!(
            "the file has {size} bytes, but the limit is {FILE_MAX}; is it the right file?"
        )));
    }
    let bytes = std::fs::read(file).map_err(|cause| refuse(cause.to_string()))?;
    let text = mnemon_platform::text::decode(&bytes).map_err(|cause| refuse(cause.to_string()))?;
    let line_of =
        |offset: usize| text.as_bytes().iter().take(offset).filter(|byte| **byte == b'\n').count() + 1;
    let table = DeTable::parse(&text).map_err(|error| {
        let line = error.span().map_or(1, |span| line_of(span.start));
        refuse(format!("line {line}: {}", error.message().replace('\n', ", ")))
    })?;
    let mut entries = BTreeMap::new();
    for (key, value) in table.get_ref() {
        let line = line_of(key.span().start);
        let refuse = |cause: String| refuse(format!("line {line}: {cause}"));
        let name: &str = key.get_ref();
        let arg = settings(target)
            .find(|arg| arg.get_id() == name && name != FILE)
            .ok_or_else(|| refuse(unknown(name, target)))?;
        let words = words_for(arg, value).map_err(|cause| refuse(format!("{name}: {cause}")))?;
        // Validate each entry separately, so that an error can name its line.
        let tried = single_flag_command(arg).try_get_matches_from(words.clone());
        if let Err(error) = tried {
            // Clap's message quotes the value, and a failed reload writes the message to the log.
            let cause = match std::error::Error::source(&error) {
                Some(cause) if arg.is_hide_env_values_set() => format!("{name}: {cause}"),
                _ => crate::usage_errors::first_paragraph(&error),
            };
            return Err(refuse(cause));
        }
        entries.insert(name.to_owned(), Entry { line, words });
    }
    Ok(entries)
}

/// A command with only this setting, without its environment variable or its dependencies.
fn single_flag_command(arg: &Arg) -> Command {
    let id = arg.get_id().as_str().to_owned();
    let mut copy =
        Arg::new(id.clone()).long(arg.get_long().unwrap_or(&id).to_owned()).action(arg.get_action().clone());
    if arg.get_action().takes_values() {
        copy = copy.value_parser(arg.get_value_parser().clone()).value_delimiter(arg.get_value_delimiter());
        copy = copy.allow_negative_numbers(true);
    }
    Command::new("mnemon").no_binary_name(true).arg(copy)
}

fn unknown(name: &str, target: &Command) -> String {
    let known: Vec<&str> =
        settings(target).map(|arg| arg.get_id().as_str()).filter(|id| *id != FILE).collect();
    let shown: String = name.chars().take(64).collect();
    format!("there is no setting {shown:?}; the settings are {}", known.join(", "))
}

/// Converts an entry of the file to command-line arguments.
fn words_for(arg: &Arg, value: &Spanned<DeValue<'_>>) -> Result<Vec<OsString>, String> {
    let flag = format!("--{}", arg.get_long().unwrap_or(arg.get_id().as_str()));
    let is_switch = matches!(arg.get_action(), ArgAction::SetTrue);
    let word = |value: &DeValue<'_>| match value {
        DeValue::String(text) => Ok(OsString::from(format!("{flag}={text}"))),
        DeValue::Integer(number) => Ok(OsString::from(format!("{flag}={number}"))),
        DeValue::Float(number) => Ok(OsString::from(format!("{flag}={number}"))),
        _ => Err("the value must be a string or a number".to_owned()),
    };
    match value.get_ref() {
        DeValue::Boolean(on) if is_switch => Ok(if *on { vec![flag.into()] } else { Vec::new() }),
        _ if is_switch => Err("the value must be true or false".to_owned()),
        DeValue::Array(values) if matches!(arg.get_action(), ArgAction::Append) => {
            values.iter().map(|value| word(value.get_ref())).collect()
        }
        one => Ok(vec![word(one)?]),
    }
}
