//! Packs consecutive scripts and [short updates](flag::SHORT_UPDATE) of a pipeline into one request, which is routed and
//! committed like a single script.
//!
//! The request is `EVALSHA sequence numkeys key... [count word...]...`, with the keys of all commands, and then each
//! command. Its reply is an array of theirs. If it is an error instead, no command has had an effect.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use mnemon_platform::since_boot;

use super::CachedScript;
use super::run::MAX_RUN_TIME;
use super::workspace::Workspace;
use crate::answer::Answer;
use crate::command::argument::{arg, integer};
use crate::command::script::{key_count, parse_script_call};
use crate::command::{Command, Run, find, flag};
use crate::error_reply;
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Version};

const NAME: [&[u8]; 2] = [b"EVALSHA", b"sequence"];
/// A script that needs longer fails the sequence. It then runs alone, where `SCRIPT KILL` can stop it.
const RUN_TIME_MAX: Duration = Duration::from_millis(500);
/// With larger replies, the scripts run in turn.
const REPLY_BYTES_MAX: usize = 1 << 20;
const TOO_LARGE: Answer = Answer::error("ERR the replies of these scripts are too large to travel together");

pub(crate) fn pack(scripts: &[(&Command, Args<'_>)]) -> ArgsBuf {
    let keys =
        scripts.iter().flat_map(|(command, args)| command.key_indexes(*args).map(|index| arg(*args, index)));
    // The first key stays first, because it decides where contended scripts meet.
    let mut seen = BTreeSet::new();
    let keys = Vec::from_iter(keys.filter(|key| seen.insert(*key)));
    let key_count = keys.len().to_string();
    let counts = Vec::from_iter(scripts.iter().map(|(_, args)| args.len().to_string()));
    let calls = scripts
        .iter()
        .zip(&counts)
        .flat_map(|((_, args), count)| [count.as_bytes()].into_iter().chain(args.iter()));
    NAME.into_iter().chain([key_count.as_bytes()]).chain(keys).chain(calls).collect()
}

pub(crate) fn is_sequence(args: Args<'_>) -> bool {
    [args.name(), arg(args, 1)] == NAME
}

fn unpack(args: Args<'_>) -> Result<Vec<Args<'_>>, Answer> {
    let (mut rest, mut scripts) = (args.skip(3 + key_count(args)?), Vec::new());
    while !rest.is_empty() {
        let count = integer(arg(rest, 0)).and_then(|count| usize::try_from(count).ok());
        let count = count.filter(|count| (2..rest.len()).contains(count)).ok_or(error_reply::SYNTAX)?;
        scripts.push(rest.skip(1).first(count));
        rest = rest.skip(1 + count);
    }
    Ok(scripts)
}

/// The commands of a sequence. A malformed one has none.
pub(super) fn commands(args: Args<'_>) -> impl Iterator<Item = Args<'_>> {
    unpack(args).into_iter().flatten()
}

/// The script that a command of a sequence runs, if it is one that this node knows.
pub(super) fn script_of(host: &Host, args: Args<'_>) -> Option<Arc<CachedScript>> {
    is_script(args).then(|| parse_script_call(host, args).ok().map(|call| call.known))?
}

pub(super) fn is_short_update(args: Args<'_>) -> bool {
    find(args.name()).is_some_and(|command| command.has(flag::SHORT_UPDATE))
}

fn is_script(args: Args<'_>) -> bool {
    find(args.name())
        .is_some_and(|command| matches!(command.run, Run::Script(_)) && command.takes(args.len()))
}

/// Runs the commands, which together may take `within`.
///
/// # Errors
/// The reply for a script that is unknown or was stopped, or for replies that are too large. The workspace must then not commit.
pub(super) fn run(workspace: &mut Workspace<'_>, args: Args<'_>, within: Duration) -> Result<Answer, Answer> {
    let until = since_boot() + within;
    let run_one = |args: Args<'_>| {
        if is_script(args) {
            let call = parse_script_call(workspace.host(), args)?;
            return workspace.run_call(&call, args, until.saturating_sub(since_boot()).min(RUN_TIME_MAX));
        }
        if is_short_update(args) { Ok(workspace.run(args)) } else { Err(error_reply::SYNTAX) }
    };
    let answers = unpack(args)?.into_iter().map(run_one).collect::<Result<Vec<_>, _>>();
    // There is no slower place in which the sequence could run again.
    workspace.is_too_slow &= within < MAX_RUN_TIME;
    let answer = Answer::All(answers?);
    if answer.to_bytes(Version::Resp2).len() > REPLY_BYTES_MAX { Err(TOO_LARGE) } else { Ok(answer) }
}
