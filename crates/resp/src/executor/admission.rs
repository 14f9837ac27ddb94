//! Checks that reject a command before it runs.

pub(super) mod authorization;
pub(super) mod commit_size;
mod unavailable_tables;
mod unknown_tables;

use mnemon_store::group::MAX_COMMIT_BYTES;
use mnemon_table::check_whole;

use super::Executor;
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, Family, entry, find, flag, pop_size};
use crate::error_reply;
use crate::executor::transaction::Queue;
use crate::limit::Limit;
use crate::protocol::Args;

impl Executor {
    /// Looks up and checks a command that does not come from a client. `queue` is the open transaction.
    pub(super) fn admit(&self, args: Args<'_>, queue: Option<&Queue>) -> Result<&'static Command, Answer> {
        let command = find(args.name()).ok_or_else(|| unknown_command(args))?;
        self.check_arguments(command, args)?;
        self.forbidden(command, args, self.number)
            .or_else(|| self.oom_error(command, queue, "another node"))
            .or_else(|| self.unavailable_error(command))
            .map_or(Ok(command), Err)
    }

    /// Returns the index of the subcommand, or the error for arguments that the command does not accept.
    #[inline]
    pub(crate) fn check_arguments(&self, command: &Command, args: Args<'_>) -> Result<Option<usize>, Answer> {
        if !command.takes(args.len()) {
            return Err(error_reply::arity(command.name));
        }
        if !command.subcommands.is_empty() {
            return check_subcommand(command, args);
        }
        self.changes_partition(command, args).map_or(Ok(None), Err)
    }

    /// The error for a client that tries to write or alter a partition by name. Only nodes may do that, for
    /// whole-table commands.
    #[inline]
    pub(crate) fn changes_partition(&self, command: &Command, args: Args<'_>) -> Option<Answer> {
        // Cancelling a move does not change the partition, and the catalog drops only a lost one.
        let changes = command.family == Family::Table
            && command.has(flag::WRITE)
            && !matches!(command.name, "t.cancel" | "t.drop");
        if !changes || self.serves_node() {
            return None;
        }
        let place = if command.name == "t.copy" { 2 } else { 1 };
        let name = std::str::from_utf8(arg(args, place)).ok()?;
        check_whole(name).err().map(|refused| Answer::refused(&refused))
    }

    /// The out-of-memory error, if the command allocates and memory is short. `peer` is named in the log.
    pub(crate) fn oom_error(&self, command: &Command, queue: Option<&Queue>, peer: &str) -> Option<Answer> {
        let demands = |command: &Command| command.has(flag::DENYOOM);
        let executes =
            || command.name == "exec" && queue.is_some_and(|queue| queue.any(|queued, _| demands(queued)));
        let refusal = (self.host.is_over_memory() && (demands(command) || executes()))
            .then(|| self.host.oom_error())??;
        self.host.stats.limits.hit(Limit::Memory, &peer, self.host.heartbeat_ms());
        Some(refusal)
    }

    #[inline]
    pub(crate) fn commit_size_error(&self, command: &'static Command, args: Args<'_>) -> Option<Answer> {
        (args.extent() > MAX_COMMIT_BYTES)
            .then(|| commit_size::refusal(&self.context(), [(command, args, self.number)]))?
    }

    #[inline]
    pub(crate) fn pop_size_error(&self, command: &Command, args: Args<'_>) -> Option<Answer> {
        pop_size::refusal(&self.host, pop_size::popped_bytes(&self.host, command, args, self.number))
    }
}

/// The index of the subcommand that the second argument names, or an error reply.
fn check_subcommand(command: &Command, args: Args<'_>) -> Result<Option<usize>, Answer> {
    let Some(name) = args.get(1) else { return Ok(None) };
    let named = |sub: &entry::Subcommand| sub.name.as_bytes().eq_ignore_ascii_case(name);
    let found = command.subcommands.iter().enumerate().find(|(_, sub)| named(sub));
    match found {
        None => {
            let after = format!("'. Try {} HELP.", command.name.to_ascii_uppercase());
            Err(error_reply::with_quoted_input("ERR unknown subcommand '", name, &after))
        }
        Some((_, sub)) if !entry::fits(sub.arity, args.len()) => {
            Err(error_reply::arity(&format!("{}|{}", command.name, sub.name)))
        }
        Some((place, _)) => Ok(Some(place)),
    }
}

/// Redis's unknown-command error, with the name and the first 128 bytes of the arguments. An empty command has no reply.
pub(crate) fn unknown_command(args: Args<'_>) -> Answer {
    const SHOWN: usize = 128;
    if args.is_empty() {
        return Answer::Static(b"");
    }
    let mut shown: Vec<u8> = Vec::new();
    for arg in args.skip(1) {
        if shown.len() >= SHOWN {
            break;
        }
        let text = arg.split(|&byte| byte == 0).next().unwrap_or_default();
        shown.push(b'\'');
        shown.extend(text.iter().take(SHOWN - (shown.len() - 1)));
        shown.extend_from_slice(b"' ");
    }
    let mut after = b"', with args beginning with: ".to_vec();
    after.extend_from_slice(&shown);
    match error_reply::with_quoted_input("ERR unknown command '", args.name(), "") {
        Answer::RawError(text) => Answer::RawError([text, after].concat()),
        other => other,
    }
}
