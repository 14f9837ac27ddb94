//! Packs consecutive scripts of a pipeline into one call, which is routed, batched and committed like a single script.
//!
//! The call is `EVALSHA sequence numkeys key... [count word...]...`, with the keys of all scripts, and then each script's own
//! command. Its reply is an array of theirs. If it is an error instead, no script has had an effect.

use std::collections::BTreeSet;
use std::time::Duration;

use super::run::MAX_RUN_TIME;
use super::workspace::Workspace;
use crate::answer::Answer;
use crate::command::Command;
use crate::command::argument::{arg, integer};
use crate::command::script::{key_count, parse_script_call};
use crate::error_reply;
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
        let count = count.filter(|count| (3..rest.len()).contains(count)).ok_or(error_reply::SYNTAX)?;
        scripts.push(rest.skip(1).first(count));
        rest = rest.skip(1 + count);
    }
    Ok(scripts)
}

/// Runs each script for at most `within`.
///
/// # Errors
/// The reply for a script that is unknown or was stopped, or for replies that are too large. The workspace must then not commit.
pub(super) fn run(workspace: &mut Workspace<'_>, args: Args<'_>, within: Duration) -> Result<Answer, Answer> {
    let run_one = |args| {
        let call = parse_script_call(workspace.host(), args)?;
        workspace.run_call(&call, args, within.min(RUN_TIME_MAX))
    };
    let answers = unpack(args)?.into_iter().map(run_one).collect::<Result<Vec<_>, _>>();
    // There is no slower place in which the sequence could run again.
    workspace.is_too_slow &= within < MAX_RUN_TIME;
    let answer = Answer::All(answers?);
    if answer.to_bytes(Version::Resp2).len() > REPLY_BYTES_MAX { Err(TOO_LARGE) } else { Ok(answer) }
}
