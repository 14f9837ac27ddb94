//! Sends one batch of a stretch, as one call.
//!
//! A batch is applied whole or not at all, so no command is retried after a later one was applied. If it is refused, its
//! commands are routed in turn, which gives each its own reply.

use std::sync::Arc;

use mnemon_store::GroupId;
use mnemon_table::Partitioned;
use mnemon_table::router::{Address, Destination, Outcome};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::answer::Answer;
use crate::command::{Command, Family, find};
use crate::executor::Executor;
use crate::executor::transaction::BATCH;
use crate::failure::Failure;
use crate::protocol::{Args, ArgsBuf};
use crate::routing::call::CommandCall;
use crate::routing::outbox::{CallKind, FirstAttempt};
use crate::routing::transaction::elements;
use crate::routing::{Caller, Routed, with_partition_name};
use crate::script::sequence;

/// Only commands of the same kind share a batch.
#[derive(PartialEq)]
pub(super) enum Kind {
    /// Reads do not travel to another node with writes, because only the replies to reads may be refused for their size.
    Commands {
        only_reads: bool,
        group: GroupId,
        layout: Option<Layout>,
    },
    Scripts,
}

/// Identifies one layout of one partitioned table.
pub(super) struct Layout(Arc<Partitioned>);

impl Layout {
    pub(super) fn of(partitions: &Arc<Partitioned>) -> Self {
        Self(partitions.clone())
    }
}

impl PartialEq for Layout {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

pub(super) struct Batch {
    pub(super) kind: Kind,
    pub(super) phase: usize,
    /// The destination of the first command.
    pub(super) to: Destination,
    /// [`BATCH`], followed by the commands. Those on a partitioned table name their partitions.
    commands: Vec<ArgsBuf>,
    replies: Vec<oneshot::Sender<Answer>>,
}

impl Batch {
    pub(super) fn new(kind: Kind, phase: usize, to: Destination) -> Self {
        let mut commands = Vec::with_capacity(8);
        commands.push(ArgsBuf::from_iter([BATCH]));
        Self { kind, phase, to, commands, replies: Vec::with_capacity(8) }
    }

    pub(super) fn push(&mut self, args: Args<'_>, reply: oneshot::Sender<Answer>) {
        self.commands.push(args.to_buf());
        self.replies.push(reply);
    }

    /// Adds the commands of the next batch, which is on the same layout and group.
    pub(super) fn append(&mut self, next: Self) {
        if let (Kind::Commands { only_reads, .. }, Kind::Commands { only_reads: false, .. }) =
            (&mut self.kind, next.kind)
        {
            *only_reads = false;
        }
        self.commands.extend(next.commands.into_iter().skip(1));
        self.replies.extend(next.replies);
    }

    /// The commands as the client has sent them.
    pub(super) fn requests(&self) -> impl Iterator<Item = (&'static Command, ArgsBuf)> {
        requests(&self.commands, &self.to)
    }

    /// Takes one reply for each command.
    pub(super) fn reply(self, answers: &mut impl Iterator<Item = Answer>) {
        self.replies.into_iter().zip(answers).for_each(|(reply, answer)| drop(reply.send(answer)));
    }

    /// Returns the reply to all commands, if that is due to an outage.
    pub(super) async fn run(self, caller: &Caller) -> Option<Answer> {
        let Self { kind, to, commands, replies, .. } = self;
        let only_reads = matches!(kind, Kind::Commands { only_reads: true, .. });
        let call = CommandCall::new(caller.clone(), to, commands, only_reads);
        let answer = match kind {
            Kind::Commands { group, .. } => route(&call, group).await,
            Kind::Scripts if replies.len() > 1 => Some(Box::pin(run_sequence(&call)).await),
            Kind::Scripts => None,
        };
        let outage = answer.as_ref().filter(|answer| answer.is_outage()).cloned();
        let answers = answer.and_then(|answer| match answer {
            Answer::All(answers) => Some(answers),
            failure if failure.is_outage() => Some(vec![failure; replies.len()]),
            // The refusal may be due to one of the commands.
            refusal if refusal.is_error() => None,
            array => elements(&array, caller).or_else(|| (!only_reads).then(Vec::new)),
        });
        match answers {
            Some(answers) => {
                replies.into_iter().zip(answers).for_each(|(reply, answer)| drop(reply.send(answer)))
            }
            None => Box::pin(run_in_turn(&call, replies)).await,
        }
        outage
    }
}

/// Returns `None` if the table's layout has changed.
async fn route(call: &CommandCall, group: GroupId) -> Option<Answer> {
    let (Caller { host, .. }, to) = (&call.caller, &call.to);
    let first = match host.catalog.directory().admit(to, group) {
        Some(replica) => {
            let answer = crate::routing::serve::run(call, replica).await;
            if answer.outcome() == Outcome::Done || answer.is_outage() {
                return Some(answer);
            }
            None
        }
        None => match send(call, &Address { to: to.clone(), group }).await {
            Some(FirstAttempt { reply: Some(answer), .. }) if answer.outcome().is_final(call.only_reads) => {
                return Some(answer);
            }
            first => first,
        },
    };
    let again = CommandCall::new(call.caller.clone(), to.clone(), call.commands.clone(), call.only_reads);
    let again = CommandCall { first_attempt: Mutex::new(first), ..again };
    Some(Box::pin(host.catalog.router().call(again)).await.ok()?.1)
}

/// Makes the first attempt on another node, in a message that other clients share.
async fn send(call: &CommandCall, address: &Address) -> Option<FirstAttempt> {
    let kind = CallKind::new(call.only_reads, call.can_be_tracked());
    let commands = Vec::from_iter(call.commands.iter().map(ArgsBuf::as_args));
    let mut first = call.caller.host.outbox.send(&call.caller, address, kind, &commands).await?;
    first.recover_reply(call).await;
    Some(first)
}

fn commands_of(batch: &[ArgsBuf]) -> impl Iterator<Item = (&'static Command, Args<'_>)> {
    let known = |args: Args<'_>| find(args.name()).expect("the client has found the command");
    batch[1..].iter().map(move |args| (known(args.as_args()), args.as_args()))
}

/// Copies the commands of a batch, with the name of their table in place of that of a partition.
fn requests(batch: &[ArgsBuf], to: &Destination) -> impl Iterator<Item = (&'static Command, ArgsBuf)> {
    commands_of(batch).map(move |(command, args)| match command.family {
        Family::Table => (command, with_partition_name(args, to.table(), args.skip(2))),
        _ => (command, args.to_buf()),
    })
}

async fn run_sequence(call: &CommandCall) -> Answer {
    let sequence = sequence::pack(&Vec::from_iter(commands_of(&call.commands)));
    let evalsha = find(sequence.as_args().name()).expect("a sequence is an `EVALSHA`");
    Executor::run_detached(&call.caller, evalsha, sequence.as_args()).await
}

async fn run_in_turn(call: &CommandCall, replies: Vec<oneshot::Sender<Answer>>) {
    for ((command, args), reply) in
        Vec::from_iter(requests(&call.commands, &call.to)).into_iter().zip(replies)
    {
        let answer = match command.family {
            Family::Scripting => Executor::run_detached(&call.caller, command, args.as_args()).await,
            _ => Routed::new(call.caller.clone(), command, args.as_args()).run().await,
        };
        drop(reply.send(answer));
    }
}

pub(super) fn lost_reply() -> Answer {
    let text =
        "OUTCOMEUNKNOWN the reply to the command was lost; check whether it was applied before retrying";
    Answer::failed(Failure::Unknown, text)
}
