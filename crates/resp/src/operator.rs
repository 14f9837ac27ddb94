//! Runs single commands on behalf of an operator who has no RESP connection, as in the web console.

use std::sync::Arc;

use mnemon_table::{DATABASES, WriteMark};

use crate::answer::Answer;
use crate::client::Client;
use crate::command::argument::arg;
use crate::command::{Command, Family, Run, find, flag};
use crate::executor::{Execution, Executor, NEEDS_CONNECTION, Origin, tables_of};
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, DecodeLimits, Reply, Version, decode};

/// Keyless commands that change nothing, each with its read-only subcommands (an empty list means all of
/// them). A command that is not listed here counts as a change unless it has the `READONLY` flag.
const READ_ONLY_COMMANDS: &[(&str, &[&str])] = &[
    ("acl", &[]),
    ("client", &["getname", "getredir", "help", "id", "info", "list", "trackinginfo"]),
    ("cluster", &[]),
    ("command", &[]),
    ("config", &["get", "help"]),
    ("echo", &[]),
    ("info", &[]),
    ("latency", &["help", "history", "latest"]),
    ("module", &[]),
    ("ping", &[]),
    ("pubsub", &[]),
    ("readonly", &[]),
    ("readwrite", &[]),
    ("role", &[]),
    ("script", &["exists", "help"]),
    ("select", &[]),
    ("slowlog", &["get", "help", "len"]),
    ("time", &[]),
    ("wait", &[]),
];

/// Maximum length of a table name that is reported.
const NAME_MAX: usize = 128;

impl Host {
    /// Runs one command on the given database as the `default` user. Commands that need a connection, such as
    /// subscriptions and `MULTI`, are rejected.
    pub async fn run_for_operator(self: &Arc<Self>, database: usize, words: &[impl AsRef<[u8]>]) -> Reply {
        self.run(Executor::new(self, database, Version::Resp3), words).await
    }

    /// Runs one command on the given database with the table permissions of `user`. `administers` also allows
    /// commands that affect the server or other clients, except those that reveal data written to any table
    /// or grant another user's permissions.
    pub async fn run_for_user(
        self: &Arc<Self>,
        user: &str,
        administers: bool,
        database: usize,
        words: &[impl AsRef<[u8]>],
    ) -> Reply {
        let Some(user) = self.users.find(user.as_bytes()) else {
            return Reply::error("NOPERM the user that you are signed in as no longer exists");
        };
        let mut executor = Executor::new(self, database, Version::Resp3);
        (executor.user, executor.origin) = (user, Origin::Server { administers });
        self.run(executor, words).await
    }

    async fn run(self: &Arc<Self>, mut executor: Executor, words: &[impl AsRef<[u8]>]) -> Reply {
        let args: ArgsBuf = words.iter().collect();
        let args = args.as_args();
        let command = find(args.name());
        if command.is_some_and(needs_connection) {
            return decoded(&NEEDS_CONNECTION);
        }
        if command.is_some_and(|command| matches!(command.run, Run::Client(_))) {
            return match Client::of_operator(executor).execute(args) {
                Execution::Done(answer) => decoded(&answer),
                _ => decoded(&NEEDS_CONNECTION),
            };
        }
        let mut mark = WriteMark::new(&self.catalog);
        let answer = executor.answer(args).await;
        let is_write = command.is_some_and(|command| command.has(flag::WRITE));
        let unsynced = (is_write || executor.touched).then(|| self.catalog.unsynced()).flatten();
        for durable in [mark.advance(&self.catalog), unsynced].into_iter().flatten() {
            if let Err(cause) = durable.await {
                return Reply::error(format!(
                    "OUTCOMEUNKNOWN the disk failed before the command was synced: {cause}; check whether it \
                     was applied before retrying"
                ));
            }
        }
        decoded(&answer)
    }

    /// Describes the change that a command would make: its name and tables, but never the data. Returns
    /// `None` for read-only and unknown commands.
    #[must_use]
    pub fn change_by(self: &Arc<Self>, database: usize, words: &[impl AsRef<[u8]>]) -> Option<String> {
        let args: ArgsBuf = words.iter().collect();
        let args = args.as_args();
        let command =
            find(args.name()).filter(|command| !needs_connection(command) && !reads(command, args))?;
        if command.has(flag::AUDITED) {
            return Some(crate::client::auditing::describe(command, args, database));
        }
        let mut change = command.name.to_uppercase();
        if let Some(subcommand) = command.subcommand(arg(args, 1)) {
            change = format!("{change} {}", subcommand.name.to_uppercase());
        }
        for table in tables_of(command, args, database.min(DATABASES - 1)) {
            if let Some(name) = std::str::from_utf8(&table).ok().filter(|name| is_name(name)) {
                change = format!("{change} {name}");
            }
        }
        Some(change)
    }
}

fn needs_connection(command: &Command) -> bool {
    let listens = command.family == Family::PubSub && command.has(flag::SUBSCRIBER);
    matches!(command.run, Run::Control(_))
        || command.has(flag::NO_AUTH)
        || listens
        || command.name == "monitor"
}

/// Whether a command changes nothing. Scripts that write no rows may still publish messages.
fn reads(command: &Command, args: Args<'_>) -> bool {
    command.has(flag::READONLY) && !matches!(command.run, Run::Script(_))
        || READ_ONLY_COMMANDS.iter().any(|(name, subcommands)| {
            let is_asked = |name: &&str| name.as_bytes().eq_ignore_ascii_case(arg(args, 1));
            *name == command.name && (subcommands.is_empty() || subcommands.iter().any(is_asked))
        })
}

/// Whether an argument looks like a table name. This keeps a record that was passed by mistake out of the
/// description of a change.
fn is_name(text: &str) -> bool {
    let fits = |char: char| char.is_alphanumeric() || "_-.:@".contains(char);
    !text.is_empty() && text.len() <= NAME_MAX && text.chars().all(fits)
}

/// Decodes a local or forwarded answer into a `Reply`.
pub(crate) fn decoded(answer: &Answer) -> Reply {
    match decode(&answer.to_bytes(Version::Resp3), &DecodeLimits::default()) {
        Ok(Some((reply, _))) => reply,
        _ => Reply::error("ERR cannot decode the reply; check that all nodes run the same version"),
    }
}
