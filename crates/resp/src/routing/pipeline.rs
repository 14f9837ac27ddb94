//! Lets consecutive commands of a pipeline share a round trip: reads or writes of a remote, unpartitioned table, or
//! scripts on the same keys of a replicated database.
//!
//! They must take effect in order, so none may be retried after a later one was applied. Writes and scripts therefore form
//! one commit, and run in turn if that is refused. If a read fails, it and all later ones are repeated in turn.

use std::sync::Arc;

use mnemon_table::router::{Address, Destination, Outcome, Protocol};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::outbox::{BATCHED_BYTES_MAX, CALLS_MAX};
use super::transaction::elements;
use super::{Caller, Routed, RoutedTransaction, Tokens, tables_to_reach, wire};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, Family, Plan, Run, find, flag};
use crate::failure::Failure;
use crate::lanes::Footprint;
use crate::protocol::{Args, ArgsBuf};
use crate::script::sequence;
use crate::session::{PendingReply, Session, context};

/// The size of the requests after which a stretch takes no further command.
const STRETCH_BYTES: usize = 256 << 10;
/// The most scripts in a stretch. They count as one in a batch, and delay the scripts of other clients.
const SCRIPTS_MAX: usize = 16;

/// Commands that travel together. They are sent when the reply to the first is polled.
pub(crate) struct Stretch {
    kind: Kind,
    bytes: usize,
    /// `None` once they have been sent.
    commands: Arc<Mutex<Option<Vec<Queued>>>>,
}

impl std::fmt::Debug for Stretch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stretch").finish_non_exhaustive()
    }
}

/// Reads do not travel with writes, whose replies could then be lost because the message is too large.
#[derive(Clone)]
enum Kind {
    Reads(String),
    Writes(String),
    Scripts(Footprint),
}

struct Queued {
    command: &'static Command,
    args: ArgsBuf,
    reply: oneshot::Sender<Answer>,
}

type Commands<'c> = [(&'static Command, Args<'c>)];

impl Kind {
    /// Returns `None` for a command that must travel alone.
    fn of(caller: &Caller, command: &Command, args: Args<'_>) -> Option<Self> {
        let (host, catalog) = (&caller.host, &caller.host.catalog);
        let directory = catalog.directory();
        match command.run {
            _ if command.waits != 0 || args.extent() > BATCHED_BYTES_MAX => None,
            Run::Script(_) if command.may_write() => {
                let is_known = command.name == "eval" || host.scripts.find(arg(args, 1)).is_some();
                let is_shared =
                    catalog.has_batches() && directory.is_transactional(&format!("db{}", caller.database));
                Footprint::of(command, args, caller.database)
                    .filter(|_| is_known && is_shared)
                    .map(Self::Scripts)
            }
            Run::Data(plan) => {
                // A command that reads before it writes could make the whole transaction conflict.
                let is_simple = || match command.family {
                    // A transaction checks unique values only at its end.
                    Family::Table => {
                        let table = catalog.get(&String::from_utf8_lossy(arg(args, 1)));
                        command.splitting.is_by_row()
                            && table.is_ok_and(|table| table.schema().unique_indexes().next().is_none())
                    }
                    _ => {
                        let plan = plan(&context(host, catalog.database(caller.database)), args);
                        command.has_keys() && matches!(plan, Plan::One(..) | Plan::Many(..) | Plan::Read(..))
                    }
                };
                let [table] = tables_to_reach(command, args, caller.database).try_into().ok()?;
                let is_remote =
                    directory.remote_group(&table).is_some() && directory.partitions_of(&table).is_none();
                let kind = if command.has(flag::READONLY) { Self::Reads } else { Self::Writes };
                (is_remote && is_simple()).then(|| kind(table))
            }
            _ => None,
        }
    }

