//! Sends consecutive commands of a pipeline to a remote, unpartitioned table in one message.
//!
//! Such a table promises the order of the whole pipeline, so no command may be retried after a later one was applied.
//! Writes therefore travel as one transaction, which is applied or rejected as a whole. If a read fails, it and all later
//! ones are repeated in turn.

use std::sync::Arc;

use mnemon_table::router::{Address, Destination, Outcome, Protocol};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::outbox::{BATCHED_BYTES_MAX, CALLS_MAX};
use super::{Caller, Routed, RoutedTransaction, Tokens, tables_to_reach, wire};
use crate::answer::Answer;
use crate::command::{Command, Family, Plan, Run, flag};
use crate::failure::Failure;
use crate::protocol::{Args, ArgsBuf};
use crate::session::{PendingReply, context};

/// The size of the requests after which a stretch takes no further command.
const STRETCH_BYTES: usize = 256 << 10;

/// Reads, or writes, that follow each other on one table. They are sent when the reply to the first is polled.
pub(crate) struct Stretch {
    kind: Kind,
    bytes: usize,
    /// `None` once they have been sent.
    followers: Arc<Mutex<Option<Vec<Queued>>>>,
}

impl std::fmt::Debug for Stretch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stretch").finish_non_exhaustive()
    }
}

/// Reads do not travel with writes, whose replies could then be lost because the message is too large.
#[derive(Clone, PartialEq, Eq)]
struct Kind {
    table: String,
    only_reads: bool,
}

struct Queued {
    command: &'static Command,
    args: ArgsBuf,
    reply: oneshot::Sender<Answer>,
}

impl Kind {
    /// Returns `None` for a command that must travel alone.
    fn of(caller: &Caller, command: &Command, args: Args<'_>) -> Option<Self> {
        let (Run::Data(plan), catalog) = (command.run, &caller.host.catalog) else { return None };
        // A command that reads before it writes could make the whole transaction conflict.
        let is_simple = || match command.family {
            Family::Table => command.splitting.is_by_row(),
            _ => {
                let plan = plan(&context(&caller.host, catalog.database(caller.database)), args);
                command.has_keys() && matches!(plan, Plan::One(..) | Plan::Many(..) | Plan::Read(..))
            }
        };
        let [table] = tables_to_reach(command, args, caller.database).try_into().ok()?;
        let directory = catalog.directory();
        let is_remote = directory.remote_group(&table).is_some() && directory.partitions_of(&table).is_none();
        (is_remote && command.waits == 0 && args.extent() <= BATCHED_BYTES_MAX && is_simple())
            .then(|| Self { table, only_reads: command.has(flag::READONLY) })
    }
}

impl Stretch {
    /// Runs a command, and returns the stretch that later commands may join.
    pub(crate) fn begin(first: Routed) -> (Option<Self>, PendingReply) {
        let Some(kind) = Kind::of(&first.caller, first.command, first.args.as_args()) else {
            return (None, first.run());
        };
        let followers = Arc::new(Mutex::new(Some(Vec::new())));
        let stretch = Self { kind: kind.clone(), bytes: 0, followers: followers.clone() };
        let reply = async move {
            let followers = followers.lock().take().unwrap_or_default();
            if followers.is_empty() {
                first.run().await
            } else {
                Box::pin(send(kind, first, followers)).await
            }
        };
        (Some(stretch), Box::pin(reply))
    }

    /// Whether [`push`](Self::push) may be called with this command.
    pub(crate) fn accepts(&self, caller: &Caller, command: &Command, args: Args<'_>) -> bool {
        self.bytes < STRETCH_BYTES
            && self.followers.lock().as_ref().is_some_and(|followers| followers.len() + 1 < CALLS_MAX)
            && Kind::of(caller, command, args).as_ref() == Some(&self.kind)
    }

    /// Adds a command. Its reply must be awaited after those of the earlier ones.
    pub(crate) fn push(&mut self, command: &'static Command, args: Args<'_>) -> PendingReply {
        let (reply, replied) = oneshot::channel();
        self.bytes += args.extent();
        if let Some(followers) = &mut *self.followers.lock() {
            followers.push(Queued { command, args: args.to_buf(), reply });
        }
        let text = "OUTCOMEUNKNOWN the command was interrupted; check whether it was applied before retrying";
        Box::pin(async move { replied.await.unwrap_or_else(|_| Answer::failed(Failure::Unknown, text)) })
    }
}

/// Answers the followers, and returns the reply to the first command.
async fn send(kind: Kind, first: Routed, followers: Vec<Queued>) -> Answer {
    let caller = &first.caller;
    let others = followers.iter().map(|queued| (queued.command, queued.args.as_args()));
    let commands = Vec::from_iter(std::iter::once((first.command, first.args.as_args())).chain(others));
    let mut answers = match kind.only_reads {
        true => read_together(caller, kind.table, &commands).await.unwrap_or_default(),
        false => write_together(caller, &commands).await,
    };
    for (command, args) in &commands[answers.len().min(commands.len())..] {
        answers.push(Routed::new(caller.clone(), command, *args).run().await);
    }
    let mut answers = answers.into_iter();
    let answer = answers.next().unwrap_or(Answer::NULL);
    followers.into_iter().zip(answers).for_each(|(queued, answer)| drop(queued.reply.send(answer)));
    answer
}

type Commands<'c> = [(&'static Command, Args<'c>)];

/// Returns the replies up to the first read that has failed.
async fn read_together(caller: &Caller, table: String, reads: &Commands<'_>) -> Option<Vec<Answer>> {
    let catalog = &caller.host.catalog;
    let group = catalog.directory().remote_group(&table).filter(|_| !catalog.is_moving(&table))?;
    let (address, mut message) = (Address { to: Destination::whole(table), group }, Vec::new());
    reads.iter().for_each(|(_, args)| wire::append_call(&mut message, caller, &address, true, &[*args]));
    let replies = catalog.router().first_peer(group)?.send(Protocol::Commands, message).await.ok()??;
    let mut rest = &replies[..];
    let next = |_| wire::take_reply(&mut rest).filter(|answer| answer.outcome() == Outcome::Done);
    Some(reads.iter().map_while(next).collect())
}

/// Returns no replies if the transaction was refused, because that may be due to one of the writes.
async fn write_together(caller: &Caller, writes: &Commands<'_>) -> Vec<Answer> {
    let mut transaction = RoutedTransaction::new(caller.clone(), Tokens::new());
    writes.iter().for_each(|(command, args)| transaction.push(command, *args, caller.database));
    match transaction.run().await {
        Ok(answers) => answers,
        Err(failure) if failure.is_outage() => vec![failure; writes.len()],
        Err(_) => Vec::new(),
    }
}
