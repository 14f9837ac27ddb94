//! Commands that are rejected before they run.

use super::{Client, Execution};
use crate::answer::Answer;
use crate::command::{self, Command, entry};
use crate::error_reply;
use crate::protocol::{Args, Reply};

impl Client {
    /// Rejects a command before it runs, which also fails any open transaction.
    #[cold]
    pub(super) fn refuse(&mut self, command: &Command, refusal: Answer) -> Execution {
        Execution::Done(self.refuse_answer(command, refusal))
    }

    pub(super) fn refuse_answer(&mut self, command: &Command, refusal: Answer) -> Answer {
        self.refused = true;
        if command.name == "exec" {
            // Redis replies with `EXECABORT` even if there is no transaction.
            self.discard();
            return match refusal {
                Answer::Reply(Reply::Error(text)) => {
                    let cause = text.strip_prefix("ERR ").unwrap_or(&text);
                    Answer::failure(format!("EXECABORT Transaction discarded because of: {cause}"))
                }
                other => other,
            };
        }
        self.fail_transaction();
        refusal
    }

    #[cold]
    pub(super) fn refuse_unknown(&mut self, args: Args<'_>) -> Execution {
        self.last = (usize::MAX, None);
        if args.is_empty() {
            return Execution::Done(Answer::Static(b""));
        }
        if command::connection::is_http(args.name()) {
            tracing::warn!(
                client = self.client_handle.id,
                peer = self.client_handle.peer,
                "closed a connection that sent HTTP to the RESP port: possible cross-protocol attack \
                 through a browser"
            );
            self.closing = true;
            return Execution::Done(Answer::Static(b""));
        }
        self.fail_transaction();
        Execution::Done(unknown_command(args))
    }
}

/// The index of the subcommand that the second argument names, or an error reply.
pub(super) fn check_subcommand(command: &Command, args: Args<'_>) -> Result<Option<usize>, Answer> {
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

/// Redis's unknown-command error, with the name and the first 128 bytes of the arguments.
fn unknown_command(args: Args<'_>) -> Answer {
    const SHOWN: usize = 128;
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