    /// Returns the replies to the first commands, or to all. The others have had no effect.
    async fn run_together(&self, caller: &Caller, commands: &Commands<'_>) -> Vec<Answer> {
        let result = match self {
            Self::Reads(table) => return read_together(caller, table, commands).await.unwrap_or_default(),
            Self::Writes(_) => {
                let mut transaction = RoutedTransaction::new(caller.clone(), Tokens::new());
                commands.iter().for_each(|(command, args)| transaction.push(command, *args, caller.database));
                transaction.run().await
            }
            Self::Scripts(_) => {
                let sequence = sequence::pack(commands);
                let evalsha = find(sequence.as_args().name()).expect("a sequence is an `EVALSHA`");
                let answer = Session::run_detached(caller, evalsha, sequence.as_args()).await;
                elements(&answer, caller).ok_or(answer)
            }
        };
        match result {
            Ok(answers) => answers,
            Err(failure) if failure.is_outage() => vec![failure; commands.len()],
            // The refusal may be due to one of the commands.
            Err(refusal) if refusal.is_error() => Vec::new(),
            Err(_) => vec![lost_reply(); commands.len()],
        }
    }
}

impl Stretch {
    /// Starts a stretch with its first command, unless that must travel alone.
    pub(crate) fn begin(
        caller: Caller,
        command: &'static Command,
        args: Args<'_>,
    ) -> Option<(Self, PendingReply)> {
        let (kind, commands) = (Kind::of(&caller, command, args)?, Arc::new(Mutex::new(Some(Vec::new()))));
        let mut stretch = Self { kind: kind.clone(), bytes: 0, commands: commands.clone() };
        let first_reply = stretch.push(command, args);
        let running = async move {
            let commands = commands.lock().take().unwrap_or_default();
            run(&caller, &kind, commands).await;
            first_reply.await
        };
        Some((stretch, Box::pin(running)))
    }

    /// Whether [`push`](Self::push) may be called with this command.
    pub(crate) fn accepts(&self, caller: &Caller, command: &Command, args: Args<'_>) -> bool {
        let count_max = match (&self.kind, Kind::of(caller, command, args)) {
            (Kind::Reads(own), Some(Kind::Reads(table))) | (Kind::Writes(own), Some(Kind::Writes(table)))
                if *own == table =>
            {
                CALLS_MAX
            }
            (Kind::Scripts(own), Some(Kind::Scripts(keys))) if own.overlaps(&keys) => SCRIPTS_MAX,
            _ => return false,
        };
        self.bytes < STRETCH_BYTES && self.commands.lock().as_ref().is_some_and(|all| all.len() < count_max)
    }

    /// Adds a command. Its reply must be awaited after those of the earlier ones.
    pub(crate) fn push(&mut self, command: &'static Command, args: Args<'_>) -> PendingReply {
        let (reply, replied) = oneshot::channel();
        self.bytes += args.extent();
        if let Some(commands) = &mut *self.commands.lock() {
            commands.push(Queued { command, args: args.to_buf(), reply });
        }
        Box::pin(async move { replied.await.unwrap_or_else(|_| lost_reply()) })
    }
}

fn lost_reply() -> Answer {
    let text =
        "OUTCOMEUNKNOWN the reply to the command was lost; check whether it was applied before retrying";
    Answer::failed(Failure::Unknown, text)
}

async fn run(caller: &Caller, kind: &Kind, queued: Vec<Queued>) {
    let commands = Vec::from_iter(queued.iter().map(|queued| (queued.command, queued.args.as_args())));
    let together = if commands.len() > 1 { kind.run_together(caller, &commands).await } else { Vec::new() };
    let mut together = together.into_iter();
    for Queued { command, args, reply } in queued {
        let answer = match (together.next(), kind) {
            (Some(answer), _) => answer,
            (None, Kind::Scripts(_)) => Session::run_detached(caller, command, args.as_args()).await,
            (None, _) => Routed::new(caller.clone(), command, args.as_args()).run().await,
        };
        drop(reply.send(answer));
    }
}

/// Returns the replies up to the first read that has failed.
async fn read_together(caller: &Caller, table: &str, reads: &Commands<'_>) -> Option<Vec<Answer>> {
    let catalog = &caller.host.catalog;
    let group = catalog.directory().remote_group(table).filter(|_| !catalog.is_moving(table))?;
    let (address, mut message) = (Address { to: Destination::whole(table), group }, Vec::new());
    reads.iter().for_each(|(_, args)| wire::append_call(&mut message, caller, &address, true, &[*args]));
    let replies = catalog.router().first_peer(group)?.send(Protocol::Commands, message).await.ok()??;
    let mut rest = &replies[..];
    let next = |_| wire::take_reply(&mut rest).filter(|answer| answer.outcome() == Outcome::Done);
    Some(reads.iter().map_while(next).collect())
}
