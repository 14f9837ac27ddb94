//! Server commands: the time, and stubs for commands that tools call.

use crate::answer::Answer;
use crate::client::Client;
use crate::command::argument::{arg, is};
use crate::command::channel;
use crate::command::entry::Subcommand;
use crate::error_reply;
use crate::executor::Execution;
use crate::host::Host;
use crate::protocol::{Args, Reply};

/// `TIME`: the wall-clock time that is used for expiry, accurate to a millisecond.
pub(super) fn time(host: &Host, _: Args<'_>) -> Answer {
    let now_us = host.now_us();
    let parts = [now_us / 1_000_000, now_us % 1_000_000];
    Reply::Array(parts.iter().map(|part| Reply::bulk(part.to_string())).collect()).into()
}

/// `DEBUG` can stop or crash a server. Redis rejects it unless it is enabled; here it is always rejected.
pub(super) fn debug(client: &mut Client, _: Args<'_>) -> Execution {
    client.transaction.fail();
    Execution::Done(Answer::error(
        "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it from \
         a local connection, otherwise you need to set this option in the configuration file, and then restart \
         the server.",
    ))
}

/// `MONITOR`
pub(super) fn monitor(client: &mut Client, _: Args<'_>) -> Answer {
    client.subscriptions.set_monitor(true);
    Answer::OK
}

/// The subcommands of `LATENCY`.
pub(super) const LATENCY_SUBCOMMANDS: &[Subcommand] = &[
    Subcommand { name: "help", arity: 2 },
    Subcommand { name: "history", arity: 3 },
    Subcommand { name: "latest", arity: 2 },
    Subcommand { name: "reset", arity: -2 },
];

/// `LATENCY HISTORY|LATEST|RESET|HELP`: replies like Redis with its latency monitor disabled.
pub(super) fn latency(_: &Host, args: Args<'_>) -> Answer {
    let subcommand = arg(args, 1);
    if is("RESET", subcommand) {
        return Answer::ZERO;
    }
    if is("LATEST", subcommand) || is("HISTORY", subcommand) {
        return Reply::Array(Vec::new()).into();
    }
    channel::help(&[
        "LATENCY <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "HISTORY <event>",
        "    Return time-latency samples for the <event> class.",
        "LATEST",
        "    Return the latest latency samples for all events.",
        "RESET [<event> ...]",
        "    Reset latency data of one or more <event> classes.",
        "    (default: reset all data for all event classes)",
        "HELP",
        "    Prints this help.",
    ])
}

/// The subcommands of `MODULE`.
pub(super) const MODULE_SUBCOMMANDS: &[Subcommand] = &[Subcommand { name: "list", arity: 2 }];

/// `MODULE LIST`: always empty, because modules are not supported.
pub(super) fn module(_: &Host, _: Args<'_>) -> Answer {
    Reply::Array(Vec::new()).into()
}

/// `LOLWUT [VERSION version]`
pub(super) fn lolwut(_: &Host, args: Args<'_>) -> Answer {
    if args.len() > 16 {
        return error_reply::SYNTAX;
    }
    Reply::text(concat!("Mnemon ver. ", env!("CARGO_PKG_VERSION"), "\n")).into()
}
