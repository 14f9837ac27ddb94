//! `CLIENT`: inspects and controls connections.

mod kill;
mod listing;
mod tracking;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use crate::answer::Answer;
use crate::client::{Client, ReplyMode};
use crate::command::argument::{arg, integer, is};
use crate::command::channel;
use crate::command::entry::Subcommand;
use crate::error_reply;
use crate::host::Host;
use crate::protocol::{Args, Reply};
pub(crate) use listing::{command_code, command_name};

/// The subcommands.
pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand { name: "caching", arity: 3 },
    Subcommand { name: "getname", arity: 2 },
    Subcommand { name: "getredir", arity: 2 },
    Subcommand { name: "help", arity: 2 },
    Subcommand { name: "id", arity: 2 },
    Subcommand { name: "info", arity: 2 },
    Subcommand { name: "kill", arity: -3 },
    Subcommand { name: "list", arity: -2 },
    Subcommand { name: "no-evict", arity: 3 },
    Subcommand { name: "no-touch", arity: 3 },
    Subcommand { name: "pause", arity: -3 },
    Subcommand { name: "reply", arity: 3 },
    Subcommand { name: "setinfo", arity: 4 },
    Subcommand { name: "setname", arity: 3 },
    Subcommand { name: "tracking", arity: -3 },
    Subcommand { name: "trackinginfo", arity: 2 },
    Subcommand { name: "unblock", arity: -3 },
    Subcommand { name: "unpause", arity: 2 },
];

const HELP: &[&str] = &[
    "CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "GETREDIR",
    "    Return the client ID we are redirecting to when tracking is enabled.",
    "GETNAME",
    "    Return the name of the current connection.",
    "ID",
    "    Return the ID of the current connection.",
    "INFO",
    "    Return information about the current client connection.",
    "KILL <ip:port>",
    "    Kill connection made from <ip:port>.",
    "KILL <option> <value> [<option> <value> [...]]",
    "    Kill connections. Options are:",
    "    * ADDR (<ip:port>|<unixsocket>:0)",
    "      Kill connections made from the specified address",
    "    * LADDR (<ip:port>|<unixsocket>:0)",
    "      Kill connections made to specified local address",
    "    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)",
    "      Kill connections by type.",
    "    * USER <username>",
    "      Kill connections authenticated by <username>.",
    "    * SKIPME (YES|NO)",
    "      Skip killing current connection (default: yes).",
    "    * MAXAGE <seconds>",
    "      Kill connections that are at least this old.",
    "LIST [options ...]",
    "    Return information about client connections. Options:",
    "    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)",
    "      Return clients of specified type.",
    "UNPAUSE",
    "    Stop the current client pause, resuming traffic.",
    "PAUSE <timeout> [WRITE|ALL]",
    "    Suspend all, or just write, clients for <timeout> milliseconds.",
    "REPLY (ON|OFF|SKIP)",
    "    Control the replies sent to the current connection.",
    "SETNAME <name>",
    "    Assign the name <name> to the current connection.",
    "SETINFO (LIB-NAME|LIB-VER) <value>",
    "    Record the name or version of the client library.",
    "UNBLOCK <clientid> [TIMEOUT|ERROR]",
    "    Unblock the specified blocked client.",
    "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> ...] [OPTIN] [OPTOUT] [NOLOOP]",
    "    Start or stop sending invalidations for a client-side cache.",
    "CACHING (YES|NO)",
    "    Choose whether the next command is tracked in the modes OPTIN and OPTOUT.",
    "TRACKINGINFO",
    "    Report tracking status for the current connection.",
    "NO-EVICT (ON|OFF)",
    "    Protect current client connection from eviction.",
    "HELP",
    "    Prints this help.",
];

/// Checks that a name is printable ASCII without spaces.
///
/// # Errors
/// Returns the error reply for the client.
pub(super) fn check_name(name: &[u8]) -> Result<(), Answer> {
    if name.iter().all(u8::is_ascii_graphic) {
        return Ok(());
    }
    Err(Answer::error("ERR Client names cannot contain spaces, newlines or special characters."))
}

