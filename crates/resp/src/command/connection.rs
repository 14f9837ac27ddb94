//! Connection commands: handshake, authentication, database selection and closing.

use crate::answer::Answer;
use crate::client::Client;
use crate::command::argument::{self, arg, integer, is};
use crate::command::client;
use crate::error_reply;
use crate::executor::{Execution, Executor, Mode};
use crate::protocol::{Args, Reply, Version};

/// The Redis version that the server reports. redis-py refuses client-side caching below 7.4.
pub(crate) const REDIS_VERSION: &str = "7.4.0";

/// `PING [message]`
pub(super) fn ping(client: &mut Client, args: Args<'_>) -> Answer {
    if client.is_subscriber() && args.len() <= 2 {
        return Reply::Array(vec![Reply::StaticBulk("pong"), Reply::bulk(arg(args, 1))]).into();
    }
    pong(args)
}

/// The reply to `PING` outside subscriber mode.
pub(crate) fn pong(args: Args<'_>) -> Answer {
    match args.len() {
        1 => Answer::Static(b"+PONG\r\n"),
        2 => Reply::bulk(arg(args, 1)).into(),
        _ => error_reply::arity("ping"),
    }
}

/// `ECHO message`
pub(super) fn echo(_: &mut Executor, args: Args<'_>) -> Answer {
    Reply::bulk(arg(args, 1)).into()
}

/// The database that `SELECT` names.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn selected(args: Args<'_>) -> Result<usize, Answer> {
    argument::database(arg(args, 1))
}

/// `SELECT index`
pub(super) fn select(executor: &mut Executor, args: Args<'_>) -> Answer {
    match selected(args) {
        Ok(1..) if executor.mode == Mode::Cluster => {
            Answer::error("ERR SELECT is not allowed in cluster mode")
        }
        Ok(number) => {
            executor.select(number);
            Answer::OK
        }
        Err(refusal) => refusal,
    }
}

/// The parsed arguments of `HELLO`.
#[derive(Default)]
struct HelloArgs<'a> {
    version: Option<Version>,
    credentials: Option<(&'a [u8], &'a [u8])>,
    name: Option<&'a [u8]>,
}

/// `HELLO [protover [AUTH username password] [SETNAME clientname]]`
pub(super) fn hello(client: &mut Client, args: Args<'_>) -> Answer {
    let greeting = match parse_hello(args) {
        Ok(greeting) => greeting,
        Err(refusal) => return refusal,
    };
    if let Some((user, password)) = greeting.credentials
        && !client.authenticate(user, password)
    {
        return error_reply::WRONG_PASSWORD;
    }
    if !client.is_authenticated() {
        return Answer::error(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> \
             AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol \
             version at the same time",
        );
    }
    if let Some(name) = greeting.name {
        client.handle.set_name(name);
    }
    if let Some(version) = greeting.version {
        client.set_version(version);
    }
    let version = if client.version() == Version::Resp3 { 3 } else { 2 };
    let mode = if client.executor.mode == Mode::Sentinel { "sentinel" } else { "standalone" };
    let facts = [
        ("server", Reply::StaticBulk("redis")),
        ("version", Reply::StaticBulk(REDIS_VERSION)),
        ("proto", Reply::Int(version)),
        ("id", Reply::Int(i64::try_from(client.id()).unwrap_or(i64::MAX))),
        ("mode", Reply::StaticBulk(mode)),
        (
            "role",
            Reply::StaticBulk(if client.host().replica_of(client.executor.mode).is_some() {
                "replica"
            } else {
                "master"
            }),
        ),
        ("modules", Reply::Array(Vec::new())),
    ];
    Reply::Map(facts.into_iter().map(|(name, fact)| (Reply::StaticBulk(name), fact)).collect()).into()
}

fn parse_hello(args: Args<'_>) -> Result<HelloArgs<'_>, Answer> {
    let mut greeting = HelloArgs::default();
    if let Some(version) = args.get(1) {
        greeting.version = match integer(version) {
            Some(2) => Some(Version::Resp2),
            Some(3) => Some(Version::Resp3),
            Some(_) => return Err(Answer::error("NOPROTO unsupported protocol version")),
            None => return Err(Answer::error("ERR Protocol version is not an integer or out of range")),
        };
    }
    let mut place = 2;
    while let Some(option) = args.get(place) {
        let more = args.len() - place - 1;
        if is("AUTH", option) && more >= 2 {
            greeting.credentials = Some((arg(args, place + 1), arg(args, place + 2)));
            place += 3;
        } else if is("SETNAME", option) && more >= 1 {
            let name = arg(args, place + 1);
            client::check_name(name)?;
            greeting.name = Some(name);
            place += 2;
        } else {
            return Err(error_reply::with_quoted_input("ERR Syntax error in HELLO option '", option, "'"));
        }
    }
    Ok(greeting)
}

/// `AUTH [username] password`
pub(super) fn auth(client: &mut Client, args: Args<'_>) -> Answer {
    let (user, password) = match args.len() {
        2 if !client.host().users.need_password() => {
            return Answer::error(
                "ERR AUTH <password> called without any password configured for the default user. Are you sure \
                 your configuration is correct?",
            );
        }
        2 => (&b"default"[..], arg(args, 1)),
        3 => (arg(args, 1), arg(args, 2)),
        _ => return error_reply::SYNTAX,
    };
    if client.authenticate(user, password) { Answer::OK } else { error_reply::WRONG_PASSWORD }
}

/// `QUIT`
pub(super) fn quit(client: &mut Client, _: Args<'_>) -> Execution {
    client.closing = true;
    Execution::Done(Answer::OK)
}

/// `RESET`
pub(super) fn reset(client: &mut Client, _: Args<'_>) -> Execution {
    client.reset();
    Execution::Done(Answer::Static(b"+RESET\r\n"))
}

/// Whether the command name indicates an HTTP request, as sent by a browser in a cross-protocol attack. The
/// rest of the request may contain commands and must not be read.
pub(crate) fn is_http(name: &[u8]) -> bool {
    is("POST", name) || is("Host:", name)
}
