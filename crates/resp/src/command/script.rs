//! `EVAL`, `EVALSHA` and `SCRIPT`.

use std::sync::Arc;

use serde_bytes::Bytes;

use super::argument::{arg, integer, is};
use super::channel::help;
use super::entry::Subcommand;
use crate::answer::Answer;
use crate::error_reply;
use crate::executor::{Execution, Executor};
use crate::failure::Failure;
use crate::host::Host;
use crate::protocol::{Args, Reply};
use crate::script::CachedScript;
use crate::script::run::{Work, refused};
use crate::script::sharing::Change;
use crate::script::used_keys::key_count_text;

/// The subcommands of `SCRIPT`.
pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand { name: "exists", arity: -3 },
    Subcommand { name: "flush", arity: -2 },
    Subcommand { name: "help", arity: 2 },
    Subcommand { name: "kill", arity: 2 },
    Subcommand { name: "load", arity: 3 },
];

const HELP: &[&str] = &[
    "SCRIPT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "EXISTS <sha1> [<sha1> ...]",
    "    Return whether each script is in the script cache.",
    "FLUSH [ASYNC|SYNC]",
    "    Flush the script cache.",
    "KILL",
    "    Kill the running scripts.",
    "LOAD <script>",
    "    Load a script into the script cache without running it.",
    "HELP",
    "    Prints this help.",
];

/// A script invocation.
pub(crate) struct ScriptCall {
    pub(crate) known: Arc<CachedScript>,
    /// The number of keys.
    pub(crate) keys: usize,
    pub(crate) may_write: bool,
}

/// Resolves the script and key count of a command.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn parse_script_call(host: &Host, args: Args<'_>) -> Result<ScriptCall, Answer> {
    let keys = key_count(args)?;
    let name = args.name();
    let by_digest = is("EVALSHA", name) || is("EVALSHA_RO", name);
    let known = if by_digest {
        host.scripts.find(arg(args, 1)).ok_or_else(unknown_script)?
    } else {
        host.scripts.compile_and_cache(arg(args, 1), false).map_err(refused)?
    };
    let may_write = !is("EVAL_RO", name) && !is("EVALSHA_RO", name);
    Ok(ScriptCall { known, keys, may_write })
}

pub(crate) fn unknown_script() -> Answer {
    Answer::failed(Failure::NoScript, "NOSCRIPT No matching script. Please use EVAL.")
}

/// Parses the `numkeys` argument of a script call.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn key_count(args: Args<'_>) -> Result<usize, Answer> {
    let keys = integer(key_count_text(args)).ok_or(error_reply::NOT_AN_INTEGER)?;
    let keys = usize::try_from(keys).map_err(|_| Answer::error("ERR Number of keys can't be negative"))?;
    if keys > args.len() - 3 {
        return Err(Answer::error("ERR Number of keys can't be greater than number of args"));
    }
    Ok(keys)
}

/// `EVAL script numkeys [key ...] [arg ...]`, `EVALSHA sha1 …`, `EVAL_RO …`, `EVALSHA_RO …`
pub(super) fn eval(executor: &mut Executor, args: Args<'_>) -> Execution {
    match Work::of_script(&executor.host, args) {
        Ok(work) => executor.run_steps(work, args),
        Err(refusal) => Execution::Done(refusal),
    }
}

/// `SCRIPT LOAD|EXISTS|FLUSH|KILL|HELP`
pub(super) fn script(host: &Host, args: Args<'_>) -> Answer {
    let subcommand = arg(args, 1);
    let share = |change| host.scripts.sharing.send(host.catalog.router().peers_for_scripts(), &change);
    match () {
        () if is("LOAD", subcommand) => match host.scripts.compile_and_cache(arg(args, 2), true) {
            Ok(known) => {
                share(Change::Load(Bytes::new(arg(args, 2))));
                Reply::bulk(known.script.digest()).into()
            }
            Err(error) => refused(error),
        },
        () if is("EXISTS", subcommand) => {
            let is_known = |digest| Reply::Int(host.scripts.find(digest).is_some().into());
            Reply::Array(args.skip(2).iter().map(is_known).collect()).into()
        }
        () if is("FLUSH", subcommand) => match args.get(2) {
            Some(how) if args.len() > 3 || !is("SYNC", how) && !is("ASYNC", how) => {
                Answer::error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
            }
            _ => {
                host.scripts.forget();
                share(Change::Flush);
                Answer::OK
            }
        },
        () if is("KILL", subcommand) => match host.scripts.kill() {
            true => Answer::OK,
            false => Answer::error("NOTBUSY No scripts in execution right now."),
        },
        () => help(HELP),
    }
}