/// `CLIENT` and its subcommands
pub(super) fn client(client: &mut Client, args: Args<'_>) -> Answer {
    let Some(subcommand) = args.get(1) else { return error_reply::SYNTAX };
    match subcommand.to_ascii_lowercase().as_slice() {
        b"id" => Answer::Int(i64::try_from(client.id()).unwrap_or(i64::MAX)),
        b"getname" if client.handle.name().is_empty() => Answer::NULL,
        b"getname" => Reply::bulk(client.handle.name()).into(),
        b"setname" => set_name(client, arg(args, 2)),
        b"setinfo" => set_info(client, arg(args, 2), arg(args, 3)),
        b"info" => listing::info(client),
        b"list" => listing::list(client, args.skip(2)),
        b"kill" => kill::kill(client, args.skip(2)),
        b"reply" => reply(client, arg(args, 2)),
        b"no-evict" => set_flag(&client.handle.no_evict, arg(args, 2)),
        b"no-touch" => set_flag(&client.handle.no_touch, arg(args, 2)),
        b"pause" => pause(client.host(), args.skip(2)),
        b"unpause" => {
            client.host().pause.end();
            Answer::OK
        }
        b"unblock" => unblock(client.host(), args.skip(2)),
        b"getredir" => tracking::redirection(client).into(),
        b"trackinginfo" => tracking::info(client),
        b"tracking" => tracking::tracking(client, args.skip(2)).err().unwrap_or(Answer::OK),
        b"caching" => tracking::caching(client, arg(args, 2)),
        _ => channel::help(HELP),
    }
}

fn set_name(client: &mut Client, name: &[u8]) -> Answer {
    match check_name(name) {
        Ok(()) => {
            client.handle.set_name(name);
            Answer::OK
        }
        Err(refusal) => refusal,
    }
}

/// `CLIENT SETINFO LIB-NAME|LIB-VER value`
fn set_info(client: &Client, attribute: &[u8], value: &[u8]) -> Answer {
    if !is("LIB-NAME", attribute) && !is("LIB-VER", attribute) {
        return error_reply::with_quoted_input("ERR Unrecognized option '", attribute, "'");
    }
    if !value.iter().all(u8::is_ascii_graphic) {
        let text = " cannot contain spaces, newlines or special characters.";
        return error_reply::with_quoted_input("ERR ", attribute, text);
    }
    let mut library = client.handle.library.lock();
    let field = if is("LIB-NAME", attribute) { &mut library.0 } else { &mut library.1 };
    *field = String::from_utf8_lossy(value).into();
    Answer::OK
}

fn reply(client: &mut Client, how: &[u8]) -> Answer {
    if is("ON", how) {
        client.reply_mode = ReplyMode::On;
        return Answer::OK;
    }
    if is("OFF", how) {
        client.reply_mode = ReplyMode::Off;
    } else if is("SKIP", how) {
        if client.reply_mode != ReplyMode::Off {
            client.reply_mode = ReplyMode::SkipNext;
        }
    } else {
        return error_reply::SYNTAX;
    }
    Answer::Static(b"")
}

fn on_or_off(word: &[u8]) -> Option<bool> {
    if is("ON", word) { Some(true) } else { is("OFF", word).then_some(false) }
}

fn set_flag(flag: &AtomicBool, word: &[u8]) -> Answer {
    let Some(on) = on_or_off(word) else { return error_reply::SYNTAX };
    flag.store(on, Relaxed);
    Answer::OK
}

fn pause(host: &Host, args: Args<'_>) -> Answer {
    let Some(timeout_ms) = integer(arg(args, 0)) else {
        return Answer::error("ERR timeout is not an integer or out of range");
    };
    let Ok(timeout_ms) = u64::try_from(timeout_ms) else {
        return Answer::error("ERR timeout is negative");
    };
    let everything = match args.get(1) {
        None => true,
        Some(mode) if is("ALL", mode) => true,
        Some(mode) if is("WRITE", mode) => false,
        Some(_) => return Answer::error("ERR CLIENT PAUSE mode must be WRITE or ALL"),
    };
    if args.len() > 2 {
        return error_reply::SYNTAX;
    }
    host.pause.begin(host.monotonic_ms().saturating_add(timeout_ms), everything);
    Answer::OK
}

/// Unblocks a client that is waiting for elements.
fn unblock(host: &Host, args: Args<'_>) -> Answer {
    match args.get(1) {
        Some(reason) if args.len() > 2 || !(is("TIMEOUT", reason) || is("ERROR", reason)) => {
            return Answer::error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
        }
        _ => {}
    }
    let Some(id) = integer(arg(args, 0)) else { return error_reply::NOT_AN_INTEGER };
    let client = host.client_registry.iter().find(|client| i64::try_from(client.id) == Ok(id));
    let Some(client) = client.filter(|client| client.can_unblock.load(Relaxed)) else {
        return Answer::ZERO;
    };
    client
        .unblocked
        .store(if args.get(1).is_some_and(|reason| is("ERROR", reason)) { 2 } else { 1 }, Relaxed);
    client.wake();
    Answer::ONE
}
